//! Workloads as text: tables, and everything about one of them.

use super::{
    backup_left,
    table::{Cell, Table, field_lines},
    text::{NOTHING, RenderContext, Tone, absolute, ago, count, or_dash, span, word},
};
use cluster_core::lease::{LONG_LEASE_MS, LeaseKind};
use holdfast_proto::v1::{
    AwayInstance, CheckState, Instance, InstanceState, LeftData, StepAction, VersionState, Workload,
    WorkloadKind, WorkloadSpec, WorkloadVersion, secret_source::Source,
};

/// The number of instances named in one cell. The others are only counted.
const NAMED_INSTANCES: usize = 5;

pub fn table() -> Table {
    Table::new(&["NAME", "KIND", "RUNNING", "INSTANCES"])
}

pub fn workload_row(table: &mut Table, workload: &Workload, view: RenderContext) {
    let running = format!("{}/{}", workload.running, workload.desired);
    let tone = match workload.running {
        _ if workload.stopped || workload.desired == 0 => Tone::Plain,
        n if n >= workload.desired => Tone::Good,
        0 => Tone::Bad,
        _ => Tone::Warn,
    };
    table.row([
        or_dash(&workload.name).into(),
        word(workload.kind().as_str_name(), "WORKLOAD_KIND").into(),
        Cell::toned(running, tone),
        instances(workload, view).into(),
    ]);
}

/// The node of each instance, and the instance's state if it isn't running.
fn instances(workload: &Workload, view: RenderContext) -> String {
    if workload.stopped && workload.instances.iter().all(|i| i.node.is_none()) {
        return "stopped by an operator".into();
    }
    let single = !matches!(workload.kind(), WorkloadKind::Replicas | WorkloadKind::Daemon);
    let mut shown: Vec<String> =
        workload.instances.iter().take(NAMED_INSTANCES).map(|i| instance(i, single, view)).collect();
    if workload.instances.len() > NAMED_INSTANCES {
        shown.push(format!("and {} more", workload.instances.len() - NAMED_INSTANCES));
    }
    or_dash(&shown.join(", "))
}

fn instance(instance: &Instance, single: bool, view: RenderContext) -> String {
    let mut out = if single { String::new() } else { format!("{} ", instance.index) };
    match &instance.node {
        None if instance.state() == InstanceState::Completed => return out + "completed",
        Some(node) => out.push_str(&format!("on {}", or_dash(node))),
        None => out.push_str("nowhere"),
    }
    if instance.state() != InstanceState::Running {
        out.push_str(&format!(" ({})", state(instance)));
        if let Some(detail) = instance.detail.as_deref().filter(|d| !d.is_empty()) {
            out.push_str(&format!(": {detail}"));
        }
    }
    if let Some(backup) = &instance.backup {
        out.push_str(&format!(", snapshot {}", ago(backup.taken_at.as_ref(), view)));
    }
    if !instance.left.is_empty() {
        out.push_str(", went on without newer data");
    }
    out
}

fn state(instance: &Instance) -> String {
    word(instance.state().as_str_name(), "INSTANCE_STATE")
}

/// Says whether an operator stopped the workload, and whether it has ended.
fn stopped(workload: &Workload) -> &'static str {
    match (workload.stopped, workload.instances.iter().all(|i| i.node.is_none())) {
        (false, _) => "",
        (true, true) => "; stopped by an operator",
        (true, false) => "; being stopped by an operator",
    }
}

