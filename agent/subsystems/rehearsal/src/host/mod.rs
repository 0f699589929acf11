//! The process `holdfast rehearsal`: prepares a sandbox in a mount namespace of its own, and outlives it.
//!
//! The scratch file system, the views and the overlays exist only in that namespace, and their files have no names. So the
//! kernel removes all of them with this process.

mod control_group;
mod data;
mod facts;
mod memory;
mod root;
mod space;
mod watch;

use crate::{
    INIT_COMMAND,
    error::{Context as _, NotTried},
    plan::{self, Outcome, Plan, Scene},
    refusals,
    sandbox::{self, Entrance, OWN_DIRECTORY},
};
use cluster_core::{
    ledger::{Driver, Secret},
    text::{ToText as _, catalogue::rehearsals},
};
use control_group::ControlGroup;
use data::Data;
use holdfast_common::kernel::checked;
use holdfast_common::{mounts, user::DEFAULT_PATH};
use holdfast_docker::sandbox::{Needs, Supplies};
use root::Root;
use space::Space;
use std::{
    fs::{self, File},
    io::{self, BufReader},
    os::unix::{fs::DirBuilderExt as _, process::CommandExt as _},
    path::{Path, PathBuf},
    process::{Command, ExitCode, Stdio},
    time::Instant,
};
use watch::Watch;

pub fn main() -> ExitCode {
    let Ok(plan) = plan::receive::<Plan>(io::stdin().lock()) else {
        return crate::refuse_direct_call();
    };
    let watch = Watch::start();
    let outcome = rehearse(plan, &watch).unwrap_or_else(|outcome| outcome);
    watch.finish(outcome)
}

fn rehearse(plan: Plan, watch: &Watch) -> Result<Outcome, Outcome> {
    let scratch = PathBuf::from(format!("/run/holdfast/rehearsal-{}", plan.node));
    lock(&scratch)?;
    memory::check_before_start(&plan)?;
    let group = ControlGroup::create(&format!("holdfast-rehearsal-{}", plan.node))?;
    watch.add_group(group.clone());
    enter_own_mounts().to("create a mount namespace")?;
    match holdfast_volume::mount_scratch(&plan.data_dir, &scratch) {
        Err(holdfast_volume::Error::NoSpace { .. }) => Err(NotTried(rehearsals::LOW_SPACE.text())),
        other => other.to("create a file system"),
    }?;
    let space = Space::watch(&scratch);
    let root = Root::assemble(&scratch, &plan)?;
    let supplies = plan.has_containers().then(|| collect_supplies(&plan, &root)).transpose()?;
    let mut data = Data::restore_snapshots(&plan, &root)?;
    let began = Instant::now();
    data.open_views(&plan, &root, watch)?;
    let mounted_after = began.elapsed();

    let host = facts::collect(&plan, &root);
    let entrance =
        Entrance { root: root.path().to_owned(), group: group.processes(), has_units: plan.has_units() };
    let scene = Scene { plan, directories: data.directories.clone(), supplies, host };
    let mut outcome = run_sandbox(&root, &entrance, &scene, watch)?;
    // A view that has ended, or a full disk, makes any service fail.
    data.confirm()?;
    if let Outcome::Ran(findings) = &mut outcome {
        if !findings.failed.is_empty() && space.has_run_short() {
            return Err(NotTried(rehearsals::LOW_SPACE.text()).into());
        }
        if let Some(point) = root.full_and_written().filter(|_| findings.failed.is_empty()) {
            return Err(Outcome::failure(
                &scene.plan.members[0].spec.name,
                rehearsals::DISK_FULL.with(&[&point.display().to_string()]),
            ));
        }
        findings.took_ms += u64::try_from(mounted_after.as_millis()).unwrap_or_default();
        findings.data_at = data.taken_at;
    }
    Ok(outcome)
}

/// Waits until an earlier rehearsal has cleaned up. The lock lasts as long as this process.
fn lock(directory: &Path) -> Result<(), NotTried> {
    directory.parent().map_or(Ok(()), fs::create_dir_all).to("create a directory in /run")?;
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory).to("create a directory in /run")?;
    let handle = File::open(directory).to("open a directory in /run")?;
    handle.lock().to("lock a directory in /run")?;
    std::mem::forget(handle);
    Ok(())
}

fn enter_own_mounts() -> io::Result<()> {
    // SAFETY: numbers only.
    checked(unsafe { libc::unshare(libc::CLONE_NEWNS) })?;
    mounts::change(Path::new("/"), libc::MS_REC | libc::MS_SLAVE)
}

/// Copies the images and the definitions of networks from the host's engine, for the one in the sandbox.
fn collect_supplies(plan: &Plan, root: &Root) -> Result<Supplies, Outcome> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().to("start a runtime")?;
    let engine =
        runtime.block_on(holdfast_docker::engine(None)).map_err(|error| NotTried(error.to_text()))?;
    if engine.name != "Docker" {
        return Err(NotTried(rehearsals::OTHER_ENGINE.with(&[&engine.name])).into());
    }
    let mut supplies = Supplies::default();
    for spec in plan.specs() {
        let needs = match &spec.driver {
            Driver::Docker(container) => Needs::of_container(container),
            Driver::Compose(project) => {
                let services = refusals::project_of(spec, &plan.secrets).unwrap_or_default().services;
                let is_defined =
                    |name: &&String| plan.specs().any(|one| one.driver.shares().networks.contains(name));
                Needs {
                    images: services.into_values().map(|service| service.image).collect(),
                    networks: project
                        .external_networks
                        .iter()
                        .filter(|name| !is_defined(name))
                        .cloned()
                        .collect(),
                }
            }
            Driver::Exec | Driver::Systemd(_) => continue,
        };
        let found = runtime.block_on(supplies.add(&engine.socket, needs));
        found.map_err(|error| Outcome::failure(&spec.name, error.to_text()))?;
    }
    let archive = root.inside(Path::new(OWN_DIRECTORY)).join(sandbox::IMAGES);
    runtime.block_on(supplies.export(&engine.socket, &archive)).to("copy the images")?;
    Ok(supplies)
}

fn run_sandbox(root: &Root, entrance: &Entrance, scene: &Scene, watch: &Watch) -> Result<Outcome, NotTried> {
    let variable = |secret: &Secret| match secret {
        Secret::Env(name) => Some((name.clone(), std::env::var_os(name)?)),
        Secret::File(_) | Secret::Cluster(_) => None,
    };
    let secrets = scene.plan.specs().flat_map(|spec| spec.exec.secrets.values()).filter_map(variable);
    let mut command = Command::new(root.inside(&sandbox::program()));
    command.arg0("holdfast").arg(INIT_COMMAND).env_clear().envs(secrets).env("PATH", DEFAULT_PATH);
    command.env(sandbox::VARIABLE, serde_json::to_string(entrance).to("start the sandbox")?);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    // From now on this thread can start no other thread, and no other process.
    // SAFETY: numbers only.
    checked(unsafe { libc::unshare(libc::CLONE_NEWPID) }).to("create a PID namespace")?;
    let (input, output) = watch.spawn_init(command).to("start the sandbox")?;
    // If the sandbox can't be entered, its answer has the cause.
    let _answered_below = plan::send(input, scene);
    Ok(plan::receive(BufReader::new(output)).unwrap_or_else(|_| Outcome::missing("it was killed")))
}
