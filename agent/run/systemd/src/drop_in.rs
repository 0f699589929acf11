//! The drop-in that puts a unit under Holdfast's control. It is permanent, so that the unit doesn't start at a boot.

use crate::{
    MAY_START_COMMAND,
    manager::{Manager, SystemdError},
    mounts::Mounts,
    permission,
    preload::Protection,
    refusal,
    sandbox::View,
    shutdown, stop, timer,
    triggers::{self, Selection},
    unit_name,
};
use holdfast_common::{StorageError, files};
use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

pub(crate) const UNITS: &str = "/etc/systemd/system";
const FILE: &str = "50-holdfast.conf";
/// Other users may read the file, as all others of this directory.
const MODE: u32 = 0o644;

/// Makes systemd ask Holdfast before each start of `unit`, and leave restarts to Holdfast. Doesn't stop a unit that
/// runs.
pub async fn take_over(unit: &str) -> Result<(), SystemdError> {
    take_over_through(&Manager::connect(None).await?, unit).await
}

/// The units that were taken over on this host.
#[must_use]
pub fn taken_over() -> Vec<String> {
    units_with(FILE)
}

/// The units that have a drop-in with this name.
pub(crate) fn units_with(file: &str) -> Vec<String> {
    let directories = fs::read_dir(UNITS).into_iter().flatten().flatten();
    let units = directories.filter(|directory| directory.path().join(file).exists());
    units
        .filter_map(|directory| Some(directory.file_name().to_str()?.strip_suffix(".d")?.to_owned()))
        .collect()
}

/// Gives `unit` back to systemd, which then starts it as its package says. Doesn't start or stop it, but
/// resumes its socket, path and timer units.
pub async fn release(unit: &str) -> Result<(), SystemdError> {
    unit_name::check(unit)?;
    permission::withdraw(unit)?;
    stop::remove_overrides(unit);
    timer::stop_if_started(unit).await?;
    let path = path(unit);
    let existed = path.exists();
    if existed {
        files::remove(&path)?;
        if let Some(dir) = path.parent() {
            // It stays if it has other drop-ins.
            let _not_empty = fs::remove_dir(dir);
        }
    }
    let manager = match Manager::connect(None).await {
        Err(SystemdError::Unreachable(_)) if !existed => return Ok(()),
        manager => manager?,
    };
    // An earlier process may have removed the file and ended before systemd noticed.
    let loaded = manager.load(unit).await?;
    if existed || manager.unit_property(&loaded, "NeedDaemonReload").await? {
        manager.reload().await?;
    }
    triggers::resume(&manager, unit, Selection::Released).await
}

pub(crate) async fn take_over_through(manager: &Manager, unit: &str) -> Result<(), SystemdError> {
    let loaded = manager.find(unit).await?;
    manager.check_conditions(&loaded).await?;
    // The unit's files may have changed, or an earlier process wrote the drop-in and ended before systemd read it.
    if manager.unit_property(&loaded, "NeedDaemonReload").await? {
        manager.reload().await?;
    }
    let success = manager.success_status(&loaded).await?;
    let mounts = Mounts::read(&mut manager.service_properties(&loaded).await?)?;
    // Also for a unit that is refused below: the drop-in still keeps it from most starts.
    if write_for(unit, success.refusal_code().unwrap_or(refusal::USUAL_CODE), &mounts)?
        // Another process may have written it just now.
        || manager.unit_property(&loaded, "NeedDaemonReload").await?
    {
        manager.reload().await?;
    }
    // A drop-in with a later name, such as override.conf, can undo these settings.
    let restart: String = manager.service_property(&loaded, "Restart").await?;
    let mut commands = manager.commands(&loaded, "ExecCondition").await?;
    let has_condition = commands.iter().any(|command| success.obeys(command));
    commands.extend(manager.commands(&loaded, "ExecStartPre").await?);
    if let Some(bypass) = success.find_bypass(&commands) {
        return Err(SystemdError::Bypassed { unit: unit.to_owned(), bypass });
    }
    if restart != "no" || !has_condition {
        let drop_ins: Vec<String> = manager.unit_property(&loaded, "DropInPaths").await?;
        return Err(SystemdError::Overridden { unit: unit.to_owned(), drop_ins: drop_ins.join(", ") });
    }
    Ok(())
}