pub fn show(workload: &Workload, view: RenderContext) -> String {
    let running = format!("{} of {}, {} healthy", workload.running, workload.desired, workload.healthy);
    let mut lines = vec![
        ("Name", or_dash(&workload.name)),
        ("Kind", word(workload.kind().as_str_name(), "WORKLOAD_KIND")),
        ("Running", format!("{running}{}", stopped(workload))),
        ("Version", format!("{} (for --if-version)", workload.version)),
    ];
    if let [.., version, _] = &workload.versions[..]
        && version.state() == VersionState::RolledBack
    {
        let why = version.note.as_deref().unwrap_or_default();
        lines.push(("Taken back", format!("version {}: {}", version.version, or_dash(why))));
    }
    if let [_, .., last] = &workload.versions[..]
        && last.state() == VersionState::Updating
    {
        lines.push(("Update", "its instances are being replaced, or aren't all healthy yet".to_owned()));
    }
    if workload.next_run_at.is_some() {
        lines.push(("Next run", workload.next_run_at.as_ref().map(absolute).unwrap_or_default()));
    }
    if let Some(spec) = &workload.spec {
        describe(spec, &mut lines);
    }
    let mut out = field_lines(&lines);
    let mut table =
        Table::new(&["INDEX", "NODE", "STATE", "PID", "GENERATION", "STARTED", "RESTARTS", "NOTE"]);
    for instance in &workload.instances {
        let number = |n: Option<u64>| n.map_or_else(|| NOTHING.to_owned(), |n| n.to_string());
        let running = instance.state() == InstanceState::Running;
        let mut notes: Vec<&str> = instance.detail.as_deref().into_iter().filter(|d| !d.is_empty()).collect();
        let ports = ports_of(instance, workload);
        let waits = instance.newest_data.as_ref().and_then(|newest| newest.waits.as_deref());
        notes.extend(waits.filter(|waits| !notes.contains(waits)));
        notes.extend((!ports.is_empty()).then_some(ports.as_str()));
        let completed = ago(instance.completed_at.as_ref(), view);
        let completed = format!("last run completed {completed}");
        notes.extend(instance.completed_at.is_some().then_some(completed.as_str()));
        let backup = backup_note(instance, view);
        notes.extend(backup.as_deref());
        if running && !instance.confined {
            notes.push("not confined: the host has no PID namespace for it");
        }
        table.row([
            instance.index.to_string().into(),
            or_dash(instance.node.as_deref().unwrap_or_default()).into(),
            Cell::toned(state(instance), if running { Tone::Good } else { Tone::Warn }),
            number(instance.pid.map(u64::from)).into(),
            number(instance.generation).into(),
            ago(instance.started_at.as_ref(), view).into(),
            instance.restarts.to_string().into(),
            notes.join("; ").into(),
        ]);
    }
    if !workload.instances.is_empty() {
        out.push('\n');
        out.push_str(&table.render(0, view.color));
    }
    if !workload.away.is_empty() {
        out.push('\n');
        out.push_str(&workload.away.iter().map(away_line).collect::<String>());
    }
    if let Some(left) = left_behind(workload, view) {
        out.push('\n');
        out.push_str(&left);
    }
    if !workload.checks.is_empty() {
        out.push('\n');
        out.push_str(&checks(workload, view));
    }
    if !workload.placement.is_empty() {
        let mut table = Table::new(&["INDEX", "NODE", "CAN'T RUN IT BECAUSE"]);
        for unplaced in &workload.placement {
            let reason = or_dash(&unplaced.reason);
            table.row([unplaced.index.to_string().into(), or_dash(&unplaced.node).into(), reason.into()]);
        }
        out.push('\n');
        out.push_str(&table.render(0, view.color));
    }
    out
}

fn away_line(away: &AwayInstance) -> String {
    let (index, node) = (away.index, or_dash(&away.node));
    let state = match (&away.ends_because, away.reachable) {
        (None, false) => format!("may still run on {node}, which can't be reached"),
        (Some(why), false) => format!("should end ({}), but {node} can't be reached", or_dash(why)),
        (None, true) => format!("runs on {node}, too, until the other one is healthy"),
        (Some(why), true) => format!("ends on {node}: {}", or_dash(why)),
    };
    format!("Away: instance {index}, generation {}, {state}.\n", away.generation)
}

/// What its instances went on without, and what to do with it.
fn left_behind(workload: &Workload, view: RenderContext) -> Option<String> {
    let left: Vec<LeftData> = workload.instances.iter().flat_map(|i| i.left.clone()).collect();
    let id = or_dash(&left.first()?.id);
    let (table, name) = (backup_left::table(&left, view), or_dash(&workload.name));
    Some(format!(
        "It went on without newer data:\n{table}To bring it back: holdfast backup restore {name} --snapshot {id}\n\
         To give it up: holdfast backup discard {name} {id}\n"
    ))
}

/// The newest snapshot of its data, and why there is no newer one.
fn backup_note(instance: &Instance, view: RenderContext) -> Option<String> {
    let newest = instance.backup.as_ref();
    let newest = newest.map(|backup| format!("newest snapshot {}", ago(backup.taken_at.as_ref(), view)));
    let error = instance.backup_error.as_ref().map(|why| format!("the last snapshot failed: {why}"));
    let notes: Vec<String> = newest.into_iter().chain(error).collect();
    (!notes.is_empty()).then(|| notes.join("; "))
}

