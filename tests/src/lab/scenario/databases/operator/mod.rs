//! What the administrator of a database does over the years. After each step, the application finds exactly the rows that
//! it should: all confirmed ones, or those of the time that was restored.

mod bucket;
mod changes;
mod installation;
mod restores;
mod site;

use super::print_story;
use crate::lab::{
    LabError, random,
    report::{Report, Run},
    scenario::{ending::restart_agents, in_empty_lab, of},
};
use site::Site;

/// Then a new database is adopted.
const STEPS_PER_DATABASE: usize = 13;

type Step = (&'static str, fn(&mut Site<'_>) -> Result<(), LabError>);

const SWITCH: Step = ("switch", changes::switch);
const LOSE_HOST: Step = ("lose the primary's host", changes::lose_host);
const SETTINGS: Step = ("change settings", changes::settings);
const LOGINS: Step = ("change logins", changes::logins);
const VERSION: Step = ("upgrade, or roll back", changes::version);
const BESIDE: Step = ("restore beside", restores::beside);
const IN_PLACE: Step = ("restore in place", restores::in_place);
const LATEST: Step = ("restore the latest", restores::latest);
const CANCEL: Step = ("cancel a restore", restores::cancel);
const DROP: Step = ("get a dropped database back", restores::dropped_database);
const DAMAGE: Step = ("damage a backup", restores::damaged_backup);
const RUIN: Step = ("restore data that doesn't start", restores::damaged_data);
const RECOVER: Step = ("recover in a new cluster", installation::recover);
const DRAWN: [Step; 15] = [
    SWITCH, LOSE_HOST, SETTINGS, LOGINS, VERSION, VERSION, BESIDE, BESIDE, IN_PLACE, IN_PLACE, LATEST,
    CANCEL, DROP, DAMAGE, RECOVER,
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Storage {
    Directory,
    S3,
}

pub fn at_random(report: &mut Report, count: usize) -> Result<(), LabError> {
    let chosen: Vec<Step> = DRAWN.into_iter().filter(|(label, _)| label.contains(&report.ask.only)).collect();
    if chosen.is_empty() {
        return Err(LabError::Failed(format!("no step has \"{}\" in its name", report.ask.only)));
    }
    let steps: Vec<Step> = (0..count).map(|_| chosen[random::in_range(0..chosen.len())]).collect();
    steps.chunks(STEPS_PER_DATABASE).try_for_each(|steps| run(report, 3, Storage::Directory, steps))
}

pub fn recovery_from_directory(report: &mut Report, count: usize) -> Result<(), LabError> {
    let steps = [LOGINS, SETTINGS, DROP, CANCEL, LATEST, RUIN, VERSION, DAMAGE, RECOVER];
    (0..count).try_for_each(|_| run(report, 1, Storage::Directory, &steps))
}

pub fn recovery_from_s3(report: &mut Report, count: usize) -> Result<(), LabError> {
    (0..count).try_for_each(|_| run(report, 1, Storage::S3, &[VERSION, RECOVER]))
}

fn run(report: &mut Report, hosts: usize, storage: Storage, steps: &[Step]) -> Result<(), LabError> {
    in_empty_lab(of(hosts), |lab| {
        let _server = (storage == Storage::S3).then(|| bucket::start(lab)).transpose()?;
        let repository = match storage {
            Storage::Directory => lab.directory().join("repository").display().to_string(),
            Storage::S3 => bucket::url(),
        };
        let mut site = Site::new(lab, repository)?;
        let mut perform = || {
            installation::adopt(&mut site)?;
            site.check()?;
            for (label, step) in steps {
                site.note(&format!("# {label}"));
                step(&mut site).and_then(|()| site.check())?;
                report.add(Run::new(*label));
            }
            restart_agents(site.lab).and_then(|()| site.check())
        };
        perform().inspect_err(|_| {
            print_story(site.lab);
            println!("{}", site.script);
        })
    })
}
