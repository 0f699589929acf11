//! What the hosts are to one workload: they run it, confirm its writes, could take over, or can't.

use crate::sentence;
use cluster_core::{
    protection::Standing,
    text::{
        Text,
        catalogue::{protection::NO_SUCCESSOR, standbys::START_WOULD_FAIL},
    },
};
use holdfast_language::facts;
use holdfast_proto::v1::Workload;
use minijinja::{Value, context};
use std::collections::BTreeMap;

/// The answers of `cluster_core::protection` about one workload.
#[derive(Default)]
pub struct Standings {
    /// By the name of the host.
    pub hosts: BTreeMap<String, Standing>,
    /// How many further hosts the cluster has.
    pub omitted: usize,
}

/// How much a page has room for.
#[derive(Clone, Copy)]
pub(super) struct Room {
    /// The most hosts of a group that are named.
    pub names: usize,
    /// The most different reasons why hosts can't take over.
    pub reasons: usize,
    pub notes: usize,
}

impl Standings {
    /// The hosts in groups, with the reasons and notes of the protection.
    ///
    /// Rare reasons come first, as a reason that most hosts share is usually a placement rule.
    pub(super) fn value(&self, workload: &Workload, room: Room) -> Value {
        let mut runs = Vec::new();
        let mut confirms = Vec::new();
        let mut successors = Vec::new();
        let mut by_reason: BTreeMap<&Text, Vec<&str>> = BTreeMap::new();
        for (host, standing) in &self.hosts {
            let group = match standing {
                Standing::Runs => &mut runs,
                Standing::Confirms => &mut confirms,
                Standing::Successor => &mut successors,
                Standing::Excluded(reason) => by_reason.entry(reason).or_default(),
            };
            group.push(host.as_str());
        }
        let mut excluded: Vec<(&Text, Vec<&str>)> = by_reason.into_iter().collect();
        excluded.sort_by_key(|(_, hosts)| hosts.len());
        let group = |hosts: &[&str]| {
            let names: Value = hosts.iter().copied().take(room.names).collect();
            context! { names, more => hosts.len().saturating_sub(room.names) }
        };
        let explained = excluded.iter().take(room.reasons);
        let explained =
            explained.map(|(reason, hosts)| context! { reason => sentence::value(reason), ..group(hosts) });
        let protection = workload.protection.clone().unwrap_or_default();
        let mut reasons = facts::texts(&protection.reasons, &protection.reasons_facts);
        let explains_all_hosts = self.omitted == 0 && (1..=room.reasons).contains(&excluded.len());
        if explains_all_hosts && reasons.first().is_some_and(|reason| reason.has(NO_SUCCESSOR)) {
            // The further reasons would repeat the groups.
            reasons.truncate(1);
        }
        let mut notes = facts::texts(&protection.notes, &protection.notes_facts);
        if explains_all_hosts {
            notes.retain(|note| !note.has(START_WOULD_FAIL));
        }
        context! {
            reasons => reasons.iter().map(sentence::value).collect::<Value>(),
            notes => notes.iter().take(room.notes).map(sentence::value).collect::<Value>(),
            more_notes => notes.len().saturating_sub(room.notes),
            // A suitable host doesn't take over during maintenance, for example, or without a majority.
            fails_over => !protection.successors.is_empty(),
            runs => group(&runs),
            confirms => group(&confirms),
            successors => group(&successors),
            excluded => explained.collect::<Value>(),
            unexplained => excluded.iter().skip(room.reasons).map(|(_, hosts)| hosts.len()).sum::<usize>(),
            covered => self.hosts.len(),
            omitted => self.omitted,
        }
    }
}
