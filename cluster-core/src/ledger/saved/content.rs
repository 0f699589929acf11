//! Chooses what a new cluster takes from a saved ledger: its workloads, its alerting and its history. Nodes, leases,
//! placements and queued messages belong to the old machines and are left out. What was still open counts as ended
//! when the ledger was saved.

use super::state::{SavedContent, SavedOrigin};
use crate::{
    ids::{Generation, LeaseEpoch},
    ledger::{
        Alert, AlertingConfig, BackupStatus, Failure, FailureState, InstanceState, Ledger, Notification,
        NotificationState, Pause, Phase, Run, Slot, Subject, Version, Workload, shared::Shared,
    },
    limits::PAUSES_MAX,
    text::Text,
    time::WallTime,
};

/// The outcome of what was open when the ledger was saved.
const RESTORED: &str = "the ledger was restored into a new cluster";

impl Ledger {
    /// A copy for a file or a backup. It lacks the passwords that Holdfast has chosen itself, and a restored cluster chooses
    /// new ones.
    #[must_use]
    pub fn without_own_passwords(&self) -> Self {
        let mut copy = Self { link_key: None, ..self.clone() };
        for (name, _) in self.workloads.iter().filter(|(_, workload)| workload.roles.is_some()) {
            let roles = copy.workloads.get_mut(name).and_then(|workload| workload.roles.as_mut());
            roles.into_iter().for_each(|roles| roles.secret.clear());
        }
        copy
    }

    /// The origin and the content for a cluster that takes them over at `now`. `saved_at` is when this ledger was
    /// saved.
    #[must_use]
    pub fn into_saved(self, saved_at: WallTime, now: WallTime) -> (SavedOrigin, SavedContent) {
        let own = self.cluster.as_ref().map(|cluster| cluster.id);
        let recovered = self.past_recoveries.iter().map(|past| past.replaced);
        let mut ids: Vec<_> = self.former_ids.iter().copied().chain(recovered).chain(own).collect();
        ids.sort_unstable();
        ids.dedup();
        let origin = SavedOrigin {
            ids,
            cluster: self.cluster.map(|cluster| cluster.name).unwrap_or_default(),
            saved_at,
            last_id: self.id_offset + self.applied.index,
            recoveries: self.recoveries,
        };
        let mut content = SavedContent {
            failures: self.failures.into_inner(),
            // Those of nodes would never be shown: the new nodes have other ids.
            folded: self.folded.into_iter().filter(|(of, _)| matches!(of, Subject::Workload(..))).collect(),
            alerts: self.alerts,
            silences: self.silences,
            events: self.events.into_iter().map(Shared::into_inner).collect(),
            alerting: (self.alerting != AlertingConfig::default()).then(|| Box::new(self.alerting)),
            backup: self.backup.map(|backup| Box::new(backup.spec)),
            access: self.access.into_saved().map(Box::new),
            secrets: self.secrets.values.into_inner(),
            ..SavedContent::default()
        };
        content.failures.values_mut().for_each(|failure| failure.end_with_cluster(saved_at));
        content.alerts.values_mut().for_each(|alert| alert.end_with_cluster(saved_at));
        for (name, workload) in self.workloads.iter().filter(|(_, workload)| !workload.deleted) {
            let service =
                crate::ledger::service_of_volume(name).and_then(|service| self.workloads.get(service));
            if service.is_some_and(|service| service.deleted) {
                continue;
            }
            let (name, mut workload) = (name.clone(), workload.clone());
            workload.leave_cluster(saved_at, now);
            // The new cluster isn't stopped, so `cluster start` wouldn't start this workload.
            if self.cluster_stop.as_ref().is_some_and(|stop| stop.workloads.contains(&name)) {
                workload.lift_stop(now);
            }
            let versions = core::mem::take(&mut workload.versions);
            let (earlier, current): (Vec<Version>, _) =
                versions.into_iter().partition(|version| version.spec.is_some());
            workload.versions = current;
            content.earlier.extend(earlier.into_iter().map(|version| (name.clone(), version)));
            content.workloads.insert(name, workload);
        }
        (origin, content)
    }
}

