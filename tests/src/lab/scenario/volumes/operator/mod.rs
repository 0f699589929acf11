//! Draws what operators do to a service with data, and mixes in lost hosts and interrupted commands. After each step, the
//! service has every confirmed row, or it doesn't run and a message names a command that brings it back with them.
//!
//! No step needs to lose a row. Each begins with a service that runs, and with all hosts. `claims` checks the
//! health and the protection that the cluster reports meanwhile.

mod claims;
mod desk;
mod directory;
mod project;
mod steps;
mod trials;

use crate::lab::{
    LabError,
    engine::Engine,
    random,
    report::{Report, Run},
    scenario::{ending::restart_agents, in_empty_lab, of},
};
use desk::Desk;

const HOSTS: usize = 3;
/// Then a new cluster begins. This also limits the length of a failure's script.
const STEPS_PER_CLUSTER: usize = 20;

type Step = fn(&mut Desk<'_>) -> Result<(), LabError>;

/// A kind of workload.
struct Subject {
    needs_engines: bool,
    begin: Step,
    steps: &'static [(&'static str, Step)],
    /// Slow steps with which each cluster ends, except in the short form.
    trials: &'static [(&'static str, Step)],
}

pub fn with_directory(report: &mut Report, count: usize) -> Result<(), LabError> {
    run(&directory::SUBJECT, report, count)
}

pub fn with_project(report: &mut Report, count: usize) -> Result<(), LabError> {
    run(&project::SUBJECT, report, count)
}

fn run(subject: &Subject, report: &mut Report, count: usize) -> Result<(), LabError> {
    let all = subject.steps.iter().chain(steps::COMMON);
    let chosen: Vec<_> = all.filter(|(label, _)| label.contains(&report.ask.only)).collect();
    if chosen.is_empty() {
        return Err(LabError::Failed(format!("no step has \"{}\" in its name", report.ask.only)));
    }
    for first in (0..count).step_by(STEPS_PER_CLUSTER) {
        in_empty_lab(of(HOSTS).on_disk().without_tls(), |lab| {
            lab.give_disks()?;
            trials::directory::separate_users(lab)?;
            let engines = if subject.needs_engines { Engine::start_on_all(lab)? } else { Vec::new() };
            lab.found()?;
            let mut desk = Desk::new(lab, engines);
            desk.perform(subject.begin)?;
            let numbers = first..count.min(first + STEPS_PER_CLUSTER);
            let drawn = numbers.map(|_| chosen[random::in_range(0..chosen.len())]);
            let trials = if report.ask.short { &[] } else { subject.trials };
            for (label, step) in drawn.chain(trials) {
                desk.note(&format!("# {label}"));
                desk.perform(*step)?;
                report.add(Run::new(*label));
            }
            desk.note("# all agents restart");
            desk.perform(|desk| restart_agents(desk.lab))
        })?;
    }
    Ok(())
}
