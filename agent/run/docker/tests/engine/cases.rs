//! What the client process promises.

use crate::{
    Case,
    client::{Client, PREPARE},
    dockerd::{Dockerd, IMAGE, IMAGE_USR1, LIVE_RESTORE, block_on},
    registry::{self, Registry},
};
use bollard::{
    models::{ContainerCreateBody, HostConfig},
    query_parameters::{CreateContainerOptions, RemoveContainerOptions},
};
use cluster_core::ledger::{Pull, Resources};
use holdfast_docker::{CgroupDriver, NOT_RUN, Settings, cgroup};
use libtest_mimic::Failed;
use rustix::process::Signal;
use std::{
    fs,
    path::Path,
    thread,
    time::{Duration, Instant},
};

pub const ALL: &[Case] = &[
    ("output_and_exit_code", output_and_exit_code),
    ("much_output", much_output),
    ("settings", settings_arrive),
    ("stop", stop),
    ("stop_signal_of_the_image", stop_signal_of_the_image),
    ("stop_a_container_that_ignores_it", stop_a_container_that_ignores_it),
    ("leftover_is_replaced", leftover_is_replaced),
    ("foreign_container_stays", foreign_container_stays),
    ("images", images),
    ("private_registry", private_registry),
    ("failed_start", failed_start),
    ("limits", limits),
    ("kill_by_control_group", kill_by_control_group),
    ("late_start", late_start),
    ("ports", ports),
    ("engine_hangs", engine_hangs),
    ("engine_misses_the_end", engine_misses_the_end),
    ("engine_restarts", engine_restarts),
    ("engine_restarts_and_ends_the_container", engine_restarts_and_ends_the_container),
];

/// Prints a line each 100 ms, to show that none is lost or repeated.
const COUNT: &str = "i=0; while true; do i=$((i+1)); echo \"line $i\"; sleep 0.1; done";

pub type Result = std::result::Result<(), Failed>;

/// A container that runs a shell script without a network. Its control group is that of the instance `name`.
pub fn script(name: &str, script: &str) -> Settings {
    Settings {
        name: name.into(),
        image: IMAGE.into(),
        pull: Pull::Never,
        command: vec!["sh".into(), "-c".into(), script.into()],
        network: Some("none".into()),
        cgroup_parent: Some(format!("/holdfast/{name}")),
        stop_timeout_ms: 10_000,
        ..Settings::default()
    }
}

fn run(engine: &Dockerd, settings: &Settings) -> std::result::Result<(Option<i32>, String), String> {
    Client::start(engine, settings, &[])?.finish()
}

#[track_caller]
pub fn check(holds: bool, what: &str) -> Result {
    if holds {
        return Ok(());
    }
    Err(format!("{}: {what}", std::panic::Location::caller()).into())
}

fn exists(engine: &Dockerd, container: &str) -> std::result::Result<bool, String> {
    let docker = engine.api()?;
    Ok(block_on(docker.inspect_container(container, None)).is_ok())
}

/// Checks that the lines of `COUNT` are complete, and returns their number.
fn count(output: &str) -> std::result::Result<usize, Failed> {
    let lines: Vec<&str> = output.lines().filter(|line| line.starts_with("line ")).collect();
    let complete = lines.iter().enumerate().all(|(at, line)| **line == format!("line {}", at + 1));
    check(complete, output)?;
    Ok(lines.len())
}

fn output_and_exit_code(engine: &Dockerd) -> Result {
    let settings = script("output", "echo out; echo err >&2; printf 'no end'; exit 7");
    let (code, output) = run(engine, &settings)?;
    check(code == Some(7), &output)?;
    check(output.contains("out\n") && output.contains("err\n") && output.contains("no end"), &output)?;
    check(!exists(engine, "output")?, "the container is left")
}

/// More than fits into one file of the engine.
fn much_output(engine: &Dockerd) -> Result {
    let text = "i=0; while [ $i -lt 250000 ]; do i=$((i+1)); echo \"line $i\"; done";
    let (code, output) = run(engine, &script("much", text))?;
    check(code == Some(0) && count(&output)? == 250_000, &format!("{code:?} {}", output.lines().count()))
}

