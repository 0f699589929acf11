//! Checks of names, sizes and values that depend on each other. They are the last ones before the ledger: the command
//! line has made them before, and can name file and line. alerts/validate_config.rs checks the alerting configuration.
//! Whether a change is allowed in the present state is decided in the folder of its subject.

use super::{
    Feature, Kind, MoveAfter, Storage, WorkloadSpec,
    addresses::apply,
    apply::reject,
    rejection::{Rejection, RejectionReason},
    state::{NodeProfile, Settings},
    workloads::validate_runtime,
};
use crate::{
    lease::LONG_LEASE_MS,
    limits::{
        CHECKS_MAX, COMMAND_BYTES, ENVIRONMENT_BYTES, LABELS_MAX, NAME_BYTES, NODE_NAME_BYTES, PORTS_MAX,
        REPLICAS_MAX, VALUE_BYTES,
    },
    text::{Text, catalogue::rejections},
    timing::Timing,
};
use std::collections::BTreeMap;

pub(super) type Checked = Result<(), Rejection>;

pub(crate) fn ensure<T: Into<Text>>(holds: bool, message: impl FnOnce() -> T) -> Checked {
    if holds { Ok(()) } else { Err(reject(RejectionReason::Invalid, message())) }
}

/// Lower-case letters, digits and dashes: safe in file names, variables and cgroups.
fn is_name(text: &str) -> bool {
    let plain = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
    (1..=NAME_BYTES).contains(&text.len()) && text.bytes().all(plain)
}

/// A host's name: letters, digits, dots, dashes and underscores.
fn is_node_name(text: &str) -> bool {
    let plain = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'.' | b'_');
    (1..=NODE_NAME_BYTES).contains(&text.len()) && text.bytes().all(plain)
}

pub(super) fn founding(name: &str, settings: &Settings) -> Checked {
    ensure(is_node_name(name), || format!("\"{name}\" can't be a cluster's name: letters, digits, - . _"))?;
    ensure(Timing::named(&settings.profile).is_some(), || {
        format!("profile \"{}\" isn't one of local, lan, wan", settings.profile)
    })?;
    ensure((100..=600_000).contains(&settings.lease_ms), || {
        format!("a lease of {} ms is out of range: 100 ms to 600,000 ms", settings.lease_ms)
    })?;
    ensure((1_000..=86_400_000).contains(&settings.agent_timeout_ms), || {
        format!("an agent_timeout of {} ms is out of range: 1 s to 24 h", settings.agent_timeout_ms)
    })?;
    ensure(settings.voters % 2 == 1 && settings.voters <= 7, || {
        rejections::VOTER_COUNT.with(&[&settings.voters])
    })
}

pub(super) fn labels(labels: &BTreeMap<String, String>) -> Checked {
    let fits = labels.len() <= LABELS_MAX
        && labels.iter().all(|(k, v)| !k.is_empty() && k.len() <= NAME_BYTES && v.len() <= VALUE_BYTES);
    ensure(fits, || {
        format!("labels: at most {LABELS_MAX}, keys of at most {NAME_BYTES} bytes, values of {VALUE_BYTES}")
    })
}

pub(super) fn profile(profile: &NodeProfile) -> Checked {
    let name = &profile.name;
    ensure(is_node_name(name), || {
        format!("\"{name}\" can't be a node's name: 1 to {NODE_NAME_BYTES} letters, digits, - . _")
    })?;
    ensure(profile.zone.len() <= NAME_BYTES, || {
        format!("node {name}: its zone's name is longer than {NAME_BYTES} bytes")
    })?;
    let longest = profile.address.len().max(profile.second_address.len());
    ensure(longest <= VALUE_BYTES && profile.version.len() <= NAME_BYTES, || {
        format!("node {name}: its address or its version is too long")
    })?;
    labels(&profile.labels)
}

