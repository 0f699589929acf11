//! PostgreSQL 13 to 18, from the packages of a distribution or from an image.
//!
//! `server` starts the server and keeps a session to it. `primary` and `standby` carry out the roles, `config` chooses the
//! settings, `transfer` fills the data directory, and `adoption` deals with a server that was there before.
//! `pgbackrest` is the continuous backup, and `upgrade` changes the major version.

pub(crate) mod adoption;
mod config;
mod control;
mod copy_file;
mod distribution;
pub(crate) mod error;
mod files;
mod host;
mod image;
mod locales;
mod migrate;
mod own_files;
mod pgbackrest;
mod primary;
mod process;
mod process_tree;
mod remote;
mod rewind;
mod rpm_units;
mod server;
mod session;
pub(crate) mod snapshot;
mod software;
mod standby;
mod subnets;
mod torn_segment;
mod transfer;
mod upgrade;
mod wal;
mod work;

pub use adoption::{Findings, examine};
pub use distribution::update_listing;
pub use host::{lacks, versioned_directories};
pub use pgbackrest::location::{VARIABLES as ARCHIVE_VARIABLES, directory as archive_directory};

use crate::{
    background::is_over,
    disk::StallWatch,
    mount,
    protocol::{Message, Settings},
    say,
};
use cluster_core::{
    database::duty::{Lead, Source},
    database::server::{Availability, Condition, Engine, Following, Position, Progress, Transfer},
    ids::{CopyId, Generation, LeaseEpoch, NodeId},
    ledger::{ArchiveReport, DataMark, Leading},
    time::WallTime,
};
use config::{Config, Part};
use copy_file::CopyFile;
use error::{Error, Result};
use files::DataDir;
use host::Host;
use primary::Primary;
use server::{LastExit, REVIEW_EVERY, Server};
use std::time::Instant;

/// Matches the results of `name_of`.
const OWN_SLOTS: &str = "^holdfast_[0-9a-f]{16}$";

/// The name of a standby's connection, and of its slot.
fn name_of(node: NodeId) -> String {
    format!("holdfast_{node}")
}

pub struct Postgresql {
    host: Host,
    dir: DataDir,
    dir_checked_at: Option<Instant>,
    has_tablespaces: bool,
    without_tablespaces_since: Option<WallTime>,
    disk: StallWatch,
    config: Config,
    /// The newest orders.
    message: Message,
    server: Option<Server>,
    last_exit: Option<LastExit>,
    standby: standby::State,
    /// Set from the order to lead until the stop.
    primary: Option<Primary>,
    job: Option<transfer::Job>,
    restores: pgbackrest::restores::Restores,
    lookout: pgbackrest::lookout::Lookout,
    upgrade: upgrade::State,
    software: software::Software,
    subnets: subnets::Subnets,
}

impl Postgresql {
    /// Clears the way for the server, as root. After an error it may be called again.
    pub(crate) fn make_way(settings: &Settings, message: &Message) -> Result<()> {
        let orders = &message.orders;
        host::check_host(settings.image.is_none().then_some(settings.version))?;
        mount::check(settings)?;
        if let Some(upgrade) = &orders.upgrade {
            upgrade::directories::arrange(&settings.workload, upgrade)?;
        }
        let owner = CopyFile::read(&settings.path)?.map(|file| file.workload);
        if let Some(owner) = owner.filter(|owner| orders.other_databases.contains(owner)) {
            return Err(Error::OtherWorkload(settings.path.clone(), owner));
        }
        image::fetch(settings)?;
        adoption::take_directory(settings, message)?;
        if let Err(error) = mount::remember(settings) {
            say(&format!("the mount point of the data can't be recorded: {error}"));
        }
        Ok(())
    }

    /// Makes this process one of the database's user.
    pub(crate) fn open(settings: &Settings, message: &Message) -> Result<Self> {
        let host = Host::prepare(settings)?;
        migrate::remove_copy_for_snapshot(&host);
        pgbackrest::restores::remove_leftovers(&host, &message.orders.spec);
        Ok(Self {
            dir: DataDir::open(&host)?,
            dir_checked_at: None,
            has_tablespaces: false,
            without_tablespaces_since: None,
            disk: StallWatch::new(host.aside.join("probe")),
            config: Config::open(&host, &message.orders.spec),
            host,
            message: message.clone(),
            server: None,
            last_exit: None,
            standby: standby::State::default(),
            primary: None,
            job: None,
            restores: pgbackrest::restores::Restores::default(),
            lookout: pgbackrest::lookout::Lookout::default(),
            upgrade: upgrade::State::default(),
            software: software::Software::default(),
            subnets: subnets::Subnets::default(),
        })
    }

    /// Takes the settings, users and hosts of the newest orders.
    pub(crate) fn configure(&mut self, message: &Message) {
        let mut message = message.clone();
        // An agent that has just started may not have read these yet.
        message.certificate = message.certificate.or(self.message.certificate.clone());
        message.archive = message.archive.or(self.message.archive.clone());
        if let Some(server) = &mut self.server {
            server.note_orders(&self.message, &message);
        }
        self.message = message;
    }

    fn archive_report(&self) -> Option<ArchiveReport> {
        self.message.orders.spec.archive.as_ref()?;
        let of_primary = self.primary.as_ref().and_then(Primary::archive_report);
        let mut report = of_primary.unwrap_or_else(|| self.lookout.report.clone());
        report.test.clone_from(&self.restores.last_test);
        report.caught_up = self.restores.caught_up();
        Some(report)
    }