fn settings_arrive(engine: &Dockerd) -> Result {
    let data = engine.dir().join("volume");
    fs::create_dir(&data)?;
    fs::write(data.join("in"), "content")?;
    let text = "echo $MODE-$SECRET-$OTHER; id -u; pwd; cat /data/in; echo a >/data/out; echo b >/config/no";
    let settings = Settings {
        env: vec!["SECRET".into(), "MODE".into()],
        user: Some("0:7".into()),
        working_dir: Some("/data".into()),
        volumes: vec![format!("{}:/data", data.display()), format!("{}:/config:ro", data.display())],
        ..script("settings", text)
    };
    let env = [("SECRET", "a b=c"), ("MODE", "prod"), ("OTHER", "hidden")];
    let (code, output) = Client::start(engine, &settings, &env)?.finish()?;
    // Nothing keeps standard output and standard error in order.
    let (errors, lines): (Vec<&str>, Vec<&str>) = output.lines().partition(|line| line.starts_with("sh:"));
    check(lines == ["prod-a b=c-", "0", "/data", "content"], &output)?;
    check(code == Some(1) && errors.len() == 1 && errors[0].contains("Read-only"), &output)?;
    check(fs::read_to_string(data.join("out"))? == "a\n", "the volume has no file")
}

fn stop(engine: &Dockerd) -> Result {
    let text = "trap 'echo bye; exit 3' TERM; echo ready; while true; do sleep 0.1; done";
    let mut client = Client::start(engine, &script("stop", text), &[])?;
    client.await_output("ready")?;
    client.signal(Signal::TERM)?;
    let (code, output) = client.finish()?;
    check(code == Some(3) && output == "ready\nbye\n", &output)
}

fn stop_signal_of_the_image(engine: &Dockerd) -> Result {
    let text = "trap 'echo usr1; exit 0' USR1; echo ready; while true; do sleep 0.1; done";
    let settings = Settings { image: IMAGE_USR1.into(), ..script("usr1", text) };
    let mut client = Client::start(engine, &settings, &[])?;
    client.await_output("ready")?;
    client.signal(Signal::TERM)?;
    let (code, output) = client.finish()?;
    check(code == Some(0) && output == "ready\nusr1\n", &output)
}

fn stop_a_container_that_ignores_it(engine: &Dockerd) -> Result {
    let text = "trap '' TERM; echo ready; while true; do sleep 0.1; done";
    let mut client =
        Client::start(engine, &Settings { stop_timeout_ms: 1_000, ..script("deaf", text) }, &[])?;
    client.await_output("ready")?;
    client.signal(Signal::TERM)?;
    let (code, output) = client.finish()?;
    check(code == Some(137), &output)
}

fn leftover_is_replaced(engine: &Dockerd) -> Result {
    let mut client = Client::start(engine, &script("leftover", "echo first; sleep 1000"), &[])?;
    client.await_output("first")?;
    client.signal(Signal::KILL)?;
    client.finish()?;
    check(exists(engine, "leftover")?, "the container ended with its client")?;
    let (code, output) = run(engine, &script("leftover", "echo second"))?;
    check(code == Some(0) && output == "second\n", &output)
}

fn foreign_container_stays(engine: &Dockerd) -> Result {
    let docker = engine.api()?;
    let options =
        CreateContainerOptions { name: Some("foreign".into()), ..CreateContainerOptions::default() };
    let body =
        ContainerCreateBody { image: Some(IMAGE.into()), cmd: Some(vec!["sh".into()]), ..Default::default() };
    block_on(docker.create_container(Some(options), body))?;
    let (code, output) = run(engine, &script("foreign", "echo ran"))?;
    check(code == Some(NOT_RUN.into()) && output.contains("that Holdfast didn't create"), &output)?;
    check(exists(engine, "foreign")?, "the container was removed")?;
    block_on(docker.remove_container("foreign", None::<RemoveContainerOptions>))?;
    Ok(())
}

fn images(engine: &Dockerd) -> Result {
    let missing = Settings { image: "no/such:image".into(), ..script("images", "echo ran") };
    let (code, output) = run(engine, &missing)?;
    check(
        code == Some(NOT_RUN.into()) && output.contains("image no/such:image isn't on this node"),
        &output,
    )?;
    // The engine has no network.
    let (code, output) = run(engine, &Settings { pull: Pull::Missing, ..missing.clone() })?;
    check(code == Some(NOT_RUN.into()) && output.contains("cannot pull image no/such:image: "), &output)?;
    let (code, output) = Client::start_as(PREPARE, engine, &missing, &[])?.finish()?;
    check(code == Some(NOT_RUN.into()), &output)?;
    let present = Settings { image: IMAGE.into(), pull: Pull::Missing, ..missing };
    let (code, output) = Client::start_as(PREPARE, engine, &present, &[])?.finish()?;
    check(code == Some(0) && output.is_empty(), &output)
}

