//! What an update, a stop or a deletion may do to a host's files.

use super::Host;
use std::fs;

fn apply(host: &Host, keys: &str) {
    let text = format!("[workload.app]\n{keys}").replace("DIR", host.dir.path().to_str().unwrap());
    fs::write(host.path("app.toml"), text).unwrap();
    assert!(host.ask(&["workload", "apply", host.path("app.toml").to_str().unwrap()]).contains("app"));
}

fn apply_script(host: &Host, script: &str) {
    let data = "data = { path = 'DIR/app', backup = { to = 'DIR/backups', password = 'none' } }";
    apply(host, &format!("exec.command = ['/bin/sh', '-c', '{script}']\n{data}"));
}

fn history(host: &Host) -> String {
    host.ask(&["--json", "workload", "history", "app"])
}

#[test]
#[ignore = "needs restic"]
fn a_failing_update_is_rolled_back_unless_it_has_changed_the_data() {
    let mut host = Host::first("");
    ["app", "backups"].into_iter().for_each(|name| fs::create_dir(host.path(name)).unwrap());
    fs::write(host.path("app/schema"), "1\n").unwrap();
    apply_script(&host, "cat DIR/app/schema >>DIR/seen; while [ -d DIR ]; do sleep 0.2; done");
    host.until("the first version", |host| history(host).contains("\"current\""));

    apply_script(&host, "exit 1");
    host.until("the rollback", |host| history(host).contains("rolled_back") && host.read("seen") == "1\n1\n");

    apply_script(&host, "grep -q 2 DIR/app/schema || echo 2 >DIR/app/schema; echo >>DIR/runs; exit 1");
    host.until("more runs than a rollback needs", |host| host.read("runs").len() >= 4);
    let status = host.ask(&["status"]);
    assert!(status.contains("app/schema") && status.contains("holdfast workload rollback app"), "{status}");
    assert_eq!(host.read("seen"), "1\n1\n");

    host.ask(&["workload", "rollback", "app", "--wait"]);
    assert_eq!(host.read("seen"), "1\n1\n2\n");
}

#[test]
fn a_deleted_workload_leaves_no_file_with_a_secret() {
    let mut host = Host::first("");
    host.ask(&["secret", "set", "key", "--generate"]);
    let command = "exec.command = ['/bin/sh', '-c', 'while [ -d DIR ]; do sleep 0.2; done']";
    apply(&host, &format!("{command}\nfiles.'DIR/key'.secret = 'key'\nfiles.'DIR/plain'.text = 'pear'"));
    host.until("the files", |host| host.read("key").len() >= 32 && host.read("plain") == "pear");
    host.ask(&["workload", "delete", "app"]);
    host.until("the removal", |host| !host.path("key").exists());
    assert_eq!(host.read("plain"), "pear");
}

#[test]
fn a_planned_stop_waits_for_a_process_that_saves_its_state() {
    let mut host = Host::first("");
    let saved = host.path("saved");
    host.apply_singleton_after(&format!("trap 'sleep 12; echo all >{}; exit' TERM; ", saved.display()));
    host.ask(&["workload", "stop", "one"]);
    assert_eq!(host.read("saved"), "all\n");
}

#[test]
#[ignore = "needs restic"]
fn a_running_service_gets_backups_and_their_password_outlasts_it() {
    let mut host = Host::first("");
    ["app", "backups"].into_iter().for_each(|name| fs::create_dir(host.path(name)).unwrap());
    let command =
        "exec.command = ['/bin/sh', '-c', 'echo >>DIR/app/starts; while [ -d DIR ]; do sleep 0.2; done']";
    apply(&host, command);
    host.until("the first start", |host| history(host).contains("\"current\""));
    host.ask(&["secret", "set", "backup-password", "--generate"]);
    apply(&host, &format!("{command}\ndata = {{ path = 'DIR/app', backup.to = 'DIR/backups' }}"));
    host.until("a snapshot", |host| host.ask(&["--json", "workload", "show", "app"]).contains("taken_at"));
    assert_eq!(host.read("app/starts"), "\n\n");

    // An empty mount point isn't taken for a repository without a former password.
    fs::rename(host.path("backups/app"), host.path("away")).unwrap();
    host.ask(&["secret", "set", "backup-password", "--generate", "--force"]);
    assert!(host.ask(&["status"]).contains("still have their former password"));
    fs::rename(host.path("away"), host.path("backups/app")).unwrap();
    assert!(host.ask(&["backup", "change-password", "app"]).contains("have the new password"));

    let password = host.ask(&["secret", "get", "backup-password"]);
    host.ask(&["workload", "delete", "app"]);
    host.ask(&["secret", "set", "backup-password", "--generate"]);
    host.ask(&["secret", "delete", "backup-password"]);
    assert_eq!(host.ask(&["secret", "get", "backup-password"]), password);
    host.ask(&["secret", "set", "backup-password", "--generate", "--force"]);
    assert_eq!(host.ask(&["secret", "get", "backup-password.former-2"]), password);
}

#[test]
fn an_update_is_not_healthy_while_the_former_process_stops_and_its_kill_is_reported() {
    let mut host = Host::first("");
    let stubborn = "exec.command = ['/bin/sh', '-c', 'trap : TERM; while [ -d DIR ]; do sleep 0.2; done']";
    apply(&host, &format!("{stubborn}\nrecovery.stop_timeout = '8s'"));
    host.until("the first version", |host| history(host).contains("\"current\""));
    apply(&host, "exec.command = ['/bin/false']\nrecovery.stop_timeout = '8s'");
    host.until("the rollback", |host| history(host).contains("rolled_back"));
    assert!(host.ask(&["events"]).contains("killed"), "{}", host.ask(&["events"]));
}
