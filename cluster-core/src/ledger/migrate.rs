//! Brings what earlier rules have written into the shape that a new feature level expects.
//!
//! That happens while the first entry of the level is applied, and never while a ledger is loaded: copies of the ledger
//! are loaded at different positions of the log, and would differ afterwards.

use super::{Answered, ChannelTraits, Feature, Ledger, Rate, apply::Entry};

/// The feature levels before and after an entry. For almost every entry they are equal.
#[derive(Clone, Copy)]
pub(super) struct Raised {
    from: u16,
    to: u16,
}

impl Raised {
    const fn adds(self, feature: Feature) -> bool {
        !feature.is_in(self.from) && feature.is_in(self.to)
    }
}

impl Ledger {
    pub(super) fn raise_level(&mut self, level: u16) -> Raised {
        let from = self.level;
        // Level 1 isn't stored.
        if level > from.max(1) {
            self.level = level;
            self.format = level;
        }
        Raised { from, to: self.level }
    }

    pub(super) fn migrate_before_entry(&mut self, raised: Raised) {
        if raised.adds(Feature::OrderedRequests) {
            self.order_requests();
        }
        if raised.adds(Feature::StartWaits) {
            self.adopt_start_waits();
        }
        if raised.adds(Feature::ServedVolumes) {
            self.adopt_served_volumes();
        }
        if raised.adds(Feature::SafeDefaults) {
            self.mark_old_defaults();
        }
    }

    pub(super) fn migrate_after_entry(&mut self, raised: Raised, entry: &Entry<'_>) {
        if raised.adds(Feature::ServingDeadlines) {
            self.adopt_interruptions(entry);
        }
    }

    fn mark_old_defaults(&mut self) {
        let specs: Vec<_> = self.listed_workloads().map(|(_, workload)| workload.spec.clone()).collect();
        for spec in specs {
            self.note_backup_passwords(&spec);
            self.workloads
                .get_mut(&spec.name)
                .into_iter()
                .for_each(|workload| workload.has_old_defaults = true);
        }
    }

    /// Takes over the requests that were remembered by their time.
    fn order_requests(&mut self) {
        let mut requests: Vec<_> = core::mem::take(&mut self.requests).into_iter().collect();
        requests.sort_by_key(|(id, (time, _))| (*time, *id));
        for (request, (_, reply)) in requests {
            self.request_memory.insert(Answered { request, entry: 0, content: 0, reply });
        }
    }
}

impl ChannelTraits {
    /// The traits of the types of the first release, for channels that were stored without them. No other type belongs
    /// here.
    pub(super) fn of_first_release(kind: &str) -> Self {
        let rate = |messages, per_ms| Rate { messages, per_ms };
        Self {
            keyed: ["webhook", "alertmanager", "opsgenie", "victorops", "pagerduty"].contains(&kind),
            grouped: !["webhook", "file", "console", "exec", "zabbix", "alertmanager"].contains(&kind),
            links: !["aliyun_sms", "tencent_sms", "twilio", "smpp"].contains(&kind),
            rates: match kind {
                "dingtalk" | "wecom" => vec![rate(18, 60_000)],
                "feishu" => vec![rate(5, 1_000), rate(100, 60_000)],
                _ => Vec::new(),
            },
            level: 1,
        }
    }
}
