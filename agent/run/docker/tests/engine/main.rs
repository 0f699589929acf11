//! Runs containers with a real Docker engine, which has namespaces of its own and needs no network.
//!
//! This program is also the client process that it tests.

mod cases;
mod checks;
mod client;
mod dockerd;
mod image_settings;
mod names;
mod registry;

use dockerd::Dockerd;
use holdfast_tiers::on_request;
use libtest_mimic::{Arguments, Failed};
use std::{
    env,
    process::ExitCode,
    sync::{Arc, OnceLock},
};

/// A test, and its name.
type Case = (&'static str, fn(&Dockerd) -> Result<(), Failed>);

fn main() -> ExitCode {
    match env::args().nth(1).as_deref() {
        Some(client::RUN) => return holdfast_docker::run(),
        Some(client::PREPARE) => return holdfast_docker::prepare(),
        Some(checks::CHECK) => return checks::main(),
        Some(registry::SERVE) => {
            let dir = env::args_os().nth(2).unwrap_or_default();
            return registry::serve(dir.as_ref()).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
        }
        _ => {}
    }
    let mut arguments = Arguments::from_args();
    // The cases stop and restart their common engine. It ends with the thread that started it.
    arguments.test_threads = Some(1);
    let engine = Arc::new(OnceLock::new());
    let trial = |(name, case): &Case| {
        let (engine, case) = (Arc::clone(&engine), *case);
        on_request(&arguments, *name, "root and dockerd", dockerd::missing, move || {
            case(engine.get_or_init(Dockerd::start).as_ref()?)
        })
    };
    let trials = checks::ALL
        .iter()
        .chain(names::ALL)
        .chain(cases::ALL)
        .chain(image_settings::ALL)
        .map(trial)
        .collect();
    libtest_mimic::run(&arguments, trials).exit_code()
}
