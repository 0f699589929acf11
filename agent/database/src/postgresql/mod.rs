//! PostgreSQL 13 to 18, from the packages of a distribution or from an image.

mod accounts;
mod distribution;
mod files;
mod host;
mod image;
mod primary;
mod process;
mod session;
mod settings;
pub(crate) mod snapshot;
mod standby;
mod transfer;

pub use host::lacks;

use crate::{
    engine::{Engine, Fallible, Following, Progress, Transfer},
    protocol::{Message, Settings},
};
use cluster_core::{
    database::duty::{Lead, Source},
    ids::{Generation, NodeId},
    ledger::{DataMark, Leading},
};
use distribution::Distributed;
use files::DataDir;
use host::Host;
use process::Process;
use session::{Row, Session};
use settings::{Config, Part};
use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

/// The pause after a standby has ended by itself.
const START_AGAIN: Duration = Duration::from_secs(3);
/// How often files and settings are compared with what they should be.
const REVIEW_EVERY: Duration = Duration::from_secs(2);
/// A server that takes longer to stop is ended at once, and recovers at its next start.
const STOP_WITHIN: Duration = Duration::from_secs(30);
/// The same after the checkpoint for a switch. Clients wait meanwhile.
const PREPARED_STOP_WITHIN: Duration = Duration::from_secs(5);
/// A standby with consistent data lets clients in by then. See `is_closed`.
const OPENS_WITHIN: Duration = Duration::from_secs(5);
/// A primary that isn't reached for this long has a problem.
const SILENT_FOR: Duration = Duration::from_secs(10);

/// The name of a standby's connection, and of its slot.
fn name_of(node: NodeId) -> String {
    format!("holdfast_{node}")
}

pub struct Postgresql {
    host: Host,
    dir: DataDir,
    config: Config,
    message: Option<Message>,
    server: Option<Process>,
    session: Option<Session>,
    /// When the server last ended by itself, and why.
    ended: Option<(Instant, String)>,
    reviewed_at: Option<Instant>,
    needs_restart: bool,
    /// `needs_restart` is of the newest settings.
    has_settings: bool,
    standby: standby::State,
    primary: primary::State,
    job: Option<transfer::Job>,
}

impl Postgresql {
    /// Clears the way for the server, as root. After an error it may be called again.
    pub(crate) fn make_way(settings: &Settings, takes_over: bool) -> Fallible<Option<Distributed>> {
        // Before a server that is taken over is stopped.
        host::check_host(settings.image.is_none().then_some(settings.version))?;
        image::fetch(settings)?;
        distribution::make_way(settings, takes_over)
    }

    /// Makes this process one of the database's user.
    pub(crate) fn open(settings: &Settings, distributed: Option<Distributed>) -> Fallible<Self> {
        let host = Host::prepare(settings)?;
        distributed.map_or(Ok(()), |files| files.carry_over(&host.path))?;
        Ok(Self {
            dir: DataDir::open(&host)?,
            config: Config::default(),
            host,
            message: None,
            server: None,
            session: None,
            ended: None,
            reviewed_at: None,
            needs_restart: false,
            has_settings: false,
            standby: standby::State::default(),
            primary: primary::State::default(),
            job: None,
        })
    }

    /// Notes that the server has ended by itself.
    fn reap(&mut self) {
        if let Some(end) = self.server.as_mut().and_then(Process::end) {
            self.ended = Some((Instant::now(), format!("PostgreSQL {}", end.describe())));
            (self.server, self.session) = (None, None);
        }
    }

    fn start(&mut self) -> Fallible<()> {
        self.dir.clear_way()?;
        // The directory may have been emptied since the last start.
        self.dir.read_mark(&self.host)?;
        let floors = if self.config.part.is_standby() {
            self.dir.control(&self.host)?.settings
        } else {
            Default::default()
        };
        self.config.floors = floors;
        self.dir.set_standby(self.config.part.is_standby())?;
        self.config.write(&self.host, &self.dir, self.message.as_ref())?;
        let mut command = self.host.command("postgres");
        command
            .arg("-D")
            .arg(&self.host.path)
            .arg("-c")
            .arg(format!("config_file={}", self.host.config_file().display()));
        self.server = Some(Process::start(command)?);
        (self.standby, self.needs_restart, self.reviewed_at) =
            (standby::State::default(), false, Some(Instant::now()));
        Ok(())
    }

    /// Runs the server with the settings of this part. Returns whether it answers.
    fn run_as(&mut self, part: Part) -> Fallible<bool> {
        self.reap();
        let is_due = self.reviewed_at.is_none_or(|at| at.elapsed() >= REVIEW_EVERY);
        let is_new = std::mem::replace(&mut self.config.part, part) != self.config.part;
        if self.server.is_none() {
            if let Some((_, why)) = self.ended.as_ref().filter(|(at, _)| at.elapsed() < START_AGAIN) {
                return Err(why.clone());
            }
            self.start()?;
        } else if is_new || is_due {
            self.review(is_new)?;
        }
        if self.session.is_none() {
            match Session::open(&self.host) {
                Ok(session) => self.session = Some(session),
                Err(why)
                    if why.starts_with(session::SILENT) || why.starts_with("the database system is ") => {}
                Err(why) => return Err(format!("PostgreSQL refuses Holdfast's session: {why}")),
            }
        }
        match &self.ended {
            Some((_, why)) if self.session.is_none() => return Err(why.clone()),
            _ => self.ended = None,
        }
        if self.session.is_some() && !matches!(self.config.part, Part::Leads { .. }) {
            self.end_if_promoted()?;
        }
        Ok(self.session.is_some())
    }

