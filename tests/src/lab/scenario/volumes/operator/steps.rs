//! What an operator does. No step needs to lose a row. Each begins with a service that runs, and with all hosts.

use super::{HOSTS, desk::Desk};
use crate::lab::{LabError, random, scenario::SETTLES, stamp::boot_time_ns};
use std::{fs, thread::sleep, time::Duration};

type Step = fn(&mut Desk<'_>) -> Result<(), LabError>;

pub const STEPS: [(&str, Step); 12] = [
    ("change the file", change),
    ("roll back", roll_back),
    ("add or remove copies", toggle_copies),
    ("delete, and apply again", delete_and_apply),
    ("delete, and apply without copies", |desk| desk.delete().and_then(|()| desk.apply(false))),
    ("rename", rename),
    ("run it by hand", run_by_hand),
    ("migrate", migrate),
    ("drain", drain),
    ("lose its host", lose_host),
    ("replace a host", replace_host),
    ("restore the ledger", restore_ledger),
];

fn any_host() -> usize {
    random::in_range(0..HOSTS)
}

fn sometimes() -> bool {
    random::in_range(0..3) == 0
}

/// Sometimes a host fails while the last command is carried out.
fn interrupt(desk: &mut Desk<'_>) -> Result<(), LabError> {
    if !sometimes() {
        return Ok(());
    }
    sleep(Duration::from_millis(random::in_range(0..1_000)));
    desk.power_off(any_host())
}

fn change(desk: &mut Desk<'_>) -> Result<(), LabError> {
    desk.release += 1;
    desk.copies = random::in_range(2..=HOSTS);
    desk.apply(desk.has_volume()?)?;
    interrupt(desk)
}

/// It is refused if there is no earlier version.
fn roll_back(desk: &mut Desk<'_>) -> Result<(), LabError> {
    let name = desk.name.clone();
    desk.attempt(&["workload", "rollback", &name])?;
    interrupt(desk)
}

fn toggle_copies(desk: &mut Desk<'_>) -> Result<(), LabError> {
    desk.apply(!desk.has_volume()?)?;
    interrupt(desk)
}

fn delete_and_apply(desk: &mut Desk<'_>) -> Result<(), LabError> {
    desk.delete()?;
    if sometimes() {
        desk.power_off(any_host())?;
        desk.apply(true)?;
        // The service may start meanwhile, but only with all rows.
        sleep(Duration::from_secs(2));
        return Ok(());
    }
    desk.apply(true)?;
    interrupt(desk)
}

fn rename(desk: &mut Desk<'_>) -> Result<(), LabError> {
    desk.delete()?;
    (if desk.name == "app" { "shop" } else { "app" }).clone_into(&mut desk.name);
    desk.apply(true)
}

/// The operator puts all rows into the directory of any host, and the service adds one there without Holdfast.
fn run_by_hand(desk: &mut Desk<'_>) -> Result<(), LabError> {
    desk.delete()?;
    let host = any_host();
    desk.note(&format!("# the service runs by hand on {}", desk.lab.hosts[host].name));
    let (directory, confirmed) = (desk.lab.disk_of(host).join("app"), desk.lab.directory().join("confirmed"));
    let written = fs::read_to_string(&confirmed).and_then(|rows| {
        let rows = format!("{rows}by-hand-{}\n", boot_time_ns());
        fs::create_dir_all(&directory)?;
        fs::write(directory.join("rows"), &rows)?;
        fs::write(&confirmed, rows)
    });
    written.map_err(LabError::io("write rows"))?;
    desk.used_by_hand = Some(host);
    desk.apply(true)
}

/// It is refused for a service that must stay with its directory.
fn migrate(desk: &mut Desk<'_>) -> Result<(), LabError> {
    let name = desk.name.clone();
    desk.attempt(&["workload", "migrate", &name, "--no-wait"])?;
    interrupt(desk)
}

fn drain(desk: &mut Desk<'_>) -> Result<(), LabError> {
    let node = desk.lab.hosts[desk.service_host()?].name.clone();
    let is_drained = desk.attempt(&["node", "drain", &node])?.code == Some(0);
    if !is_drained && desk.has_volume()? {
        return Err(LabError::Failed("a service with a volume hasn't left its host".to_owned()));
    }
    desk.run(&["node", "undrain", &node])
}

fn lose_host(desk: &mut Desk<'_>) -> Result<(), LabError> {
    desk.power_off(desk.service_host()?)?;
    sleep(Duration::from_secs(4));
    Ok(())
}

/// A host comes back with an empty disk, unless its removal is refused.
fn replace_host(desk: &mut Desk<'_>) -> Result<(), LabError> {
    let host = any_host();
    let node = desk.lab.hosts[host].name.clone();
    desk.power_off(host)?;
    if desk.attempt(&["node", "remove", &node, "--yes"])?.code != Some(0) {
        return Ok(());
    }
    desk.note(&format!("# the disks of {node} are replaced"));
    let files = fs::read_dir(desk.lab.disk_of(host))
        .map_err(LabError::io("list a disk"))?
        .flatten()
        .map(|entry| entry.path());
    files
        .chain([desk.lab.hosts[host].directory.join("data")])
        .try_for_each(fs::remove_dir_all)
        .map_err(LabError::io("empty a disk"))
}

/// As the guide says: the new cluster keeps only the directory `volumes` of each agent.
fn restore_ledger(desk: &mut Desk<'_>) -> Result<(), LabError> {
    let file = desk.lab.directory().join(format!("{}.ledger", boot_time_ns())).display().to_string();
    desk.run(&["raft", "snapshot", "save", &file])?;
    desk.note("# all hosts lose power, and start with nothing but their images and directories");
    (0..HOSTS).try_for_each(|host| desk.lab.power_off(host))?;
    for host in 0..HOSTS {
        let files = fs::read_dir(desk.lab.hosts[host].directory.join("data"))
            .map_err(LabError::io("list a data directory"))?;
        for path in files.flatten().map(|entry| entry.path()).filter(|path| !path.ends_with("volumes")) {
            fs::remove_dir_all(&path)
                .or_else(|_| fs::remove_file(&path))
                .map_err(LabError::io("empty a data directory"))?;
        }
        desk.lab.power_on(host)?;
    }
    desk.lab.until_healthy(SETTLES)?;
    desk.run(&["raft", "snapshot", "restore", &file, "--yes"])
}