    /// A primary that has stopped in order isn't started without need: a start as a standby empties unlogged tables.
    fn position_without_start(&self) -> Option<Position> {
        self.dir.clean_stop.map(|stop| Position::Exactly(stop.end))
    }
}

impl Engine for Postgresql {
    type Error = Error;

    fn say(&self, text: &str) {
        say(text);
    }

    fn watch_lease(&mut self, epoch: LeaseEpoch) -> Result<bool> {
        holdfast_guard::role_lease::ask(epoch).map_err(Error::Guard)
    }

    fn watch(&mut self) -> Result<()> {
        self.disk.step();
        self.subnets.step();
        self.reap()?;
        self.check_primary_is_alive()?;
        self.advance_restores();
        match self.primary {
            Some(_) => self.lookout = pgbackrest::lookout::Lookout::default(),
            None => self.lookout.step(&self.host, &self.message),
        }
        self.advance_upgrade()?;
        if self.server.as_ref().is_some_and(|server| server.is_current) {
            self.software.step(&self.host);
        }
        if is_over(self.dir_checked_at, REVIEW_EVERY) && !self.disk.is_slow() {
            self.dir_checked_at = Some(Instant::now());
            self.dir.look_for_kept_data();
            self.has_tablespaces = files::has_tablespaces(&self.host.path);
            self.without_tablespaces_since =
                files::tablespaces_changed_at(&self.host.path).filter(|_| !self.has_tablespaces);
            if self.server.is_none() {
                self.dir.verify()?;
            }
        }
        Ok(())
    }

    fn data(&self) -> Option<DataMark> {
        self.dir.mark()
    }

    fn copy(&self) -> Option<CopyId> {
        self.dir.copy_id()
    }

    fn mark(&mut self, generation: Generation) -> Result<()> {
        self.dir.set_generation(generation)
    }

    fn create(&mut self) -> Result<bool> {
        self.begin_database()
    }

    fn restore(&mut self, order: u64) -> Result<()> {
        // A server that doesn't start with the restored data must not set aside another copy at each attempt.
        if !self.dir.has_restored(order) {
            self.restore_download()?;
        }
        self.dir.note_restored(order)
    }

    fn stand_by(&mut self) -> Result<Availability> {
        if self.position_without_start().is_some() {
            return Ok(Availability::NotYet);
        }
        self.run_as(self.server.as_ref().map_or(Part::Holds, |server| server.part.clone()))
    }

    fn hold(&mut self) -> Result<Option<Position>> {
        match self.position_without_start() {
            _ if self.upgrade.is_converting() => Ok(None),
            Some(position) => Ok(Some(position)),
            None => self.final_position(),
        }
    }

    fn follow(&mut self, source: &Source) -> Result<Following> {
        self.stream_from(source)
    }

    fn lead(&mut self, lead: &Lead) -> Result<Option<Leading>> {
        self.run_primary(lead)
    }

    fn stop(&mut self) -> Option<u64> {
        self.stop_server()
    }

    fn begin(&mut self, transfer: Transfer, source: &Source) -> Result<()> {
        self.begin_transfer(transfer, source)
    }

    fn progress(&mut self) -> Progress<Error> {
        self.advance_transfer().unwrap_or_else(Progress::Failed)
    }

    fn cancel(&mut self) {
        if self.job.take().is_some() {
            self.dir.discard_copy();
        }
    }

    fn condition(&self) -> Condition {
        let is_stalled = self.disk.is_stalled();
        let mut problems = Vec::new();
        if is_stalled {
            problems.push(format!("writes to the disk of {} don't complete", self.host.path.display()));
        }
        if let Some(cause) = self.disk.failure() {
            problems.push(format!("writes to the disk of {} may fail: {cause}", self.host.path.display()));
        }
        problems.extend(self.server.as_ref().and_then(Server::login_problem));
        problems.extend(
            self.server.as_ref().and_then(|server| server.read_only_problem(&self.message.orders.spec)),
        );
        if self.primary.is_some() && self.has_tablespaces {
            problems.push(Error::Tablespaces.to_string());
        }
        problems.extend(self.primary.iter().flat_map(Primary::problems));
        problems.extend(self.standby.problem());
        problems.extend(self.restores.problem());
        problems.extend(self.software.problem(&self.host));
        problems.extend(self.config.problems(&self.message.orders.spec));
        let is_making_accounts = self.primary.as_ref().is_some_and(Primary::is_making_accounts);
        Condition {
            needs_restart: self.server.as_ref().is_some_and(|server| server.needs_restart)
                && self.config.can_restart(),
            is_current: self.server.as_ref().is_some_and(|server| server.is_current) && !is_making_accounts,
            is_stalled,
            is_impaired: self.disk.failure().is_some()
                || self.server.as_ref().is_some_and(Server::refuses_clients)
                || self.config.lacks_tls(),
            kept: self.dir.newest_kept.as_ref().map(|dir| dir.display().to_string()).unwrap_or_default(),
            problems,
            download: self.restores.download.clone(),
            restored: self.restores.reached.clone(),
            archiving: self.archive_report(),
            upgrade: self.upgrade.report.clone(),
            software: Some(cluster_core::ledger::ServerSoftware {
                logins: self.config.checksum_of_logins(),
                ..self.software.known.clone()
            }),
            subnets: self.subnets.known.clone(),
        }
    }
}
