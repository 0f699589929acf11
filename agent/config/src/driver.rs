//! Parses what runs an instance: `[workload.NAME.exec]`, `.systemd` or `.docker`, with its environment.

use super::{
    alerting::secret,
    document::{FileError, Section},
    workload::one_of,
};
use cluster_core::ledger::{DockerSpec, Driver, ExecSpec, Pull, Secret, SecretRef};
use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Exec,
    Systemd,
    Docker,
}

const KINDS: [(&str, Kind); 3] = [("exec", Kind::Exec), ("systemd", Kind::Systemd), ("docker", Kind::Docker)];

/// The driver, and what it runs. `ports`: the named ports of the workload.
pub(super) fn driver(
    workload: &Section<'_>,
    ports: &BTreeMap<String, u16>,
) -> Result<(Driver, ExecSpec), FileError> {
    let given: Vec<(&str, Kind)> = KINDS.into_iter().filter(|(key, _)| workload.has(key)).collect();
    if let [(first, _), (second, _), ..] = given[..] {
        return Err(workload.bad(second, format!("the workload has {first} already; keep one of them")));
    }
    let asked = one_of(workload, "driver", &KINDS, &[])?;
    let kind = match (asked, given.first()) {
        (Some(asked), Some((key, kind))) if asked != *kind => {
            return Err(workload.bad("driver", format!("the workload has a section {key}; write \"{key}\"")));
        }
        (asked, given) => asked.or(given.map(|(_, kind)| *kind)).unwrap_or(Kind::Exec),
    };
    match kind {
        Kind::Exec => match workload.section("exec")? {
            Some(section) => Ok((Driver::Exec, exec(&section)?)),
            None => Err(workload.wrong("has no command; add exec.command = [\"/path/of/program\"]")),
        },
        Kind::Systemd => match workload.section("systemd")? {
            Some(section) => Ok((systemd(&section)?, ExecSpec::default())),
            None => Err(workload.wrong("has no unit; add systemd.unit = \"NAME.service\"")),
        },
        Kind::Docker => match workload.section("docker")? {
            Some(section) => docker(&section, ports),
            None => Err(workload.wrong("has no image; add docker.image = \"NAME:TAG\"")),
        },
    }
}

fn systemd(section: &Section<'_>) -> Result<Driver, FileError> {
    section.only(&["unit"], &[])?;
    let unit = section.text("unit")?.unwrap_or_default();
    if unit.is_empty() {
        return Err(section.wrong("has no unit; add unit = \"NAME.service\""));
    }
    let unit = if unit.contains('.') { unit } else { format!("{unit}.service") };
    if !unit.ends_with(".service") || unit.contains(['/', ' ']) || unit.contains(char::is_control) {
        return Err(section.bad("unit", "only a service can be run; write its name, like \"nginx.service\""));
    }
    // systemd would have to ask the agent before it starts what the agent needs.
    let is_of_systemd = unit.starts_with("systemd-")
        && !["systemd-nspawn@", "systemd-journal-"].iter().any(|free| unit.starts_with(free));
    if is_of_systemd || ["holdfast.service", "dbus.service", "dbus-broker.service"].contains(&unit.as_str()) {
        return Err(section.bad("unit", "Holdfast itself needs this service; name another one"));
    }
    Ok(Driver::Systemd { unit })
}

