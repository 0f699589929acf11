//! Reasons in the status for settings that a person must still change, as after an upgrade.

use super::{
    ApiView,
    status::{Verdict, listed},
};
use cluster_core::{
    ledger::{BackupSpec, Feature, KEEP_LAST, KeepLonger, WorkloadSpec},
    text::catalogue::status,
};
use holdfast_proto::v1::Health;

/// How often release 0.4 repeated a failed run by default.
const OLD_JOB_ATTEMPTS: u32 = 3;

impl ApiView<'_> {
    /// The steps can't be taken before all hosts are upgraded.
    pub(super) fn check_settings(&self, verdict: &mut Verdict) {
        if self.ledger.has(Feature::SafeDefaults) {
            self.check_passwords(verdict);
            self.check_old_defaults(verdict);
        }
    }

    fn check_passwords(&self, verdict: &mut Verdict) {
        for repository in self.ledger.repositories() {
            let (name, command) = (repository.of.name(), repository.of.change_command());
            if repository.spec.lacks_password() {
                verdict.add(Health::Degraded, status::PUBLIC_PASSWORD.with(&[&name, &command]));
            } else if repository.has_former_password() {
                verdict.add(Health::Degraded, status::FORMER_PASSWORD.with(&[&name, &command]));
            }
        }
        for (name, workload) in self.ledger.listed_workloads() {
            let archive = workload.spec.storage.archive();
            if archive.is_some_and(|archive| archive.lacks_password()) {
                verdict.add(Health::Degraded, status::ARCHIVE_NOT_ENCRYPTED.with(&[name]));
            }
        }
    }

    /// These values may have been chosen, so they don't lower the health.
    fn check_old_defaults(&self, verdict: &mut Verdict) {
        let with = |has_it: fn(&WorkloadSpec) -> bool| -> Vec<&String> {
            let old = self.ledger.listed_workloads().filter(|(_, workload)| workload.has_old_defaults);
            old.filter(|(_, workload)| has_it(&workload.spec)).map(|(name, _)| name).collect()
        };
        let short = with(|spec| {
            spec.storage.backup().is_some_and(|backup| backup.keep == KEEP_LAST && is_short(backup))
        });
        if !short.is_empty() {
            verdict.reasons.push(status::SHORT_RETENTION.with(&[&listed(&short)]));
        }
        if self.ledger.backup.as_ref().is_some_and(|backup| is_short(&backup.spec)) {
            verdict.reasons.push(status::SHORT_LEDGER_RETENTION.text());
        }
        let repeated = with(|spec| !spec.is_service() && spec.recovery.restart_attempts == OLD_JOB_ATTEMPTS);
        if !repeated.is_empty() {
            verdict.reasons.push(status::JOB_REPEATS.with(&[&listed(&repeated)]));
        }
    }
}

fn is_short(backup: &BackupSpec) -> bool {
    [KeepLonger::default(), KeepLonger::USUAL_AT_LEVEL_5].contains(&backup.keep_longer)
}
