//! Prints what is measured of this host, and what its kernel reports, once a second:
//! `cargo run -p holdfast-metrics --example print`.
//!
//! With arguments, it prints the metrics of one instance: `--cgroup DIR` for each of its cgroups, or `--process ID`.

use cluster_core::metrics::Unit;
use holdfast_metrics::{
    DEVICES_EVERY, Devices, Host, Instance, KernelLog, Members, ProcessTable, Readings, Roots,
};
use std::{
    thread,
    time::{Duration, Instant},
};

const SECOND: Duration = Duration::from_secs(1);
/// How old the first messages of the kernel may be.
const LOG_BACK: Duration = Duration::from_secs(3600);

fn main() -> Result<(), String> {
    let (roots, members) = (Roots::default(), members()?);
    if members != Members::default() {
        let (mut instance, mut table) = (Instance::new(&roots, members), ProcessTable::new(&roots));
        loop {
            print(&instance.sample(&mut table));
            thread::sleep(SECOND);
        }
    }
    let (mut host, mut devices) = (Host::new(&roots), Devices::new(&roots, Vec::new()));
    let mut devices_at: Option<Instant> = None;
    let mut kernel_log = KernelLog::open(&roots, LOG_BACK).map_err(|error| eprintln!("{error}")).ok();
    loop {
        print(&host.sample());
        if devices_at.is_none_or(|at| at.elapsed() >= DEVICES_EVERY) {
            devices_at = Some(Instant::now());
            print(&devices.sample());
        }
        for record in kernel_log.as_mut().map(KernelLog::read).unwrap_or_default().records {
            println!("{:.3} {:?} {}", record.at.as_secs_f64(), record.level, record.text);
        }
        thread::sleep(SECOND);
    }
}

fn members() -> Result<Members, String> {
    let mut members = Members::default();
    let mut arguments = std::env::args().skip(1);
    while let Some(option) = arguments.next() {
        let value = arguments.next().ok_or_else(|| format!("{option} needs a value"))?;
        match &*option {
            "--cgroup" => members.cgroups.push(value.into()),
            "--process" => {
                members.root = Some(value.parse().map_err(|_| format!("{value} isn't a process id"))?)
            }
            _ => return Err(format!("unknown option {option}; there are --cgroup and --process")),
        }
    }
    Ok(members)
}

fn print(readings: &Readings) {
    for reading in readings.iter() {
        let of = reading.of.as_deref().unwrap_or_default();
        let value = match reading.metric.unit() {
            Unit::Bytes | Unit::BytesPerSecond => format!("{:.1} MB", reading.value / 1e6),
            _ => format!("{:.2}", reading.value),
        };
        println!("{:32} {value:>12}  {of}", reading.metric.name());
    }
    println!();
}
