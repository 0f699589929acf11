//! The network interfaces, from `/proc/net/dev` and `/sys/class/net`.

use super::Source;
use crate::{
    Readings, Roots,
    counter::{Counter, Recent},
    kernel_file::{KernelFile, entries},
    parts::Parts,
};
use cluster_core::metrics::Metric;
use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

/// How often new devices are looked for.
const DEVICES_EVERY: Duration = Duration::from_secs(60);

/// Container engines create and remove such interfaces with their containers.
const OF_ENGINES: [&str; 4] = ["veth", "br-", "docker", "podman"];

/// The columns of `/proc/net/dev` after the name.
const RECEIVED: usize = 0;
const SENT: usize = 8;
/// Those received and those sent. The columns after them have the reasons.
const ERRORS: [usize; 2] = [2, 10];
const DROPS: [usize; 2] = [3, 11];

pub struct Network {
    dev: KernelFile,
    /// `/sys/class/net`.
    class: PathBuf,
    /// The interfaces that are devices, and not made by software as those of containers are.
    devices: Vec<String>,
    listed_at: Option<Instant>,
    interfaces: Parts<Interface>,
}

struct Interface {
    carrier_changes: KernelFile,
    changes: Recent,
    received: Counter,
    sent: Counter,
    errors: Counter,
    drops: Counter,
}

impl Network {
    pub fn new(roots: &Roots) -> Self {
        Self {
            dev: KernelFile::new(roots.process("net/dev")),
            class: roots.sys.join("class/net"),
            devices: Vec::new(),
            listed_at: None,
            interfaces: Parts::default(),
        }
    }
}

impl Source for Network {
    /// Measures the devices, or all interfaces but those of engines if none is a device, as in a container.
    fn read(&mut self, now: Instant, out: &mut Readings) {
        let Some(text) = self.dev.read(now) else { return };
        if self.listed_at.is_none_or(|at| now.saturating_duration_since(at) >= DEVICES_EVERY) {
            self.listed_at = Some(now);
            self.devices = entries(&self.class);
            self.devices.retain(|name| self.class.join(name).join("device").exists());
        }
        for line in text.lines() {
            // A name may contain a colon.
            let Some((name, columns)) = line.rsplit_once(':') else { continue };
            let name = name.trim_start();
            let is_measured = if self.devices.is_empty() {
                name != "lo" && !OF_ENGINES.iter().any(|prefix| name.starts_with(prefix))
            } else {
                self.devices.iter().any(|device| device == name)
            };
            let Some(columns) = is_measured.then_some(columns).and_then(parse) else { continue };
            let new = || Interface::new(self.class.join(name));
            let Some((name, interface)) = self.interfaces.get(name, new) else { continue };
            let sum = |[received, sent]: [usize; 2]| columns[received].wrapping_add(columns[sent]);
            let mut add = |metric, value: Option<f64>| out.add_of(metric, name, value);
            add(Metric::NetworkReceived, interface.received.per_second(now, columns[RECEIVED]));
            add(Metric::NetworkSent, interface.sent.per_second(now, columns[SENT]));
            add(Metric::NetworkErrors, interface.errors.per_second(now, sum(ERRORS)));
            add(Metric::NetworkDrops, interface.drops.per_second(now, sum(DROPS)));
            let changes = interface.carrier_changes.number(now);
            add(Metric::NetworkCarrierChanges, changes.map(|total| interface.changes.read(now, total)));
        }
        self.interfaces.forget_others();
    }
}

impl Interface {
    fn new(directory: PathBuf) -> Self {
        Self {
            carrier_changes: KernelFile::new(directory.join("carrier_changes")),
            changes: Recent::default(),
            received: Counter::default(),
            sent: Counter::default(),
            errors: Counter::default(),
            drops: Counter::default(),
        }
    }
}

fn parse(numbers: &str) -> Option<[u64; 16]> {
    let mut columns = [0; 16];
    let mut fields = numbers.split_ascii_whitespace();
    for column in &mut columns {
        *column = fields.next()?.parse().ok()?;
    }
    Some(columns)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::tests::Fixture;

    const HEAD: &str = "Inter-|   Receive      |  Transmit\n face |bytes packets errs|bytes packets\n";

    #[test]
    fn interfaces_of_containers_are_not_measured_on_a_host() {
        let mut fixture = Fixture::new();
        let idle = "0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0";
        let text = |eth0| format!("{HEAD}    lo: {idle}\n  eth0: {eth0}\nveth1: {idle}\n");
        fixture.write("proc/self/net/dev", &text("1000 1 1 1 1 1 1 1 500 1 1 1 1 1 1 1"));
        fixture.write("sys/class/net/eth0/device/vendor", "");
        fixture.write("sys/class/net/eth0/carrier_changes", "2\n");
        let mut network = Network::new(fixture.roots());
        fixture.read(&mut network);
        fixture.write("proc/self/net/dev", &text("3000 1 2 3 1 9 9 9 800 1 4 2 1 9 3 9"));
        fixture.write("sys/class/net/eth0/carrier_changes", "4\n");
        let readings = fixture.read(&mut network);
        let metrics = [
            Metric::NetworkReceived,
            Metric::NetworkSent,
            Metric::NetworkErrors,
            Metric::NetworkDrops,
            Metric::NetworkCarrierChanges,
        ];
        assert_eq!(metrics.map(|metric| readings.value(metric)), [2000.0, 300.0, 4.0, 3.0, 2.0].map(Some));
        assert_eq!(readings.len(), 5, "{readings:?}");
    }

    #[test]
    fn without_a_device_all_interfaces_are_measured() {
        let mut fixture = Fixture::new();
        let idle = "0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0";
        fixture.write(
            "proc/self/net/dev",
            &format!("{HEAD}lo: {idle}\neth0: {idle}\n a:b: {idle}\nveth1: {idle}\n"),
        );
        let mut network = Network::new(fixture.roots());
        fixture.read(&mut network);
        let readings = fixture.read(&mut network);
        let names = readings.iter().filter(|reading| reading.metric == Metric::NetworkSent);
        assert_eq!(names.filter_map(|reading| reading.of.as_deref()).collect::<Vec<_>>(), ["eth0", "a:b"]);
    }
}
