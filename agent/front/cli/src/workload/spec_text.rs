//! The lines of `holdfast workload show` about a workload's specification.

use super::partition_text;
use crate::text::{count, or_dash, span, word};
use cluster_core::ledger::{self};
use holdfast_proto::v1::{
    AddressSpec, CheckFailureAction, DockerSpec, PartitionHandling, RecoverySpec, StepAction, WorkloadKind,
    WorkloadSpec, file_spec, secret_source::Source,
};

pub fn describe(spec: &WorkloadSpec, handling: &PartitionHandling, lines: &mut Vec<(&str, String)>) {
    lines.push(("Priority", spec.priority.to_string()));
    let protocols = holdfast_config::workload::message::from_wire(spec)
        .map(|spec| spec.port_protocols)
        .unwrap_or_default();
    let port = |(name, port): (&String, &u32)| {
        let protocol =
            protocols.get(name).map(|protocol| format!("/{}", protocol.word())).unwrap_or_default();
        match port {
            0 => format!("{name} (assigned){protocol}"),
            port => format!("{name} {port}{protocol}"),
        }
    };
    let mut ports: Vec<String> = spec.ports.iter().map(port).collect();
    ports.sort();
    lines.push(("Ports", or_dash(&ports.join(", "))));
    lines.extend(spec.addresses.iter().filter_map(address_settings).map(|text| ("Address keys", text)));
    if let Some(systemd) = &spec.systemd {
        lines.push(("Unit", or_dash(&systemd.unit)));
    }
    if let Some(docker) = &spec.docker {
        lines.push(("Image", or_dash(&docker.image)));
        let check = if docker.ignore_healthcheck { "is ignored" } else { "counts, if it has one" };
        lines.push(("Image check", format!("its HEALTHCHECK {check}")));
        if !docker.volumes.is_empty() {
            lines.push(("Volumes", or_dash(&docker.volumes.join(" "))));
        }
        container_options(docker, lines);
    }
    super::compose::show::describe(spec, lines);
    if let Some(database) = &spec.postgresql {
        super::database::describe(database, lines);
    } else if let Some(exec) = spec.exec.as_ref().filter(|_| spec.systemd.is_none() && spec.compose.is_none())
    {
        lines.push(("Command", or_dash(&exec.command.join(" "))));
        let secrets = exec.secrets.iter().map(|(name, from)| match &from.source {
            Some(Source::File(path)) => format!("{name} (from {path})"),
            Some(Source::Env(variable)) => format!("{name} (from ${variable})"),
            Some(Source::Secret(secret)) => format!("{name} (secret {secret})"),
            None => name.clone(),
        });
        let mut env: Vec<String> = exec.env.keys().cloned().chain(secrets).collect();
        env.sort_unstable();
        // Values may be secrets.
        lines.push(("Environment", or_dash(&env.join(" "))));
        if let Some(user) = &exec.user {
            lines.push(("User", or_dash(user)));
        }
        if let Some(group) = &exec.group {
            lines.push(("Group", or_dash(group)));
        }
    }
    limits(spec, lines);
    files_and_relations(spec, lines);
    for check in &spec.checks {
        let start = match check.start_period_ms {
            0 => String::new(),
            ms => format!("; a start may take {}", span(ms)),
        };
        let host = check.host.as_ref().map(|host| format!(" (Host: {host})")).unwrap_or_default();
        let contains = check
            .contains
            .as_ref()
            .map(|text| format!(" (contains \"{}\")", or_dash(text)))
            .unwrap_or_default();
        let result = if check.on_failure() == CheckFailureAction::Alert { "an alert" } else { "unhealthy" };
        lines.push((
            "Check",
            format!(
                "{} {}{host}{contains}, every {}; {result} after {} in a row{start}",
                word(check.kind().as_str_name(), "CHECK_KIND"),
                or_dash(
                    if check.command.is_empty() { check.target.clone() } else { check.command.join(" ") }
                        .as_str()
                ),
                span(check.interval_ms),
                count(check.failures, "failure")
            ),
        ));
    }
    if let Some(ms) = spec.deadline_ms {
        lines.push(("Deadline", format!("{} for a run, with all of its attempts", span(ms))));
    }
    let Some(recovery) = spec.recovery.as_ref().filter(|_| spec.postgresql.is_none()) else { return };
    if matches!(spec.kind(), WorkloadKind::Once | WorkloadKind::Cron) {
        lines.push(("Recovery", job_recovery(spec, recovery)));
    } else {
        lines.push(("Recovery", service_recovery(spec, recovery)));
        let next = if recovery.restart_on_failure_only {
            "ends the instance for good"
        } else {
            "it is started again; that is no failure after a healthy run"
        };
        lines.extend(spec.compose.is_none().then(|| ("Exit code 0", next.to_owned())));
    }
    if let Ok(spec) = holdfast_config::workload::message::from_wire(spec) {
        lines.extend(drain_wait(&spec).map(|text| ("Drain wait", text)));
        lines.push(("Stop", how_it_stops(&spec)));
        lines.push(("Cut off", partition_text::describe(&spec, handling)));
    }
}

