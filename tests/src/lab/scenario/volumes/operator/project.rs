//! What an operator does with a Compose project (`rows.sh`). Each host has the project's directory.

use super::{
    super::HEALS,
    HOSTS, Subject,
    desk::Desk,
    steps::{any_host, interrupt, sometimes},
};
use crate::lab::{LabError, command::Output, engine::IMAGE, random, wait::wait_until};
use std::fs;

pub const SUBJECT: Subject = Subject {
    needs_engines: true,
    begin,
    trials: super::trials::project::ALL,
    steps: &[
        ("change the file", change),
        ("delete, and apply on any host", delete_and_apply),
        ("rename", rename),
        ("rename its directory", rename_directory),
        ("run it by hand", |desk| run_by_hand(desk, Newest::OnHost)),
        ("try it by hand", |desk| run_by_hand(desk, Newest::InWorkload)),
        ("give back, and adopt again", give_back),
    ],
};

/// Where the operator knows the confirmed rows to be.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Newest {
    InWorkload,
    OnHost,
}

fn begin(desk: &mut Desk<'_>) -> Result<(), LabError> {
    desk.lab.write("rows.sh", include_str!("rows.sh"))?;
    desk.lab.write("confirmed", "")?;
    write_project(desk)?;
    if !sometimes() {
        compose(desk, "up --detach")?;
        desk.await_rows()?;
    }
    apply(desk, Newest::OnHost)
}

fn compose_file(desk: &Desk<'_>) -> String {
    desk.lab.disk().join("compose.yaml").display().to_string()
}

fn write_project(desk: &mut Desk<'_>) -> Result<(), LabError> {
    write_project_with(desk, "    network_mode: none\n")
}

/// `ending` has the last keys of the service, and further sections.
fn write_project_with(desk: &mut Desk<'_>, ending: &str) -> Result<(), LabError> {
    let (results, release, source) = (desk.lab.directory().display(), desk.release, desk.source);
    let text = format!(
        "name: app
volumes:
  rows:
services:
  db:
    image: {IMAGE}
    init: true
    command: [sh, /results/rows.sh]
    labels: [release={release}]
    volumes: ['rows:/volume', './data-{source}:/directory', '{results}:/results']
{ending}"
    );
    desk.note(&format!("cat >{} <<'END'  # on all hosts\n{text}END", compose_file(desk)));
    (0..HOSTS)
        .try_for_each(|host| fs::write(desk.lab.disk_of(host).join("compose.yaml"), &text))
        .map_err(LabError::io("write a Compose file"))
}

fn sit_at(desk: &mut Desk<'_>, host: usize) {
    desk.seat = host;
    desk.note(&format!("# on {}:", desk.lab.hosts[host].name));
}

fn compose(desk: &mut Desk<'_>, command: &str) -> Result<(), LabError> {
    let line = format!("docker-compose --file {} {command}", compose_file(desk));
    desk.note(&line);
    desk.engines[desk.seat].run(&["sh", "-c", &line]).map(drop)
}

/// As by default, the path of the data has the workload's name.
fn attempt_apply(desk: &mut Desk<'_>, options: &[&str]) -> Result<Output, LabError> {
    let (name, path) = (&desk.name, desk.lab.disk().join("holdfast").join(&desk.name));
    let data = format!("{{ path = {path:?}, copies = {}, size = \"64MiB\" }}", desk.copies);
    let text = format!("[workload.{name}]\ncompose.file = {:?}\ndata = {data}\n", compose_file(desk));
    let file = desk.write("app.toml", &text)?;
    if options.is_empty() && sometimes() {
        desk.abort(&["workload", "apply", &file])?;
    }
    desk.attempt(&[&["workload", "apply", &file], options].concat())
}

/// Chooses only if a refusal asks for that.
fn apply(desk: &mut Desk<'_>, newest: Newest) -> Result<(), LabError> {
    let mut done = attempt_apply(desk, &[])?;
    if newest == Newest::InWorkload && done.stderr.contains("`docker compose stop`") {
        compose(desk, "stop")?;
        done = attempt_apply(desk, &[])?;
    }
    let choice = if newest == Newest::OnHost { "--replace-data" } else { "--keep-data" };
    if done.code != Some(0) && done.stderr.contains(choice) {
        done = attempt_apply(desk, &[choice])?;
    }
    if done.code == Some(0) { Ok(()) } else { Err(LabError::Failed("the project was refused".to_owned())) }
}

