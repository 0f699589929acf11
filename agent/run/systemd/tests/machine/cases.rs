//! The cases, which run in the machine.

#[path = "triggers.rs"]
mod triggers;
#[path = "unit_settings.rs"]
mod unit_settings;

use cluster_core::ids::LeaseEpoch;
use holdfast_common::{clock, service};
use holdfast_guard::{
    client_files::{ClientFiles, Readiness, UnitRun},
    page::{DeadlinePage, deadline_in},
};
use holdfast_systemd::{
    Bypass, CLIENT_COMMAND, Disabled, ENVIRONMENT, Permission, Settings, SystemdError, available, cgroup,
    disable, enable_again, release, stop_unpermitted, take_over,
};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    collections::BTreeMap,
    fs,
    io::{Read as _, Write as _},
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    process::{Child, Command, ExitCode, Stdio},
    thread,
    time::{Duration, Instant},
};
use tokio::signal::unix::{SignalKind, signal};

/// How long a unit may take to reach a state.
const PATIENCE: Duration = Duration::from_secs(20);
/// How long a unit is watched that must not start.
const WATCH_FOR: Duration = Duration::from_millis(1_500);
const LEASE: Duration = Duration::from_secs(120);
const UNITS: &str = "/etc/systemd/system";

/// Runs before the machine boots a second time.
pub const BEFORE_BOOT: &str = "prepare_a_shutdown";
const ENABLED: &str = "enabled.service";

/// The argument that plays the agent of the first boot, which is shut down.
pub const AGENT: &str = "agent";
const AGENT_UNIT: &str = "agent.service";
/// Both write to this file when they stop. It outlives the boot.
const STOPS: &str = "/opt/stops";
const DATABASE: &str = "database.service";

pub const ALL: &[(&str, fn())] = &[
    ("a_unit_starts_runs_and_is_stopped", a_unit_starts_runs_and_is_stopped),
    ("an_end_has_the_exit_code_of_the_unit", an_end_has_the_exit_code_of_the_unit),
    ("no_start_by_hand_without_a_lease", no_start_by_hand_without_a_lease),
    ("no_start_whatever_counts_as_success", no_start_whatever_counts_as_success),
    ("an_older_drop_in_works_and_is_rewritten", an_older_drop_in_works_and_is_rewritten),
    ("a_unit_that_could_bypass_the_lease_is_refused", a_unit_that_could_bypass_the_lease_is_refused),
    ("no_start_at_boot", no_start_at_boot),
    ("a_shutdown_ends_the_agent_before_its_units", a_shutdown_ends_the_agent_before_its_units),
    ("no_start_by_a_socket", no_start_by_a_socket),
    ("no_start_during_a_stop", triggers::no_start_during_a_stop),
    ("triggers_follow_their_unit", triggers::triggers_follow_their_unit),
    ("only_wanted_triggers_are_resumed", triggers::only_wanted_triggers_are_resumed),
    (
        "a_timer_starts_its_service_only_under_a_lease",
        triggers::a_timer_starts_its_service_only_under_a_lease,
    ),
    ("no_restart_after_a_crash", no_restart_after_a_crash),
    ("no_start_after_the_lease_ended", no_start_after_the_lease_ended),
    ("no_start_after_the_lease_ended_during_one", no_start_after_the_lease_ended_during_one),
    ("checks_are_told_of_a_stop_and_a_new_start", checks_are_told_of_a_stop_and_a_new_start),
    ("systemctl_works_as_a_job_calls_it", systemctl_works_as_a_job_calls_it),
    ("a_restart_by_hand_is_followed", a_restart_by_hand_is_followed),
    ("a_unit_started_without_holdfast_is_stopped_first", a_unit_started_without_holdfast_is_stopped_first),
    ("a_unit_that_runs_is_taken_over_without_a_restart", a_unit_that_runs_is_taken_over_without_a_restart),
    ("a_unit_without_processes_is_started_again", a_unit_without_processes_is_started_again),
    ("only_units_without_a_lease_are_stopped", only_units_without_a_lease_are_stopped),
    ("a_unit_that_does_not_stop_is_killed", a_unit_that_does_not_stop_is_killed),
    ("a_lost_connection_is_not_the_end", a_lost_connection_is_not_the_end),
    ("a_drop_in_that_undoes_ours_is_reported", a_drop_in_that_undoes_ours_is_reported),
    ("a_released_unit_starts_by_itself", a_released_unit_starts_by_itself),
    ("a_unit_of_a_host_that_left_does_not_start_at_boot", a_unit_of_a_host_that_left_does_not_start_at_boot),
    ("missing_and_masked_units_are_explained", missing_and_masked_units_are_explained),
    ("a_unit_has_its_own_time_to_stop", unit_settings::a_unit_has_its_own_time_to_stop),
    ("the_workloads_file_overrides_the_unit", unit_settings::the_workloads_file_overrides_the_unit),
    ("workers_end_after_the_main_process", unit_settings::workers_end_after_the_main_process),
    ("a_unit_without_a_lease_is_not_killed_early", unit_settings::a_unit_without_a_lease_is_not_killed_early),
    ("a_unit_is_ready_when_systemd_says_so", unit_settings::a_unit_is_ready_when_systemd_says_so),
    (
        "a_unit_in_a_sandbox_starts_only_under_a_lease",
        unit_settings::a_unit_in_a_sandbox_starts_only_under_a_lease,
    ),
    (
        "a_unit_with_its_own_etc_chooses_no_library_of_the_start_check",
        unit_settings::a_unit_with_its_own_etc_chooses_no_library_of_the_start_check,
    ),
    ("an_alias_has_the_log_of_its_unit", unit_settings::an_alias_has_the_log_of_its_unit),
    ("a_slow_journal_loses_no_line", unit_settings::a_slow_journal_loses_no_line),
    ("the_slice_of_an_ended_container_is_stopped", unit_settings::the_slice_of_an_ended_container_is_stopped),
];

