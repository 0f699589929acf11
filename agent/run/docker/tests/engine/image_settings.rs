//! What an image says about its stop and its health counts, unless the workload's file says otherwise.

use crate::{
    Case,
    cases::{Result, check, script},
    client::Client,
    dockerd::{Dockerd, IMAGE_CHECKED, IMAGE_USR1, LIVE_RESTORE},
};
use cluster_core::ledger::{ContainerOptions, StopSignal, Ulimit};
use holdfast_docker::Settings;
use holdfast_guard::client_files::{ClientFiles, Readiness, StopSettings};
use rustix::process::Signal;
use std::{
    fs, thread,
    time::{Duration, Instant},
};

pub const ALL: &[Case] = &[
    ("stop_timeout_of_the_image", stop_timeout_of_the_image),
    ("stop_settings_that_change_meanwhile", stop_settings_that_change_meanwhile),
    ("group", group),
    ("entry_point_capabilities_and_limits", entry_point_capabilities_and_limits),
    ("health_of_the_image", health_of_the_image),
    ("ready_without_a_healthcheck", ready_without_a_healthcheck),
];

const RUNS: &str = "echo ready; while true; do sleep 0.1; done";

fn with_files(engine: &Dockerd, name: &str, image: &str, text: &str) -> (Settings, ClientFiles) {
    let files = ClientFiles::at(engine.dir().join(format!("{name}.files")));
    (Settings { image: image.into(), files: Some(files.clone()), ..script(name, text) }, files)
}

fn readiness(files: &ClientFiles) -> Option<Readiness> {
    files.status().map(|status| status.readiness)
}

#[track_caller]
fn await_readiness(files: &ClientFiles, wanted: Readiness) -> Result {
    let give_up = Instant::now() + Duration::from_secs(40);
    while readiness(files) != Some(wanted) && Instant::now() < give_up {
        thread::sleep(Duration::from_millis(50));
    }
    check(readiness(files) == Some(wanted), &format!("{:?}", files.status()))
}

fn stop_timeout_of_the_image(engine: &Dockerd) -> Result {
    let text = format!("trap 'sleep 3; exit 4' TERM; {RUNS}");
    let (settings, files) = with_files(engine, "patient", IMAGE_CHECKED, &text);
    let mut client = Client::start(engine, &Settings { stop_timeout_ms: 1_000, ..settings }, &[])?;
    client.await_output("ready")?;
    client.signal(Signal::TERM)?;
    let (code, output) = client.finish()?;
    check(code == Some(4), &output)?;
    check(files.status().and_then(|status| status.stop_timeout_ms) == Some(20_000), "the time isn't reported")
}

fn stop_settings_that_change_meanwhile(engine: &Dockerd) -> Result {
    let text = format!("trap 'exit 1' USR1; trap 'echo hup' HUP; {RUNS}");
    let (settings, files) = with_files(engine, "changed", IMAGE_USR1, &text);
    let mut client = Client::start(engine, &Settings { stop_timeout_ms: 600_000, ..settings }, &[])?;
    client.await_output("ready")?;
    files.write_stop_settings(StopSettings {
        timeout_ms: Some(2_000),
        signal: Some(StopSignal::Hup),
        all: None,
    })?;
    client.signal(Signal::TERM)?;
    let (code, output) = client.finish()?;
    check(code == Some(137) && output == "ready\nhup\n", &output)
}

fn group(engine: &Dockerd) -> Result {
    let settings =
        Settings { user: Some("5".into()), group: Some("7".into()), ..script("group", "id -u; id -g") };
    let (_, output) = Client::start(engine, &settings, &[])?.finish()?;
    check(output == "5\n7\n", &output)
}

fn entry_point_capabilities_and_limits(engine: &Dockerd) -> Result {
    let text =
        "echo $0; ulimit -Sn; ulimit -Hn; busybox grep CapBnd /proc/self/status; busybox df -k /dev/shm";
    let options = ContainerOptions {
        entrypoint: Some(["sh", "-c", text].map(str::to_owned).to_vec()),
        cap_add: vec!["NET_ADMIN".to_owned()],
        cap_drop: vec!["ALL".to_owned()],
        shm_bytes: Some(3 << 20),
        ulimits: [("nofile".to_owned(), Ulimit { soft: Some(100), hard: Some(200) })].into(),
    };
    let settings = Settings { options, ..script("options", "") };
    let (_, output) = Client::start(engine, &settings, &[])?.finish()?;
    check(
        output.starts_with("sh\n100\n200\nCapBnd:\t0000000000001000\n") && output.contains(" 3072 "),
        &output,
    )
}

fn health_of_the_image(engine: &Dockerd) -> Result {
    let data = engine.dir().join("health");
    fs::create_dir(&data)?;
    let (settings, files) = with_files(engine, "health", IMAGE_CHECKED, RUNS);
    let settings = Settings { volumes: vec![format!("{}:/data", data.display())], ..settings };
    let mut client = Client::start(engine, &settings, &[])?;
    client.await_output("ready")?;
    thread::sleep(Duration::from_secs(2));
    await_readiness(&files, Readiness::Starting)?;
    fs::write(data.join("well"), "")?;
    await_readiness(&files, Readiness::Ready)?;

    let stays_ready = |seconds: u32| {
        (0..seconds * 20).try_for_each(|_| {
            thread::sleep(Duration::from_millis(50));
            check(readiness(&files) == Some(Readiness::Ready), &format!("{:?}", files.status()))
        })
    };
    engine.signal(Signal::STOP)?;
    let while_frozen = stays_ready(7);
    engine.signal(Signal::CONT)?;
    while_frozen?;
    stays_ready(3)?;

    fs::remove_file(data.join("well"))?;
    await_readiness(&files, Readiness::Unhealthy)?;
    check(
        files.status().is_some_and(|status| status.output.contains("No such file")),
        "the output is missing",
    )?;

    // This comes last, because Docker 20.10 runs no more probes after its restart.
    fs::write(data.join("well"), "")?;
    await_readiness(&files, Readiness::Ready)?;
    engine.restart(LIVE_RESTORE)?;
    stays_ready(3)
}

fn ready_without_a_healthcheck(engine: &Dockerd) -> Result {
    for (name, image, ignore_healthcheck) in
        [("unchecked", IMAGE_USR1, false), ("ignored", IMAGE_CHECKED, true)]
    {
        let (settings, files) = with_files(engine, name, image, RUNS);
        let _client = Client::start(engine, &Settings { ignore_healthcheck, ..settings }, &[])?;
        await_readiness(&files, Readiness::Ready)?;
    }
    Ok(())
}
