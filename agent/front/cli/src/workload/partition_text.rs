//! The line of `holdfast workload show` that says what becomes of an instance whose host is unreachable.

use crate::text::span;
use cluster_core::{
    lease::{LONG_LEASE_MS, LeaseKind},
    ledger::{Kind, WorkloadSpec},
    time::span_of,
};
use holdfast_proto::v1::{self, PartitionHandling};

const NODES_NAMED: usize = 5;

pub fn describe(spec: &WorkloadSpec, handling: &PartitionHandling) -> String {
    if spec.storage.has_servers() {
        return format!(
            "the primary {}; a standby takes over, and standbys run on",
            at_expiry(spec, handling)
        );
    }
    let lease = match handling.lease() {
        v1::LeaseKind::Short => LeaseKind::Short,
        v1::LeaseKind::Long => LeaseKind::Long,
        _ => spec.lease(),
    };
    let here = match lease {
        LeaseKind::None => "runs on".to_owned(),
        LeaseKind::Long => format!("runs on for {}", span(LONG_LEASE_MS)),
        LeaseKind::Short => at_expiry(spec, handling),
    };
    let next = match spec.move_after() {
        _ if spec.kind == Kind::Daemon => return format!("an instance {here}"),
        None => "once its host is known to be off".to_owned(),
        Some(after) if !after.is_zero() => format!("after {}", span_of(after)),
        Some(_) if spec.is_exclusive() => "once it certainly doesn't work any more".to_owned(),
        Some(_) => "at once".to_owned(),
    };
    format!("an instance {here}; its replacement starts {next}")
}

/// What happens when the short lease expires.
fn at_expiry(spec: &WorkloadSpec, handling: &PartitionHandling) -> String {
    if spec.freeze_for_ms() == 0 {
        return "is killed within seconds".to_owned();
    }
    let paused = format!("is paused within seconds, for up to {}", span(spec.freeze_for_ms()));
    if handling.nodes_without_pause.is_empty() {
        return paused;
    }
    let nodes = match handling.nodes_without_pause.len() {
        ..=NODES_NAMED => handling.nodes_without_pause.join(", "),
        count => format!("{count} hosts"),
    };
    if handling.others_can_pause {
        format!("{paused}, but killed on {nodes}, which can't pause it")
    } else {
        format!("is killed within seconds, because {nodes} can't pause it")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_promised_only_where_the_host_can_pause() {
        let said = |lease: v1::LeaseKind, nodes: &[&str], others_can_pause| {
            let nodes_without_pause = nodes.iter().map(ToString::to_string).collect();
            let handling = PartitionHandling { lease: lease.into(), nodes_without_pause, others_can_pause };
            describe(&WorkloadSpec::new("db", Kind::Singleton, &["db"]), &handling)
        };
        let short = v1::LeaseKind::Short;
        assert!(said(short, &[], true).starts_with("an instance is paused within seconds, for up to 1 min;"));
        assert!(
            said(short, &["n1"], false).starts_with("an instance is killed within seconds, because n1 can't")
        );
        assert!(said(short, &["n1"], true).contains("1 min, but killed on n1,"));
        assert!(said(v1::LeaseKind::Long, &["n1"], false).starts_with("an instance runs on for 1 min;"));
    }
}
