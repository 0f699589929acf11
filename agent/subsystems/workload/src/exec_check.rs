//! A health check by a command: runs it once, as the workload's user and with its variables.

use crate::health_checks::Process;
use holdfast_common::user::{self, User};
use holdfast_notify::http::shown;
use holdfast_process::Kill;
use std::{os::unix::process::ExitStatusExt as _, process::Stdio};
use tokio::io::AsyncReadExt as _;

/// How much of the command's output is read.
const OUTPUT_BYTES: u64 = 1_024;

/// Returns the last line of the command's output. The caller limits the time: when this future is dropped, the command
/// is killed. All processes of its group end with it.
///
/// # Errors
/// It can't be started, or its exit code isn't 0.
pub async fn run(command: &[String], process: &Process) -> Result<String, String> {
    let [program, arguments @ ..] = command else { return Err("its command is empty".to_owned()) };
    let find = |name: &String| User::find(name).ok_or_else(|| format!("this node has no user \"{name}\""));
    let user = process.user.as_ref().map(find).transpose()?;
    let mut command = user::command(program, arguments, user, &process.env);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let started = holdfast_process::start(command, Kill::GroupAlways).await;
    let mut child = started.map_err(|error| format!("can't start {program}: {error}"))?;
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let stdout = child.stdout.take().map(|stdout| stdout.take(OUTPUT_BYTES));
    let stderr = child.stderr.take().map(|stderr| stderr.take(OUTPUT_BYTES));
    if let (Some(mut stdout), Some(mut stderr)) = (stdout, stderr) {
        let _ended = tokio::join!(stdout.read_to_end(&mut out), stderr.read_to_end(&mut err));
    }
    let status = child.wait().await.map_err(|error| error.to_string())?;
    let said = last_line(&out).or_else(|| last_line(&err)).unwrap_or_default();
    let how = match (status.code(), status.signal()) {
        (Some(0), _) => return Ok(if said.is_empty() { "exit code 0".to_owned() } else { said }),
        (Some(code), _) => format!("exit code {code}"),
        (None, signal) => format!("killed by signal {}", signal.unwrap_or_default()),
    };
    Err(if said.is_empty() { how } else { format!("{how}: {said}") })
}

fn last_line(output: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(output);
    text.lines().rev().map(shown).find(|line| !line.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn shell(script: &str) -> Result<String, String> {
        let process = Process { env: [("MODE".to_owned(), "prod".to_owned())].into(), user: None };
        run(&["/bin/sh".to_owned(), "-c".to_owned(), script.to_owned()], &process).await
    }

    #[tokio::test]
    async fn the_exit_code_decides_and_the_last_line_is_shown() {
        assert_eq!(shell("echo first; echo $MODE").await.as_deref(), Ok("prod"));
        assert_eq!(shell("true").await.as_deref(), Ok("exit code 0"));
        assert_eq!(shell("echo no database >&2; exit 3").await, Err("exit code 3: no database".to_owned()));
        assert_eq!(shell("kill -9 $$").await, Err("killed by signal 9".to_owned()));
        let child = shell("sleep 1000 > /dev/null 2>&1 & echo $!").await.unwrap();
        // A zombie has ended, too.
        let runs = || {
            let status = std::fs::read_to_string(format!("/proc/{child}/stat"));
            status.is_ok_and(|status| !status.contains(") Z "))
        };
        let begun = std::time::Instant::now();
        while runs() {
            assert!(begun.elapsed().as_secs() < 20, "the check's processes end with it");
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
        let stranger = Process { user: Some("nobody-of-this-name".to_owned()), ..Process::default() };
        let unknown = run(&["true".to_owned()], &stranger).await;
        assert_eq!(unknown, Err("this node has no user \"nobody-of-this-name\"".to_owned()));
        let missing = run(&["/no/such/check".to_owned()], &Process::default()).await.unwrap_err();
        assert!(missing.starts_with("can't start /no/such/check: "), "{missing}");
    }
}