fn private_registry(engine: &Dockerd) -> Result {
    let registry = Registry::start(engine).map_err(|e| format!("cannot start a registry: {e}"))?;
    let refused = Settings { image: registry::IMAGE.into(), pull: Pull::Always, ..script("registry", "") };
    let (code, output) = run(engine, &refused)?;
    check(
        code == Some(NOT_RUN.into()) && output.contains("log in on this node with `docker login`"),
        &output,
    )?;
    let credentials = Some(registry.credentials.clone());
    let (code, output) = run(engine, &Settings { credentials, command: Vec::new(), ..refused })?;
    check(code == Some(0) && output.ends_with("pulled\n"), &output)
}

fn failed_start(engine: &Dockerd) -> Result {
    let settings = Settings { command: vec!["no-such-program".into()], ..script("failed", "") };
    let (code, output) = run(engine, &settings)?;
    check(code == Some(NOT_RUN.into()) && output.contains("cannot start container failed: "), &output)?;
    check(output.contains("no-such-program") && output.lines().count() == 1, &output)?;
    check(!exists(engine, "failed")?, "the container is left")
}

fn limits(engine: &Dockerd) -> Result {
    let resources = Resources { cpu_millis: 500, memory_bytes: 64 << 20, tasks: 50, open_files: 77 };
    let text = "echo files $(ulimit -n); echo ready; sleep 1000";
    let mut client = Client::start(engine, &Settings { resources, ..script("limits", text) }, &[])?;
    client.await_output("files 77\nready")?;
    let parent = engine.group("/holdfast/limits");
    let container = fs::read_dir(&parent)?.flatten().find(|entry| entry.path().is_dir());
    let container = container.ok_or("the control group has no group of the container")?.path();
    let has = |controller: &str| {
        fs::read_to_string(container.join("cgroup.controllers"))
            .is_ok_and(|all| all.split_whitespace().any(|its| its == controller))
    };
    let files = [
        ("cpu", "cpu.max", "50000 100000"),
        ("memory", "memory.max", "67108864"),
        ("pids", "pids.max", "50"),
    ];
    for (controller, file, limit) in files {
        if has(controller) {
            let set = fs::read_to_string(container.join(file))?;
            check(set.trim() == limit, &format!("{file} is {set}"))?;
        }
    }
    let memory = has("memory");
    client.signal(Signal::KILL)?;
    let (_, output) = client.finish()?;
    check(memory || output.contains("the engine warns: Your kernel does not support memory limit"), &output)
}

fn kill_by_control_group(engine: &Dockerd) -> Result {
    let found = engine.await_answer()?;
    check(found.name == "Docker" && found.cgroup_driver == CgroupDriver::Cgroupfs, &format!("{found:?}"))?;
    let (parent, path) = cgroup(&found, "00ff");
    let settings = Settings { cgroup_parent: Some(parent), ..script("killed", "echo ready; sleep 1000") };
    let mut client = Client::start(engine, &settings, &[])?;
    client.await_output("ready")?;
    let group = engine.group(&path);
    check(fs::read_to_string(group.join("cgroup.events"))?.contains("populated 1"), "the group is empty")?;
    fs::write(group.join("cgroup.kill"), "1")?;
    let (code, output) = client.finish()?;
    check(code == Some(137), &output)
}