fn container_options(docker: &DockerSpec, lines: &mut Vec<(&str, String)>) {
    lines.extend(
        docker.entrypoint.iter().map(|entrypoint| ("Entry point", or_dash(&entrypoint.command.join(" ")))),
    );
    let changes = docker
        .cap_drop
        .iter()
        .map(|name| format!("-{name}"))
        .chain(docker.cap_add.iter().map(|name| format!("+{name}")));
    let number = |limit: Option<u64>| limit.map_or_else(|| "unlimited".to_owned(), |limit| limit.to_string());
    let ulimits = docker
        .ulimits
        .iter()
        .map(|(name, limit)| format!("{name}={}:{}", number(limit.soft), number(limit.hard)));
    for (label, words) in [("Capabilities", Vec::from_iter(changes)), ("Ulimits", Vec::from_iter(ulimits))] {
        lines.extend((!words.is_empty()).then(|| (label, or_dash(&words.join(" ")))));
    }
    lines.extend(docker.shm_bytes.map(|bytes| ("Shared memory", holdfast_common::size::size(bytes))));
}

fn files_and_relations(spec: &WorkloadSpec, lines: &mut Vec<(&str, String)>) {
    let placement = spec.placement.clone().unwrap_or_default();
    for (label, names) in
        [("After", &spec.after[..]), ("With", placement.with.as_slice()), ("Apart from", &placement.apart)]
    {
        lines.extend((!names.is_empty()).then(|| (label, or_dash(&names.join(", ")))));
    }
    for (path, file) in spec.files.iter().filter(|(path, _)| !super::compose::is_own_file(spec, path)) {
        let source = match &file.source {
            Some(file_spec::Source::Secret(name)) => format!(" (secret {name})"),
            Some(file_spec::Source::Url(url)) => format!(" (from {url})"),
            _ if file.substitute => " (with secrets)".to_owned(),
            _ => String::new(),
        };
        lines.push(("File", or_dash(&format!("{path}{source}"))));
    }
    if let Some(reload) = &spec.reload {
        let command = Some(reload.command.join(" ")).filter(|command| !command.is_empty());
        let how = reload.signal.clone().or(command).unwrap_or_else(|| "by systemd".to_owned());
        let check = if reload.check.is_empty() {
            String::new()
        } else {
            format!(", after {}", reload.check.join(" "))
        };
        lines.push(("Reload", or_dash(&format!("{how}{check}"))));
    }
}

/// What is set beside the address itself.
fn address_settings(address: &AddressSpec) -> Option<String> {
    let command = address.command.as_ref().map(|hook| {
        format!("a new owner runs {}, for up to {}", hook.command.join(" "), span(hook.timeout_ms))
    });
    let probe =
        |is_on: bool| if is_on { "probed before it is set" } else { "set without a probe" }.to_owned();
    let settings = [
        address.interface.as_ref().map(|name| format!("on the interface {name}")),
        command,
        address.cloud.as_ref().map(|cloud| {
            let provider = crate::text::word(cloud.provider().as_str_name(), "CLOUD_PROVIDER");
            format!("a new owner calls the API of {provider}, for up to {}", span(cloud.timeout_ms))
        }),
        address.port.map(|port| format!("only the owner answers port {port}")),
        address.probe.map(probe),
    ];
    let settings: Vec<String> = settings.into_iter().flatten().collect();
    (!settings.is_empty()).then(|| or_dash(&format!("{}: {}", address.ip, settings.join("; "))))
}

/// How long a planned stop waits for clients. Nothing if it has neither clients nor the setting.
fn drain_wait(spec: &ledger::WorkloadSpec) -> Option<String> {
    let wait = spec.drain_wait(true);
    if wait.is_zero() {
        return spec.drain_wait_ms.map(|_| "none".to_owned());
    }
    let condition = if spec.drain_wait(false).is_zero() { ", if another instance serves" } else { "" };
    let wait = cluster_core::time::span_of(wait);
    Some(format!("{wait} between leaving addresses, names and lists, and a planned stop{condition}"))
}

