//! Chooses the data that an instance starts with, by what the cluster knows about it.

use crate::{
    DataError, Known, Restored, Settings, Snapshot, StartSnapshot,
    directory::{Directory, access, last_start, record::Record},
    finish_interrupted, output,
    restic::{Restic, listing::Listing, repository::without_credentials},
    restore::{begin_empty, is_newer, restore_by_records, restore_snapshot},
    snapshot::for_people,
};
use cluster_core::{text::ToText, time::span};
use holdfast_common::{clock, mounts};

/// Gives the instance the newest data before it starts.
///
/// - The directory is kept if the newest data is in it. This needs no access to the store.
/// - If that data was replaced here, it is put back.
/// - Otherwise the newest snapshot is restored. The store must have the newest one that the cluster knows.
/// - If nothing is known, [`restore_by_records`] decides.
///
/// # Errors
/// The newest data can't be had, and what would be lost exceeds the limit. The data directory is as it was.
pub fn restore_if_needed(settings: &Settings) -> Result<Restored, DataError> {
    // The service must not find half of a dump.
    finish_interrupted(settings)?;
    let directory = Directory::find(settings)?;
    directory.restrict_copies();
    // A person may have renamed a replaced copy to the data directory.
    access::release(&directory.path).map_err(DataError::io("change the owner of", &directory.path))?;
    last_start::around(settings, || match &settings.known {
        Some(known) => Start { settings, known, directory }.run(),
        None => restore_by_records(settings),
    })
}

struct Start<'a> {
    settings: &'a Settings,
    known: &'a Known,
    directory: Directory,
}