pub fn run(name: &str) -> ExitCode {
    let case = ALL.iter().find(|(case, _)| *case == name).map(|(_, case)| *case);
    let case = if name == BEFORE_BOOT { Some(prepare_a_shutdown as fn()) } else { case };
    case.expect("it is the name of a case")();
    ExitCode::SUCCESS
}

fn a_unit_starts_runs_and_is_stopped() {
    let unit = "db-x@15-main.service";
    write_unit(
        "db-x@.service",
        "[Service]\nExecStart=sh -c 'echo instance %i; exec sleep 1000'\nRestart=always\n",
    );
    wait_for(available(Some(unit))).unwrap();
    let group = wait_for(cgroup(unit)).unwrap();
    let lease = Lease::new(unit);
    let client = Client::start(&lease);
    await_state(unit, "active");
    assert_eq!(property(unit, "ControlGroup"), group);
    assert_eq!(wait_for(cgroup(unit)).unwrap(), group);
    // The unit is active before its shell has printed anything.
    let program = format!("/proc/{}/comm", property(unit, "MainPID"));
    await_(|| fs::read_to_string(&program).unwrap() == "sleep\n");
    let (code, output) = client.stop();
    assert_eq!((code, state(unit).as_str()), (Some(0), "inactive"), "{output}");
    assert!(output.contains("\ninstance 15-main\n") && output.contains("has ended"), "{output}");
    assert_eq!(lease.permission_file(), None);
}

