use super::*;
use std::{fs, path::Path, time::Duration};
use tokio::time::{Instant, sleep, timeout};

fn shell(script: &str) -> Command {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", script]).stdin(Stdio::null());
    command
}

/// Waits until the process is gone, also as a zombie.
async fn is_gone(pid: u32) {
    let began = Instant::now();
    while Path::new(&format!("/proc/{pid}")).exists() {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        assert!(began.elapsed() < Duration::from_secs(20), "process {pid} is left: {stat}");
        sleep(Duration::from_millis(10)).await;
    }
}

/// Starts a shell that writes its id and that of a child to a file, and drops the caller once both run.
async fn drop_caller(kill: Kill) -> (u32, u32) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("pids");
    let script = format!("sleep 1000 & echo $$ $! > {0}.new; mv {0}.new {0}; wait", path.display());
    let caller = output(shell(&script), kill);
    let read = async {
        while !path.exists() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        ended = caller => panic!("{ended:?}"),
        () = read => {}
    }
    let pids = fs::read_to_string(path).unwrap();
    let (shell, child) = pids.trim().split_once(' ').unwrap();
    (shell.parse().unwrap(), child.parse().unwrap())
}

#[tokio::test]
async fn a_caller_that_is_dropped_in_mid_run_leaves_no_zombie() {
    let (shell, child) = drop_caller(Kill::Group).await;
    is_gone(shell).await;
    // The kernel gives it to another process, which may leave it as a zombie.
    let state = || fs::read_to_string(format!("/proc/{child}/stat")).unwrap_or_default();
    timeout(Duration::from_secs(20), async {
        while !state().is_empty() && !state().contains(") Z ") {
            sleep(Duration::from_millis(10)).await;
        }
    })
    .await
    .expect("the whole group is killed");
}

#[tokio::test]
async fn only_the_process_is_killed_if_its_children_end_in_their_own_way() {
    let (shell, child) = drop_caller(Kill::Process).await;
    is_gone(shell).await;
    // The child may still be starting. A killed one would never sleep again.
    let state = || fs::read_to_string(format!("/proc/{child}/stat")).expect("the child is alive");
    timeout(Duration::from_secs(20), async {
        while !state().contains("(sleep) S ") {
            sleep(Duration::from_millis(10)).await;
        }
    })
    .await
    .expect("the child sleeps");
    let child = rustix::process::Pid::from_raw(child.cast_signed()).unwrap();
    rustix::process::kill_process(child, rustix::process::Signal::KILL).unwrap();
}

#[tokio::test]
async fn output_and_exit_status_are_returned() {
    let ended = output(shell("echo out; echo err >&2; exit 3"), Kill::Process).await.unwrap();
    assert_eq!((ended.stdout.as_slice(), ended.stderr.as_slice()), (&b"out\n"[..], &b"err\n"[..]));
    assert_eq!(ended.status.code(), Some(3));
    let missing = output(Command::new("/no/such/program"), Kill::Process).await.unwrap_err();
    assert_eq!(missing.kind(), io::ErrorKind::NotFound);
}

#[tokio::test]
async fn what_a_process_leaves_in_its_group_is_killed_if_wanted() {
    let ended = output(shell("sleep 1000 & echo $!"), Kill::GroupAlways);
    // The child holds the pipe open until it is killed.
    let ended = timeout(Duration::from_secs(20), ended).await.expect("the child is killed").unwrap();
    assert!(ended.status.success());
}
