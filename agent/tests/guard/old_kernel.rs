//! Repeats the tests that depend on newer system calls, without these calls.

use std::process::Command;

fn repeat_as_linux_4_18(tests: &[&str]) {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--include-ignored", "--exact"]).args(tests);
    let output = holdfast_old_kernel::as_linux_4_18(|| command.output()).unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains(&format!(" {} passed", tests.len())), "{text}");
}

#[test]
fn workloads_are_started_checked_and_stopped() {
    repeat_as_linux_4_18(&[
        "environment::a_workload_inherits_nothing_of_the_agent",
        "checks::nothing_of_a_check_is_left",
        "stop::changed_settings_apply_to_every_kind_of_stop",
    ]);
}

#[test]
#[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
fn pid_files_are_right_on_the_host() {
    repeat_as_linux_4_18(&["environment::process_ids_are_right_on_the_host_and_do_not_repeat"]);
}
