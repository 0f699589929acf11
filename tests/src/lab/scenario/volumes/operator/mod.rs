//! Draws what operators do to a service with data, and mixes in lost hosts. After each step, the service has every confirmed
//! row, or it doesn't run and `workload show` names a command that brings it back with them.

mod desk;
mod steps;

use crate::lab::{
    LabError, random,
    report::{Report, Run},
    scenario::{in_empty_lab, of},
};
use desk::Desk;
use steps::STEPS;

const HOSTS: usize = 3;
/// Then a new cluster begins. This also limits the length of a failure's script.
const STEPS_PER_CLUSTER: usize = 20;

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    let chosen: Vec<_> = STEPS.iter().filter(|(label, _)| label.contains(&report.ask.only)).collect();
    if chosen.is_empty() {
        return Err(LabError::Failed(format!("no step has \"{}\" in its name", report.ask.only)));
    }
    for first in (0..count).step_by(STEPS_PER_CLUSTER) {
        in_empty_lab(of(HOSTS).on_disk().without_tls(), |lab| {
            lab.give_disks()?;
            lab.found()?;
            let mut desk = Desk::new(lab)?;
            desk.perform(|desk| desk.apply(true))?;
            for _ in first..count.min(first + STEPS_PER_CLUSTER) {
                let (label, step) = chosen[random::in_range(0..chosen.len())];
                desk.note(&format!("# {label}"));
                desk.perform(*step)?;
                report.add(Run::new(*label));
            }
            Ok(())
        })?;
    }
    Ok(())
}
