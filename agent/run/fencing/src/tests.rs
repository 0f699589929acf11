use super::*;
use cluster_core::ledger::SecretRef;
use std::{collections::BTreeMap, fs, path::Path, time::Duration};

fn inline(text: &str) -> SecretRef {
    SecretRef::Inline(text.to_owned())
}

fn device(program: Program) -> Device {
    Device { program, nodes: BTreeMap::new(), timeout: Duration::from_secs(10), leave_off: false }
}

fn script(directory: &Path, text: &str) -> String {
    let (source, path) = (directory.join("source"), directory.join("fence_test"));
    fs::write(&source, format!("#!/bin/sh\n{text}\n")).unwrap();
    // Another process writes the program. A child of another test could inherit an open file of this one, and
    // a program that is open for writing can't be executed.
    let install = std::process::Command::new("install").args(["-m", "755"]).args([&source, &path]).status();
    assert!(install.unwrap().success());
    path.display().to_string()
}

#[tokio::test]
async fn an_agent_gets_its_options_as_lines_and_answers_by_its_exit_code() {
    let directory = tempfile::tempdir().unwrap();
    let seen = directory.path().join("seen");
    let path = script(
        directory.path(),
        &format!("cat > {0}; grep -q action=status {0} && exit 2; exit 0", seen.display()),
    );
    fs::write(directory.path().join("password"), "p w\n").unwrap();
    let password = SecretRef::File(directory.path().join("password").display().to_string());
    let options = Options::from([("ip".to_owned(), inline("common")), ("password".to_owned(), password)]);
    let mut device = device(Program::Agent { path, options });
    device.nodes.insert("web-1".to_owned(), Options::from([("ip".to_owned(), inline("10.0.0.1"))]));
    switch_off(&device, "web-1", "").await.unwrap();
    let expected = "action=off\nnodename=web-1\nplug=web-1\nip=10.0.0.1\npassword=p w\n";
    assert_eq!(fs::read_to_string(&seen).unwrap(), expected);
    assert_eq!(status(&device, "web-1").await.unwrap(), Some(Power::Off));
    assert!(covers(&device, "web-1") && !covers(&device, "web-2"));
    assert_eq!(program_name(&device), "fence_test");
}

#[tokio::test]
async fn the_reason_is_the_last_error_and_a_hanging_program_is_killed() {
    let directory = tempfile::tempdir().unwrap();
    let errors = "echo 'WARNING: x' >&2; echo '2026-01-01 10:00:00,1 ERROR: no route to the device' >&2; \
                  echo \"2026-01-01 10:00:00,1 ERROR: Please use '-h' for usage\" >&2; exit 1";
    let path = script(directory.path(), errors);
    let error =
        status(&device(Program::Agent { path, options: Options::new() }), "a").await.unwrap_err().to_string();
    assert_eq!(error, "no route to the device (exit status: 1)");

    let mut slow = device(Program::Command(vec!["/bin/sleep".to_owned(), "60".to_owned()]));
    slow.timeout = Duration::from_millis(200);
    assert!(switch_off(&slow, "a", "").await.unwrap_err().to_string().contains("sleep was killed"));
    let missing = device(Program::Command(vec!["/no/such/program".to_owned()]));
    assert!(
        switch_off(&missing, "a", "").await.unwrap_err().to_string().contains("can't be run on this host")
    );
}

#[tokio::test]
async fn a_command_learns_the_node_from_its_environment() {
    let command =
        ["/bin/sh", "-c", "[ \"$HOLDFAST_FENCE_NODE $HOLDFAST_FENCE_ADDRESS\" = 'a 10.0.0.1:7400' ]"];
    let device = device(Program::Command(command.map(str::to_owned).to_vec()));
    switch_off(&device, "a", "10.0.0.1:7400").await.unwrap();
    assert!(switch_off(&device, "b", "").await.is_err());
    assert_eq!(status(&device, "a").await.unwrap(), None);
}
