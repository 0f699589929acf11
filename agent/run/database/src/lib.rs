//! `holdfast database-server`: the child of a guard, and the parent of a database's server. It outlives the agent, which
//! sends it orders and passes its reports to the ledger.
//!
//! `cluster_core::database::server` carries out the orders. Its `Engine` is what it needs of a database, and `postgresql`
//! provides that. docs/internals/adr/0020-databases.md has the design.

mod background;
mod confinement;
mod disk;
pub mod link;
mod mount;
pub mod postgresql;
pub mod protocol;

use cluster_core::{
    database::server::{Pace, Role, RoleError},
    ledger::ServerReport,
};
use holdfast_common::clock;
use link::Link;
use postgresql::{Postgresql, error::Error};
use protocol::{Message, Settings, VARIABLE};
use std::{
    os::unix::net::UnixListener,
    process::ExitCode,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

/// Clients may wait while a role changes, so then the server is asked often, but not for ever.
const CHANGING_EVERY: Duration = Duration::from_millis(10);
const CHANGING_FOR: Duration = Duration::from_secs(5);
const SETTLED_EVERY: Duration = Duration::from_millis(200);
const OPEN_AGAIN: Duration = Duration::from_secs(5);

static IS_TO_STOP: AtomicBool = AtomicBool::new(false);

extern "C" fn ask_to_stop(_signal: libc::c_int) {
    IS_TO_STOP.store(true, Ordering::Relaxed);
}

/// Must be called before any thread exists.
pub fn main(command: &str) -> ExitCode {
    match run(command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            say(&why.to_string());
            ExitCode::FAILURE
        }
    }
}

/// Adds a line to the output of the instance.
fn say(text: &str) {
    use std::io::Write as _;
    let _lost = writeln!(std::io::stderr(), "holdfast: {text}");
}

fn run(command: &str) -> Result<(), Box<dyn std::error::Error>> {
    let text = std::env::var(VARIABLE).map_err(|_| "only a guard starts this command")?;
    let settings: Settings = serde_json::from_str(&text).map_err(|error| format!("{VARIABLE}: {error}"))?;
    match command {
        protocol::COMMAND => {}
        protocol::ADOPTION_COMMAND => return Ok(postgresql::adoption::steps::main(&settings)?),
        _ => return Ok(postgresql::snapshot::stream(&settings)?),
    }
    // SAFETY: the handler only stores a flag.
    unsafe { libc::signal(libc::SIGTERM, ask_to_stop as *const () as libc::sighandler_t) };
    let link = Link::start(UnixListener::bind(&settings.socket).map_err(Error::file(&settings.socket))?);
    let Some(first) = wait_until_way_is_clear(&settings, &link) else { return Ok(()) };
    let settings = settings.following(&first.orders);
    Ok(serve(Postgresql::open(&settings, &first)?, first, &link, &settings)?)
}

/// An attempt to clear the way that has failed.
struct Obstacle {
    error: Error,
    at: Instant,
    /// Of the workload.
    version: u64,
}

impl Obstacle {
    fn may_be_gone(&self, message: &Message) -> bool {
        // Another attempt would stop the old server again.
        let needs_change = matches!(self.error, Error::AdoptionFailed { .. });
        message.orders.version != self.version || (!needs_change && self.at.elapsed() >= OPEN_AGAIN)
    }
}

/// Returns the first orders, once nothing is in the server's way. Meanwhile it reports what is. `None`: this process is
/// to stop.
fn wait_until_way_is_clear(settings: &Settings, link: &Link) -> Option<Message> {
    let mut newest = None;
    let mut obstacle: Option<Obstacle> = None;
    while !IS_TO_STOP.load(Ordering::Relaxed) {
        newest = link.receive(SETTLED_EVERY).or(newest);
        let Some(message) = &newest else { continue };
        if obstacle.as_ref().is_some_and(|obstacle| !obstacle.may_be_gone(message)) {
            continue;
        }
        let Err(error) = Postgresql::make_way(&settings.following(&message.orders), message) else {
            return newest;
        };
        let trouble = error.to_string();
        if obstacle.is_none_or(|last| last.error.to_string() != trouble) {
            say(&trouble);
            link.send(&ServerReport { trouble, ..ServerReport::default() });
        }
        obstacle = Some(Obstacle { error, at: Instant::now(), version: message.orders.version });
    }
    None
}

fn serve(
    mut engine: Postgresql,
    mut newest: Message,
    link: &Link,
    settings: &Settings,
) -> Result<(), RoleError<Error>> {
    let mut role = Role::default();
    role.note_orders(&newest.orders, newest.checksum(), newest.download.clone());
    let mut last = ServerReport::default();
    let mut changed_at = Instant::now();
    let mut pace = Pace::Changing;
    while !IS_TO_STOP.load(Ordering::Relaxed) {
        let is_changing = pace == Pace::Changing && changed_at.elapsed() < CHANGING_FOR;
        let message = link.receive(if is_changing { CHANGING_EVERY } else { SETTLED_EVERY });
        // Orders about the data of another major version are for the next run, which the ledger has ordered, too.
        if let Some(message) = message.filter(|message| settings.following(&message.orders) == *settings)
            && !role.is_outdated(&message.orders.duty)
        {
            engine.configure(&message);
            role.note_orders(&message.orders, message.checksum(), message.download.clone());
            newest = message;
            changed_at = Instant::now();
        }
        pace = role.step(clock::raw(), &newest.orders.duty, &mut engine)?;
        let report = role.report().clone();
        if report != last {
            link.send(&report);
            // A primary renews its positions regularly, which is no change of its role.
            if std::mem::discriminant(&report.state) != std::mem::discriminant(&last.state) {
                changed_at = Instant::now();
            }
            last = report;
        }
    }
    role.end(&mut engine)?;
    link.send(role.report());
    Ok(())
}