impl Workload {
    /// Removes what belongs to the old nodes.
    fn leave_cluster(&mut self, saved_at: WallTime, now: WallTime) {
        // A completed run isn't repeated, and an instance with snapshots never begins without data.
        self.slots.retain(|_, slot| slot.idle || slot.has_snapshots());
        for slot in self.slots.values_mut() {
            let Slot { idle, completed_at, .. } = *slot;
            let last = if idle { slot.last } else { InstanceState::Pending };
            let (backup, left) = (slot.backup.take(), core::mem::take(&mut slot.left));
            let backup = backup.map(|known| BackupStatus {
                newest: known.newest,
                store: known.store,
                ..BackupStatus::default()
            });
            // The restore looks for a node of that name.
            let data = slot.data.take();
            let run = if idle { core::mem::take(&mut slot.run) } else { Run::default() };
            *slot = Slot { idle, last, completed_at, backup, data, left, run, ..Slot::default() };
        }
        if !self.stopped {
            // Nobody knows how long it ran after that.
            if self.pauses.len() >= PAUSES_MAX {
                self.pauses.remove(0);
            }
            self.pauses.push(Pause { from: saved_at, to: Some(now) });
        }
        self.start_waits.finish(saved_at);
        self.address_waits.finish(saved_at);
        self.address_routes.clear();
        self.rehearsals = None;
        self.restart_through = Generation::default();
        // An upgrade that hasn't converted the data doesn't continue.
        if let Some((database, upgrade)) = self
            .spec
            .storage
            .postgresql_mut()
            .zip(self.roles.as_ref().and_then(|roles| roles.upgrade.as_ref()))
        {
            database.set_place(upgrade.place());
        }
        if self.roles.as_ref().is_some_and(|roles| roles.volume.extra_slot.is_some()) {
            self.spec.replicas -= 1;
        }
        self.directory.iter_mut().for_each(|home| home.node = None);
        self.newer_images.clear();
        self.roles = self.roles.take().map(|roles| Box::new(roles.without_nodes()));
        // An alert about it would fire again.
        self.rolled_back = None;
        self.update.iter_mut().for_each(|update| update.since = now);
        self.scheduled_through = now;
    }
}

impl Failure {
    fn end_with_cluster(&mut self, at: WallTime) {
        if !self.has_ended() {
            self.finish_step(at, RESTORED, &Text::default());
            self.state = FailureState::Closed;
            self.closed_at = Some(at);
        }
        if self.safe_at.is_none() {
            // An epoch of the new cluster may have the same number.
            self.epoch = LeaseEpoch(0);
        }
    }
}

impl Alert {
    /// Ends the alert so that no channel gets a message about it any more.
    fn end_with_cluster(&mut self, at: WallTime) {
        if self.ends_at.is_none() {
            self.ends_at = Some(at);
            self.resolution = RESTORED.into();
        }
        for notification in &mut self.notifications {
            let delivered = notification.may_be_delivered();
            match (notification.phase, notification.state) {
                (_, NotificationState::Sent) => {}
                // A repetition was queued.
                (Phase::Firing, NotificationState::Pending) if delivered => {
                    notification.state = NotificationState::Sent;
                }
                (Phase::Firing, NotificationState::Failed) => {}
                _ => notification.suppress(),
            }
        }
        let told: Vec<String> = self
            .notifications
            .iter()
            .filter(|n| n.phase == Phase::Firing)
            .map(|n| n.channel.clone())
            .collect();
        for channel in &told {
            if self.told(channel, Phase::Firing).is_some() && !self.end_is_settled(channel) {
                self.notification_or_new(channel, Phase::Resolved).suppress();
            }
        }
    }
}

impl Notification {
    fn suppress(&mut self) {
        self.state = NotificationState::Suppressed;
        self.message = 0;
        self.reason = Text::word(RESTORED);
    }
}

impl Slot {
    fn has_snapshots(&self) -> bool {
        self.backup.as_ref().is_some_and(|backup| backup.newest.is_some())
    }
}

impl SavedContent {
    /// Adds a part.
    pub fn add(&mut self, part: Self) {
        let Self {
            workloads,
            earlier,
            failures,
            folded,
            alerts,
            silences,
            events,
            alerting,
            backup,
            access,
            secrets,
        } = part;
        self.workloads.extend(workloads);
        self.earlier.extend(earlier);
        self.failures.extend(failures);
        self.folded.extend(folded);
        self.alerts.extend(alerts);
        self.silences.extend(silences);
        self.events.extend(events);
        self.secrets.extend(secrets);
        self.alerting = alerting.or_else(|| self.alerting.take());
        self.backup = backup.or_else(|| self.backup.take());
        self.access = access.or_else(|| self.access.take());
    }

    /// Splits it into the smallest possible parts, one for each object.
    pub fn into_items(self) -> impl Iterator<Item = Self> {
        let Self {
            workloads,
            earlier,
            failures,
            folded,
            alerts,
            silences,
            events,
            alerting,
            backup,
            access,
            secrets,
        } = self;
        let none = Self::default;
        let alerting = alerting.into_iter().map(move |of| Self { alerting: Some(of), ..none() });
        let backup = backup.into_iter().map(move |of| Self { backup: Some(of), ..none() });
        let access = access.into_iter().map(move |of| Self { access: Some(of), ..none() });
        let workloads = workloads.into_iter().map(move |of| Self { workloads: [of].into(), ..none() });
        let earlier = earlier.into_iter().map(move |of| Self { earlier: vec![of], ..none() });
        let failures = failures.into_iter().map(move |of| Self { failures: [of].into(), ..none() });
        let folded = folded.into_iter().map(move |of| Self { folded: [of].into(), ..none() });
        let alerts = alerts.into_iter().map(move |of| Self { alerts: [of].into(), ..none() });
        let silences = silences.into_iter().map(move |of| Self { silences: [of].into(), ..none() });
        let events = events.into_iter().map(move |of| Self { events: vec![of], ..none() });
        let secrets = secrets.into_iter().map(move |of| Self { secrets: [of].into(), ..none() });
        let history = failures.chain(folded).chain(alerts).chain(silences).chain(events);
        alerting.chain(backup).chain(access).chain(secrets).chain(workloads).chain(earlier).chain(history)
    }
}
