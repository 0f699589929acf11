//! Warnings of `holdfast workload apply` about commands that probably don't do what is meant.
//!
//! They refuse nothing: a host may have a program with any name.

use cluster_core::ledger::{Probe, WorkloadSpec};
use holdfast_command_check::command;

/// Each warning begins with its key.
pub fn of(spec: &WorkloadSpec) -> Vec<String> {
    let own = &spec.exec.command;
    let mut found = vec![match spec.driver.capabilities().runs_host_command {
        true => ("exec.command".to_owned(), command::mistake(own).or_else(|| in_background(spec))),
        // The image's entry point may read the first word.
        false => ("docker.command".to_owned(), command::argument_mistake(own)),
    }];
    let (hooks, backup) = (&spec.hooks, spec.storage.snapshots().map(|data| &data.backup));
    for (key, hook) in [
        ("hooks.pre_start", hooks.pre_start.as_ref()),
        ("hooks.post_start", hooks.post_start.as_ref()),
        ("hooks.pre_stop", hooks.pre_stop.as_ref()),
        ("hooks.post_stop", hooks.post_stop.as_ref()),
        ("data.backup.before", backup.and_then(|backup| backup.before.as_ref())),
        ("data.backup.after", backup.and_then(|backup| backup.after.as_ref())),
    ] {
        found.extend(hook.map(|hook| (format!("{key}.command"), command::mistake(&hook.command))));
    }
    for hook in spec.addresses.iter().filter_map(|address| address.command.as_ref()) {
        found.push(("address.command".to_owned(), command::mistake(&hook.command)));
    }
    for check in &spec.checks {
        if let Probe::Exec(words) = &check.probe {
            found.push(("check.exec".to_owned(), command::mistake(words)));
        }
    }
    let name = &spec.name;
    found.into_iter().filter_map(|(key, what)| Some(format!("workload.{name}.{key}: {}", what?))).collect()
}

fn in_background(spec: &WorkloadSpec) -> Option<String> {
    let what = "its shell ends at once because of the last &, and the instance ends with it: take the & out";
    command::ends_in_background(&spec.exec.command).then(|| what.to_owned())
}

#[cfg(test)]
mod tests {
    use holdfast_config::workload::{message::from_wire, parse};

    #[test]
    fn each_command_is_examined() {
        let text = r#"[workload.a]
            exec.command = ["sh", "-c", "nohup run &"]
            hooks.pre_start.command = ["mkdir -p /a"]
            hooks.pre_stop.command = ["mkdir", "-p", "/a"]
            check = [{ exec = ["ps", "|", "grep", "run"] }]"#;
        let found = super::of(&from_wire(&parse("w.toml", text).unwrap()[0]).unwrap());
        let keys: Vec<&str> = found.iter().filter_map(|warning| warning.split(": ").next()).collect();
        assert_eq!(
            keys,
            ["workload.a.exec.command", "workload.a.hooks.pre_start.command", "workload.a.check.exec"]
        );
    }
}
