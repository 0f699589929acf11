//! A host of files that a test writes, and tests of all sources together.

use super::*;
use crate::{Instance, Members, ProcessTable};
use cluster_core::metrics::Metric;
use proptest::prelude::*;
use std::{fs, io::Write as _, path::Path};

pub struct Fixture {
    directory: tempfile::TempDir,
    roots: Roots,
    now: Instant,
}

impl Fixture {
    pub fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let roots = Roots { process: "self".into(), ..Roots::mounted_at(directory.path()) };
        Self { directory, roots, now: Instant::now() }
    }

    pub fn roots(&self) -> &Roots {
        &self.roots
    }

    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    pub fn write(&self, path: &str, text: &str) {
        let path = self.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        // Some file systems write a file to the disk at once after it was truncated to nothing.
        let mut file = fs::File::options().create(true).truncate(false).write(true).open(path).unwrap();
        file.write_all(text.as_bytes()).unwrap();
        file.set_len(text.len() as u64).unwrap();
    }

    /// Reads a source one second after the last reading.
    pub fn read(&mut self, source: &mut dyn Source) -> Readings {
        self.now += Duration::from_secs(1);
        let mut readings = Readings::default();
        source.read(self.now, &mut readings);
        readings
    }
}

#[test]
fn a_host_without_any_file_has_no_values_that_look_like_some() {
    let fixture = Fixture::new();
    let mut host = Host::new(fixture.roots());
    host.sample();
    let own = [Metric::Uptime, Metric::ClockSynchronized, Metric::ClockError];
    let readings = host.sample();
    assert!(readings.iter().all(|reading| own.contains(&reading.metric)), "{readings:?}");
    assert!(Devices::new(fixture.roots(), Vec::new()).sample().is_empty());
}

#[test]
fn this_host_is_measured() {
    let (mut host, mut devices) = (Host::new(&Roots::default()), Devices::new(&Roots::default(), Vec::new()));
    host.sample();
    std::thread::sleep(Duration::from_millis(30));
    let readings = host.sample();
    assert!(readings.value(Metric::Memory).is_some_and(|percent| percent > 0.0 && percent < 100.0));
    for reading in readings.iter().chain(devices.sample().iter()) {
        assert!(reading.value >= 0.0, "{reading:?}");
        let is_share = reading.metric.name().ends_with("_percent") && reading.metric != Metric::Load;
        assert!(!is_share || reading.value <= 100.0, "{reading:?}");
    }
}

/// Files that the sources read, with all of their numbers replaced by `#`.
const FILES: [(&str, &str); 26] = [
    ("proc/stat", "cpu  # # # # # # # # # #\ncpu0 # #\nprocs_blocked #\n"),
    ("proc/loadavg", "#.# # # #/# #\n"),
    ("proc/meminfo", "MemTotal: # kB\nMemAvailable: # kB\nSwapTotal: # kB\nSwapFree: # kB\n"),
    ("proc/vmstat", "pswpin #\npswpout #\noom_kill #\n"),
    ("proc/pressure/io", "some avg10=# total=#\nfull avg10=# total=#\n"),
    ("proc/diskstats", "8 0 sda # # # # # # # # # # # # # # # # #\n8 1 sda1 # # #\n8 2 # # # #\n"),
    ("proc/self/net/dev", "a | b\neth0: # # # # # # # # # # # # # # # #\n"),
    ("proc/self/net/snmp", "Tcp: OutSegs RetransSegs\nTcp: # #\n"),
    ("proc/self/net/netstat", "TcpExt: ListenDrops\nTcpExt: #\n"),
    ("proc/sys/net/netfilter/nf_conntrack_count", "#\n"),
    ("proc/sys/net/netfilter/nf_conntrack_max", "#\n"),
    ("proc/sys/fs/file-nr", "# # #\n"),
    ("proc/sys/kernel/pid_max", "#\n"),
    ("proc/7/stat", "7 (a) S # # # # # # # # # # # # # # # # # # # # #\n"),
    ("proc/7/statm", "# # # # # # #\n"),
    ("proc/7/limits", "Max open files # # files\n"),
    ("sys/class/net/eth0/carrier_changes", "#\n"),
    ("sys/block/sda/device/ioerr_cnt", "0x#\n"),
    ("sys/class/hwmon/hwmon0/temp1_input", "#\n"),
    ("sys/class/hwmon/hwmon0/temp1_crit", "90000\n"),
    ("sys/devices/system/edac/mc/mc0/ce_count", "#\n"),
    ("group/cpu.stat", "usage_usec #\nnr_periods #\nnr_throttled #\n"),
    ("group/memory.current", "#\n"),
    ("group/memory.stat", "inactive_file #\n"),
    ("group/memory.max", "#\n"),
    ("group/memory.events", "oom_kill #\n"),
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(30))]

    #[test]
    fn no_number_in_a_file_makes_it_panic(
        numbers in prop::collection::vec(prop_oneof![
            any::<u64>().prop_map(|number| number.to_string()),
            (0u64..2_000).prop_map(|number| number.to_string()),
            Just(u64::MAX.to_string()),
            Just("99999999999999999999999".to_owned()),
            "[a-z:/ \n]{0,3}",
        ], 1..40),
    ) {
        let mut fixture = Fixture::new();
        let mut numbers = numbers.iter().cycle();
        let mut sources = host_sources(fixture.roots());
        sources.extend(device_sources(fixture.roots(), Vec::new()));
        let members = [
            Members { cgroups: vec![fixture.path().join("group")], root: None },
            Members { cgroups: Vec::new(), root: Some(7) },
        ];
        let mut instances = members.map(|members| Instance::new(fixture.roots(), members));
        for _ in 0..3 {
            for (path, text) in FILES {
                let parts = text.split('#').map(str::to_owned);
                let text = parts.reduce(|text, part| text + numbers.next().unwrap() + &part);
                fixture.write(path, &text.unwrap());
            }
            let mut all = Readings::default();
            for (_, source) in &mut sources {
                all.extend(fixture.read(&mut **source));
            }
            for instance in &mut instances {
                all.extend(instance.sample_at(fixture.now, &mut ProcessTable::new(fixture.roots())));
            }
            prop_assert!(all.iter().all(|reading| reading.value >= 0.0), "{:?}", all);
        }
    }
}