/// The ports that were assigned to an instance. Fixed ones are the same for all.
fn ports_of(instance: &Instance, workload: &Workload) -> String {
    let asked = workload.spec.as_ref().map(|spec| &spec.ports);
    let assigned =
        instance.ports.iter().filter(|(name, _)| asked.is_some_and(|ports| ports.get(*name) == Some(&0)));
    let mut ports: Vec<String> = assigned.map(|(name, port)| format!("port {name} {port}")).collect();
    ports.sort();
    ports.join(", ")
}

pub fn history(versions: &[WorkloadVersion], view: RenderContext) -> String {
    if versions.is_empty() {
        return "No version is kept yet: they are from the next `holdfast workload apply` on.\n".into();
    }
    let mut table = Table::new(&["VERSION", "APPLIED", "BY", "STATE", "NOTE"]);
    for version in versions.iter().rev() {
        let tone = match version.state() {
            VersionState::Current => Tone::Good,
            VersionState::RolledBack => Tone::Bad,
            VersionState::Updating => Tone::Warn,
            _ => Tone::Plain,
        };
        table.row([
            version.version.to_string().into(),
            ago(version.applied_at.as_ref(), view).into(),
            or_dash(&version.actor).into(),
            Cell::toned(word(version.state().as_str_name(), "VERSION_STATE"), tone),
            or_dash(version.note.as_deref().unwrap_or_default()).into(),
        ]);
    }
    table.render(0, view.color)
}

fn checks(workload: &Workload, view: RenderContext) -> String {
    let mut table = Table::new(&["INDEX", "CHECK", "STATE", "SINCE", "ANSWER"]);
    for check in &workload.checks {
        let tone = match check.state() {
            CheckState::Passing => Tone::Good,
            CheckState::Failing => Tone::Bad,
            _ => Tone::Warn,
        };
        table.row([
            check.index.to_string().into(),
            format!("{} {}", word(check.kind().as_str_name(), "CHECK_KIND"), or_dash(&check.target)).into(),
            Cell::toned(word(check.state().as_str_name(), "CHECK_STATE"), tone),
            ago(check.last_at.as_ref(), view).into(),
            or_dash(check.output.as_deref().unwrap_or_default()).into(),
        ]);
    }
    table.render(0, view.color)
}