/// Applies the project with another ending of its file, and waits for the update.
pub fn update(desk: &mut Desk<'_>, ending: &str) -> Result<(), LabError> {
    write_project_with(desk, ending)?;
    apply(desk, Newest::InWorkload)?;
    let is_done = attempt_apply(desk, &["--wait"])?.code == Some(0);
    if is_done { Ok(()) } else { Err(LabError::Failed("the update has failed".to_owned())) }
}

fn change(desk: &mut Desk<'_>) -> Result<(), LabError> {
    desk.release += 1;
    desk.copies = random::in_range(2..=HOSTS);
    write_project(desk)?;
    apply(desk, Newest::InWorkload)?;
    interrupt(desk)
}

fn delete_and_apply(desk: &mut Desk<'_>) -> Result<(), LabError> {
    desk.delete()?;
    if sometimes() {
        move_directories(desk, desk.source + 1)?;
    }
    sit_at(desk, any_host());
    apply(desk, Newest::InWorkload)?;
    interrupt(desk)
}

/// Goes back to the former name if a refusal says so.
fn rename(desk: &mut Desk<'_>) -> Result<(), LabError> {
    desk.delete()?;
    let former = desk.name.clone();
    desk.name.push('2');
    if attempt_apply(desk, &[])?.stderr.contains(&format!("--name {former}")) {
        desk.name = former;
        apply(desk, Newest::InWorkload)?;
    }
    Ok(())
}

/// Undoes the change if it is refused.
fn rename_directory(desk: &mut Desk<'_>) -> Result<(), LabError> {
    let former = desk.source;
    move_directories(desk, former + 1)?;
    if attempt_apply(desk, &[])?.code != Some(0) {
        move_directories(desk, former)?;
    }
    Ok(())
}

fn move_directories(desk: &mut Desk<'_>, to: u32) -> Result<(), LabError> {
    let (disk, from) = (desk.lab.disk(), desk.source);
    let script = format!(
        "cd {disk:?} && docker-compose down && if [ -d data-{from} ]; then mv data-{from} data-{to}; fi"
    );
    desk.note(&format!("{script}  # on all hosts"));
    desk.engines.iter().try_for_each(|engine| engine.run(&["sh", "-c", &script]).map(drop))?;
    desk.source = to;
    write_project(desk)
}

fn run_by_hand(desk: &mut Desk<'_>, newest: Newest) -> Result<(), LabError> {
    desk.delete()?;
    sit_at(desk, any_host());
    let order = desk.write("by-hand", if newest == Newest::OnHost { "real\n" } else { "test\n" })?;
    compose(desk, "up --detach")?;
    wait_until("the service to start", HEALS, || fs::read_to_string(&order).map_or(Ok(()), Err))?;
    if newest == Newest::OnHost {
        desk.await_rows()?;
    }
    leave_containers(desk)?;
    apply(desk, newest)?;
    interrupt(desk)
}

/// They keep running, are stopped, or are removed.
fn leave_containers(desk: &mut Desk<'_>) -> Result<(), LabError> {
    compose(desk, ["ps", "stop", "down"][random::in_range(0..3)])
}

fn give_back(desk: &mut Desk<'_>) -> Result<(), LabError> {
    let (host, file, name) = (desk.service_host()?, compose_file(desk), desk.name.clone());
    sit_at(desk, host);
    desk.run(&["workload", "give-back", &file, "--name", &name])?;
    desk.await_rows()?;
    leave_containers(desk)?;
    desk.delete()?;
    if sometimes() {
        sit_at(desk, (host + 1) % HOSTS);
        if attempt_apply(desk, &[])?.code == Some(0) {
            await_advice(desk, &format!("apply it on {}", desk.lab.hosts[host].name))?;
            desk.delete()?;
        }
        sit_at(desk, host);
    }
    apply(desk, Newest::OnHost)
}

fn await_advice(desk: &Desk<'_>, advice: &str) -> Result<(), LabError> {
    wait_until(&format!("the advice to {advice}"), HEALS, || {
        let shown = desk.lab.workload::<serde_json::Value>(desk.asked(), &desk.name)?.to_string();
        if shown.contains(advice) { Ok(()) } else { Err(shown) }
    })
}
