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
use protocol::{Settings, VARIABLE};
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
    let listener = link::listen(&settings.socket)?;
    let engine = postgresql::Postgresql::open(&settings)?;
    let lease = |epoch: LeaseEpoch| {
        role_lease::ask(epoch).map_err(|error| format!("the guard doesn't answer: {error}"))
    };
    serve(Role::new(engine, lease), &Link::start(listener))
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