fn an_end_has_the_exit_code_of_the_unit() {
    write_unit("broken.service", "[Service]\nType=oneshot\nExecStart=false\n");
    for (unit, service, code, reason) in [
        (
            "needy.service",
            "ExecStart=true\n[Unit]\nRequires=broken.service\nAfter=broken.service",
            1,
            "dependency",
        ),
        ("good.service", "ExecStart=true", 0, "has ended"),
        ("bad.service", "ExecStart=sh -c 'exit 3'", 3, "exit code 3"),
        ("once.service", "Type=oneshot\nExecStart=sh -c 'exit 4'", 4, "exit code 4"),
        ("late.service", "Type=notify\nTimeoutStartSec=1\nExecStart=sleep 1000", 1, "timeout"),
        ("own.service", "ExecCondition=false\nExecStart=true", 1, "conditions"),
        ("missing.service", "ExecStart=/missing", 203, "exit code 203"),
    ] {
        write_unit(unit, &format!("[Service]\n{service}\n"));
        let (ended, output) = Client::start(&Lease::new(unit)).end();
        assert!(ended == Some(code) && output.contains(reason), "{unit}: {ended:?}\n{output}");
    }
}

fn no_start_by_hand_without_a_lease() {
    for (unit, service) in [
        ("hand-simple.service", "User=nobody\nExecStart=sleep 1000"),
        ("hand-forking.service", "Type=forking\nExecStart=sh -c 'sleep 1000 &'"),
        ("hand-notify.service", "Type=notify\nExecStart=sleep 1000"),
        ("hand-oneshot.service", "Type=oneshot\nRemainAfterExit=yes\nExecStart=true"),
        ("hand-own.service", "ExecCondition=true\nExecStart=sleep 1000"),
        (r"hand\x2descaped.service", "ExecStart=sleep 1000"),
    ] {
        write_unit(unit, &format!("[Service]\n{service}\n"));
        wait_for(take_over(unit)).unwrap();
        systemctl(&["start", unit]);
        assert_not_started(unit);
    }
}

fn no_start_whatever_counts_as_success() {
    let unit = "lenient.service";
    write_unit(unit, "[Service]\nExecStart=sleep 1000\n");
    for (listed, code) in [("1 143 SIGTERM", 199), ("1 198 199", 197), ("1", 199)] {
        write_unit("lenient.service.d/override.conf", &format!("[Service]\nSuccessExitStatus={listed}\n"));
        wait_for(take_over(unit)).unwrap();
        assert!(drop_in(unit).ends_with(&format!("{unit} {code}\n")), "{}", drop_in(unit));
        systemctl(&["start", unit]);
        assert_not_started(unit);
    }
    let client = Client::start(&Lease::new(unit));
    await_state(unit, "active");
    client.stop();
}

fn an_older_drop_in_works_and_is_rewritten() {
    let unit = "older.service";
    write_unit(unit, "[Service]\nExecStart=sleep 1000\nSuccessExitStatus=1\n");
    let check = format!("+{} unit-may-start {unit}", crate::PROGRAM);
    let older = format!("[Service]\nExecCondition={check}\nExecStartPre={check}\n");
    write_unit("older.service.d/50-holdfast.conf", &older);
    systemctl(&["start", unit]);
    assert_not_started(unit);
    wait_for(take_over(unit)).unwrap();
    assert!(drop_in(unit).contains(&format!("ExecCondition={check} 199\n")), "{}", drop_in(unit));
}

fn a_unit_that_could_bypass_the_lease_is_refused() {
    let unit = "bypass.service";
    write_unit(unit, "[Service]\nExecStart=sleep 1000\n");
    for (setting, expected) in [
        ("SuccessExitStatus=SIGKILL", Some(Bypass::Killed)),
        ("SuccessExitStatus=203", Some(Bypass::MissingProgram)),
        ("ExecStartPre=-sleep 9", Some(Bypass::IgnoredFailure("sleep 9".into()))),
        ("ExecStartPre=sleep 9", None),
    ] {
        write_unit("bypass.service.d/override.conf", &format!("[Service]\n{setting}\n"));
        let found = wait_for(take_over(unit)).err().map(|error| match error {
            SystemdError::Bypassed { bypass, .. } => bypass,
            other => panic!("{setting}: {other}"),
        });
        assert_eq!(found, expected, "{setting}");
        systemctl(&["start", unit]);
        assert_not_started(unit);
    }
}