/// `span` formats durations.
pub(super) fn spec(spec: &WorkloadSpec, lease_ms: u64, level: u16, span: impl Fn(u64) -> Text) -> Checked {
    let name = &spec.name;
    ensure(is_name(name), || {
        format!("\"{name}\" can't be a workload's name: 1 to {NAME_BYTES} of a-z, 0-9 and -")
    })?;
    ensure(spec.kind == Kind::Replicas || spec.replicas == 1, || {
        format!("workload {name}: a {} has 1 replica, not {}", spec.kind.word(), spec.replicas)
    })?;
    ensure((1..=REPLICAS_MAX).contains(&spec.replicas), || {
        format!("workload {name}: {} replicas; 1 to {REPLICAS_MAX} may be asked for", spec.replicas)
    })?;
    ensure(spec.priority <= 100, || {
        format!("workload {name}: priority {} is out of range: 0 to 100", spec.priority)
    })?;
    let ports = &spec.ports;
    let allowed =
        |(name, port): (&String, &u16)| is_name(name) && (*port != 0 || Feature::AssignedPorts.is_in(level));
    ensure(ports.len() <= PORTS_MAX && ports.iter().all(allowed), || {
        let not_0 = if !Feature::AssignedPorts.is_in(level) { ", and not 0" } else { "" };
        format!("workload {name}: ports are at most {PORTS_MAX}, named with a-z, 0-9 and -{not_0}")
    })?;
    check_exec(spec)?;
    validate_runtime::check(spec)?;
    apply::check(spec)?;
    super::databases::validate_spec::check(spec)?;
    super::volumes::validate_spec::check(spec)?;
    super::files::validate_spec::check(spec)?;
    check_checks(spec)?;
    let recovery = &spec.recovery;
    ensure(recovery.backoff_min_ms <= recovery.backoff_max_ms, || {
        format!("workload {name}: the back-off's minimum is above its maximum")
    })?;
    ensure(!matches!(recovery.move_after, MoveAfter::Lost(ms) if ms > 0 && ms < LONG_LEASE_MS), || {
        format!("workload {name}: its move_after is neither 0 nor at least {}", span(LONG_LEASE_MS))
    })?;
    let (grace_ms, longest_ms) = (recovery.isolation_grace_ms, crate::lease::longest_grace_ms(lease_ms));
    ensure(grace_ms <= longest_ms, || {
        format!(
            "workload {name}: an isolation_grace of {} is too long for leases of {}: at most {}",
            span(grace_ms),
            span(lease_ms),
            span(longest_ms),
        )
    })
}

fn check_checks(spec: &WorkloadSpec) -> Checked {
    let (name, checks) = (&spec.name, Vec::from_iter(spec.all_checks()));
    ensure(checks.len() <= CHECKS_MAX, || {
        format!("workload {name}: {} health checks; it may have {CHECKS_MAX}", checks.len())
    })?;
    for (at, check) in checks.iter().enumerate() {
        let wrong = |what: &str| format!("workload {name}: its check {} {what}", check.probe);
        let target = check.probe.target();
        ensure(!target.is_empty() && target.len() <= VALUE_BYTES, || {
            wrong(&format!("has no target, or one of more than {VALUE_BYTES} bytes"))
        })?;
        ensure(!target.contains(char::is_control), || wrong("has a control character in its target"))?;
        ensure(checks[..at].iter().all(|other| other.probe != check.probe), || wrong("is there twice"))?;
        ensure((1_000..=3_600_000).contains(&check.interval_ms), || {
            wrong("has an interval out of range: 1 s to 1 h")
        })?;
        ensure((10..=600_000).contains(&check.timeout_ms), || {
            wrong("has a timeout out of range: 10 ms to 10 min")
        })?;
        ensure((1..=1_000).contains(&check.failures), || {
            wrong("has a number of failures out of range: 1 to 1,000")
        })?;
        ensure(check.start_period_ms <= 86_400_000, || wrong("has a start_period of more than 24 h"))?;
    }
    Ok(())
}

fn check_exec(spec: &WorkloadSpec) -> Checked {
    let (name, exec) = (&spec.name, &spec.exec);
    let is_database = matches!(spec.storage, Storage::Servers(_) | Storage::Conflicting(_));
    let has_program = exec.command.first().is_some_and(|program| !program.is_empty());
    ensure(has_program || !spec.driver.capabilities().runs_host_command || is_database, || {
        format!("workload {name}: its command is empty; name a program")
    })?;
    let strings = exec.command.iter().chain(&exec.user).chain(&exec.working_dir);
    let strings = strings.chain(exec.env.keys()).chain(exec.env.values()).chain(exec.secrets.keys());
    ensure(strings.into_iter().all(|text| !text.contains('\0')), || {
        format!("workload {name}: a string of its exec section contains a zero byte")
    })?;
    ensure(exec.command.iter().map(|word| word.len() + 1).sum::<usize>() <= COMMAND_BYTES, || {
        format!("workload {name}: its command is longer than {COMMAND_BYTES} bytes")
    })?;
    let mut variables = exec.env.keys().chain(exec.secrets.keys());
    ensure(variables.all(|key| !key.is_empty() && !key.contains('=')), || {
        format!("workload {name}: a variable's name is empty or contains =")
    })?;
    let environment: usize = exec.env.iter().map(|(k, v)| k.len() + v.len() + 2).sum();
    ensure(environment <= ENVIRONMENT_BYTES, || {
        format!("workload {name}: its environment is larger than {ENVIRONMENT_BYTES} bytes")
    })?;
    let short = |text: &Option<String>| text.as_ref().is_none_or(|t| t.len() <= VALUE_BYTES);
    ensure(short(&exec.user) && short(&exec.working_dir), || {
        format!("workload {name}: its user or working_dir is longer than {VALUE_BYTES} bytes")
    })
}
