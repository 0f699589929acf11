//! Commands that run before and after a snapshot, as the workload's user.

use crate::{DataError, Settings, directory::Directory, output};
use cluster_core::{
    ledger::Hook,
    text::{Text, ToText, catalogue::backups},
};
use holdfast_common::{
    files::sync_parent,
    service::{self, Limits},
    user,
};
use std::{
    fs, io,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

const POLL: Duration = Duration::from_millis(20);

/// Exists from the beginning of `before` until the end of `after`.
fn mark(directory: &Directory) -> PathBuf {
    directory.own_path(true, "hooks")
}

pub(crate) fn before(settings: &Settings, directory: &Directory) -> Result<(), DataError> {
    if settings.after.is_some() {
        let mark = mark(directory);
        fs::write(&mark, []).map_err(DataError::io("write", &mark))?;
        sync_parent(&mark).map_err(|error| DataError::io("write", &mark)(io::Error::other(error)))?;
    }
    run("before", settings.before.as_ref(), settings)
}

pub(crate) fn after(settings: &Settings, directory: &Directory) -> Result<(), DataError> {
    let result = run("after", settings.after.as_ref(), settings);
    let _none = fs::remove_file(mark(directory));
    result
}

pub(crate) fn is_interrupted(directory: &Directory) -> bool {
    mark(directory).exists()
}

/// Runs the `after` hook if a killed backup didn't. Otherwise a service stays paused, or its last snapshot contains an
/// older dump that the next start prefers to the newest files. Needs the directory's lock.
pub(crate) fn finish_interrupted(settings: &Settings, directory: &Directory) {
    if !is_interrupted(directory) {
        return;
    }
    output::print("an earlier backup was interrupted, so its after hook runs now");
    // It may need the service, which may have ended.
    if let Err(error) = after(settings, directory) {
        output::print(&error.to_string());
    }
}

/// Kills all processes of a hook if this process is killed. They would go on beside the next hook otherwise.
pub(crate) struct Watch(Child);

impl Watch {
    pub fn of(hook: &Child) -> io::Result<Self> {
        let mut watch = Command::new("/bin/sh");
        // The input ends with this process.
        watch.args(["-c", r#"read -r _; kill -KILL "-$0""#, &hook.id().to_string()]).process_group(0);
        watch.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().map(Self)
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let _ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// A command with the workload's user, directory and variables.
pub(crate) fn command(
    program: &str,
    arguments: &[String],
    settings: &Settings,
) -> Result<Command, DataError> {
    let mut command = Command::new(program);
    // Dump programs open a file for each table, so they keep the agent's higher limit.
    let limits = Limits { open_files: None, ..Limits::of_host() };
    service::run_as(command.args(arguments), settings.find_user()?, &settings.env, limits);
    command
        .env("HOLDFAST_WORKLOAD", &settings.workload)
        .env("HOLDFAST_INDEX", settings.index.to_string())
        .env("HOLDFAST_NODE", &settings.node)
        .env("HOLDFAST_GENERATION", settings.generation.to_string());
    // A service runs on if its directory is removed.
    if let Some(dir) = settings.working_dir.as_ref().filter(|dir| Path::new(dir).is_dir()) {
        command.current_dir(dir);
    }
    Ok(command)
}

/// Its output is that of this process.
fn run(name: &'static str, hook: Option<&Hook>, settings: &Settings) -> Result<(), DataError> {
    let Some(hook) = hook else { return Ok(()) };
    let failed = |cause: Text| DataError::Hook { name, cause };
    let [program, arguments @ ..] = hook.command.as_slice() else {
        return Err(failed(backups::HOOK_EMPTY.text()));
    };
    let mut command = command(program, arguments, settings)?;
    let mut child = command.spawn().map_err(|error| {
        let dir = command.get_current_dir().unwrap_or(Path::new("/"));
        let path = settings.env.get("PATH").map_or(user::DEFAULT_PATH, String::as_str);
        let user = settings.find_user().ok().flatten();
        let why = holdfast_command_check::explain_as(user.as_ref(), &hook.command, dir, path, &error);
        failed(
            backups::HOOK_NOT_RUN.with(&[&format!("{program:?}"), &why.unwrap_or_else(|| error.to_text())]),
        )
    })?;
    let _watch = Watch::of(&child);
    let until = Instant::now() + Duration::from_millis(hook.timeout_ms);
    loop {
        match child.try_wait().map_err(|error: io::Error| failed(error.to_text()))? {
            Some(status) if status.success() => return Ok(()),
            Some(status) => return Err(failed(backups::HOOK_FAILED.with(&[&status.to_string()]))),
            None if Instant::now() < until => thread::sleep(POLL),
            None => {
                // SAFETY: a system call on numbers. The child isn't reaped yet, so the id is still that of its group.
                unsafe { libc::kill(-child.id().cast_signed(), libc::SIGKILL) };
                let _status = child.wait();
                return Err(failed(backups::HOOK_TIMEOUT.with(&[&Text::duration(hook.timeout_ms)])));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hook_runs_in_the_directory_of_the_workload_while_that_exists() {
        for (dir, expected) in [("/usr", "/usr"), ("/no/such/dir", "/")] {
            let command = ["/bin/sh", "-c", "test $(pwd -P) = $0", expected].map(str::to_owned).to_vec();
            let settings = Settings { working_dir: Some(dir.into()), ..Settings::default() };
            run("before", Some(&Hook { command, timeout_ms: 20_000 }), &settings).unwrap();
        }
    }
}
