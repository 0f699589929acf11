//! Workloads as text: tables, and everything about one of them.

use super::{addresses, database, spec_text::describe};
use crate::{
    backup::{archive, left},
    json,
    table::{Cell, Table, field_lines},
    text::{NOTHING, RenderContext, Tone, absolute, ago, count, or_dash, span, word},
};
use holdfast_proto::v1::{
    AwayInstance, CheckKind, CheckState, Condition, Instance, InstanceState, LeftData, VersionState,
    Workload, WorkloadKind, WorkloadVersion,
};

/// The number of instances named in one cell. The others are only counted.
const NAMED_INSTANCES: usize = 5;

pub fn table() -> Table {
    Table::new(&["NAME", "KIND", "RUNNING", "INSTANCES"])
}

pub fn workload_row(table: &mut Table, workload: &Workload, view: RenderContext) {
    let running = format!("{}/{}", workload.steadily_running(), workload.desired);
    let tone = match workload.steadily_running() {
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

/// The node of each instance, and the instance's state if it isn't running. Then the node of each address.
fn instances(workload: &Workload, view: RenderContext) -> String {
    if workload.stopped && workload.instances.iter().all(|i| i.node.is_none()) {
        return "stopped by an operator".into();
    }
    let single = !matches!(workload.kind(), WorkloadKind::Replicas | WorkloadKind::Daemon);
    let with_role = |one: &Instance| {
        let node = one.node.as_deref().filter(|_| one.state() == InstanceState::Running);
        let role = workload
            .database
            .as_ref()
            .zip(node)
            .and_then(|(database, node)| database::role_on(database, node));
        instance(one, single, view) + &role.map(|role| format!(" ({role})")).unwrap_or_default()
    };
    let mut shown: Vec<String> = workload.instances.iter().take(NAMED_INSTANCES).map(with_role).collect();
    if workload.instances.len() > NAMED_INSTANCES {
        shown.push(format!("and {} more", workload.instances.len() - NAMED_INSTANCES));
    }
    let addresses = workload.addresses.iter().map(|one| format!("; address {}", addresses::place(one)));
    std::iter::once(or_dash(&shown.join(", "))).chain(addresses).collect()
}

fn instance(instance: &Instance, single: bool, view: RenderContext) -> String {
    let mut out = if single { String::new() } else { format!("{} ", instance.index) };
    match &instance.node {
        None if instance.state() == InstanceState::Completed => return out + "completed",
        Some(node) => out.push_str(&format!("on {}", or_dash(node))),
        None => out.push_str("nowhere"),
    }
    if instance.assess() != Condition::Running {
        out.push_str(&format!(" ({})", state(instance)));
        if let Some(detail) = instance.detail.as_deref().filter(|d| !d.is_empty()) {
            out.push_str(&format!(": {detail}"));
        }
    }
    if let Some(backup) = &instance.backup {
        out.push_str(&format!(", snapshot {}", ago(backup.taken_at.as_ref(), view)));
    }
    if instance.awaits_restore {
        out.push_str(", a restore is ordered");
    }
    if !instance.left.is_empty() {
        out.push_str(", went on without newer data");
    }
    out
}

fn state(instance: &Instance) -> String {
    if instance.assess() == Condition::KeepsFailing {
        return "keeps failing".to_owned();
    }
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
    let running =
        format!("{} of {}, {} healthy", workload.steadily_running(), workload.desired, workload.healthy);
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
        lines.push(("Rolled back", format!("version {}: {}", version.version, or_dash(why))));
    }
    if let [_, .., last] = &workload.versions[..]
        && last.state() == VersionState::Updating
    {
        lines.push(("Update", "its instances are being replaced, or aren't all healthy yet".to_owned()));
    }
    if let Some(at) = &workload.next_run_at {
        let schedule = workload.spec.as_ref().and_then(|spec| spec.schedule.as_ref());
        let local = schedule.and_then(|schedule| json::time_in_zone(at.seconds, &schedule.timezone));
        lines.push(("Next run", local.unwrap_or_else(|| absolute(at))));
    }
    lines.extend(
        workload.maintenance_until.iter().map(|until| ("Maintenance", format!("until {}", absolute(until)))),
    );
    lines.extend((!workload.group.is_empty()).then(|| ("Group", or_dash(&workload.group.join(", ")))));
    lines.extend(super::protection::describe(workload));
    lines.extend(super::rehearse::describe(workload, view));
    lines.extend(super::outdated::describe(workload));
    addresses::describe(workload, &mut lines);
    if let Some(spec) = &workload.spec {
        describe(spec, &workload.partition_handling.clone().unwrap_or_default(), &mut lines);
    }
    lines.extend(workload.volume.iter().map(|volume| ("Volume", super::volume::describe_usage(volume))));
    let upgrade = workload.database.as_ref().and_then(|database| database.upgrade.as_ref());
    lines.extend(upgrade.map(|upgrade| ("Upgrade", super::database_care::describe(&workload.name, upgrade))));
    lines.extend(archive::of(workload).map(|archive| ("Test restore", archive::last_test(archive, view))));
    let mut out = field_lines(&lines);
    if let Some(database) = database::roles(workload) {
        out.push('\n');
        out.push_str(&database::servers(
            database,
            if workload.volume.is_some() { "confirms each sync" } else { "confirms each commit" },
            view,
        ));
    }
    let wrapper = wrapper_note(workload);
    let pid = if wrapper.is_some() { "WRAPPER PID" } else { "PID" };
    let mut table = Table::new(&["INDEX", "NODE", "STATE", pid, "GENERATION", "STARTED", "RESTARTS", "NOTE"]);
    for instance in &workload.instances {
        let number = |n: Option<u64>| n.map_or_else(|| NOTHING.to_owned(), |n| n.to_string());
        let running = instance.state() == InstanceState::Running;
        let mut notes: Vec<&str> = instance.detail.as_deref().into_iter().filter(|d| !d.is_empty()).collect();
        let ports = ports_of(instance, workload);
        let waits = instance.newest_data.as_ref().and_then(|newest| newest.waits.as_deref());
        notes.extend(waits.filter(|waits| !notes.contains(waits)));
        notes.extend((!ports.is_empty()).then_some(ports.as_str()));
        let completed = ago(instance.completed_at.as_ref(), view);
        let run = if instance.run_failed { "an earlier run" } else { "last run" };
        let completed = format!("{run} completed {completed}");
        notes.extend(instance.completed_at.is_some().then_some(completed.as_str()));
        let backup = backup_note(instance, view);
        notes.extend(backup.as_deref());
        let (run, stop) = (run_note(instance), stop_note(instance, workload));
        notes.extend(run.as_deref().into_iter().chain(stop.as_deref()));
        if running && !instance.confined {
            notes.push("not confined: the host has no PID namespace for it");
        }
        table.row([
            instance.index.to_string().into(),
            or_dash(instance.node.as_deref().unwrap_or_default()).into(),
            Cell::toned(
                state(instance),
                if running && !instance.keeps_failing { Tone::Good } else { Tone::Warn },
            ),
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
    out.extend(wrapper.filter(|_| workload.instances.iter().any(|instance| instance.pid.is_some())));
    out.extend(super::compose::show::services(workload, view));
    out.extend(super::compose::directories::table(workload, view));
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

/// How to find the service's own process, if the PID of an instance is that of Holdfast's wrapper.
fn wrapper_note(workload: &Workload) -> Option<String> {
    let spec = workload.spec.as_ref()?;
    let command = if let Some(systemd) = &spec.systemd {
        format!("systemctl status {}", or_dash(&systemd.unit))
    } else if spec.docker.is_some() {
        format!("docker top holdfast-{}-INDEX", or_dash(&workload.name))
    } else if spec.compose.is_some() {
        format!("docker ps -f label=holdfast.workload={}", or_dash(&workload.name))
    } else if spec.postgresql.is_some() {
        "ps -f -C postgres".to_owned()
    } else {
        return None;
    };
    Some(format!(
        "The wrapper is Holdfast's process. For the service's own PID, run `{command}` on the node.\n"
    ))
}

/// The attempts of a job's present or failed run.
fn run_note(instance: &Instance) -> Option<String> {
    match (instance.run_failed, instance.node.is_some()) {
        (true, _) => Some(format!("after {}", count(instance.attempts, "attempt"))),
        (false, true) if instance.attempts > 1 => Some(format!("attempt {}", instance.attempts)),
        _ => None,
    }
}

/// The stop timeout of its unit or its image, unless the workload has one of its own.
fn stop_note(instance: &Instance, workload: &Workload) -> Option<String> {
    let ms = instance.stop_timeout_ms?;
    let spec =
        workload.spec.as_ref().and_then(|spec| holdfast_config::workload::message::from_wire(spec).ok());
    let own = spec.and_then(|spec| spec.recovery.own_stop_timeout_ms());
    own.is_none().then(|| format!("may take {} to stop", span(ms)))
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
    let (table, name) = (left::table(&left, view), or_dash(&workload.name));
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
        let name = match check.kind() {
            CheckKind::Unspecified => or_dash(&check.target),
            kind => format!("{} {}", word(kind.as_str_name(), "CHECK_KIND"), or_dash(&check.target)),
        };
        table.row([
            check.index.to_string().into(),
            name.into(),
            Cell::toned(word(check.state().as_str_name(), "CHECK_STATE"), tone),
            ago(check.last_at.as_ref(), view).into(),
            or_dash(check.output.as_deref().unwrap_or_default()).into(),
        ]);
    }
    table.render(0, view.color)
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::{NewestData, ScheduleSpec, WorkloadSpec};

    #[test]
    fn an_instance_between_its_restarts_does_not_count_as_running() {
        let view = RenderContext { now_ms: 0, color: false };
        let instance =
            Instance { state: InstanceState::Running.into(), keeps_failing: true, ..Instance::default() };
        let workload = Workload { desired: 1, running: 1, instances: vec![instance], ..Workload::default() };
        let mut list = table();
        workload_row(&mut list, &workload, view);
        let both = list.render(0, false) + &show(&workload, view);
        assert!(["0/1", "(keeps failing)", "0 of 1"].iter().all(|text| both.contains(text)), "{both}");
    }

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
    fn the_pid_of_a_wrapper_is_labelled() {
        let plain = WorkloadSpec::default;
        for (spec, is_wrapped) in [
            (plain(), false),
            (WorkloadSpec { systemd: Some(Default::default()), ..plain() }, true),
            (WorkloadSpec { docker: Some(Default::default()), ..plain() }, true),
            (WorkloadSpec { postgresql: Some(Default::default()), ..plain() }, true),
        ] {
            let instances = vec![Instance { pid: Some(7), ..Instance::default() }];
            let workload = Workload { spec: Some(spec), instances, ..Workload::default() };
            let shown = show(&workload, RenderContext { now_ms: 0, color: false });
            assert_eq!(
                ["WRAPPER PID", "own PID"].map(|text| shown.contains(text)),
                [is_wrapped; 2],
                "{shown}"
            );
        }
    }

    #[test]
    fn the_next_run_is_in_the_zone_of_the_schedule() {
        let shown = |zone: &str, seconds| {
            let schedule = Some(ScheduleSpec { timezone: zone.into(), ..ScheduleSpec::default() });
            let workload = Workload {
                spec: Some(WorkloadSpec { schedule, ..WorkloadSpec::default() }),
                next_run_at: Some(prost_types::Timestamp { seconds, nanos: 0 }),
                ..Workload::default()
            };
            show(&workload, RenderContext { now_ms: 0, color: false })
        };
        assert!(shown("Europe/Berlin", 1_767_225_600).contains("2026-01-01 01:00 Europe/Berlin (UTC+01:00)"));
        assert!(shown("Europe/Berlin", 1_782_864_000).contains("2026-07-01 02:00 Europe/Berlin (UTC+02:00)"));
        assert!(shown("UTC", 1_767_225_600).contains("2026-01-01 00:00:00.000 UTC"));
    }

    #[test]
    fn a_failed_run_says_how_it_ended_and_what_follows() {
        let shown = |kind: WorkloadKind, instance: Instance| {
            let workload = Workload {
                name: "job".into(),
                kind: kind.into(),
                instances: vec![instance],
                ..Workload::default()
            };
            show(&workload, RenderContext { now_ms: 0, color: false })
        };
        let failed = Instance { attempts: 4, run_failed: true, exit_code: Some(7), ..Instance::default() };
        assert!(shown(WorkloadKind::Cron, failed.clone()).contains("after 4 attempts\n"));
        let again = Instance { attempts: 2, run_failed: false, node: Some("n1".into()), ..failed };
        assert!(shown(WorkloadKind::Once, again).contains("attempt 2\n"));
        let unit = Instance { stop_timeout_ms: Some(90_000), ..Instance::default() };
        assert!(shown(WorkloadKind::Singleton, unit).contains("may take 1 min 30 s to stop"));
    }
}
