//! Regular backups of the ledger itself: the setting, and what the leader reports about them. The leader writes them.

use crate::{
    ledger::{
        BackupOf, BackupSpec, BackupStatus, Feature, Ledger, LedgerBackup, Rejection, RejectionReason, Reply,
        Secret, Snapshot,
        apply::{Entry, Outcome, reject},
        validate::ensure,
        workloads::validate_runtime,
    },
    limits::SENTENCE_BYTES,
    text::{
        Text,
        catalogue::{events, secrets},
    },
};

impl Ledger {
    /// `None` ends the backups. Those that exist stay in the store.
    pub(in crate::ledger) fn ledger_backup_set(
        &mut self,
        entry: &Entry<'_>,
        spec: Option<&BackupSpec>,
    ) -> Outcome {
        if let Some(spec) = spec {
            validate_runtime::backup("the ledger's backup", spec)?;
            let is_secret = matches!(spec.password, Some(Secret::Cluster(_)));
            ensure(!is_secret || self.has(Feature::BackupPasswords), || secrets::NOT_FOR_LEDGER.text())?;
        }
        if self.backup.as_ref().map(|backup| &backup.spec) == spec {
            return Ok(Reply::Done);
        }
        let summary = match spec {
            Some(spec) => events::LEDGER_BACKUP_SET.with(&[&self.span(spec.every_ms)]),
            None => events::LEDGER_BACKUP_REMOVED.text(),
        };
        let present = self.repository(&BackupOf::Ledger).filter(|_| self.has(Feature::BackupPasswords));
        let former_password = present.zip(spec).and_then(|(present, new)| present.former_with(new));
        self.backup = spec.map(|spec| {
            let (spec, status) = (spec.clone(), BackupStatus::default());
            Box::new(LedgerBackup { spec, since: entry.now, status, former_password })
        });
        spec.and_then(|spec| spec.password.as_ref()?.name())
            .into_iter()
            .for_each(|name| self.note_backup_password(name));
        self.operator_event(entry, "ledger", summary);
        Ok(Reply::Done)
    }

    pub(in crate::ledger) fn ledger_backed_up(&mut self, newest: &Snapshot) -> Outcome {
        let status = self.ledger_backup_status()?;
        (status.newest, status.error) = (Some(newest.clone()), None);
        Ok(Reply::Done)
    }

    pub(in crate::ledger) fn ledger_backup_failed(&mut self, reason: &Text) -> Outcome {
        self.ledger_backup_status()?.error = Some(reason.clipped(SENTENCE_BYTES));
        Ok(Reply::Done)
    }

    fn ledger_backup_status(&mut self) -> Result<&mut BackupStatus, Rejection> {
        let backup = self.backup.as_mut().map(|backup| &mut backup.status);
        backup.ok_or_else(|| reject(RejectionReason::NotWanted, events::LEDGER_BACKUP_REMOVED.text()))
    }
}
