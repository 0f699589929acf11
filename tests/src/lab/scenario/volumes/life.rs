//! The life of a volume, from the adoption of a directory that is in use until it is given back.

use super::{
    DATA_OFFSET, NAME, Service, await_no_servers, await_volume, await_whole, delete_and_check, image,
};
use crate::lab::{
    Lab, LabError, process,
    report::{Report, Run},
    scenario::{SETTLES, ending::restart_agents, gap, in_empty_lab, of},
    wait::wait_until,
};
use std::{fs, os::unix::fs::FileExt as _, path::Path};

const SERVICE: Service = Service { kinds: &["rows"] };
const SMALL: &str = "copies = 2, size = \"64MiB\"";
const LARGE: &str = "copies = 3, size = \"192MiB\", sync = \"always\"";
const LARGE_BYTES: u64 = 192 << 20;

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    for _ in 0..count {
        in_empty_lab(of(3).on_disk().without_tls(), |lab| {
            lab.give_disks()?;
            lab.found()?;
            report.add(SERVICE.check(lab, adopt(lab)?)?);
            let run = kill_guard_last(lab)?;
            report.add(SERVICE.check(lab, run)?);
            for step in [grow_and_move, find_damage, replace_images, delete_and_apply] {
                let run = step(lab)?;
                report.add(SERVICE.check(lab, run)?);
            }
            restart_agents(lab)?;
            report.add(SERVICE.check(lab, Run::new("all agents restart"))?);
            report.add(SERVICE.check(lab, give_back(lab)?)?);
            restart_agents(lab)?;
            report.add(SERVICE.check(lab, Run::new("all agents restart without the volume"))?);
            Ok(())
        })?;
    }
    Ok(())
}

fn timed(lab: &Lab, label: &str) -> Result<Run, LabError> {
    SERVICE.await_writes(lab)?;
    let mut run = Run::new(label);
    run.took("stopped for", gap(lab, &[&NAME.to_owned()])?);
    Ok(run)
}

fn adopt(lab: &Lab) -> Result<Run, LabError> {
    SERVICE.apply(lab, "")?;
    SERVICE.await_writes(lab)?;
    SERVICE.apply(lab, SMALL)?;
    let original = lab.disk_of(await_whole(lab, 2)?.primary).join(format!("{NAME}.kept-1/rows"));
    let mut run = timed(lab, "a directory in use is adopted")?;
    run.check(original.exists(), || "the original directory wasn't kept".to_owned());
    Ok(run)
}

fn grow_and_move(lab: &Lab) -> Result<Run, LabError> {
    SERVICE.apply(lab, LARGE)?;
    await_volume(lab, 0, "larger images", |volume| {
        volume.grows_to_bytes.or(volume.size_bytes) == Some(LARGE_BYTES)
    })?;
    let to = &lab.hosts[await_whole(lab, 3)?.third()].name;
    lab.ask(0, &["workload", "migrate", NAME, "--to", to])?;
    lab.until(0, "the move", SETTLES, |status| {
        status.running(NAME).is_some_and(|instance| instance.node.as_ref() == Some(to))
    })?;
    await_volume(lab, 0, "a larger file system", |volume| volume.size_bytes == Some(LARGE_BYTES))?;
    timed(lab, "it grows, gets a third copy, and moves there")
}

fn find_damage(lab: &Lab) -> Result<Run, LabError> {
    let host = await_whole(lab, 3)?.primary;
    let name = &lab.hosts[host].name;
    let file = fs::File::options().write(true).open(image(lab, host));
    file.and_then(|file| file.write_all_at(b"damage", DATA_OFFSET + LARGE_BYTES - 6))
        .map_err(LabError::io("damage an image"))?;
    let found = lab.cli(0, &["data", "verify", NAME])?;
    let mut run = Run::new("damage of the primary is found and repaired");
    let is_found = found.stdout.contains(&format!("The copy on {name} is damaged"));
    run.check(found.code == Some(1) && is_found, || found.stdout.clone() + &found.stderr);
    lab.ask(0, &["data", "verify", NAME, "--repair"])?;
    let kept = image(lab, host).with_added_extension("kept-1");
    run.check(kept.exists(), || "the damaged image wasn't kept".to_owned());
    Ok(run)
}

fn replace_images(lab: &Lab) -> Result<Run, LabError> {
    let await_new = |path: &Path| {
        await_volume(lab, 0, "a new image", |_| {
            fs::metadata(path).is_ok_and(|image| image.len() == DATA_OFFSET + LARGE_BYTES)
        })?;
        await_whole(lab, 3)
    };
    let truncated = image(lab, await_whole(lab, 3)?.confirming);
    fs::File::options()
        .write(true)
        .open(&truncated)
        .and_then(|file| file.set_len(DATA_OFFSET))
        .map_err(LabError::io("truncate an image"))?;
    let deleted = image(lab, await_new(&truncated)?.primary);
    fs::remove_file(&deleted).map_err(LabError::io("delete an image"))?;
    await_new(&deleted)?;
    Ok(Run::new("one image is deleted, and one is truncated"))
}

fn delete_and_apply(lab: &Lab) -> Result<Run, LabError> {
    delete_and_check(lab, await_whole(lab, 3)?.primary)?;
    SERVICE.apply(lab, LARGE)?;
    await_whole(lab, 3)?;
    Ok(Run::new("it is deleted and applied again"))
}

/// The last process of a host unmounts the volume, and the service's guard keeps the device of the dead I/O process open.
/// This step comes early, because a server with a longer history may outlast the guard.
fn kill_guard_last(lab: &mut Lab) -> Result<Run, LabError> {
    let host = await_whole(lab, 2)?.primary;
    SERVICE.await_writes(lab)?;
    let status = lab.until(0, "the service", SETTLES, |status| status.running(NAME).is_some())?;
    let service = status.running(NAME).and_then(|instance| i32::try_from(instance.pid?).ok());
    let guard = service.and_then(process::parent).expect("a running service is the child of its guard");
    let kill = |pids: Vec<i32>| {
        process::kill_all(|| {
            pids.iter().copied().filter(|pid| *pid != guard && process::is_alive(*pid)).collect()
        });
    };
    process::signal(guard, libc::SIGSTOP);
    // A service that waits for a write would outlast the guard.
    kill(Vec::from_iter(service));
    kill(process::in_namespace(&lab.net().namespace(host)));
    lab.power_off(host)?;
    wait_until("the end of the guard", SETTLES, || match process::is_alive(guard) {
        true => Err("it waits for its own device".to_owned()),
        false => Ok(()),
    })?;
    lab.power_on(host)?;
    lab.until_healthy(SETTLES)?;
    await_whole(lab, 2)?;
    Ok(Run::new("all processes of the host are killed, and the guard last"))
}

fn give_back(lab: &Lab) -> Result<Run, LabError> {
    let rows = lab.disk_of(await_whole(lab, 3)?.primary).join(NAME).join("rows");
    SERVICE.apply(lab, "")?;
    await_no_servers(lab)?;
    let mut run = timed(lab, "the directory is given back")?;
    run.check(rows.exists(), || "the host's own disk doesn't have the rows".to_owned());
    Ok(run)
}