/// An engine that hung carries out a start though its client is gone, but not in a closed control group.
fn late_start(engine: &Dockerd) -> Result {
    for closed in [false, true] {
        let name = if closed { "late-closed" } else { "late" };
        let group = format!("/holdfast/{name}");
        let docker = engine.api()?;
        let options = CreateContainerOptions { name: Some(name.into()), ..CreateContainerOptions::default() };
        let body = ContainerCreateBody {
            image: Some(IMAGE.into()),
            cmd: Some(vec!["sleep".into(), "1000".into()]),
            host_config: Some(HostConfig { cgroup_parent: Some(group.clone()), ..HostConfig::default() }),
            ..ContainerCreateBody::default()
        };
        block_on(docker.create_container(Some(options), body))?;
        engine.signal(Signal::STOP)?;
        let asked = block_on(async {
            tokio::time::timeout(Duration::from_secs(1), docker.start_container(name, None)).await.is_err()
        });
        let group = engine.group(&group);
        let prepared = fs::create_dir_all(&group).and_then(|()| {
            if closed { fs::write(group.join("cgroup.max.descendants"), "0") } else { Ok(()) }
        });
        engine.signal(Signal::CONT)?;
        prepared?;
        check(asked, "the engine answered")?;
        let give_up = Instant::now() + Duration::from_secs(if closed { 3 } else { 30 });
        let runs =
            || fs::read_to_string(group.join("cgroup.events")).is_ok_and(|all| all.contains("populated 1"));
        while !runs() && Instant::now() < give_up {
            thread::sleep(Duration::from_millis(50));
        }
        check(runs() != closed, &format!("the group is closed: {closed}, the container runs: {}", runs()))?;
    }
    Ok(())
}

fn ports(engine: &Dockerd) -> Result {
    let settings = Settings {
        network: None,
        ports: [(8080, 80)].into(),
        ..script("ports", "echo served >/file; echo ready; httpd -f -p 80 -h /")
    };
    let mut client = Client::start(engine, &settings, &[])?;
    client.await_output("ready")?;
    let mut last = String::new();
    for _ in 0..50 {
        let mut fetch = engine.command(Path::new("curl"), &["--net"])?;
        let answer =
            fetch.args(["-s", "--max-time", "2", "--noproxy", "*", "http://127.0.0.1:8080/file"]).output()?;
        if answer.stdout == b"served\n" {
            return Ok(());
        }
        last = format!("{answer:?}");
        thread::sleep(Duration::from_millis(100));
    }
    Err(format!("no answer from the container's port: {last}").into())
}

fn engine_hangs(engine: &Dockerd) -> Result {
    let text = format!("trap 'exit 5' TERM; {COUNT}");
    let mut client = Client::start(engine, &script("hangs", &text), &[])?;
    client.await_output("line 5\n")?;
    engine.signal(Signal::STOP)?;
    thread::sleep(Duration::from_secs(8));
    let running = client.is_running();
    engine.signal(Signal::CONT)?;
    check(running?, "the client ended")?;
    client.await_output("line 60\n")?;
    client.signal(Signal::TERM)?;
    let (code, output) = client.finish()?;
    check(code == Some(5), &output)?;
    check(count(&output)? >= 60, &output)
}

/// The container ends while the engine can't report it, and the engine comes back.
fn engine_misses_the_end(engine: &Dockerd) -> Result {
    let mut client = Client::start(engine, &script("missed", "echo ready; sleep 1000"), &[])?;
    client.await_output("ready")?;
    engine.signal(Signal::STOP)?;
    let killed = fs::write(engine.group("/holdfast/missed").join("cgroup.kill"), "1");
    thread::sleep(Duration::from_secs(8));
    let running = client.is_running();
    engine.signal(Signal::CONT)?;
    killed?;
    check(running?, "the client didn't wait for the exit code")?;
    let (code, output) = client.finish()?;
    check(code == Some(137), &output)
}

fn engine_restarts(engine: &Dockerd) -> Result {
    let text = format!("trap 'exit 5' TERM; {COUNT}");
    let mut client = Client::start(engine, &script("restart", &text), &[])?;
    client.await_output("line 5\n")?;
    engine.restart(LIVE_RESTORE)?;
    client.await_output("line 60\n")?;
    client.signal(Signal::TERM)?;
    let (code, output) = client.finish()?;
    check(code == Some(5), &output)?;
    check(count(&output)? >= 60, &output)
}

fn engine_restarts_and_ends_the_container(engine: &Dockerd) -> Result {
    engine.restart("")?;
    let text = format!("trap 'echo ended; exit 5' TERM; {COUNT}");
    let mut client = Client::start(engine, &script("ended", &text), &[])?;
    client.await_output("line 5\n")?;
    engine.restart(LIVE_RESTORE)?;
    let (code, output) = client.finish()?;
    check(code == Some(5), &output)?;
    check(output.ends_with("ended\n") && !exists(engine, "ended")?, &output)?;
    count(&output).map(|_| ())
}
