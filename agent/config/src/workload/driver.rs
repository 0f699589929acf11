//! Parses what runs an instance: `[workload.NAME.exec]`, `.systemd`, `.docker` or `.compose`, with its environment.

use super::{
    COMMAND_SHAPE, KEYS as WORKLOAD_KEYS, command, compose, container_options::container_options, one_of,
    ports::with_protocol,
};
use crate::{
    alerting::secret,
    document::{FileError, Section},
    mistakes::Mistakes,
    wording::not_absolute,
};
use cluster_core::{
    driver::systemd::service_of,
    ledger::{BindMount, DockerSpec, Driver, ExecSpec, Pull, Secret, SecretRef},
};
use holdfast_common::nearest::distance;
use std::{collections::BTreeMap, path::Path};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Exec,
    Systemd,
    Docker,
    Compose,
}

const KINDS: [(&str, Kind); 4] =
    [("exec", Kind::Exec), ("systemd", Kind::Systemd), ("docker", Kind::Docker), ("compose", Kind::Compose)];

const OTHER_UNIT_TYPES: [&str; 10] =
    ["socket", "timer", "target", "path", "mount", "automount", "swap", "device", "slice", "scope"];
const EXEC_KEYS: [&str; 5] = ["command", "user", "group", "working_dir", "env"];
const DOCKER_KEYS: [&str; 16] = [
    "image",
    "pull",
    "command",
    "user",
    "group",
    "working_dir",
    "env",
    "volumes",
    "network",
    "ports",
    "healthcheck",
    "entrypoint",
    "cap_add",
    "cap_drop",
    "shm_size",
    "ulimits",
];

/// The driver, and what it runs. `origin`: the path of the workload's file.
pub(crate) fn driver(workload: &Section<'_>, origin: &Path, mistakes: &mut Mistakes) -> (Driver, ExecSpec) {
    let given: Vec<(&str, Kind)> = KINDS.into_iter().filter(|(key, _)| workload.has(key)).collect();
    if let [(first, _), (second, _), ..] = given[..] {
        mistakes.add(workload.bad(second, format!("the workload has {first} already; keep one of them")));
    }
    let asked = mistakes.value(one_of(workload, "driver", &KINDS, &[]));
    match (asked, &given[..]) {
        (Some(Some(asked)), [(key, kind)]) if asked != *kind => {
            mistakes
                .add(workload.bad("driver", format!("the workload has a section {key}; write \"{key}\"")));
        }
        (Some(asked), [])
            if !KINDS.iter().any(|(key, _)| workload.may_be_misspelled(key, &WORKLOAD_KEYS)) =>
        {
            mistakes.add(workload.wrong(match asked.unwrap_or(Kind::Exec) {
                Kind::Exec => "has no command; add exec.command = [\"/path/of/program\"]",
                Kind::Systemd => "has no unit; add systemd.unit = \"NAME.service\"",
                Kind::Docker => "has no image; add docker.image = \"NAME:TAG\"",
                Kind::Compose => "has no Compose file; add compose.file = \"compose.yaml\"",
            }));
        }
        _ => {}
    }
    let read = match given[..] {
        [(key, Kind::Exec)] => mistakes.table(workload, key, &EXEC_KEYS).map(|section| {
            let command = command(&section, &EXEC_KEYS, mistakes);
            (Driver::Exec, process(&section, command, mistakes))
        }),
        [(key, Kind::Systemd)] => mistakes.table(workload, key, &["unit"]).map(|section| {
            let unit = mistakes.or_default(unit(&section));
            (Driver::of_unit(unit), ExecSpec::default())
        }),
        [(key, Kind::Docker)] => {
            mistakes.table(workload, key, &DOCKER_KEYS).map(|section| docker(&section, workload, mistakes))
        }
        [(key, Kind::Compose)] => mistakes.table(workload, key, &compose::KEYS).map(|section| {
            (Driver::Compose(Box::new(compose::compose(&section, origin, mistakes))), ExecSpec::default())
        }),
        _ => None,
    };
    read.unwrap_or((Driver::Exec, ExecSpec::default()))
}

/// Appends `.service` to a name without a type.
#[must_use]
pub fn full_unit_name(unit: &str) -> String {
    // The dots in `php8.2-fpm` and `snap.lxd.daemon` don't begin a type. A misspelt `.service` does.
    let is_type =
        |end: &str| OTHER_UNIT_TYPES.contains(&end) || distance(&end.to_ascii_lowercase(), "service") <= 1;
    let has_type = unit.rsplit_once('.').is_some_and(|(_, end)| end.is_empty() || is_type(end));
    if has_type { unit.to_owned() } else { format!("{unit}.service") }
}

fn unit(section: &Section<'_>) -> Result<String, FileError> {
    let unit = section.text("unit")?.unwrap_or_default();
    if section.may_be_misspelled("unit", &["unit"]) {
        return Ok(unit);
    }
    if unit.is_empty() {
        return Err(section.wrong("has no unit; add unit = \"NAME.service\""));
    }
    let unit = full_unit_name(&unit);
    if !service_of(&unit).ends_with(".service")
        || unit.contains(['/', ' '])
        || unit.contains(char::is_control)
    {
        let what = "only a service or a timer can be run; write its name, like \"nginx.service\"";
        return Err(section.bad("unit", what));
    }
    // systemd would have to ask the agent before it starts what the agent needs.
    let is_of_systemd = unit.starts_with("systemd-")
        && !["systemd-nspawn@", "systemd-journal-"].iter().any(|free| unit.starts_with(free));
    if is_of_systemd || ["holdfast.service", "dbus.service", "dbus-broker.service"].contains(&unit.as_str()) {
        return Err(section.bad("unit", "Holdfast itself needs this service; name another one"));
    }
    Ok(unit)
}

