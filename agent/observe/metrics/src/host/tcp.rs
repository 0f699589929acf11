//! Trouble of TCP and of the connection tracker, from `/proc/net` and `/proc/sys/net/netfilter`.

use super::{Source, connections::Connections};
use crate::{Readings, Roots, counter::Counter, kernel_file::KernelFile, text::percent};
use cluster_core::metrics::Metric;
use std::time::Instant;

/// A share of fewer segments than this would be chance.
const SEGMENTS_MIN: u64 = 100;

pub struct Tcp {
    snmp: KernelFile,
    netstat: KernelFile,
    tracked: KernelFile,
    tracked_max: KernelFile,
    /// When the share was last measured: the segments sent first and those sent again.
    segments: Option<(u64, u64)>,
    /// The same at the last reading.
    latest: (u64, u64),
    /// `None` if another host's files are read.
    connections: Option<Connections>,
    listen_drops: Counter,
}

impl Tcp {
    pub fn new(roots: &Roots) -> Self {
        let netfilter = |name| KernelFile::new(roots.proc.join("sys/net/netfilter").join(name));
        Self {
            snmp: KernelFile::new(roots.process("net/snmp")),
            netstat: KernelFile::new(roots.process("net/netstat")),
            tracked: netfilter("nf_conntrack_count"),
            tracked_max: netfilter("nf_conntrack_max"),
            segments: None,
            latest: (0, 0),
            connections: (*roots == Roots::default()).then(Connections::default),
            listen_drops: Counter::default(),
        }
    }

    /// The share of segments that were sent again, since enough were sent for one.
    fn retransmits(&mut self, now: Instant) -> Option<f64> {
        let [sent, again] = columns(self.snmp.read(now)?, "Tcp: ", ["OutSegs", "RetransSegs"])?;
        let total = self.total(sent, again);
        let latest = core::mem::replace(&mut self.latest, (sent, again));
        match &mut self.connections {
            Some(connections) => {
                let new = (sent.saturating_sub(latest.0), again.saturating_sub(latest.1));
                connections.share(now, new, total)
            }
            None => total,
        }
    }

    /// The share over all connections.
    fn total(&mut self, sent: u64, again: u64) -> Option<f64> {
        let before = *self.segments.get_or_insert((sent, again));
        let new = sent.checked_sub(before.0).zip(again.checked_sub(before.1));
        let (first, repeated) = match new {
            Some((first, repeated)) if first.saturating_add(repeated) < SEGMENTS_MIN => return None,
            new => {
                self.segments = Some((sent, again));
                new?
            }
        };
        percent(repeated, first.saturating_add(repeated))
    }
}

impl Source for Tcp {
    fn read(&mut self, now: Instant, out: &mut Readings) {
        out.add(Metric::TcpRetransmits, self.retransmits(now));
        let dropped = self.netstat.read(now).and_then(|text| columns(text, "TcpExt: ", ["ListenDrops"]));
        out.add(Metric::TcpListenDrops, dropped.and_then(|[total]| self.listen_drops.per_second(now, total)));
        let tracked = self.tracked.number(now).zip(self.tracked_max.number(now));
        out.add(Metric::Conntrack, tracked.and_then(|(tracked, max)| percent(tracked, max)));
    }
}

/// Numbers by their names. The line of the names begins with `prefix`, and so does the line of numbers after it.
fn columns<const N: usize>(text: &str, prefix: &str, wanted: [&str; N]) -> Option<[u64; N]> {
    let mut lines = text.lines().filter_map(|line| line.strip_prefix(prefix));
    let (names, numbers) = (lines.next()?, lines.next()?);
    let mut found = [None; N];
    for (name, number) in names.split_ascii_whitespace().zip(numbers.split_ascii_whitespace()) {
        if let Some(at) = wanted.iter().position(|wanted| *wanted == name) {
            found[at] = number.parse().ok();
        }
    }
    let mut values = [0; N];
    for (value, found) in values.iter_mut().zip(found) {
        *value = found?;
    }
    Some(values)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::tests::Fixture;

    #[test]
    fn a_share_of_few_segments_is_not_measured() {
        let mut fixture = Fixture::new();
        let mut tcp = Tcp::new(fixture.roots());
        let mut share = |sent: u32, again: u32| {
            let text =
                format!("Udp: A\nUdp: 1\nTcp: MaxConn OutSegs RetransSegs X\nTcp: -1 {sent} {again} 0\n");
            fixture.write("proc/self/net/snmp", &text);
            fixture.read(&mut tcp).value(Metric::TcpRetransmits)
        };
        assert_eq!(share(1_000, 10), None);
        assert_eq!(share(1_050, 20), None);
        assert_eq!(share(1_150, 60), Some(25.0));
        assert_eq!(share(1_151, 61), None);
        assert_eq!(share(5, 0), None, "the sums began anew");
        assert_eq!(share(205, 0), Some(0.0));
    }

    #[test]
    fn drops_and_tracked_connections() {
        let mut fixture = Fixture::new();
        fixture
            .write("proc/self/net/netstat", "TcpExt: ListenOverflows ListenDrops\nTcpExt: 1 2\nIpExt: A\n");
        let mut tcp = Tcp::new(fixture.roots());
        assert!(fixture.read(&mut tcp).is_empty());
        fixture
            .write("proc/self/net/netstat", "TcpExt: ListenOverflows ListenDrops\nTcpExt: 1 5\nIpExt: A\n");
        assert_eq!(fixture.read(&mut tcp).value(Metric::TcpListenDrops), Some(3.0));
        fixture.write("proc/sys/net/netfilter/nf_conntrack_count", "50\n");
        fixture.write("proc/sys/net/netfilter/nf_conntrack_max", "200\n");
        let mut tcp = Tcp::new(fixture.roots());
        assert_eq!(fixture.read(&mut tcp).value(Metric::Conntrack), Some(25.0));
    }
}