/// Writes the drop-in of `unit`, with `code` as the exit code of a refusal. Returns whether it was different.
pub(crate) fn write_for(unit: &str, code: u8, mounts: &Mounts) -> Result<bool, StorageError> {
    const MAPS: &str = "/proc/self/maps";
    let view = View::of(mounts);
    let maps = fs::read(MAPS).map_err(|e| StorageError::io("read", MAPS, e))?;
    let exe = view.command(&current_exe()?, &String::from_utf8_lossy(&maps));
    write(&path(unit), &text(&exe, &(view.mounts() + &Protection::of(mounts).setting()), unit, code))
}

fn path(unit: &str) -> PathBuf {
    Path::new(UNITS).join(format!("{unit}.d")).join(FILE)
}

pub(crate) fn current_exe() -> Result<PathBuf, StorageError> {
    std::env::current_exe().map_err(|e| StorageError::io("find", "/proc/self/exe", e))
}

/// Returns whether the file was different.
pub(crate) fn write(path: &Path, text: &str) -> Result<bool, StorageError> {
    if files::read_if_there(path)?.is_some_and(|old| old == text.as_bytes()) {
        return Ok(false);
    }
    if let Some(dir) = path.parent() {
        fs::create_dir_all(dir).map_err(|e| StorageError::io("create the directory", dir, e))?;
    }
    files::replace(path, &[text.as_bytes()])?;
    fs::set_permissions(path, fs::Permissions::from_mode(MODE))
        .map_err(|e| StorageError::io("set the permissions of", path, e))?;
    Ok(true)
}

/// The conditions of the package's unit stay in force: systemd runs all of them, in order. "+" runs the command as
/// root, whatever user the unit has.
///
/// The second question is for units with commands before their start. These can take longer than the lease lasts.
fn text(exe: &str, mounts: &str, unit: &str, code: u8) -> String {
    let unit = escape(unit);
    let before = shutdown::UNIT;
    format!(
        "# Written by Holdfast, which decides on which node this unit runs. Delete this file if Holdfast was removed.\n\
         [Unit]\n\
         StartLimitIntervalSec=0\n\
         Before={before}\n\
         \n\
         [Service]\n\
         Restart=no\n\
         RestartForceExitStatus=\n\
         {mounts}\
         ExecCondition=+{exe} {MAY_START_COMMAND} {unit} {code}\n\
         ExecStartPre=+{exe} {MAY_START_COMMAND} {unit} {code}\n"
    )
}

/// The path of this program, as a word of a command.
pub(crate) fn program(exe: &Path) -> String {
    let exe = exe.to_string_lossy();
    // The kernel adds this after the package was upgraded.
    escape(exe.strip_suffix(" (deleted)").unwrap_or(&exe))
}

/// Writes `word` so that systemd reads it as one word, without replacing anything in it.
pub(crate) fn escape(word: &str) -> String {
    let mut escaped = String::with_capacity(word.len());
    for c in word.chars() {
        match c {
            '\\' => escaped.push_str(r"\\"),
            '%' => escaped.push_str("%%"),
            '\0'..=' ' | '"' | '\'' | ';' => escaped.push_str(&format!(r"\x{:02x}", u32::from(c))),
            _ => escaped.push(c),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_names_the_program_and_the_unit() {
        let text =
            text(&program(Path::new("/usr/bin/holdfast (deleted)")), "", "postgresql@15-main.service", 198);
        let command = "+/usr/bin/holdfast unit-may-start postgresql@15-main.service 198\n";
        assert!(text.contains(&format!("\nExecStartPre={command}")), "{text}");
        assert!(text.contains(&format!("\nExecCondition={command}")), "{text}");
        let (unit, service) = text.split_once("[Service]").unwrap();
        assert!(
            unit.contains("[Unit]\nStartLimitIntervalSec=0\nBefore=holdfast-shutdown.service\n")
                && service.contains("\nRestart=no\n"),
            "{text}"
        );
    }

    #[test]
    fn words_are_escaped() {
        assert_eq!(escape(r"a\x2db.service"), r"a\\x2db.service");
        assert_eq!(escape("/opt/100% \"it's\"/x"), r"/opt/100%%\x20\x22it\x27s\x22/x");
    }

    #[test]
    fn a_drop_in_is_written_only_if_it_differs() {
        assert_eq!(
            path("postgresql@15-main.service"),
            Path::new("/etc/systemd/system/postgresql@15-main.service.d/50-holdfast.conf")
        );
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.service.d").join(FILE);
        assert!(write(&path, "a").unwrap());
        assert!(!write(&path, "a").unwrap());
        assert!(write(&path, "b").unwrap());
        assert_eq!(fs::read_to_string(&path).unwrap(), "b");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, MODE);
    }
}