fn docker(section: &Section<'_>, ports: &BTreeMap<String, u16>) -> Result<(Driver, ExecSpec), FileError> {
    let keys = [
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
    ];
    section.only(&keys, &[])?;
    let image = section.text("image")?.unwrap_or_default();
    if image.trim().is_empty() || image.contains(char::is_whitespace) {
        return Err(section.bad("image", "name an image, like \"nginx:1.28\""));
    }
    let policies = [("missing", Pull::Missing), ("always", Pull::Always), ("never", Pull::Never)];
    let volumes = section.texts("volumes")?.unwrap_or_default();
    for volume in &volumes {
        let parts: Vec<&str> = volume.split(':').collect();
        let paths = parts.len() >= 2 && parts[..2].iter().all(|path| path.starts_with('/'));
        if !paths || parts.len() > 3 || parts.get(2).is_some_and(|mode| !["ro", "rw"].contains(mode)) {
            let what = format!(
                "\"{}\" isn't a volume; write \"/HOST/PATH:/CONTAINER/PATH\", with \":ro\" if it is read only",
                volume.escape_debug()
            );
            return Err(section.bad("volumes", what));
        }
    }
    let mut inner = BTreeMap::new();
    if let Some(table) = section.section("ports")? {
        for name in table.names() {
            let port = table.number_in(name, 1..=65_535)?.expect("a name that was just read");
            if !ports.contains_key(name) {
                let what = "the workload has no port with this name; add it to its ports";
                return Err(table.bad(name, what));
            }
            inner.insert(name.to_owned(), u16::try_from(port).expect("within the range"));
        }
    }
    let docker = DockerSpec {
        image,
        pull: one_of(section, "pull", &policies, &[])?.unwrap_or_default(),
        // Volumes are writable unless they say otherwise.
        volumes: volumes.iter().map(|volume| volume.trim_end_matches(":rw").to_owned()).collect(),
        network: section.text("network")?,
        ports: inner,
        ignore_healthcheck: section.boolean("healthcheck")? == Some(false),
    };
    Ok((Driver::Docker(docker), process(section)?))
}

fn exec(section: &Section<'_>) -> Result<ExecSpec, FileError> {
    section.only(&["command", "user", "group", "working_dir", "env"], &[])?;
    let process = process(section)?;
    if process.command.first().is_none_or(String::is_empty) {
        let shape = "write [\"/path/of/program\", \"argument\"]";
        return Err(section.bad("command", format!("the program is missing; {shape}")));
    }
    Ok(process)
}

fn process(section: &Section<'_>) -> Result<ExecSpec, FileError> {
    let command = section.texts("command")?.unwrap_or_default();
    if command.iter().any(|word| word.contains('\0')) {
        let shape = "write [\"/path/of/program\", \"argument\"]";
        return Err(section.bad("command", format!("no argument can hold a zero byte; {shape}")));
    }
    let working_dir = section.text("working_dir")?;
    if working_dir.as_deref().is_some_and(|dir| !dir.starts_with('/')) {
        return Err(section.bad("working_dir", "the path is relative; begin it with \"/\""));
    }
    let user = section.text("user")?;
    if user.as_deref() == Some("") {
        return Err(section.bad("user", "it is empty; give a user's name, or take it out"));
    }
    let group = section.text("group")?;
    if group.as_deref() == Some("") {
        return Err(section.bad("group", "it is empty; give a group's name, or take it out"));
    }
    let (env, secrets) = environment(section)?;
    Ok(ExecSpec { command, user, working_dir, env, secrets, group })
}

type Environment = (BTreeMap<String, String>, BTreeMap<String, Secret>);

fn environment(section: &Section<'_>) -> Result<Environment, FileError> {
    let (mut values, mut secrets) = (BTreeMap::new(), BTreeMap::new());
    let Some(env) = section.section("env")? else { return Ok((values, secrets)) };
    for name in env.names() {
        let wrong = |why: &str| section.bad("env", format!("\"{}\" {why}", name.escape_debug()));
        let unfit = "can't be in an environment; names have no \"=\", and nothing has a zero byte";
        if name.is_empty() || name.contains(['=', '\0']) {
            return Err(wrong(unfit));
        }
        if name.starts_with("HOLDFAST_") {
            return Err(wrong("is reserved for the agent; choose a name that doesn't begin with HOLDFAST_"));
        }
        match secret(&env, name)? {
            Some(SecretRef::Inline(value)) if value.contains('\0') => return Err(wrong(unfit)),
            Some(SecretRef::Inline(value)) => drop(values.insert(name.to_owned(), value)),
            Some(SecretRef::File(path)) => drop(secrets.insert(name.to_owned(), Secret::File(path))),
            Some(SecretRef::Env(variable)) => drop(secrets.insert(name.to_owned(), Secret::Env(variable))),
            None => {}
        }
    }
    Ok((values, secrets))
}