fn drop_in(unit: &str) -> String {
    fs::read_to_string(format!("{UNITS}/{unit}.d/50-holdfast.conf")).unwrap()
}

fn prepare_a_shutdown() {
    enable_a_unit();
    // The order that these units want closes a cycle if systemd has to start the agent after the units.
    let after = "[Unit]\nAfter=multi-user.target\n";
    let stop = format!("ExecStop=sh -c 'echo database >>{STOPS}'");
    write_unit(DATABASE, &format!("{after}[Service]\nExecStart=sleep 1000\n{stop}\n"));
    write_unit(AGENT_UNIT, &format!("[Service]\nExecStart={} {AGENT}\nKillMode=process\n", crate::PROGRAM));
    write_unit("slow.service", "[Service]\nType=notify\nExecStart=sleep 1000\n");
    wait_for(take_over("slow.service")).unwrap();
    systemctl(&["start", AGENT_UNIT]);
    await_state(DATABASE, "active");
    await_state("holdfast-shutdown.service", "active");

    // Neither waits for the other while it starts.
    let client = Client::start(&Lease::new("slow.service"));
    await_state("slow.service", "activating");
    let before = property(AGENT_UNIT, "MainPID");
    systemctl(&["restart", AGENT_UNIT]);
    assert_ne!(property(AGENT_UNIT, "MainPID"), before);
    assert_eq!(state("slow.service"), "activating");
    client.stop();
    fs::remove_file(STOPS).unwrap();
    await_state(DATABASE, "active");
}

/// Runs the database. When it is stopped, it takes its time before it stops the database, as for a last snapshot.
pub fn agent() -> ExitCode {
    wait_for(async {
        let mut stop = signal(SignalKind::terminate()).unwrap();
        holdfast_systemd::stop_agent_first().await.unwrap();
        let client = Client::start(&Lease::new(DATABASE));
        stop.recv().await;
        thread::sleep(WATCH_FOR);
        let note = |text: &str| {
            let file = fs::OpenOptions::new().create(true).append(true).open(STOPS);
            file.unwrap().write_all(text.as_bytes()).unwrap();
        };
        note("agent asks\n");
        client.stop();
        note("agent\n");
    });
    ExitCode::SUCCESS
}

fn a_shutdown_ends_the_agent_before_its_units() {
    assert_eq!(fs::read_to_string(STOPS).unwrap(), "agent asks\ndatabase\nagent\n");
}

fn enable_a_unit() {
    write_unit(ENABLED, "[Service]\nExecStart=sleep 1000\n[Install]\nWantedBy=multi-user.target\n");
    systemctl(&["enable", ENABLED]);
    wait_for(take_over(ENABLED)).unwrap();
}

fn no_start_at_boot() {
    assert_not_started(ENABLED);
}

fn no_start_by_a_socket() {
    let unit = "web.service";
    write_unit("web.socket", "[Socket]\nListenStream=/run/web.sock\n");
    write_unit(unit, "[Service]\nExecStart=sleep 1000\n");
    wait_for(take_over(unit)).unwrap();
    systemctl(&["start", "web.socket"]);
    let _connection = UnixStream::connect("/run/web.sock").unwrap();
    await_state("web.socket", "failed");
    assert_not_started(unit);

    let client = Client::start(&Lease::new(unit));
    await_state(unit, "active");
    assert_eq!(state("web.socket"), "active");
    client.stop();
    systemctl(&["stop", "web.socket"]);
}

fn no_restart_after_a_crash() {
    let unit = "crash.service";
    let restart = "Restart=always\nRestartSec=0\nRestartForceExitStatus=SIGKILL";
    write_unit(unit, &format!("[Service]\nExecStart=sleep 1000\n{restart}\n"));
    let client = Client::start(&Lease::new(unit));
    await_state(unit, "active");
    systemctl(&["kill", "--signal=KILL", unit]);
    let (code, output) = client.end();
    assert!(code == Some(137) && output.contains("signal 9"), "{code:?}\n{output}");
    thread::sleep(WATCH_FOR);
    assert_eq!((state(unit).as_str(), property(unit, "NRestarts").as_str()), ("failed", "0"));
}