    fn review(&mut self, is_urgent: bool) -> Fallible<()> {
        // After an error it is tried again at once.
        self.reviewed_at = None;
        if !is_urgent && self.config.is_raised {
            self.config.floors = self.dir.control(&self.host)?.settings;
        }
        if self.config.write(&self.host, &self.dir, self.message.as_ref())? {
            self.config.is_unread = true;
        }
        // A server that has only just begun doesn't handle the signal yet.
        if (self.session.is_some() || self.is_closed()) && std::mem::take(&mut self.config.is_unread) {
            self.reload();
        } else if self.session.is_some() && !is_urgent {
            self.needs_restart = !self.query("select 1 from pg_settings where pending_restart")?.is_empty();
            self.has_settings = true;
        }
        self.reviewed_at = (!self.config.is_unread).then(Instant::now);
        Ok(())
    }

    /// Whether the standby has its data, but lets nobody in. It does so while its log doesn't name all transactions that
    /// ran, as after a crash during one with more than 64 subtransactions. Only a primary ends that.
    fn is_closed(&self) -> bool {
        let since = self.server.as_ref().and_then(|server| server.heard().consistent_at);
        self.session.is_none() && since.is_some_and(|at| at.elapsed() >= OPENS_WITHIN)
    }

    fn reload(&self) {
        self.server.iter().for_each(|server| server.signal(libc::SIGHUP));
    }

    fn query(&mut self, sql: &str) -> Fallible<Vec<Row>> {
        let rows = self.session.as_mut().ok_or("PostgreSQL doesn't answer")?.query(sql);
        self.session.take_if(|session| session.is_broken());
        rows
    }
}

impl Engine for Postgresql {
    fn configure(&mut self, message: &Message) {
        self.has_settings &=
            self.message.as_ref().is_some_and(|last| last.orders.spec == message.orders.spec);
        self.config.choose(&self.host, &message.orders.spec.settings);
        if !message.orders.writes_snapshots
            && self.message.as_ref().is_none_or(|last| last.orders.writes_snapshots)
        {
            snapshot::drop_interrupted(&self.host);
        }
        (self.message, self.reviewed_at) = (Some(message.clone()), None);
    }

    fn data(&self) -> Option<DataMark> {
        self.dir.mark
    }

    fn mark(&mut self, generation: Generation) -> Fallible<()> {
        self.dir.set_generation(generation)
    }

    fn create(&mut self) -> Fallible<()> {
        transfer::create(&self.host, &mut self.dir)
    }

    fn restore(&mut self) -> Fallible<()> {
        self.stop();
        self.dir.take_download()?;
        self.dir.replace(&self.host, Generation(0), true)
    }

    fn stand_by(&mut self) -> Fallible<bool> {
        let part = if self.config.part.is_standby() { self.config.part.clone() } else { Part::Holds };
        self.run_as(part)
    }

    fn hold(&mut self) -> Fallible<Option<(u64, u64)>> {
        self.final_position()
    }

    fn follow(&mut self, source: &Source) -> Fallible<Following> {
        self.stream_from(source)
    }

    fn lead(&mut self, lead: &Lead) -> Fallible<Option<Leading>> {
        let state = self.advance_primary(lead);
        if matches!(state, Ok(Some(_))) {
            self.primary.answered_at = Some(Instant::now());
        }
        match (state, self.primary.answered_at) {
            (Err(_), Some(at)) if at.elapsed() < SILENT_FOR => Ok(None),
            (Ok(None), Some(at)) if at.elapsed() >= SILENT_FOR => Err("PostgreSQL doesn't answer".to_owned()),
            (state, _) => state,
        }
    }

    fn crash(&mut self) -> Option<String> {
        let was_led = self.server.is_some() || self.primary.is_promoted;
        self.reap();
        let ended =
            self.ended.as_ref().filter(|_| was_led && self.server.is_none()).map(|(_, why)| why.clone());
        ended.or_else(|| self.is_stuck().then(|| "PostgreSQL has been stuck for half a minute".to_owned()))
    }

    fn stop(&mut self) -> Option<u64> {
        let state = std::mem::take(&mut self.primary);
        let was_primary = state.is_promoted;
        // Clients are served meanwhile, and the stop has little left to write.
        if was_primary
            && !state.is_prepared
            && let Ok(mut session) = Session::open(&self.host)
        {
            let _slow = session.within(STOP_WITHIN / 2).query("checkpoint");
        }
        (self.session, self.config.part, self.needs_restart) = (None, Part::Holds, false);
        self.server.take()?.stop(if state.is_prepared { PREPARED_STOP_WITHIN } else { STOP_WITHIN });
        was_primary.then(|| self.dir.control(&self.host).ok()?.stopped_at).flatten()
    }

    fn begin(&mut self, transfer: Transfer, source: &Source) -> Fallible<()> {
        self.begin_transfer(transfer, source)
    }

    fn progress(&mut self) -> Progress {
        self.advance_transfer().unwrap_or_else(Progress::Failed)
    }

    fn cancel(&mut self) {
        if self.job.take().is_some() {
            self.dir.discard_copy();
        }
    }

    fn needs_restart(&self) -> bool {
        self.needs_restart
    }

    fn is_current(&self) -> bool {
        self.has_settings && !self.primary.is_making_accounts()
    }

    fn kept(&self) -> Option<PathBuf> {
        self.dir.newest_keep()
    }

    fn trouble(&self) -> Option<String> {
        self.config
            .refused
            .clone()
            .or_else(|| self.primary.trouble.clone())
            .or_else(|| self.standby.trouble.clone())
    }
}
