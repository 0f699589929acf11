//! An agent whose unit has private mounts. No container or other unit would see the volumes that it mounts.

use super::Host;
use std::{fs, process::Command};

#[test]
#[ignore = "needs root, for namespaces"]
fn the_first_volume_gets_no_copy_there() {
    let mut host = Host::new();
    host.configure("name = \"n1\"\n");
    let agent = host.agent_command();
    let mut unit = Command::new("unshare");
    // The agent compares its mount namespace with that of process 1, which a sandbox may hide. So a shell is process 1
    // of a new PID namespace.
    unit.args(["--pid", "--kill-child", "--mount-proc", "sh", "-c", r#"unshare --mount "$@" & wait"#, "sh"]);
    unit.arg(agent.get_program()).args(agent.get_args()).env("INVOCATION_ID", "1");
    host.agent = Some(unit.stderr(fs::File::create(host.path("log")).unwrap()).spawn().unwrap());
    host.until_healthy();
    // Nodes publish limitations from feature level 2 on, which a new cluster may reach only with its first change.
    host.ask(&["token", "create", "--role", "viewer", "first"]);
    host.until("the limitation", |host| host.ask(&["node", "show", "n1"]).contains("PrivateTmp="));

    let (file, data) = (host.path("notes.toml"), host.path("notes").display().to_string());
    let workload = format!(
        "[workload.notes]\nexec.command = [\"sleep\", \"60\"]\n\
         data = {{ path = {data:?}, copies = 2, size = \"64MiB\" }}\n"
    );
    fs::write(&file, workload).unwrap();
    host.ask(&["workload", "apply", file.to_str().unwrap()]);
    host.until("the reason", |host| host.ask(&["workload", "show", "notes"]).contains("PrivateTmp="));
    assert!(!host.path("data/volumes/notes.img").exists());
}