fn no_start_after_the_lease_ended() {
    let unit = "over.service";
    write_unit(unit, "[Service]\nExecStart=sleep 1000\n");
    let lease = Lease::new(unit);
    let client = Client::start(&lease);
    await_state(unit, "active");
    // As a guard that couldn't end the client in time.
    client.signal(Signal::STOP);
    lease.page.revoke();
    assert!(lease.permission_file().is_some());
    systemctl(&["restart", unit]);
    assert_not_started(unit);
    client.signal(Signal::CONT);
    let (code, output) = client.end();
    assert!(code == Some(1) && output.contains("conditions"), "{code:?}\n{output}");
}

/// systemd ignores that the first command was killed, and goes on.
fn no_start_after_the_lease_ended_during_one() {
    let unit = "slow.service";
    write_unit(unit, "[Service]\nExecStartPre=-sleep 1000\nExecStart=touch /run/slow-has-started\n");
    let lease = Lease::new(unit);
    let client = Client::start(&lease);
    await_(|| property(unit, "SubState") == "start-pre" && lease.permission_file().is_some());
    lease.page.revoke();
    let group = wait_for(cgroup(unit)).unwrap();
    fs::write(format!("/sys/fs/cgroup{group}/cgroup.kill"), "1").unwrap();
    let (code, output) = client.end();
    assert_eq!(code, Some(1), "{output}");
    assert!(!Path::new("/run/slow-has-started").exists(), "{output}");
}

fn checks_are_told_of_a_stop_and_a_new_start() {
    let unit = "upgraded.service";
    write_unit(unit, "[Service]\nExecStart=sleep 1000\n");
    let lease = Lease::new(unit);
    let files = lease.files();
    files.set_maintenance(true).unwrap();
    let client = Client::start(&lease);
    await_(|| files.status().is_some_and(|status| status.readiness == Readiness::Ready));
    assert_eq!(files.unit_run(), UnitRun::First);
    systemctl(&["stop", unit]);
    await_(|| files.unit_run() == UnitRun::Interrupted);
    systemctl(&["start", unit]);
    await_(|| matches!(files.unit_run(), UnitRun::RestartedAt(_)));
    let (code, output) = client.stop();
    assert_eq!(code, Some(0), "{output}");
}

/// A job has the variables of a service, and a PID namespace of its own.
fn systemctl_works_as_a_job_calls_it() {
    let unit = "called.service";
    write_unit(unit, "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=true\n");
    let output = Command::new("unshare")
        .args(["--pid", "--fork", "systemctl", "start", unit])
        .env_clear()
        .envs(service::environment(None, &BTreeMap::new()))
        .output()
        .unwrap();
    assert_eq!(state(unit), "active", "{output:?}");
}

fn a_restart_by_hand_is_followed() {
    let unit = "again.service";
    write_unit(unit, "[Service]\nExecStart=sleep 1000\n");
    let client = Client::start(&Lease::new(unit));
    await_state(unit, "active");
    let before = property(unit, "MainPID");
    systemctl(&["restart", unit]);
    assert_ne!(property(unit, "MainPID"), before);
    thread::sleep(WATCH_FOR);
    assert_eq!(state(unit), "active");
    let (code, output) = client.stop();
    assert!(code == Some(0) && output.contains("stopping"), "{code:?}\n{output}");
}

fn a_unit_started_without_holdfast_is_stopped_first() {
    let unit = "before.service";
    write_unit(unit, "[Service]\nExecStart=sleep 1000\n");
    systemctl(&["start", unit]);
    let before = property(unit, "MainPID");
    let client = Client::start(&Lease::new(unit));
    await_(|| !matches!(property(unit, "MainPID").as_str(), "0" | "") && property(unit, "MainPID") != before);
    let (code, output) = client.stop();
    assert!(code == Some(0) && output.contains("without Holdfast"), "{code:?}\n{output}");
}

