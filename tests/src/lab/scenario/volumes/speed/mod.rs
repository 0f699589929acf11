//! Compares a volume of two copies with other storage on the same disk, and measures its memory and its catching up.

mod alternatives;

use super::{NAME, await_whole};
use crate::lab::{
    Lab, LabError,
    background::BackgroundProgram,
    command::output,
    cost::median,
    network::installed,
    process,
    report::{Report, Run},
    scenario::{SETTLES, in_empty_lab, of},
    wait::wait_until,
};
use std::{
    fs,
    path::Path,
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

const COMMANDS_WITHIN: Duration = Duration::from_secs(300);
const ABSENCE: Duration = Duration::from_secs(60);
const RELEASES_MEMORY_WITHIN: Duration = Duration::from_secs(120);
/// Longer than a region needs to get its stamp.
const QUIET: Duration = Duration::from_secs(17);
const SYSBENCH: &str =
    "sysbench --mysql-socket=socket --mysql-user=root --tables=4 --table-size=20000 --time=5";
const TRANSACTIONS: &str = r"run | sed -n 's/.*transactions:.*(\(.*\) per sec.*/\1/p'";
const FIO: &str = "fio --name=large --size=512M --minimal";
const APPENDS: &str = "--filename=log --unlink=1 --fallocate=none --rw=write --bs=4k --fdatasync=1";
const RANDOM_READS: &str = "--rw=randread --bs=16k --direct=1 --runtime=3";

/// Each command runs in the directory, and prints a rate.
fn benchmarks() -> [(&'static str, String); 7] {
    [
        (
            "oltp_read_write, 8 clients, per second",
            format!("{SYSBENCH} --threads=8 oltp_read_write {TRANSACTIONS}"),
        ),
        ("oltp_insert, 1 client, per second", format!("{SYSBENCH} oltp_insert {TRANSACTIONS}")),
        ("appends of 4 KiB with a sync, per second", format!("{FIO} {APPENDS} --runtime=3 | cut -d';' -f49")),
        (
            "sequential writes, KiB/s",
            format!("rm -f large.*; {FIO} --rw=write --bs=1M --end_fsync=1 | cut -d';' -f48"),
        ),
        ("sequential reads, KiB/s", format!("{FIO} --rw=read --bs=1M | cut -d';' -f7")),
        ("direct random reads of 16 KiB, per second", format!("{FIO} {RANDOM_READS} | cut -d';' -f8")),
        (
            "the same reads, 16 at once, per second",
            format!("{FIO} {RANDOM_READS} --ioengine=libaio --iodepth=16 | cut -d';' -f8"),
        ),
    ]
}

pub fn run(report: &mut Report, count: usize) -> Result<(), LabError> {
    // The hosts share the machine's mounts, so that this program sees the volume.
    in_empty_lab(of(3).on_disk(), |lab| {
        lab.found()?;
        let volume = lab.directory().join(NAME);
        let data = format!("data = {{ path = {volume:?}, copies = 2, size = \"8GiB\" }}");
        lab.apply(
            0,
            "store.toml",
            &format!("[workload.{NAME}]\nexec.command = [\"sleep\", \"1d\"]\n{data}\n"),
        )?;
        let measured = measure(lab, report, count, &volume);
        let deleted = lab.ask(0, &["workload", "delete", NAME]).and_then(|_| super::await_no_servers(lab));
        measured.and(deleted)
    })
}

fn measure(lab: &mut Lab, report: &mut Report, count: usize, volume: &Path) -> Result<(), LabError> {
    await_whole(lab, 2)?;
    if "rates".contains(&report.ask.only) {
        compare(lab, report, count, volume)?;
    }
    if "catch-up".contains(&report.ask.only) {
        catch_up(lab, report, volume)?;
    }
    if "memory".contains(&report.ask.only) {
        memory(lab, report, volume)?;
    }
    Ok(())
}

/// The private memory of the primary's two processes.
fn memory(lab: &mut Lab, report: &mut Report, volume: &Path) -> Result<(), LabError> {
    let primary = await_whole(lab, 2)?.primary;
    let mut used_kib = || -> u64 {
        ["volume-server", "volume-io"]
            .map(|command| counter(lab, primary, command, "status", "RssAnon:"))
            .iter()
            .sum()
    };
    shell(volume, &format!("{FIO} --rw=write --bs=1M --end_fsync=1"))?;
    let busy = used_kib();
    let idle = wait_until("the release of the memory", RELEASES_MEMORY_WITHIN, || {
        let used = used_kib();
        if used < busy / 2 { Ok(used) } else { Err(format!("{used} KiB are in use, after {busy} KiB")) }
    })?;
    let program = counter(lab, primary, "volume-io", "status", "RssFile:");
    report.note(format!(
        "memory of the primary: {busy} KiB of its own when busy, {idle} KiB when idle, and {program} KiB of the shared program"
    ));
    Ok(())
}

fn compare(lab: &mut Lab, report: &mut Report, count: usize, volume: &Path) -> Result<(), LabError> {
    let plain = lab.directory().join("plain");
    let loop_device = alternatives::bare_loop_device(lab, "loop")?;
    let glusterfs = installed("glusterd").then(|| alternatives::glusterfs(lab)).transpose()?;
    let mut places =
        vec![("plain", &*plain), ("two copies", volume), ("bare loop device", &loop_device.path)];
    match &glusterfs {
        Some(glusterfs) => places.push(("GlusterFS", &glusterfs.path)),
        None => report.note("GlusterFS is left out, because glusterd isn't installed".to_owned()),
    }
    let _servers: Vec<_> = places.iter().map(|(_, path)| start_mariadb(path)).collect::<Result<_, _>>()?;
    for (name, command) in benchmarks() {
        let mut rates = vec![Vec::new(); places.len()];
        for _round in 0..count {
            for (rates, (_, path)) in rates.iter_mut().zip(&places) {
                rates.push(rate(path, &command)?);
            }
        }
        let medians: Vec<f64> = rates.into_iter().map(median).collect();
        let results: Vec<String> = places
            .iter()
            .zip(&medians)
            .map(|((place, _), rate)| format!("{place} {rate:.0} ({:.2})", rate / medians[0]))
            .collect();
        report.note(format!("{name}: {}", results.join(", ")));
    }
    Ok(())
}

fn rate(directory: &Path, command: &str) -> Result<f64, LabError> {
    let printed = shell(directory, command)?;
    printed.trim().parse().map_err(|_| LabError::Failed(format!("{command}: no rate in {printed:?}")))
}

fn start_mariadb(directory: &Path) -> Result<BackgroundProgram, LabError> {
    fs::create_dir_all(directory.join("sbtest")).map_err(LabError::io("make a directory"))?;
    let mut command = Command::new("mariadbd");
    command.args([
        "--no-defaults",
        "--user=root",
        "--skip-networking",
        "--skip-grant-tables",
        "--socket=socket",
        "--log-error",
    ]);
    // The preparation fills a log of this size, as time does on any server. The first pass through a log is slower.
    command.arg("--innodb-log-file-size=16M").arg("--datadir").arg(directory);
    let server = BackgroundProgram::start(command)?;
    wait_until("MariaDB", SETTLES, || shell(directory, "test -S socket").map_err(|error| error.to_string()))?;
    shell(directory, &format!("{SYSBENCH} oltp_read_write prepare && sync"))?;
    Ok(server)
}

fn catch_up(lab: &mut Lab, report: &mut Report, volume: &Path) -> Result<(), LabError> {
    let write = |size: &str| {
        shell(volume, &format!("fio --name={size} --size={size} --rw=write --bs=1M --end_fsync=1"))
    };
    write("5G")?;
    sleep(QUIET);
    let roles = await_whole(lab, 2)?;
    lab.power_off(roles.confirming)?;
    let absent_since = Instant::now();
    write("100M")?;
    sleep(ABSENCE.saturating_sub(absent_since.elapsed()));
    let began = Instant::now();
    lab.power_on(roles.confirming)?;
    await_whole(lab, 2)?;
    let mut run = Run::new("a copy with 5 GiB catches up");
    run.took("from its host's start", Some(began.elapsed()));
    let [read, written] = ["read_bytes:", "write_bytes:"]
        .map(|key| counter(lab, roles.confirming, "volume-io", "io", key) >> 20);
    run.check(read < 400 && written < 120, || "it has handled more than the changed regions".to_owned());
    report.add(run);
    report.note(format!(
        "after writes of 100 MiB, the returning copy has read {read} MiB and written {written} MiB"
    ));
    Ok(())
}

/// A number in a file of /proc/PID.
fn counter(lab: &mut Lab, host: usize, command: &str, file: &str, key: &str) -> u64 {
    let pid = process::running(&lab.net().namespace(host), command).pop().expect("the volume is whole");
    let text = fs::read_to_string(format!("/proc/{pid}/{file}")).expect("the process runs");
    let value = text.lines().find_map(|line| line.strip_prefix(key)?.split_whitespace().next()?.parse().ok());
    value.expect("the kernel counts this")
}

fn shell(directory: &Path, script: &str) -> Result<String, LabError> {
    let mut command = Command::new("sh");
    command.args(["-c", script]).current_dir(directory);
    let ran = output(command, None, COMMANDS_WITHIN)?;
    if ran.code == Some(0) {
        Ok(ran.stdout)
    } else {
        Err(LabError::Command { command: script.to_owned(), why: ran.stdout + &ran.stderr })
    }
}