fn service_recovery(spec: &WorkloadSpec, recovery: &RecoverySpec) -> String {
    let restarts = format!(
        "{} within {}, {} to {} apart",
        count(recovery.restart_attempts, "restart"),
        span(recovery.restart_within_ms),
        span(recovery.backoff_min_ms),
        span(recovery.backoff_max_ms)
    );
    // Each instance of a daemon belongs to its node.
    let is_daemon = spec.kind() == WorkloadKind::Daemon;
    let moves = recovery.migrate && !is_daemon;
    let steps = recovery.then().filter(|step| moves || *step != StepAction::Migrate);
    let then = match steps.collect::<Vec<_>>()[..] {
        [StepAction::Restore, StepAction::Migrate] => "then its data is restored, then on another node",
        [StepAction::Migrate, StepAction::Restore] => "then on another node, then its data is restored",
        [StepAction::Restore] => "then its data is restored, then it needs a person",
        _ if moves => "then on another node",
        _ => "then it needs a person",
    };
    format!("{restarts}, {then}")
}

fn job_recovery(spec: &WorkloadSpec, recovery: &RecoverySpec) -> String {
    let (shortest, longest) = (span(recovery.backoff_min_ms), span(recovery.backoff_max_ms));
    let begun = match u64::from(recovery.restart_attempts) + 1 {
        1 => "only once".to_owned(),
        times => format!("at most {times} times, on whatever nodes, {shortest} to {longest} apart"),
    };
    let then = match spec.kind() {
        WorkloadKind::Once => format!("it stays failed until `holdfast workload start {}`", spec.name),
        _ => "it has failed, and the job runs at its next time".to_owned(),
    };
    format!("a run is begun {begun}; then {then}")
}

fn how_it_stops(spec: &ledger::WorkloadSpec) -> String {
    let recovery = &spec.recovery;
    // What the workload doesn't set is up to this.
    let source = spec.driver.capabilities().stop_defaults;
    let signal = match (recovery.stop_signal, source) {
        (None, Some(source)) => format!("the {source}'s signal"),
        (signal, _) => signal.unwrap_or_default().name().to_owned(),
    };
    let to = match (recovery.stop_all, source) {
        (Some(true), _) => " to all processes",
        (None, Some(_)) => "",
        _ => " to the main process",
    };
    let time = match (recovery.own_stop_timeout_ms(), source) {
        (None, Some(source)) => format!("the {source}'s time"),
        _ => span(spec.planned_stop_ms()),
    };
    format!("{signal}{to}; SIGKILL after {time}")
}

