//! What goes wrong in a run.

use super::{
    HOSTS, LAYOUT, Mistake, Violation,
    disk::{Disk, SECTORS},
    roles::{Confirming, Roles},
    side,
    world::{Host, LATE_ENTRIES_MAX, World},
};
use cluster_core::volume::{Event, Status};

const STEPS_PER_FAULT: usize = 250;
/// Operations on side files are too short for the other faults to interrupt many.
const STEPS_PER_CRASH_AMID_SIDE_OPERATION: usize = 1_000;

#[derive(Clone, Copy, Debug)]
enum Fault {
    ServerCrash,
    PowerFailure,
    Blackout,
    Pause,
    CutFromLeader,
    /// The leader replaces a primary that doesn't hear of it.
    FalseSuspicion,
    StalledDisk,
    IoError,
    Snapshot,
    RestoredDisk,
    StalledLink,
    /// The primary gives a connection up, and its last messages arrive late.
    LinkTimeout,
    OtherStandby,
    OtherHotBlocks,
}

/// Each fault with its relative frequency.
const FAULTS: [(Fault, usize); 14] = [
    (Fault::ServerCrash, 3),
    (Fault::PowerFailure, 3),
    (Fault::Blackout, 1),
    (Fault::Pause, 3),
    (Fault::CutFromLeader, 3),
    (Fault::FalseSuspicion, 2),
    (Fault::StalledDisk, 6),
    (Fault::IoError, 1),
    (Fault::Snapshot, 3),
    (Fault::RestoredDisk, 3),
    (Fault::StalledLink, 6),
    (Fault::LinkTimeout, 10),
    (Fault::OtherStandby, 4),
    (Fault::OtherHotBlocks, 12),
];

