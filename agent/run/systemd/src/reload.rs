//! Makes a running unit read its configuration again.

use crate::{
    definition::file_names,
    manager::{Manager, SystemdError, removed_job},
};
use cluster_core::text::catalogue::files;
use futures::StreamExt as _;
use std::ffi::CString;

/// Unit files and drop-ins, including those that systemd hasn't loaded yet.
const UNIT_FILES: [&str; 2] = ["*/systemd/system/UNIT", "*/systemd/system/UNIT.d/*.conf"];

/// The first of these files whose content reaches the unit's processes only at their start.
pub async fn first_read_at_start(unit: &str, paths: &[String]) -> Result<Option<String>, SystemdError> {
    let manager = Manager::connect(None).await?;
    let loaded = manager.find(unit).await?;
    let environment: Vec<(String, bool)> = manager.service_property(&loaded, "EnvironmentFiles").await?;
    let mut patterns: Vec<String> = environment.into_iter().map(|(pattern, _)| pattern).collect();
    for setting in ["LoadCredential", "LoadCredentialEncrypted"] {
        // Older versions of systemd have no credentials.
        let credentials: Vec<(String, String)> =
            manager.service_property(&loaded, setting).await.unwrap_or_default();
        let sources = credentials.into_iter().map(|(_, path)| path).filter(|path| path.starts_with('/'));
        patterns.extend(sources.flat_map(|path| [format!("{path}/?*"), path]));
    }
    patterns.extend(unit_files(unit));
    Ok(paths.iter().find(|path| patterns.iter().any(|pattern| matches(pattern, path))).cloned())
}

fn unit_files(unit: &str) -> Vec<String> {
    file_names(unit).iter().flat_map(|name| UNIT_FILES.map(|pattern| pattern.replace("UNIT", name))).collect()
}

fn matches(pattern: &str, path: &str) -> bool {
    let (Ok(pattern), Ok(path)) = (CString::new(pattern), CString::new(path)) else { return false };
    // SAFETY: both strings end with a zero byte.
    unsafe { libc::fnmatch(pattern.as_ptr(), path.as_ptr(), libc::FNM_NOESCAPE) == 0 }
}

/// Sends the signal to the main process. Without one, does what `systemctl reload` does, and waits for the result.
pub async fn reload(unit: &str, signal: Option<i32>) -> Result<(), SystemdError> {
    let manager = Manager::connect(None).await?;
    let loaded = manager.find(unit).await?;
    // The new files may include a drop-in.
    if manager.unit_property(&loaded, "NeedDaemonReload").await? {
        manager.reload().await?;
    }
    if let Some(signal) = signal {
        return manager.signal_main_process(unit, signal).await;
    }
    if !manager.unit_property::<bool>(&loaded, "CanReload").await? {
        return Err(SystemdError::Unit(files::UNIT_CANNOT_RELOAD.with(&[&unit])));
    }
    let [_, mut ended_jobs] = manager.watch(&loaded).await?;
    let job = manager.reload_unit(unit).await?;
    while let Some(Ok(message)) = ended_jobs.next().await {
        match removed_job(&message).filter(|(ended, _)| *ended == job) {
            Some((_, result)) if result == "done" => return Ok(()),
            Some((_, result)) => {
                return Err(SystemdError::Unit(files::UNIT_NOT_RELOADED.with(&[&unit, &result])));
            }
            None => {}
        }
    }
    Err(SystemdError::Unreachable("the connection was closed during the reload".into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_a_unit_include_its_template_and_new_drop_ins() {
        let is_of_unit =
            |path: &str| unit_files("web@a.service").iter().any(|pattern| matches(pattern, path));
        assert!(is_of_unit("/etc/systemd/system/web@.service"));
        assert!(is_of_unit("/run/systemd/system/web@a.service.d/password.conf"));
        assert!(!is_of_unit("/etc/systemd/system/web@b.service.d/password.conf"));
        assert!(!is_of_unit("/etc/web/a.conf"));
    }
}
