//! To which hosts TCP segments have to be sent again, from the kernel's list of connections; see sock_diag(7).
//!
//! A host that retransmits to a single other one is well: that one may be down, or have a bad link itself.

use holdfast_common::netlink::tcp_sockets::{Connection, established};
use std::{
    collections::BTreeMap,
    net::IpAddr,
    time::{Duration, Instant},
};

/// The list is read each time while this share of the segments is sent again, in percent, and for a while after.
const SUSPECT_FROM: u64 = 3;
const SUSPECT_FOR: Duration = Duration::from_secs(10);
/// A share of fewer segments than this would be chance: for one host, and for all together.
const SEGMENTS_MIN: u32 = 5;
const SEGMENTS_MIN_ALL: u32 = 30;
/// A host with few connections also reads the list now and then while all is well. So it needn't wait for a second
/// reading when segments get lost.
const CALM_EVERY: Duration = Duration::from_secs(4);
const CALM_MAX: usize = 1_000;
/// When a host with more connections is asked again whether it still has them.
const MANY_EVERY: Duration = Duration::from_mins(10);

#[derive(Debug, Default)]
pub struct Connections {
    suspect_at: Option<Instant>,
    before: Option<BTreeMap<u64, Connection>>,
    /// When the list is read next while all is well.
    calm_at: Option<Instant>,
}

impl Connections {
    /// The share of the segments that had to be sent again to the other hosts, in percent: the median of the hosts.
    /// `None` if it isn't known yet. `sent` and `again` are the segments since the last call, `total` is the share over
    /// all hosts, which counts while it is small.
    pub fn share(&mut self, now: Instant, (sent, again): (u64, u64), total: Option<f64>) -> Option<f64> {
        if again >= 2 && again.saturating_mul(100) >= sent.saturating_mul(SUSPECT_FROM) {
            self.suspect_at = Some(now);
        }
        if self.suspect_at.is_none_or(|at| now.saturating_duration_since(at) >= SUSPECT_FOR) {
            self.suspect_at = None;
            if self.calm_at.is_none_or(|at| now >= at) {
                let list = established().ok();
                let is_long = list.as_ref().is_none_or(|list| list.len() > CALM_MAX);
                self.calm_at = Some(now + if is_long { MANY_EVERY } else { CALM_EVERY });
                self.before = list.filter(|_| !is_long);
            }
            return total;
        }
        let Ok(list) = established() else { return total };
        let Some(before) = &self.before else {
            self.before = Some(list);
            return None;
        };
        let share = median_share(before, &list)?;
        self.before = Some(list);
        Some(share)
    }
}

/// `None` if too little was sent, or only to one host.
fn median_share(before: &BTreeMap<u64, Connection>, now: &BTreeMap<u64, Connection>) -> Option<f64> {
    let mut hosts: BTreeMap<IpAddr, (u32, u32)> = BTreeMap::new();
    for (cookie, connection) in now.iter().filter(|(_, connection)| !connection.to.is_loopback()) {
        let (sent, again) = before.get(cookie).map_or((0, 0), |before| (before.sent, before.again));
        let host = hosts.entry(connection.to).or_default();
        host.0 = host.0.saturating_add(connection.sent.saturating_sub(sent));
        host.1 = host.1.saturating_add(connection.again.saturating_sub(again));
    }
    hosts.retain(|_, (sent, _)| *sent >= SEGMENTS_MIN);
    let all = hosts.values().fold(0, |sum: u32, (sent, _)| sum.saturating_add(*sent));
    if hosts.len() < 2 || all < SEGMENTS_MIN_ALL {
        return None;
    }
    let mut shares: Vec<f64> = hosts
        .values()
        .map(|(sent, again)| (f64::from(*again) * 100.0 / f64::from(*sent)).min(100.0))
        .collect();
    shares.sort_by(f64::total_cmp);
    Some(shares[(shares.len() - 1) / 2])
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        io::Write as _,
        net::{TcpListener, TcpStream},
    };

    #[test]
    #[ignore = "needs a kernel with inet_diag: run `.ci/run`, or add `-- --ignored`"]
    fn the_kernel_lists_connections() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        stream.write_all(b"a").unwrap();
        let found = established().expect("this test needs a kernel with inet_diag");
        let is_it = |c: &&Connection| c.to.is_loopback() && c.sent == 1 && c.again == 0;
        assert!(found.values().any(|connection| is_it(&connection)), "{found:?}");
    }

    /// The segments to each of some hosts, and those sent again.
    fn share(hosts: &[(u32, u32)]) -> Option<f64> {
        let connection = |(i, (sent, again)): (usize, &(u32, u32))| {
            let to = IpAddr::from([10, 0, 0, i as u8 + 1]);
            (i as u64, Connection { to, sent: *sent, again: *again })
        };
        median_share(&BTreeMap::new(), &hosts.iter().enumerate().map(connection).collect())
    }

    #[test]
    fn a_single_host_that_is_gone_is_no_loss() {
        assert_eq!(share(&[(20, 0), (20, 0), (20, 18), (20, 0)]), Some(0.0));
        assert_eq!(share(&[(20, 5), (20, 4), (20, 8), (20, 0)]), Some(20.0), "most hosts");
        assert_eq!(share(&[(90, 50)]), None, "nobody knows whose fault it is");
        assert_eq!(share(&[(9, 5), (9, 5)]), None, "too few");
    }
}