impl World<'_> {
    pub fn maybe_inject_fault(&mut self) -> Result<(), Violation> {
        for host in 0..HOSTS {
            if self.hosts[host].disk.is_amid_side_operation()
                && self.rng.below(STEPS_PER_CRASH_AMID_SIDE_OPERATION) == 0
            {
                self.trace(format_args!("fault: a crash amid an operation on a side file, host {host}"));
                self.stop_server(host);
            }
        }
        if self.rng.below(STEPS_PER_FAULT) != 0 {
            return Ok(());
        }
        let faults: Vec<Fault> =
            FAULTS.iter().flat_map(|(fault, count)| core::iter::repeat_n(*fault, *count)).collect();
        let fault = faults[self.rng.below(faults.len())];
        let host = self.rng.below(HOSTS);
        let longest = if self.rng.percent(70) { 200 } else { 1_500 };
        let until = self.now + self.rng.between(1, longest);
        self.trace(format_args!("fault: {fault:?}, host {host}, until {until}"));
        self.inject(fault, host, until)
    }

    fn inject(&mut self, fault: Fault, host: usize, until: u64) -> Result<(), Violation> {
        let roles = self.roles();
        match fault {
            Fault::ServerCrash => self.stop_server(host),
            Fault::PowerFailure => self.cut_power(host, until),
            Fault::Blackout => (0..HOSTS).for_each(|host| self.cut_power(host, until)),
            Fault::Pause => {
                self.hosts[host].paused_until = until;
                if host == roles.primary && self.rng.percent(50) {
                    self.inject(Fault::FalseSuspicion, host, until)?;
                }
            }
            Fault::CutFromLeader => self.hosts[host].cut_from_leader_until = until,
            Fault::FalseSuspicion => {
                self.hosts[roles.primary].cut_from_leader_until = until + self.rng.between(0, 2_000);
                self.record(Roles { is_over: true, ..roles });
            }
            Fault::StalledDisk => self.hosts[host].disk_stalled_until = until,
            Fault::IoError => self.fail_disk(host)?,
            Fault::Snapshot => {
                let own = &mut self.hosts[host];
                own.snapshot = own.disk.after_power_failure(&mut self.rng);
                own.snapshot_of_log = own.disk.undo_log.after_power_failure(&mut self.rng);
            }
            Fault::RestoredDisk => self.restore_disk(host),
            Fault::StalledLink | Fault::LinkTimeout if !self.links.is_empty() => {
                let position = self.rng.below(self.links.len());
                let link = &mut self.links[position];
                link.stalled_until = until;
                if matches!(fault, Fault::LinkTimeout) && link.primary.is_open {
                    link.primary.is_open = false;
                    let (primary, id) = (link.primary.host, link.id);
                    self.dispatch(primary, Event::Disconnected(id))?;
                }
            }
            Fault::OtherStandby if !roles.is_over => {
                let confirming =
                    if host == roles.primary { Confirming::Nobody } else { Confirming::Next(host) };
                self.record(roles.with_new_round(confirming));
            }
            Fault::OtherHotBlocks => {
                let start = self.rng.between(0, LAYOUT.blocks);
                self.hot_blocks = start..self.rng.between(start + 1, LAYOUT.blocks + 1);
            }
            Fault::StalledLink | Fault::LinkTimeout | Fault::OtherStandby => {}
        }
        Ok(())
    }

    /// A disk whose error is recorded also turns out to have lost a sector.
    pub fn stop_failed_server(&mut self, host: usize) {
        let disk = &mut self.hosts[host].disk;
        if disk.cached.header.had_io_error {
            disk.cached.sectors[self.rng.below(SECTORS)] = 0;
            disk.sync();
        }
        self.stop_server(host);
    }

    /// The disk's cache survives. The next server may get old orders first.
    fn stop_server(&mut self, host: usize) {
        let own = &mut self.hosts[host];
        own.server = None;
        own.disk.abandon_operations();
        own.report = Status::Pending;
        own.open_requests = 0;
        own.obeyed = 0;
        if self.rng.percent(30) {
            own.applied = own.applied.saturating_sub(self.rng.below(LATE_ENTRIES_MAX));
            own.cut_from_leader_until = self.now + self.rng.between(0, 1_000);
        }
        for link in &mut self.links {
            link.close_at(host);
        }
    }

    fn cut_power(&mut self, host: usize, until: u64) {
        self.counts.power_failures += 1;
        self.stop_server(host);
        self.hosts[host].disk.lose_cache(&mut self.rng);
        self.hosts[host].paused_until = until;
    }

    fn fail_disk(&mut self, host: usize) -> Result<(), Violation> {
        if self.hosts[host].disk.is_idle() {
            return Ok(());
        }
        self.counts.io_errors += 1;
        self.hosts[host].disk.lose_cache(&mut self.rng);
        if self.makes(Mistake::RetriesAfterError) {
            return Ok(());
        }
        self.hosts[host].disk.abandon_operations();
        self.dispatch(host, Event::DiskFailed)
    }

    /// The promise excludes a restore of the primary or of a standby that flushes wait for.
    fn restore_disk(&mut self, host: usize) {
        let roles = self.roles();
        let relies_on_it = |other: &Host| {
            let Status::Leading { generation, .. } = other.status() else { return false };
            let mut known = self.ledger[other.obeyed..].iter().filter(|roles| roles.generation == generation);
            known.any(|roles| roles.chosen_standby() == Some(host))
        };
        if host == roles.primary
            || roles.chosen_standby() == Some(host)
            || self.hosts.iter().any(relies_on_it)
        {
            return;
        }
        self.counts.restored_disks += 1;
        self.stop_server(host);
        let mut file = self.hosts[host].snapshot.clone();
        if self.makes(Mistake::StampsInOwnFile) {
            file.stamps.clone_from(&self.hosts[host].disk.cached.stamps);
        }
        let own = &mut self.hosts[host];
        // An operator may restore the image without its undo log.
        let log = if self.rng.percent(50) { &own.snapshot_of_log } else { &own.disk.undo_log.cached }.clone();
        own.disk = Disk::new(file);
        own.disk.undo_log = side::File::new(log);
    }
}