fn docker(section: &Section<'_>, workload: &Section<'_>, mistakes: &mut Mistakes) -> (Driver, ExecSpec) {
    let image = mistakes.value(section.text("image")).map(Option::unwrap_or_default);
    if image.as_ref().is_some_and(|image| image.is_empty() || image.contains(char::is_whitespace)) {
        let mistake = section.bad("image", "name an image, like \"nginx:1.28\"");
        mistakes.required(section, "image", &DOCKER_KEYS, mistake);
    }
    let policies = [("missing", Pull::Missing), ("always", Pull::Always), ("never", Pull::Never)];
    let docker = DockerSpec {
        image: image.unwrap_or_default(),
        volumes: volumes(section, mistakes),
        ports: container_ports(section, workload, mistakes),
        pull: mistakes.or_default(one_of(section, "pull", &policies, &[])).unwrap_or_default(),
        network: mistakes.or_default(section.text("network")),
        ignore_healthcheck: mistakes.or_default(section.boolean("healthcheck")) == Some(false),
        options: Box::new(container_options(section, mistakes)),
    };
    let command = mistakes.or_default(section.texts("command")).unwrap_or_default();
    (Driver::Docker(docker), process(section, command, mistakes))
}

fn volumes(section: &Section<'_>, mistakes: &mut Mistakes) -> Vec<String> {
    let volumes = mistakes.or_default(section.texts("volumes")).unwrap_or_default();
    let mut valid = Vec::new();
    for volume in &volumes {
        if let Some(mount) = BindMount::parse(volume) {
            valid.push(mount.to_string());
        } else {
            let what = format!(
                "\"{}\" isn't a volume; write \"/HOST/PATH:/CONTAINER/PATH\", with \":ro\" if it is read only, \
                 and \":z\", \":Z\" or \":ro,Z\" for SELinux",
                volume.escape_debug()
            );
            mistakes.add(section.bad("volumes", what));
        }
    }
    valid
}

fn container_ports(
    section: &Section<'_>,
    workload: &Section<'_>,
    mistakes: &mut Mistakes,
) -> BTreeMap<String, u16> {
    let mut inner = BTreeMap::new();
    let Some(table) = mistakes.or_default(section.section("ports")) else { return inner };
    let may_have = |name: &str| match workload.section("ports") {
        Ok(Some(ports)) => ports.has(name),
        Ok(None) => workload.may_be_misspelled("ports", &WORKLOAD_KEYS),
        Err(_) => true,
    };
    for name in table.names() {
        if mistakes.is_full() {
            break;
        }
        if let Some((_, protocol)) = table.text(name).ok().flatten().as_deref().and_then(with_protocol) {
            let host_port = format!("ports.{name} = \"PORT/{}\"", protocol.word());
            mistakes
                .add(table.bad(name, format!("write only the number here, and the protocol in {host_port}")));
            continue;
        }
        let Some(port) = mistakes.or_default(table.number_in(name, 1..=65_535)) else { continue };
        if !may_have(name) {
            mistakes.add(table.bad(name, "the workload has no port with this name; add it to its ports"));
        }
        inner.insert(name.to_owned(), u16::try_from(port).expect("within the range"));
    }
    inner
}

fn process(section: &Section<'_>, command: Vec<String>, mistakes: &mut Mistakes) -> ExecSpec {
    if command.iter().any(|word| word.contains('\0')) {
        mistakes.add(section.bad("command", format!("no argument can hold a zero byte; {COMMAND_SHAPE}")));
    }
    let working_dir = mistakes.or_default(section.text("working_dir"));
    if let Some(dir) = working_dir.as_deref().filter(|dir| !dir.starts_with('/')) {
        mistakes.add(section.bad("working_dir", not_absolute(dir)));
    }
    let [user, group] = ["user", "group"].map(|key| {
        let name = mistakes.or_default(section.text(key));
        if name.as_deref() == Some("") {
            mistakes.add(section.bad(key, format!("it is empty; give a {key}'s name, or take it out")));
        }
        name
    });
    let mut process = ExecSpec { command, user, working_dir, group, ..ExecSpec::default() };
    if let Some(env) = mistakes.or_default(section.section("env")) {
        for name in env.names() {
            mistakes.value(add_variable(section, &env, name, &mut process));
        }
    }
    process
}

fn add_variable(
    section: &Section<'_>,
    env: &Section<'_>,
    name: &str,
    process: &mut ExecSpec,
) -> Result<(), FileError> {
    let wrong = |why: &str| section.bad("env", format!("\"{}\" {why}", name.escape_debug()));
    let unfit = "can't be in an environment; names have no \"=\", and nothing has a zero byte";
    if name.is_empty() || name.contains(['=', '\0']) {
        return Err(wrong(unfit));
    }
    if name.starts_with("HOLDFAST_") {
        return Err(wrong("is reserved for the agent; choose a name that doesn't begin with HOLDFAST_"));
    }
    let ExecSpec { env: values, secrets, .. } = process;
    match secret(env, name)? {
        Some(SecretRef::Inline(value)) if value.contains('\0') => return Err(wrong(unfit)),
        Some(SecretRef::Inline(value)) => drop(values.insert(name.to_owned(), value)),
        Some(SecretRef::File(path)) => drop(secrets.insert(name.to_owned(), Secret::File(path))),
        Some(SecretRef::Env(variable)) => drop(secrets.insert(name.to_owned(), Secret::Env(variable))),
        Some(SecretRef::Cluster(secret)) => drop(secrets.insert(name.to_owned(), Secret::Cluster(secret))),
        None => {}
    }
    Ok(())
}
