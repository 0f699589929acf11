//! What an operator does with a program that has a data directory (`rows.py`).

use super::{
    super::HEALS,
    HOSTS, Subject,
    desk::Desk,
    steps::{any_host, interrupt, sometimes},
};
use crate::lab::{LabError, random, scenario::SETTLES, stamp::boot_time_ns, wait::wait_until};
use std::{fs, thread::sleep, time::Duration};

pub const SUBJECT: Subject = Subject {
    needs_engines: false,
    begin,
    trials: super::trials::directory::ALL,
    steps: &[
        ("change the file", change),
        ("add or remove copies", toggle_copies),
        ("delete, and apply again", delete_and_apply),
        ("delete, and apply without copies", |desk| desk.delete().and_then(|()| apply(desk, false))),
        ("rename", rename),
        ("run it by hand", run_by_hand),
        ("replace a host", replace_host),
        ("restore the ledger", restore_ledger),
        ("restore a snapshot", restore_snapshot),
    ],
};

fn begin(desk: &mut Desk<'_>) -> Result<(), LabError> {
    desk.lab.write("rows.py", include_str!("rows.py"))?;
    desk.write("order", "write\n")?;
    apply(desk, true)
}

/// `data` has the further keys of that section. Returns the file's path.
fn write_file(desk: &mut Desk<'_>, data: Option<&str>) -> Result<String, LabError> {
    let text = file_text(desk, &["python3"], data);
    desk.write("app.toml", &text)
}

/// `interpreter` has the first words of the command.
pub fn file_text(desk: &Desk<'_>, interpreter: &[&str], data: Option<&str>) -> String {
    let interpreter = interpreter.iter().map(|word| format!("{word:?}")).collect::<Vec<_>>().join(", ");
    let (results, path) = (desk.lab.directory(), desk.lab.disk().join("app"));
    let mut text = format!(
        "[workload.{}]\nexec.command = [{interpreter}, \"-S\", {:?}, {path:?}, {results:?}]\nexec.env.RELEASE = \"{}\"\n",
        desk.name,
        results.join("rows.py"),
        desk.release
    );
    if let Some(keys) = data {
        text += &format!("data = {{ path = {path:?}, copies = {}, size = \"64MiB\"{keys} }}\n", desk.copies);
    }
    text
}

/// Adds `copies` if a refusal says so.
fn apply(desk: &mut Desk<'_>, has_copies: bool) -> Result<(), LabError> {
    let file = write_file(desk, has_copies.then_some(""))?;
    if sometimes() {
        desk.abort(&["workload", "apply", &file, "--wait"])?;
    }
    match desk.attempt(&["workload", "apply", &file])? {
        done if done.code == Some(0) => Ok(()),
        done if !has_copies && done.stderr.contains("Apply it with data.copies") => apply(desk, true),
        _ => Err(LabError::Failed("the file was refused".to_owned())),
    }
}

fn change(desk: &mut Desk<'_>) -> Result<(), LabError> {
    desk.release += 1;
    desk.copies = random::in_range(2..=HOSTS);
    apply(desk, desk.has_volume()?)?;
    interrupt(desk)
}

fn toggle_copies(desk: &mut Desk<'_>) -> Result<(), LabError> {
    apply(desk, !desk.has_volume()?)?;
    interrupt(desk)
}

fn delete_and_apply(desk: &mut Desk<'_>) -> Result<(), LabError> {
    desk.delete()?;
    if sometimes() {
        desk.lose(any_host())?;
        apply(desk, true)?;
        // The service may start meanwhile, but only with all rows.
        sleep(Duration::from_secs(2));
        return Ok(());
    }
    apply(desk, true)?;
    interrupt(desk)
}

fn rename(desk: &mut Desk<'_>) -> Result<(), LabError> {
    desk.delete()?;
    (if desk.name == "app" { "shop" } else { "app" }).clone_into(&mut desk.name);
    apply(desk, !sometimes())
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
    desk.newest_directory = Some(host);
    apply(desk, true)
}

/// A host comes back with an empty disk, unless its removal is refused.
fn replace_host(desk: &mut Desk<'_>) -> Result<(), LabError> {
    let host = any_host();
    let node = desk.lab.hosts[host].name.clone();
    desk.lose(host)?;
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
    let is_outdated = sometimes();
    if is_outdated {
        toggle_copies(desk)?;
        let was_interrupted = desk.lost.is_some();
        desk.await_service()?;
        // The lost host may have finished a plain directory of its own, which no record explains after the restore.
        if was_interrupted && !desk.has_volume()? {
            desk.newest_directory = Some(desk.service_host()?);
        }
    }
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
    desk.run(&["raft", "snapshot", "restore", &file, "--yes"])?;
    let name = desk.name.clone();
    if is_outdated
        && desk.attempt(&["workload", "show", &name])?.stdout.contains("Apply its file with data.copies")
    {
        apply(desk, true)?;
    }
    Ok(())
}

/// The service ruins its data after the snapshot, and confirms no row until the restore has undone that.
fn restore_snapshot(desk: &mut Desk<'_>) -> Result<(), LabError> {
    let (name, repository) =
        (desk.name.clone(), desk.lab.directory().join(format!("backups-{}", boot_time_ns())));
    fs::create_dir(&repository).map_err(LabError::io("create a repository"))?;
    let file = write_file(
        desk,
        Some(&format!(", backup = {{ every = \"1h\", to = {repository:?}, password = 'none' }}")),
    )?;
    desk.run(&["workload", "apply", &file, "--wait"])?;
    desk.await_service()?;
    order(desk, "pause", "paused")?;
    let taken = desk.attempt(&["backup", "now", &name])?.stdout;
    let is_id = |word: &&str| word.len() == 8 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
    let snapshot =
        taken.split(|character: char| !character.is_alphanumeric()).find(is_id).unwrap_or_default();
    order(desk, "ruin", "ruined")?;
    order(desk, "pause", "ruined")?;
    let restore = ["backup", "restore", &name, "--snapshot", snapshot, "--yes"];
    if sometimes() {
        let host = desk.service_host()?;
        desk.abort(&restore)?;
        desk.lose(host)?;
    }
    desk.run(&restore)?;
    // A restore gives the snapshot another id.
    if sometimes() {
        order(desk, "pause", "paused")?;
        desk.run(&restore)?;
    }
    order(desk, "pause", "paused")?;
    order(desk, "write", "writing")?;
    apply(desk, true)
}

/// Tells the service what to do, and waits until it has seen that and is in this state.
fn order(desk: &mut Desk<'_>, order: &str, state: &str) -> Result<(), LabError> {
    desk.write("order", &format!("{order}\n"))?;
    wait_until(&format!("the service to be {state}"), HEALS, || {
        let found = fs::read_to_string(desk.lab.directory().join("state")).unwrap_or_default();
        if found == format!("{order} {state}") { Ok(()) } else { Err(found) }
    })
}