fn describe(spec: &WorkloadSpec, lines: &mut Vec<(&str, String)>) {
    lines.push(("Priority", spec.priority.to_string()));
    let port = |(name, port): (&String, &u32)| match port {
        0 => format!("{name} (assigned)"),
        port => format!("{name} {port}"),
    };
    let mut ports: Vec<String> = spec.ports.iter().map(port).collect();
    ports.sort();
    lines.push(("Ports", or_dash(&ports.join(", "))));
    if let Some(systemd) = &spec.systemd {
        lines.push(("Unit", or_dash(&systemd.unit)));
    }
    if let Some(docker) = &spec.docker {
        lines.push(("Image", or_dash(&docker.image)));
        if !docker.volumes.is_empty() {
            lines.push(("Volumes", or_dash(&docker.volumes.join(" "))));
        }
    }
    if let Some(exec) = spec.exec.as_ref().filter(|_| spec.systemd.is_none()) {
        lines.push(("Command", or_dash(&exec.command.join(" "))));
        let secrets = exec.secrets.iter().map(|(name, from)| match &from.source {
            Some(Source::File(path)) => format!("{name} (from {path})"),
            Some(Source::Env(variable)) => format!("{name} (from ${variable})"),
            None => name.clone(),
        });
        let mut env: Vec<String> = exec.env.keys().cloned().chain(secrets).collect();
        env.sort_unstable();
        // Values may be secrets.
        lines.push(("Environment", or_dash(&env.join(" "))));
        if let Some(user) = &exec.user {
            lines.push(("User", or_dash(user)));
        }
    }
    limits(spec, lines);
    for check in &spec.checks {
        let start = match check.start_period_ms {
            0 => String::new(),
            ms => format!("; a start may take {}", span(ms)),
        };
        lines.push((
            "Check",
            format!(
                "{} {}, every {}; unhealthy after {} in a row{start}",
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
    if let Some(recovery) = &spec.recovery {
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
        lines.push(("Recovery", format!("{restarts}, {then}")));
        if let Ok(spec) = holdfast_config::workload_message::from_wire(spec) {
            lines.push(("Cut off", when_cut_off(&spec)));
        }
    }
}

/// What becomes of an instance whose host loses contact.
fn when_cut_off(spec: &cluster_core::ledger::WorkloadSpec) -> String {
    let here = match (spec.lease(), spec.freeze_for_ms()) {
        (LeaseKind::None, _) => "runs on".to_owned(),
        (LeaseKind::Long, _) => format!("runs on for {}", span(LONG_LEASE_MS)),
        (LeaseKind::Short, 0) => "ends within seconds".to_owned(),
        (LeaseKind::Short, ms) => format!("is paused within seconds, for up to {}", span(ms)),
    };
    let next = match spec.move_after() {
        _ if spec.kind == cluster_core::ledger::Kind::Daemon => return format!("an instance {here}"),
        None => "once its host is known to be off".to_owned(),
        Some(after) if !after.is_zero() => format!("after {}", cluster_core::time::span_of(after)),
        Some(_) if spec.is_exclusive() => "once it certainly doesn't work any more".to_owned(),
        Some(_) => "at once".to_owned(),
    };
    format!("an instance {here}; its replacement starts {next}")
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
    if let Some(schedule) = &spec.schedule {
        lines.push(("Schedule", format!("{} ({})", or_dash(&schedule.cron), or_dash(&schedule.timezone))));
    }
    if let Some(data) = &spec.data {
        let to =
            data.backup.as_ref().map(|backup| format!(", every {} to {}", span(backup.every_ms), backup.to));
        lines.push(("Data", format!("{}{}", or_dash(&data.path), to.unwrap_or_default())));
        let waits = match spec
            .recovery
            .as_ref()
            .map(|recovery| (recovery.move_after_confirmed, recovery.move_after_ms))
        {
            Some((true, _)) => "until it is known to be off".to_owned(),
            Some((false, Some(ms))) => span(ms),
            _ => cluster_core::time::span_of(cluster_core::ledger::MOVE_AFTER),
        };
        let usual = data.backup.as_ref().map_or(0, |backup| backup.every_ms.saturating_mul(2));
        let may_lose = span(data.may_lose_ms.unwrap_or(usual));
        lines.push((
            "Lost host",
            format!("is waited for {waits}; then up to {may_lose} of writes may be lost"),
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::{NewestData, RecoverySpec};

    #[test]
    fn says_what_an_instance_waits_for_and_what_it_went_on_without() {
        let view = RenderContext { now_ms: 0, color: false };
        let waits = "waits for n1, which has its newest data";
        let newest_data = Some(NewestData { waits: Some(waits.into()), ..NewestData::default() });
        let waiting = Instance { newest_data, detail: Some(waits.into()), ..Instance::default() };
        let workload =
            |instance| Workload { name: "shop".into(), instances: vec![instance], ..Workload::default() };
        let shown = show(&workload(waiting.clone()), view);
        assert_eq!(shown.matches(waits).count(), 1, "{shown}");
        assert!(!shown.contains("without newer data"));
        let left = vec![LeftData { id: "left-7".into(), node: "n1".into(), ..LeftData::default() }];
        let went_on = workload(Instance { left, ..waiting });
        let shown = show(&went_on, view);
        for part in ["left-7", "holdfast backup restore shop --snapshot left-7", "backup discard shop left-7"]
        {
            assert!(shown.contains(part), "{part} is missing in\n{shown}");
        }
        let mut list = table();
        workload_row(&mut list, &went_on, view);
        assert!(list.render(0, false).contains("went on without newer data"));
    }

    #[test]
    fn a_daemon_isnt_described_as_if_it_could_move() {
        use cluster_core::ledger::{self, Kind};
        for (kind, moves) in [(Kind::Singleton, true), (Kind::Daemon, false)] {
            let valid = holdfast_config::workload_message::to_wire(&ledger::WorkloadSpec::new(
                "web",
                kind,
                &["/bin/true"],
            ));
            let says = |spec: &WorkloadSpec, words: &str| {
                let mut lines = Vec::new();
                describe(spec, &mut lines);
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
