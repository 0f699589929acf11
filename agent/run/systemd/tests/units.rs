//! Runs units of a real systemd under a lease, and without one.
//!
//! This program also plays `holdfast` in the machine: it has the commands that systemd and guards call.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

#[path = "machine/cases.rs"]
mod cases;
#[path = "machine/mod.rs"]
mod machine;

use holdfast_systemd::{CLIENT_COMMAND, MAY_START_COMMAND, SHUTDOWN_COMMAND};
use holdfast_tiers::on_request;
use libtest_mimic::{Arguments, Failed};
use machine::{Kind, Machine};
use std::{
    env, fs,
    process::ExitCode,
    sync::{Arc, OnceLock},
};

/// This program in the machine.
const PROGRAM: &str = "/opt/holdfast";
/// The argument that runs one case in the machine.
const CASE: &str = "case";

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [_, MAY_START_COMMAND, unit] => return holdfast_systemd::may_start(unit, None),
        [_, MAY_START_COMMAND, unit, code] => return holdfast_systemd::may_start(unit, Some(code)),
        [_, CLIENT_COMMAND] => return holdfast_systemd::run(),
        [_, SHUTDOWN_COMMAND, agent] => return holdfast_systemd::stop_for_shutdown(agent),
        [_, cases::AGENT] => return cases::agent(),
        [_, CASE, name] => return cases::run(name),
        _ => {}
    }
    let mut arguments = Arguments::from_args();
    // Some cases restart systemd or D-Bus, which the others need. One thread is also the main thread, which the machine
    // dies with.
    arguments.test_threads = Some(1);
    let machine = Arc::new(OnceLock::new());
    let trial = |&(name, _): &(&'static str, _)| {
        let machine = Arc::clone(&machine);
        on_request(&arguments, name, "root and debootstrap", machine::missing, move || {
            run_case(machine.get_or_init(start_machine).as_ref()?, name)
        })
    };
    let trials = cases::ALL.iter().map(trial).collect();
    let conclusion = libtest_mimic::run(&arguments, trials);
    drop(machine);
    conclusion.exit_code()
}

fn start_machine() -> Result<Machine, String> {
    let mut machine = Machine::prepare(Kind::Units)?;
    let copied = env::current_exe().and_then(|program| fs::copy(program, machine.opt().join("holdfast")));
    copied.map_err(|e| format!("can't copy this program into the machine: {e}"))?;
    machine.boot();
    run_case(&machine, cases::BEFORE_BOOT).expect("the units are prepared");
    machine.power_off();
    machine.boot();
    Ok(machine)
}

fn run_case(machine: &Machine, name: &str) -> Result<(), Failed> {
    let output = machine.run(&[PROGRAM, CASE, name]);
    if output.status.success() {
        return Ok(());
    }
    let text = [output.stdout, output.stderr].concat();
    Err(format!("{}\n{}", output.status, String::from_utf8_lossy(&text)).into())
}