fn a_unit_that_runs_is_taken_over_without_a_restart() {
    let unit = "adopted.service";
    let go_on = "/run/adopted-goes-on";
    let script = format!("until [ -e {go_on} ]; do sleep 0.1; done; echo later; exec sleep 1000");
    write_unit(unit, &format!("[Service]\nExecStart=sh -c '{script}'\nRestart=always\n"));
    systemctl(&["start", unit]);
    let before = property(unit, "MainPID");
    let start = || {
        let lease = Lease { adopt: true, ..Lease::new(unit) };
        let client = Client::start(&lease);
        await_(|| lease.permission_file().is_some());
        client
    };
    let client = start();
    client.await_log();
    fs::write(go_on, "").unwrap();
    thread::sleep(2 * WATCH_FOR);
    assert_eq!((state(unit), property(unit, "MainPID")), ("active".to_owned(), before));
    assert!(!wait_for(stop_unpermitted(unit, PATIENCE)).unwrap(), "it runs under a lease");
    let (code, output) = client.stop();
    assert!(code == Some(0) && output.contains("\nlater\n"), "{code:?}\n{output}");
    assert_eq!(state(unit), "inactive");

    // From now on, restarts are Holdfast's.
    let client = start();
    await_state(unit, "active");
    systemctl(&["kill", "--signal=KILL", unit]);
    let (code, output) = client.end();
    assert!(code == Some(137) && output.contains("signal 9"), "{code:?}\n{output}");
    assert_eq!(property(unit, "NRestarts"), "0");
}

/// systemd still calls the unit active, also if nothing of it runs any more.
fn a_unit_without_processes_is_started_again() {
    let unit = "exited.service";
    write_unit(
        unit,
        "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=sh -c 'echo x >>/run/exited'\n",
    );
    systemctl(&["start", unit]);
    let client = Client::start(&Lease { adopt: true, ..Lease::new(unit) });
    await_(|| fs::read_to_string("/run/exited").unwrap() == "x\nx\n");
    client.stop();
}

fn only_units_without_a_lease_are_stopped() {
    let unit = "elsewhere.service";
    write_unit(unit, "[Service]\nExecStart=sleep 1000\n");
    systemctl(&["start", unit]);
    wait_for(take_over(unit)).unwrap();
    assert!(wait_for(stop_unpermitted(unit, PATIENCE)).unwrap());
    assert_eq!(state(unit), "inactive");
    assert!(!wait_for(stop_unpermitted(unit, PATIENCE)).unwrap());

    let client = Client::start(&Lease::new(unit));
    await_state(unit, "active");
    assert!(!wait_for(stop_unpermitted(unit, PATIENCE)).unwrap());
    assert_eq!(state(unit), "active");
    client.stop();
}

fn a_unit_that_does_not_stop_is_killed() {
    let unit = "stubborn.service";
    let deaf = "/run/stubborn-is-deaf";
    let script = format!("trap \"\" TERM; touch {deaf}; while :; do sleep 1; done");
    write_unit(unit, &format!("[Service]\nExecStart=sh -c '{script}'\n"));
    let lease = Lease::new(unit);
    let client = Client::start(&Lease { stop_timeout: Duration::from_secs(2), ..lease });
    await_(|| state(unit) == "active" && Path::new(deaf).exists());
    let start = Instant::now();
    let (code, output) = client.stop();
    assert!(code == Some(137) && output.contains("killing"), "{code:?}\n{output}");
    assert!(start.elapsed() < PATIENCE / 2, "{output}");
    assert_eq!(state(unit), "failed");
}

