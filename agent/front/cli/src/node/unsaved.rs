//! Which workloads would lose data with a node that is removed or drained.

use crate::text::{absolute, or_dash};
use holdfast_proto::v1::{Instance, Workload};

/// The instances whose newest data only this node has. Each with its workload's name, and since when writes would be
/// missing.
pub fn on_node(workloads: &[Workload], node: &str) -> Vec<(String, String)> {
    let is_there = |i: &&Instance| i.newest_data.as_ref().is_some_and(|newest| newest.node == node);
    let of_workload = |workload: &Workload| {
        let name = or_dash(&workload.name);
        let unsaved = workload.instances.iter().filter(is_there).map(move |i| (name.clone(), missing(i)));
        unsaved.collect::<Vec<_>>()
    };
    workloads.iter().flat_map(of_workload).collect()
}

fn missing(instance: &Instance) -> String {
    let until = instance.newest_data.as_ref().and_then(|newest| newest.until.as_ref());
    let until = until.map_or("now".to_owned(), absolute);
    match instance.backup.as_ref().and_then(|backup| backup.taken_at.as_ref()) {
        Some(from) => format!("from {} to {until}", absolute(from)),
        None => format!("all until {until}, as there is no snapshot"),
    }
}

pub fn warning(node: &str, lost: &[(String, String)]) -> String {
    let each: Vec<String> = lost.iter().map(|(name, span)| format!("{name}: {span}")).collect();
    format!(
        "only {node} has the newest data of these workloads. Without it these writes are lost: {}.",
        each.join("; ")
    )
}

/// Why a node on which nothing runs isn't drained: it can't save the data of a stopped workload.
pub fn keeps_draining(workloads: &[Workload], node: &str) -> Option<String> {
    let failed = |i: &Instance| {
        i.backup_error.clone().filter(|_| i.newest_data.as_ref().is_some_and(|d| d.node == node))
    };
    let mut stopped = workloads.iter().filter(|workload| workload.stopped);
    let (name, why) = stopped.find_map(|w| Some((or_dash(&w.name), w.instances.iter().find_map(failed)?)))?;
    let (node, why) = (or_dash(node), or_dash(&why));
    Some(format!(
        "{node} is still draining: the newest data of {name} is only there, and can't be saved: {why}. The drain ends once \
         `holdfast backup now {name}` works, or with `holdfast node drain {node} --accept-loss`"
    ))
}

/// What to do if nobody can be asked.
pub fn decision(lost: &[(String, String)]) -> String {
    let mut names: Vec<&str> = lost.iter().map(|(name, _)| name.as_str()).collect();
    names.dedup();
    let commands: Vec<String> =
        names.iter().map(|name| format!("holdfast workload start {name} --accept-loss")).collect();
    format!(
        "They start again without these writes once recovery.move_after has passed, if data.may_lose allows that. To start \
         them now: {}",
        commands.join("; ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::{Backup, NewestData};
    use prost_types::Timestamp;

    #[test]
    fn names_the_workloads_and_the_writes_that_a_removal_loses() {
        let at = |seconds| Some(Timestamp { seconds, nanos: 0 });
        let newest = |node: &str, until| NewestData { node: node.into(), until, ..NewestData::default() };
        let workload = |name: &str, newest_data, backup| Workload {
            name: name.into(),
            instances: vec![Instance { newest_data, backup, ..Instance::default() }],
            ..Workload::default()
        };
        let backup = Backup { taken_at: at(60), ..Backup::default() };
        let workloads = [
            workload("shop", Some(newest("n1", at(90))), Some(backup.clone())),
            workload("wiki", Some(newest("n1", None)), None),
            workload("blog", Some(newest("n2", None)), Some(backup)),
            workload("saved", None, None),
        ];
        let lost = on_node(&workloads, "n1");
        assert_eq!(
            warning("n1", &lost),
            "only n1 has the newest data of these workloads. Without it these writes are lost: shop: from 1970-01-01 \
             00:01:00.000 UTC to 1970-01-01 00:01:30.000 UTC; wiki: all until now, as there is no snapshot."
        );
        assert_eq!(
            decision(&lost),
            "They start again without these writes once recovery.move_after has passed, if data.may_lose allows that. To \
             start them now: holdfast workload start shop --accept-loss; \
             holdfast workload start wiki --accept-loss"
        );
        assert!(on_node(&workloads, "n3").is_empty());

        let [mut shop, ..] = workloads;
        shop.instances[0].backup_error = Some("the store is full".into());
        assert_eq!(keeps_draining(&[shop.clone()], "n1"), None, "it starts there again");
        let stopped = [Workload { stopped: true, ..shop }];
        assert!(
            keeps_draining(&stopped, "n1")
                .unwrap()
                .contains("shop is only there, and can't be saved: the store")
        );
        assert_eq!(keeps_draining(&stopped, "n2"), None);
    }
}