fn limits(spec: &WorkloadSpec, lines: &mut Vec<(&str, String)>) {
    let resources = spec.resources.unwrap_or_default();
    let asked = [
        (resources.cpu_millis > 0, format!("{} CPUs", f64::from(resources.cpu_millis) / 1_000.0)),
        (resources.memory_bytes > 0, format!("{} MiB of memory", resources.memory_bytes >> 20)),
        (resources.tasks > 0, format!("{} tasks", resources.tasks)),
        (resources.open_files > 0, format!("{} open files", resources.open_files)),
    ];
    let asked: Vec<String> = asked.into_iter().filter(|(is_set, _)| *is_set).map(|(_, text)| text).collect();
    if !asked.is_empty() {
        lines.push(("Limits", asked.join(", ")));
    }
    if let Some(placement) = spec.placement.as_ref().filter(|placement| !placement.require.is_empty()) {
        lines.push(("Only on", or_dash(&placement.require)));
    }
    if let Some(placement) = spec.placement.as_ref().filter(|placement| !placement.reserve.is_empty()) {
        lines.push(("Reserve", or_dash(&placement.reserve)));
    }
    if let Some(schedule) = &spec.schedule {
        lines.push(("Schedule", format!("{} ({})", or_dash(&schedule.cron), or_dash(&schedule.timezone))));
    }
    if let Some(data) = &spec.data {
        let to =
            data.backup.as_ref().map(|backup| format!(", every {} to {}", span(backup.every_ms), backup.to));
        lines.push(("Data", format!("{}{}", or_dash(&data.path), to.unwrap_or_default())));
        if !data.also.is_empty() {
            lines.push(("Also", or_dash(&data.also.join(", "))));
        }
        lines.extend(data.copies.map(|_| ("Copies", super::volume::describe_spec(data))));
        if !data.ignore.is_empty() {
            lines.push(("Ignored", or_dash(&data.ignore.join(", "))));
        }
    }
    if let Some(data) = spec.data.as_ref().filter(|data| data.copies.is_none()) {
        let waits = match spec
            .recovery
            .as_ref()
            .map(|recovery| (recovery.move_after_confirmed, recovery.move_after_ms))
        {
            Some((true, _)) => "until it is known to be off".to_owned(),
            Some((false, Some(ms))) => span(ms),
            _ => cluster_core::time::span_of(ledger::MOVE_AFTER),
        };
        let then = match data.may_lose_ms.unwrap_or_default() {
            0 => "a start elsewhere needs --accept-loss".to_owned(),
            ms => format!("up to {} of writes may be lost", span(ms)),
        };
        lines.push(("Lost host", format!("is waited for {waits}; then {then}")));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::Kind;

    /// The line with this name for a workload with these keys.
    fn line(keys: &str, name: &str) -> String {
        let spec =
            holdfast_config::workload::parse("w.toml", &format!("[workload.w]\n{keys}")).unwrap().remove(0);
        let mut lines = Vec::new();
        describe(&spec, &PartitionHandling::default(), &mut lines);
        lines.into_iter().find(|(found, _)| *found == name).unwrap_or_default().1
    }

    #[test]
    fn the_settings_for_stops_restarts_and_checks_are_shown() {
        let (exec, unit, image) = ("exec.command = [\"a\"]", "systemd.unit = \"a\"", "docker.image = \"a\"");
        for (driver, keys, name, text) in [
            (exec, "", "Stop", "SIGTERM to the main process; SIGKILL after 1 min 30 s"),
            (
                exec,
                "recovery = { stop_signal = \"INT\", stop_all = true }",
                "Stop",
                "SIGINT to all processes; SIGKILL after 1 min 30 s",
            ),
            (unit, "", "Stop", "the unit's signal; SIGKILL after the unit's time"),
            (image, "recovery.stop_timeout = \"10s\"", "Stop", "the image's signal; SIGKILL after 10 s"),
            (exec, "", "Exit code 0", "it is started again; that is no failure after a healthy run"),
            (exec, "recovery.restart.on = \"failure\"", "Exit code 0", "ends the instance for good"),
            (exec, "drain_wait = \"7s\"", "Drain wait", "7 s between leaving addresses, names and lists"),
            (exec, "kind = \"daemon\"\nports.http = 80", "Drain wait", "3 s between"),
            (exec, "ports.http = 80\ndrain_wait = \"0s\"", "Drain wait", "none"),
            (
                exec,
                "address = { ip = \"10.0.0.9\", interface = \"lo\", port = 7 }",
                "Address keys",
                "10.0.0.9: on the interface lo; only the owner answers port 7",
            ),
            (exec, "exec.group = \"shop\"", "Group", "shop"),
            (
                exec,
                "kind = \"once\"\ndeadline = \"2h\"",
                "Deadline",
                "2 h for a run, with all of its attempts",
            ),
            (image, "docker.healthcheck = false", "Image check", "its HEALTHCHECK is ignored"),
            (
                exec,
                "check = [{ http = \"http://a/\", host = \"shop\" }]",
                "Check",
                "http http://a/ (Host: shop), every 5 s",
            ),
        ] {
            let found = line(&format!("{driver}\n{keys}"), name);
            assert!(found.starts_with(text), "{keys}: {found}");
        }
    }

    #[test]
    fn a_job_is_begun_a_limited_number_of_times() {
        let job = |keys: &str| line(&format!("exec.command = [\"a\"]\n{keys}"), "Recovery");
        assert_eq!(
            job("kind = \"once\"\nrecovery.restart.attempts = 3"),
            "a run is begun at most 4 times, on whatever nodes, 500 ms to 30 s apart; then it stays failed until \
             `holdfast workload start w`"
        );
        assert_eq!(
            job("kind = \"cron\"\nschedule = \"0 2 * * *\""),
            "a run is begun only once; then it has failed, and the job runs at its next time"
        );
    }

    #[test]
    fn a_daemon_isnt_described_as_if_it_could_move() {
        for (kind, moves) in [(Kind::Singleton, true), (Kind::Daemon, false)] {
            let valid = holdfast_config::workload::message::to_wire(&ledger::WorkloadSpec::new(
                "web",
                kind,
                &["/bin/true"],
            ));
            let says = |spec: &WorkloadSpec, words: &str| {
                let mut lines = Vec::new();
                describe(spec, &PartitionHandling::default(), &mut lines);
                lines.iter().any(|(_, text)| text.contains(words))
            };

            for then in [vec![], vec![StepAction::Migrate], vec![StepAction::Restore, StepAction::Migrate]] {
                let then = then.into_iter().map(i32::from).collect();
                let mut spec = valid.clone();
                spec.recovery = spec.recovery.map(|usual| RecoverySpec { migrate: true, then, ..usual });
                assert_eq!(says(&spec, "another node"), moves, "{spec:?}");
            }
            assert_eq!(says(&valid, "its replacement"), moves, "{valid:?}");
        }
    }
}