fn a_lost_connection_is_not_the_end() {
    let unit = "lost.service";
    write_unit(unit, "[Service]\nExecStart=sleep 1000\n");
    let client = Client::start(&Lease::new(unit));
    await_state(unit, "active");
    let before = property(unit, "MainPID");
    systemctl(&["daemon-reexec"]);
    systemctl(&["restart", "dbus.service"]);
    thread::sleep(WATCH_FOR);
    assert_eq!(property(unit, "MainPID"), before);
    systemctl(&["kill", "--signal=KILL", unit]);
    let (code, output) = client.end();
    assert!(code == Some(137) && output.contains("signal 9"), "{code:?}\n{output}");
}

fn a_drop_in_that_undoes_ours_is_reported() {
    let unit = "undone.service";
    write_unit(unit, "[Service]\nExecStart=sleep 1000\n");
    for undo in ["Restart=always", "ExecCondition="] {
        write_unit("undone.service.d/override.conf", &format!("[Service]\n{undo}\n"));
        let error = wait_for(take_over(unit)).unwrap_err();
        assert!(matches!(error, SystemdError::Overridden { .. }), "{error}");
        assert!(error.to_string().contains("override.conf"), "{error}");
    }
}

fn a_released_unit_starts_by_itself() {
    let unit = "released.service";
    write_unit(unit, "[Service]\nExecStart=sleep 1000\n");
    wait_for(take_over(unit)).unwrap();
    wait_for(release(unit)).unwrap();
    assert!(!Path::new(UNITS).join("released.service.d").exists());
    systemctl(&["start", unit]);
    assert_eq!(state(unit), "active");
    wait_for(release(unit)).unwrap();
    systemctl(&["stop", unit]);
}

fn a_unit_of_a_host_that_left_does_not_start_at_boot() {
    let sleep = "[Service]\nExecStart=sleep 1000\n";
    let install = "[Install]\nWantedBy=multi-user.target\n";
    write_unit("left.service", &format!("{sleep}{install}"));
    write_unit("wanting.service", &format!("[Unit]\nWants=wanted.service\n{sleep}{install}"));
    // As one of a package, which a mask can hide.
    fs::write("/run/systemd/system/wanted.service", sleep).unwrap();
    write_unit("static.service", sleep);
    systemctl(&["enable", "left.service", "wanting.service"]);

    let load_state = |unit| property(unit, "LoadState");
    for (unit, how) in [
        ("static.service", None),
        ("left.service", Some(Disabled::Disabled)),
        ("wanted.service", Some(Disabled::Masked)),
    ] {
        wait_for(take_over(unit)).unwrap();
        assert_eq!(wait_for(disable(unit)).unwrap(), how, "{unit}");
        wait_for(release(unit)).unwrap();
        assert_eq!(wait_for(disable(unit)).unwrap(), None, "{unit} doesn't start any more");
    }
    assert_eq!(
        (property("left.service", "UnitFileState"), load_state("wanted.service")),
        ("disabled".into(), "masked".into())
    );

    for unit in ["left.service", "wanted.service"] {
        wait_for(enable_again(unit)).unwrap();
        wait_for(take_over(unit)).unwrap();
        systemctl(&["start", unit]);
        assert_not_started(unit);
        wait_for(release(unit)).unwrap();
    }
    assert_eq!(
        (property("left.service", "UnitFileState"), load_state("wanted.service")),
        ("enabled".into(), "loaded".into())
    );
    assert!(!Path::new(UNITS).join("left.service.d").exists());
}

fn missing_and_masked_units_are_explained() {
    wait_for(available(None)).unwrap();
    let error = |unit| wait_for(available(Some(unit))).unwrap_err().to_string();
    assert!(error("nowhere.service").contains("isn't installed"));
    systemctl(&["mask", "masked.service"]);
    assert!(error("masked.service").contains("unmask"));
    assert!(error("nowhere").contains("full name"));
}

/// A stand-in for the keeper: a deadline page that lasts for the whole case.
struct Lease {
    unit: String,
    permission: Permission,
    page: DeadlinePage,
    stop_timeout: Duration,
    adopt: bool,
}

