//! Waiting for orphans, in a process of its own: it affects all children of the process.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use holdfast_common::{children, proc_stat};
use holdfast_wait::until;
use std::{
    fs,
    process::{Command, Stdio},
};

fn state(pid: u32) -> Option<char> {
    proc_stat::field(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?, 3)
}

#[test]
fn orphans_are_waited_for_and_the_exit_status_of_others_is_kept() {
    rustix::process::set_child_subreaper(Some(rustix::process::getpid())).unwrap();
    let mut awaited = Command::new("/bin/sh");
    awaited.args(["-c", "exit 3"]).stdin(Stdio::null());
    let (mut child, guard) = children::spawn(&mut awaited).unwrap();
    until("the child to end", || state(child.id()) == Some('Z'));

    // The shell ends at once. Its child becomes one of this process, and ends later.
    let orphan = "sleep 0.2 > /dev/null 2>&1 & echo $!";
    let printed = children::output(Command::new("/bin/sh").args(["-c", orphan])).unwrap().stdout;
    let orphan: u32 = String::from_utf8(printed).unwrap().trim().parse().unwrap();
    until("the orphan to end", || state(orphan) == Some('Z'));

    // The kernel returns the awaited child first, so the orphan has to wait until its status is read.
    children::reap_orphans();
    assert_eq!(state(child.id()), Some('Z'));
    assert_eq!(child.wait().unwrap().code(), Some(3));
    drop(guard);
    assert_eq!(state(orphan), None, "nobody else waits for it");
}
