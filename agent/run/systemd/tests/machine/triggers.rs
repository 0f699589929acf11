//! The cases about what else can start a unit: its socket, path and timer units, and administrators.

use super::{Client, Lease, PATIENCE, await_, await_state, state, systemctl, wait_for, write_unit};
use holdfast_systemd::{available, disable, release, stop_unpermitted, suspend_triggers, take_over};
use rustix::process::Signal;
use std::{fs, path::Path};

const SLEEPS: &str = "[Service]\nExecStart=sleep 1000\n";

/// Writes and starts a socket, a path and a timer unit for the service `name`.
fn start_triggers(name: &str) -> [String; 3] {
    [
        ("socket", format!("[Socket]\nListenStream=/run/{name}.sock")),
        ("path", format!("[Path]\nPathExists=/run/{name}.wanted")),
        ("timer", "[Timer]\nOnActiveSec=1h".to_owned()),
    ]
    .map(|(kind, text)| {
        let trigger = format!("{name}.{kind}");
        write_unit(&trigger, &format!("{text}\n[Install]\nWantedBy=multi-user.target\n"));
        systemctl(&["start", &trigger]);
        trigger
    })
}

fn await_all(triggers: &[String], wanted: &str) {
    for trigger in triggers {
        await_state(trigger, wanted);
    }
}

pub fn no_start_during_a_stop() {
    let unit = "busy.service";
    let start = "ExecStart=sh -c 'echo started >>/run/busy.log; exec sleep 1000'";
    let stop = "ExecStop=sh -c 'until [ -e /run/busy.done ]; do sleep 0.05; done'";
    write_unit(unit, &format!("[Service]\n{start}\n{stop}\n"));
    let triggers = start_triggers("busy");
    let client = Client::start(&Lease::new(unit));
    await_(|| Path::new("/run/busy.log").exists());
    client.signal(Signal::TERM);
    await_state(unit, "deactivating");
    await_all(&triggers, "inactive");
    assert!(!wait_for(stop_unpermitted(unit, PATIENCE)).unwrap(), "the agent leaves the stop to the client");

    systemctl(&["start", "--no-block", unit]);
    fs::write("/run/busy.done", "").unwrap();
    let (code, output) = client.end();
    assert_eq!((code, state(unit).as_str()), (Some(0), "inactive"), "{output}");
    assert_eq!(fs::read_to_string("/run/busy.log").unwrap(), "started\n");
}

pub fn triggers_follow_their_unit() {
    let unit = "followed.service";
    write_unit(unit, SLEEPS);
    let triggers = start_triggers("followed");
    write_unit("neighbour.service", &format!("[Unit]\nRequires=followed.socket\n{SLEEPS}"));
    systemctl(&["start", "neighbour.service"]);
    wait_for(take_over(unit)).unwrap();
    wait_for(suspend_triggers(unit)).unwrap();
    await_all(&triggers, "inactive");
    assert_eq!(state("neighbour.service"), "active");

    let client = Client::start(&Lease::new(unit));
    await_all(&triggers, "active");
    wait_for(suspend_triggers(unit)).unwrap();
    assert_eq!(state("followed.socket"), "active", "the unit has its lease");
    systemctl(&["kill", "--signal=KILL", unit]);
    client.end();
    await_all(&triggers, "inactive");

    wait_for(release(unit)).unwrap();
    await_all(&triggers, "active");
}

pub fn only_wanted_triggers_are_resumed() {
    let unit = "chosen.service";
    write_unit(unit, SLEEPS);
    let [socket, path, timer] = start_triggers("chosen");
    systemctl(&["enable", &socket]);
    systemctl(&["stop", &path]);
    wait_for(take_over(unit)).unwrap();
    wait_for(suspend_triggers(unit)).unwrap();
    systemctl(&["disable", &socket]);

    let client = Client::start(&Lease::new(unit));
    await_state(&timer, "active");
    assert_eq!([state(&socket), state(&path)], ["inactive"; 2]);
    client.stop();

    wait_for(disable(unit)).unwrap();
    wait_for(release(unit)).unwrap();
    assert_eq!(state(&timer), "inactive", "the host has left its cluster");
}

pub fn a_timer_starts_its_service_only_under_a_lease() {
    let (timer, service) = ("nightly.timer", "nightly.service");
    write_unit(
        service,
        "[Service]\nType=oneshot\nExecStart=sh -c 'touch /run/nightly.ran; exec sleep 1000'\n",
    );
    write_unit(timer, "[Timer]\nOnActiveSec=10ms\nOnUnitInactiveSec=100ms\nAccuracySec=1ms\n");
    let has_run = || Path::new("/run/nightly.ran").exists();
    wait_for(available(Some(timer))).unwrap();
    wait_for(take_over(service)).unwrap();
    systemctl(&["start", service]);
    assert!(!has_run());

    let client = Client::start(&Lease::new(timer));
    await_(has_run);
    assert!(!wait_for(stop_unpermitted(timer, PATIENCE)).unwrap(), "the run has the lease");
    systemctl(&["stop", timer]);
    await_state(timer, "active");
    client.stop();
    assert_eq!(state(timer), "active", "it keeps its schedule, so that it repeats no run later");

    fs::remove_file("/run/nightly.ran").unwrap();
    wait_for(release(service)).unwrap();
    await_state(timer, "inactive");
    assert!(!has_run());
    systemctl(&["start", timer]);
    await_(has_run);
    systemctl(&["stop", timer, service]);

    write_unit("other.timer", "[Timer]\nOnActiveSec=1h\nUnit=nightly.service\n");
    assert!(wait_for(available(Some("other.timer"))).unwrap_err().to_string().contains("other.service"));
}