impl Start<'_> {
    fn run(&self) -> Result<Restored, DataError> {
        if let Some(record) = self.directory.record()
            && self.has_newest(&record)?
        {
            let began_empty = !self.directory.has_content()?;
            self.directory.claim(Record { began_empty, ..Record::of(self.settings) })?;
            return Ok(Restored::Current);
        }
        let remembered = || {
            let matters = self.known.here.is_some() && !self.known.accept_loss;
            matters.then(|| last_start::missing_mount(self.settings, &self.directory)).flatten()
        };
        if let Some(mount_point) = mounts::missing(&self.directory.path).or_else(remembered) {
            let (workload, path) = (self.settings.workload.clone(), self.directory.path.clone());
            return Err(DataError::NotMounted { workload, path, mount_point });
        }
        match self.known.here {
            Some(here) if self.directory.put_back(self.settings, here)? => Ok(Restored::Current),
            None if self.known.newest.is_none() => restore_by_records(self.settings),
            _ => self.restore(),
        }
    }

    /// Whether the directory with this record has the newest data.
    fn has_newest(&self, record: &Record) -> Result<bool, DataError> {
        if !self.settings.owns(record.cluster)
            || !(self.directory.has_content()? || record.began_empty || self.known.newest.is_none())
        {
            return Ok(false);
        }
        Ok(match (self.known.here, &self.known.newest) {
            _ if record.generation == self.settings.generation => true,
            // A later placement that went on from this data may have ended before the cluster noticed.
            (Some(here), _) => {
                record.generation == here || (record.generation > here && record.from.is_none())
            }
            (None, Some(newest)) => record.saved.as_ref().is_some_and(|saved| saved.is_known_as(newest)),
            (None, None) => false,
        })
    }

    /// Whether the directory's data is as new as the newest snapshot. A cluster that was recovered, or whose ledger is
    /// from before feature level 3, may not know where the newest data is.
    fn is_current(&self, snapshots: &[Snapshot]) -> Result<bool, DataError> {
        let record = self.directory.record();
        let is_older = |snapshot: &Snapshot| !is_newer(snapshot, record.as_ref(), self.settings);
        Ok(snapshots.first().is_some_and(is_older) && self.directory.has_content()?)
    }

    /// Restores the newest snapshot that may be used.
    fn restore(&self) -> Result<Restored, DataError> {
        let (restic, Listing { snapshots, damage }) = self.find_snapshots()?;
        if let Some(damage) = &damage {
            output::print(&damage.to_string());
        }
        let is_its_source = |newest| last_start::is_source_of(newest, self.settings, &self.directory);
        if (self.known.here.is_none() && self.is_complete(&snapshots) && self.is_current(&snapshots)?)
            || snapshots.first().map_or(Ok(false), is_its_source)?
        {
            self.directory.claim(Record::of(self.settings))?;
            return Ok(Restored::Current);
        }
        let mut damaged = damage.filter(|_| !self.is_complete(&snapshots));
        for (position, snapshot) in snapshots.iter().enumerate() {
            // The cluster has decided already that the instance may start from its newest snapshot.
            let is_expected = self.known.here.is_none() && position == 0 && self.is_complete(&snapshots);
            if !is_expected {
                self.check_loss(snapshot, damaged.as_ref())?;
            }
            match restore_snapshot(&restic, self.settings, &self.directory, snapshot) {
                Ok(replaced) => return Ok(Restored::Snapshot { snapshot: snapshot.clone(), replaced }),
                Err(error @ DataError::Damaged { .. }) => {
                    output::print(&format!("can't restore the snapshot {}: {error}", snapshot.short_id()));
                    damaged.get_or_insert(error);
                }
                Err(error) => return Err(error),
            }
        }
        if !self.known.accept_loss {
            return Err(damaged.unwrap_or_else(|| self.missing(&restic, None)));
        }
        begin_empty(self.settings, &self.directory, Some(StartSnapshot::default()))
    }

    /// The snapshots in the workload's store, or in the one that has the newest snapshot.
    fn find_snapshots(&self) -> Result<(Restic<'_>, Listing), DataError> {
        let read = |store: &str| {
            let restic = Restic::at(self.settings, store)?;
            let listing = restic.own_listing()?;
            Ok((restic, listing))
        };
        let is_complete = |found: &Result<(_, Listing), _>| {
            found.as_ref().is_ok_and(|(_, listing)| self.is_complete(&listing.snapshots))
        };
        let first = read(&self.settings.repository);
        if is_complete(&first) {
            return first;
        }
        let other = self.known.newest.as_ref().map(|newest| newest.store.as_str());
        let other = other.filter(|store| !store.is_empty() && *store != self.settings.repository).map(read);
        match other {
            Some(other) if is_complete(&other) => other,
            // The store may have newer snapshots, so the rest must not be used.
            _ if first.is_err() => first,
            other if self.known.here.is_none() && !self.known.accept_loss => {
                let (restic, listing) = first?;
                Err(self.missing(&restic, other.and_then(Result::err).or(listing.damage)))
            }
            Some(Ok(other)) if first.as_ref().is_ok_and(|(_, listing)| listing.snapshots.is_empty()) => {
                Ok(other)
            }
            _ => first,
        }
    }

    /// Whether these snapshots of a store, the newest first, contain the newest one that the cluster knows, or a later
    /// one.
    fn is_complete(&self, snapshots: &[Snapshot]) -> bool {
        let Some(newest) = &self.known.newest else { return !snapshots.is_empty() };
        snapshots.first().is_some_and(|first| first.time > newest.taken_at)
            || snapshots.iter().any(|snapshot| snapshot.is_known_as(newest))
    }

    /// An error if a start from this snapshot loses more than is allowed.
    fn check_loss(&self, snapshot: &Snapshot, damaged: Option<&DataError>) -> Result<(), DataError> {
        let newest = self.known.newest.as_ref().map(|newest| newest.taken_at);
        let until = match self.known.here {
            // Without a last sign, it ran until now and restarts in place.
            Some(_) => self.known.last_sign.or_else(|| Some(clock::wall())),
            None => self.known.last_sign.max(newest),
        };
        let lost_ms = until.map(|until| until.since_ms(snapshot.time));
        if self.known.accept_loss || lost_ms.is_some_and(|lost| lost <= self.known.may_lose_ms) {
            return Ok(());
        }
        let why = match damaged {
            Some(error) => error.to_string(),
            None => format!("the newest data was in {} on this node, and isn't there", self.settings.path),
        };
        let lost = match (lost_ms, until) {
            (Some(ms), Some(until)) => {
                format!("the last {} of writes, until {}", span(ms), for_people(until))
            }
            _ => "all later writes".to_owned(),
        };
        let from = format!("{} of {}", snapshot.short_id(), for_people(snapshot.time));
        Err(DataError::WouldLose { workload: self.settings.workload.clone(), from, lost, why })
    }

    /// The error if no store has the newest snapshot.
    fn missing(&self, restic: &Restic<'_>, why: Option<DataError>) -> DataError {
        let workload = self.settings.workload.clone();
        let Some(newest) = &self.known.newest else {
            let (path, repository) = (self.directory.path.clone(), restic.repository.to_text());
            return DataError::Gone { workload, path, repository };
        };
        let store = if newest.store.is_empty() { &self.settings.repository } else { &newest.store };
        DataError::Missing {
            snapshot: format!("{} of {}", newest.short_id(), for_people(newest.taken_at)),
            workload,
            store: without_credentials(store),
            why: why.map(|why| format!(" ({why})")).unwrap_or_default(),
        }
    }
}
