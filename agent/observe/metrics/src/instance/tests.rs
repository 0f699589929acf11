//! Tests with cgroups of files, and with processes of this host.

use super::*;
use std::{collections::BTreeMap, fs, path::Path, time::Duration};

fn write(directory: &Path, files: &[(&str, &str)]) {
    fs::create_dir_all(directory).unwrap();
    for (name, text) in files {
        fs::write(directory.join(name), text).unwrap();
    }
}

/// The values of the second of two measurements, one second after the first.
fn second_sample(roots: &Roots, cgroups: Vec<PathBuf>, change: impl FnOnce()) -> BTreeMap<&'static str, f64> {
    let mut instance = Instance::new(roots, Members { cgroups, root: None });
    let (mut table, now) = (ProcessTable::new(roots), Instant::now());
    instance.sample_at(now, &mut table);
    change();
    let readings = instance.sample_at(now + Duration::from_secs(1), &mut table);
    readings.iter().map(|reading| (reading.metric.name(), reading.value)).collect()
}

#[test]
fn a_cgroup_of_version_2() {
    let directory = tempfile::tempdir().unwrap();
    let (roots, group) = (Roots::mounted_at(directory.path()), directory.path().join("group"));
    let stat = |used, periods, throttled| {
        format!("usage_usec {used}\nuser_usec 1\nnr_periods {periods}\nnr_throttled {throttled}\n")
    };
    write(
        &group,
        &[
            ("cpu.stat", &stat(5_000_000, 10, 0)),
            ("memory.current", "1000\n"),
            ("memory.stat", "anon 1\ninactive_file 200\n"),
            ("memory.max", "1600\n"),
            ("memory.events", "oom 1\noom_kill 1\n"),
            ("pids.current", "7\n"),
            ("io.pressure", "some avg10=0.00 total=0\nfull avg10=0.00 total=0\n"),
        ],
    );
    let values = second_sample(&roots, vec![group.clone()], || {
        write(
            &group,
            &[
                ("cpu.stat", &stat(6_500_000, 20, 4)),
                ("memory.events", "oom 2\noom_kill 3\n"),
                ("io.pressure", "some avg10=0.00 total=100000\nfull avg10=0.00 total=0\n"),
            ],
        );
    });
    let expected = [
        ("cpu_percent", 150.0),
        ("io_pressure_percent", 10.0),
        ("memory_bytes", 800.0),
        ("memory_percent", 50.0),
        ("oom_kills", 2.0),
        ("threads", 7.0),
        ("throttled_percent", 40.0),
    ];
    assert_eq!(values, expected.into());
}

#[test]
fn cgroups_of_version_1_beside_one_of_version_2_without_controllers() {
    let directory = tempfile::tempdir().unwrap();
    let roots = Roots::mounted_at(directory.path());
    let [unified, cpu, memory] = ["unified", "cpu", "memory"].map(|name| directory.path().join(name));
    write(&unified, &[("cpu.stat", "usage_usec 0\n")]);
    write(
        &cpu,
        &[("cpu.stat", "nr_periods 1\nnr_throttled 0\nthrottled_time 0\n"), ("cpuacct.usage", "0\n")],
    );
    write(
        &memory,
        &[
            ("memory.usage_in_bytes", "1000\n"),
            ("memory.limit_in_bytes", "9223372036854771712\n"),
            ("memory.stat", "inactive_file 1\ntotal_inactive_file 100\n"),
            ("memory.oom_control", "oom_kill_disable 0\nunder_oom 0\noom_kill 0\n"),
        ],
    );
    let values = second_sample(&roots, vec![unified.clone(), cpu.clone(), memory], || {
        write(&unified, &[("cpu.stat", "usage_usec 500000\n")]);
        write(&cpu, &[("cpu.stat", "nr_periods 3\nnr_throttled 1\n"), ("cpuacct.usage", "999999999\n")]);
    });
    let expected =
        [("cpu_percent", 50.0), ("memory_bytes", 900.0), ("oom_kills", 0.0), ("throttled_percent", 50.0)];
    assert_eq!(values, expected.into());
}

#[test]
fn processes_are_added_up_without_a_cgroup() {
    let directory = tempfile::tempdir().unwrap();
    let roots = Roots::mounted_at(directory.path());
    let process = |id: u32, parent: u32, ticks: u32| {
        let stat = format!("{id} (x) S {parent} 7 7 0 -1 0 0 0 0 0 {ticks} 0 0 0 20 0 2 0 50 1 1");
        let limits = "Limit  Soft Limit  Hard Limit  Units\nMax open files   8   99   files\n";
        let at = directory.path().join("proc").join(id.to_string());
        write(&at, &[("stat", &stat), ("statm", "9 5 2 1 0 1 0"), ("limits", limits)]);
    };
    for (id, parent) in [(10, 1), (11, 10), (12, 11), (13, 1)] {
        process(id, parent, 100);
    }
    let mut instance = Instance::new(&roots, Members { cgroups: Vec::new(), root: Some(10) });
    let (mut table, now) = (ProcessTable::new(&roots), Instant::now());
    let first = instance.sample_at(now, &mut table);
    assert_eq!(first.value(Metric::InstanceCpu), None);
    assert_eq!(first.value(Metric::InstanceThreads), Some(6.0));
    let pages = first.value(Metric::InstanceMemory).unwrap() / rustix::param::page_size() as f64;
    assert_eq!(pages, 11.0, "three times 3 of their own, and 2 shared ones");
    process(12, 11, 150);
    let second = instance.sample_at(now + Duration::from_secs(1), &mut table);
    let ticks = rustix::param::clock_ticks_per_second() as f64;
    assert_eq!(second.value(Metric::InstanceCpu), Some(50.0 * 100.0 / ticks));
}

#[test]
fn this_process_has_open_files() {
    let roots = Roots::default();
    let mut instance = Instance::new(&roots, Members { cgroups: Vec::new(), root: Some(std::process::id()) });
    let readings = instance.sample(&mut ProcessTable::new(&roots));
    assert!(readings.value(Metric::InstanceOpenFiles).unwrap() >= 3.0, "{readings:?}");
    assert!(readings.value(Metric::InstanceOpenFilesShare).is_some_and(|share| share > 0.0 && share < 100.0));
}

#[test]
fn processes_in_nested_cgroups_are_found() {
    let directory = tempfile::tempdir().unwrap();
    let group = directory.path().join("group");
    write(&group, &[("cgroup.procs", "")]);
    write(&group.join("a"), &[("cgroup.procs", "1\n2\n")]);
    write(&group.join("a/b"), &[("cgroup.procs", "3\n")]);
    assert_eq!(Cgroup::new(group.clone()).processes(9), [1, 2, 3]);
    assert_eq!(Cgroup::new(group).processes(2), [1, 2]);
}

#[test]
fn an_instance_that_has_ended_has_no_values() {
    let directory = tempfile::tempdir().unwrap();
    let roots = Roots::mounted_at(directory.path());
    let members = Members { cgroups: vec![directory.path().join("gone")], root: Some(7) };
    assert!(Instance::new(&roots, members).sample(&mut ProcessTable::new(&roots)).is_empty());
}