impl Lease {
    fn new(unit: &str) -> Self {
        let guards = PathBuf::from("/run/guards").join(unit);
        let (epoch, boot) = (LeaseEpoch(3), clock::boot_id().unwrap());
        let page = DeadlinePage::create_or_open(&guards, epoch, boot).unwrap();
        page.extend(deadline_in(LEASE));
        let lease_ms = u64::try_from(LEASE.as_millis()).unwrap();
        let permission = Permission { guards, epoch, boot, lease_ms, unleased: None, pauses: None };
        Self { unit: unit.into(), permission, page, stop_timeout: PATIENCE, adopt: false }
    }

    fn files(&self) -> ClientFiles {
        ClientFiles::at(self.permission.guards.join("client"))
    }

    fn permission_file(&self) -> Option<Vec<u8>> {
        fs::read(format!("/run/holdfast/units/{}.json", self.unit)).ok()
    }
}

/// The process that a guard would start.
struct Client(Child);

impl Drop for Client {
    fn drop(&mut self) {
        let _ended_before = self.0.kill();
        let _ended = self.0.wait();
    }
}

impl Client {
    fn start(lease: &Lease) -> Self {
        let settings = Settings {
            unit: lease.unit.clone(),
            stop_timeout_ms: u64::try_from(lease.stop_timeout.as_millis()).unwrap(),
            files: Some(lease.files()),
            permission: lease.permission.clone(),
            adopt: lease.adopt,
            is_service: true,
            bus: None,
        };
        let client = Command::new(crate::PROGRAM)
            .arg(CLIENT_COMMAND)
            .env(ENVIRONMENT, serde_json::to_string(&settings).unwrap())
            .stdout(Stdio::piped())
            .spawn();
        Self(client.unwrap())
    }

    /// Waits until it prints the unit's log, and returns the journalctl that it has started for that.
    fn await_log(&self) -> Pid {
        let children = format!("/proc/{0}/task/{0}/children", self.0.id());
        let child = || Pid::from_raw(fs::read_to_string(&children).ok()?.trim().parse().ok()?);
        await_(|| child().is_some());
        child().unwrap()
    }

    fn signal(&self, signal: Signal) {
        let process = Pid::from_raw(self.0.id().cast_signed()).unwrap();
        kill_process(process, signal).unwrap();
    }

    fn stop(self) -> (Option<i32>, String) {
        self.signal(Signal::TERM);
        self.end()
    }

    /// The exit code and the output.
    fn end(mut self) -> (Option<i32>, String) {
        let mut output = String::new();
        self.0.stdout.take().unwrap().read_to_string(&mut output).unwrap();
        (self.0.wait().unwrap().code(), output)
    }
}

fn wait_for<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.unwrap().block_on(future)
}

fn write_unit(name: &str, text: &str) {
    let path = Path::new(UNITS).join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
    systemctl(&["daemon-reload"]);
}

fn systemctl(arguments: &[&str]) -> String {
    let output = Command::new("systemctl").args(arguments).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "systemctl {arguments:?}: {error}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

fn property(unit: &str, name: &str) -> String {
    systemctl(&["show", "--value", "--property", name, unit])
}

fn state(unit: &str) -> String {
    property(unit, "ActiveState")
}

fn await_(condition: impl Fn() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < PATIENCE, "it takes too long");
        thread::sleep(Duration::from_millis(50));
    }
}

fn await_state(unit: &str, wanted: &str) {
    await_(|| state(unit) == wanted);
}

fn assert_not_started(unit: &str) {
    let refusal = format!("{unit} isn't started, because Holdfast decides");
    await_(|| {
        let log = Command::new("journalctl").args(["--output=cat", "--unit", unit]).output().unwrap();
        String::from_utf8_lossy(&log.stdout).contains(&refusal)
    });
    // systemd learns of the refusal a moment later.
    await_(|| state(unit) != "activating");
    assert_eq!(state(unit), "inactive");
}
