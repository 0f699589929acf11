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
use libtest_mimic::{Arguments, Completion, Failed, Trial};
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
        Trial::ignorable_test(*name, move || {
            if let Some(why) = dockerd::missing() {
                return ignore_unless_ci(why);
            }
            let engine =
                engine.get_or_init(Dockerd::start).as_ref().map_err(|why| Failed::from(why.clone()))?;
            case(engine).map(|()| Completion::Completed)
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

/// Ignores a test for this reason. With `CI=true` the test fails instead, because everything should be installed there.
fn ignore_unless_ci(why: String) -> Result<Completion, Failed> {
    let ci = env::var("CI").is_ok_and(|ci| ci == "true");
    if ci { Err(why.into()) } else { Ok(Completion::ignored_with(why)) }
}
