//! The process `holdfast rehearsal-inside`: stands for the agent in the sandbox. It gives the workloads their data, addresses
//! and secrets, and starts them with the same guards, drivers and checks as a failover.

mod attempt;
mod contacts;
mod engine;
mod network;
mod order;
mod output;

use crate::{
    error::{Context as _, NotTried},
    plan::{self, Directory, Findings, Outcome, Plan, Scene},
    sandbox::{self, OWN_DIRECTORY},
};
use attempt::Stage;
use cluster_core::{
    rehearsal::CONTACTS_MAX,
    text::{Text, WithIds, catalogue::rehearsals},
};
use contacts::Contacts;
use holdfast_common::{mounts, private::secret_directory};
use std::{
    fs, io,
    os::unix::{fs::PermissionsExt as _, net::UnixDatagram},
    path::Path,
    process::{Command, ExitCode, Stdio},
    thread,
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// For systemd and the container engine.
const MANAGER_STARTS_WITHIN: Duration = Duration::from_secs(120);
const ASK_EVERY: Duration = Duration::from_millis(50);

pub fn main() -> ExitCode {
    if !Path::new(OWN_DIRECTORY).exists() {
        return crate::refuse_direct_call();
    }
    let outcome = plan::receive(io::stdin().lock()).map_err(Outcome::from).and_then(|scene: Scene| {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().to("start a runtime")?;
        let outcome = runtime.block_on(rehearse(&scene));
        // The sandbox is killed as a whole.
        runtime.shutdown_background();
        outcome.map(Outcome::Ran)
    });
    let _parent_is_gone = plan::send(io::stdout().lock(), &outcome.unwrap_or_else(|outcome| outcome));
    ExitCode::SUCCESS
}

async fn rehearse(scene: &Scene) -> Result<Findings, Outcome> {
    let plan = &scene.plan;
    let tunnel = network::set_up(plan, &scene.host.addresses)?;
    let contacts = Contacts::watch(tunnel, scene.host.ports.clone()).to("watch the network")?;
    provide_secrets(plan).to("write the secrets")?;
    create_run_directories();
    if plan.has_units() {
        until_started("start systemd", async || holdfast_systemd::available(None).await).await?;
    } else {
        accept_log_messages().to("create /dev/log")?;
    }
    for directory in &scene.directories {
        mount_data(plan, directory).map_err(|why| Outcome::failure(&directory.workload, why))?;
    }
    for unit in plan.specs().filter_map(|spec| spec.driver.unit()) {
        // A standby has done this before a failover, so it isn't a part of the measured time.
        let _repeated_at_start = holdfast_systemd::take_over(unit).await;
    }
    let engine = match &scene.supplies {
        Some(supplies) => Some(engine::start(supplies, scene.host.bridge.as_deref()).await?),
        None => None,
    };
    scene
        .host
        .read_only
        .iter()
        .try_for_each(|point| make_read_only(point))
        .to("make a file system read-only")?;
    // Only what the workloads try is of interest.
    contacts.clear();
    let unrouted_before = network::unrouted_by_ipv6();

    let stage = Stage::new(scene, engine.clone())?;
    let mut findings = Findings::default();
    for (name, result) in order::run_all(&stage, &plan.members).await {
        match result {
            Ok(times) => {
                findings.took_ms = findings.took_ms.max(times.since_first_start_ms);
                findings.healthy.insert(name, times.own_ms);
            }
            Err(failure) => {
                let said = || failure.output.all_lines().map(String::as_str).chain([failure.why.as_str()]);
                let withheld = scene.host.withheld.iter();
                findings
                    .contacts
                    .extend(withheld.filter(|path| said().any(|line| output::names(line, path))).cloned());
                if findings.failed.is_empty() {
                    findings.lines = failure.output.last_lines();
                }
                findings.failed.insert(name, WithIds(failure.why));
            }
        }
    }
    let mut own_names = network::own_names();
    if let Some(engine) = engine {
        own_names.extend(holdfast_docker::sandbox::container_names(&engine.socket).await.unwrap_or_default());
    }
    findings.contacts.extend(contacts.without(&own_names));
    findings.contacts.extend(scene.host.missed.iter().cloned());
    if network::unrouted_by_ipv6() > unrouted_before {
        findings.contacts.insert("IPv6".to_owned());
    }
    findings.contacts = findings.contacts.into_iter().take(CONTACTS_MAX).collect();
    Ok(findings)
}

fn provide_secrets(plan: &Plan) -> io::Result<()> {
    let directory = secret_directory::create(&plan.data_dir)?;
    plan.secrets.contents().try_for_each(|(name, content)| fs::write(directory.join(name), content))
}

/// With units, the journal does this.
fn accept_log_messages() -> io::Result<()> {
    let socket = UnixDatagram::bind("/dev/log")?;
    thread::spawn(move || while socket.recv(&mut [0]).is_ok() {});
    fs::set_permissions("/dev/log", fs::Permissions::from_mode(0o666))
}

/// This comes after the sandbox's own changes. Another mount may have covered the file system.
fn make_read_only(point: &Path) -> io::Result<()> {
    if !mounts::table()
        .iter()
        .rfind(|mount| point.starts_with(&mount.point))
        .is_some_and(|mount| mount.point == point && mount.kind == "overlay")
    {
        return Ok(());
    }
    let flags = sandbox::restrictions(&rustix::fs::statvfs(point)?);
    mounts::change(point, libc::MS_REMOUNT | libc::MS_BIND | libc::MS_RDONLY | flags)
}

/// Packages expect that a boot has done this.
fn create_run_directories() {
    let _exists_already = fs::create_dir("/run/lock");
    let mut command = Command::new("systemd-tmpfiles");
    command.args(["--create", "--boot", "--prefix=/run", "--prefix=/var/run"]);
    let _not_installed = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status();
}

/// Links are followed only here, where none leads to the host.
fn mount_data(plan: &Plan, Directory { workload, staged, path }: &Directory) -> Result<(), Text> {
    let failure = |error: &dyn std::error::Error| rehearsals::NOT_MOUNTED.with(&[path, &error.to_string()]);
    let spec = plan.specs().find(|spec| spec.name == *workload && spec.data_directory() == Some(path));
    if let Some(unit) = spec.and_then(|spec| spec.driver.unit()) {
        holdfast_volume::provide_directory(unit, Path::new(path)).map_err(|error| failure(&error))?;
    }
    let point = mounts::resolve(Path::new(path));
    fs::create_dir_all(&point).and_then(|()| mounts::bind(staged, &point)).map_err(|error| failure(&error))
}

async fn until_started<T, E: std::fmt::Display>(
    action: &str,
    mut ask: impl AsyncFnMut() -> Result<T, E>,
) -> Result<T, NotTried> {
    let give_up = Instant::now() + MANAGER_STARTS_WITHIN;
    loop {
        let answer = ask().await;
        if answer.is_ok() || Instant::now() >= give_up {
            return answer.to(action);
        }
        sleep(ASK_EVERY).await;
    }
}

fn private_path(name: &str) -> std::path::PathBuf {
    Path::new(OWN_DIRECTORY).join(sandbox::PRIVATE).join(name)
}
