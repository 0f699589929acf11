//! `holdfast database-server`: the child of a guard, and the parent of a database's server. It outlives the agent, which
//! sends it orders and passes its reports to the ledger.
//!
//! `role` carries out the orders, whatever the database is. `engine` is what it needs of a database, and `postgresql`
//! provides that. docs/adr/0020-databases.md has the design.

mod engine;
mod link;
pub mod postgresql;
pub mod protocol;
mod role;

use cluster_core::{ids::LeaseEpoch, ledger::ServerReport};
use engine::{Engine, Fallible};
use holdfast_guard::role_lease;
use link::Link;
use postgresql::Postgresql;
use protocol::{Message, Settings, VARIABLE};
use role::Role;
use std::{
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
#[must_use]
pub fn main(command: &str) -> ExitCode {
    match run(command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            say(&why);
            ExitCode::FAILURE
        }
    }
}

/// Adds a line to the output of the instance.
fn say(text: &str) {
    use std::io::Write as _;
    let _lost = writeln!(std::io::stderr(), "holdfast: {text}");
}

fn run(command: &str) -> Fallible<()> {
    let text = std::env::var(VARIABLE).map_err(|_| "only a guard starts this command")?;
    let settings: Settings = serde_json::from_str(&text).map_err(|error| format!("{VARIABLE}: {error}"))?;
    if command != protocol::COMMAND {
        return postgresql::snapshot::run(&settings, command == protocol::COPY_COMMAND);
    }
    // SAFETY: the handler only stores a flag.
    unsafe { libc::signal(libc::SIGTERM, ask_to_stop as *const () as libc::sighandler_t) };
    let link = Link::start(link::listen(&settings.socket)?);
    let Some((engine, first)) = open(&settings, &link)? else { return Ok(()) };
    let lease = |epoch: LeaseEpoch| {
        role_lease::ask(epoch).map_err(|error| format!("the guard doesn't answer: {error}"))
    };
    let mut role = Role::new(engine, lease);
    role.order(first);
    serve(role, &link)
}

/// Waits for the first orders, and until nothing is in the server's way. Meanwhile it reports what is. `None`: this
/// process is to stop.
fn open(settings: &Settings, link: &Link) -> Fallible<Option<(Postgresql, Message)>> {
    let (mut newest, mut failed) = (None, None::<(Instant, String)>);
    while !IS_TO_STOP.load(Ordering::Relaxed) {
        let received = link.receive(SETTLED_EVERY);
        let is_due = received.is_some() || failed.as_ref().is_some_and(|(at, _)| at.elapsed() >= OPEN_AGAIN);
        newest = received.or(newest);
        let Some(message) = newest.as_ref().filter(|_| is_due) else { continue };
        match Postgresql::make_way(settings, message.orders.takes_over) {
            Ok(distributed) => return Ok(Some((Postgresql::open(settings, distributed)?, message.clone()))),
            Err(trouble) => {
                if failed.replace((Instant::now(), trouble.clone())).is_none_or(|(_, last)| last != trouble) {
                    say(&trouble);
                    link.send(&ServerReport { trouble, ..ServerReport::default() });
                }
            }
        }
    }
    Ok(None)
}

fn serve(mut role: Role<impl Engine, impl FnMut(LeaseEpoch) -> Fallible<bool>>, link: &Link) -> Fallible<()> {
    let (mut last, mut changed_at) = (ServerReport::default(), Instant::now());
    while !IS_TO_STOP.load(Ordering::Relaxed) {
        let is_changing = role.is_changing() && changed_at.elapsed() < CHANGING_FOR;
        if let Some(message) = link.receive(if is_changing { CHANGING_EVERY } else { SETTLED_EVERY }) {
            role.order(message);
            changed_at = Instant::now();
        }
        let report = role.step()?;
        if report != last {
            link.send(&report);
            (last, changed_at) = (report, Instant::now());
        }
    }
    link.send(&role.end()?);
    Ok(())
}
