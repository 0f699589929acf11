//! Finds out whether large packets are lost on the way to an agent, and which size passes.
//!
//! A tunnel may drop them without the ICMP message from which TCP learns the size. Connections then open and hang. A
//! measurement opens connections with different segment sizes, and has a full segment sent both ways over each. It
//! compares connections of the same moment, so that a frozen or busy agent isn't taken for a loss of packets.
//!
//! Later connections of this process to that address use the size that passes.

use crate::{connect_error::ConnectError, connector::Connector, echo::echo, resolve::resolve_within, tcp};
use futures::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// The segment size that every network must carry.
const SEGMENT_MIN: u16 = 536;
/// The largest payload that is tried: that of a jumbo frame.
const PAYLOAD_MAX: u16 = 8_948;
/// The bytes of a segment that TCP's timestamps take.
const TIMESTAMPS: u16 = 12;
/// The bytes that TLS 1.3 adds to a record.
const TLS_RECORD: u16 = 22;
/// The sizes that are tried at the same time, and the least difference between two.
const SIZES_IN_ROUND: u16 = 6;
const STEP: u16 = 2;
/// So many connections of the size that was found must pass, while as many of the full size hang.
const CONFIRMATIONS: usize = 4;
/// A connection is given so many times as long as the one with the smallest segments took, within these limits.
const WAIT_FACTOR: u32 = 3;
const WAIT_MIN: Duration = Duration::from_millis(450);
const WAIT_MAX: Duration = Duration::from_secs(3);
/// The addresses whose segment size is remembered.
const ADDRESSES_MAX: usize = 1_024;

static SEGMENTS: Mutex<BTreeMap<String, Limit>> = Mutex::new(BTreeMap::new());

fn segments() -> MutexGuard<'static, BTreeMap<String, Limit>> {
    SEGMENTS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The segment size for new connections to this address, if large packets are lost on the way.
#[must_use]
pub fn segment_limit(address: &str) -> Option<u16> {
    segments().get(address).map(|limit| limit.segment)
}

/// The largest packets that pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    segment: u16,
    /// With the headers of IP and TCP.
    pub packet: u16,
}

impl From<Limit> for ConnectError {
    fn from(limit: Limit) -> Self {
        Self::LargePackets(limit.packet)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measured {
    AllPass,
    Limited(Limit),
    /// The agent doesn't answer small packets either.
    Unknown,
}

/// Measures the way to the connector's address. Gives up if small packets get no answer within `patience`.
///
/// That takes two connections if all packets pass, eight if a known limit still holds, and about 35 to find one.
pub async fn measure(connector: &Connector, patience: Duration) -> Measured {
    let address = connector.address();
    let Ok(resolved) = resolve_within(address, patience).await else { return Measured::Unknown };
    let attempt = |to, segment, within| attempt(connector, to, segment, within);
    let measured = search(&resolved.addresses, segment_limit(address), patience, attempt).await;
    let mut segments = segments();
    match measured {
        Measured::AllPass => drop(segments.remove(address)),
        Measured::Limited(limit) => {
            if segments.len() >= ADDRESSES_MAX {
                segments.pop_first();
            }
            segments.insert(address.to_owned(), limit);
        }
        Measured::Unknown => {}
    }
    measured
}

/// The result of one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Attempt {
    Passed,
    /// The connection opened with segments of this size, and then hung.
    Hung(u16),
    /// It didn't open, or the peer ended it.
    Failed,
}

/// `segment`: `None` for the size that the interfaces of both hosts allow.
async fn attempt(connector: &Connector, to: SocketAddr, segment: Option<u16>, within: Duration) -> Attempt {
    let Ok(Ok(socket)) = tokio::time::timeout(within, tcp::open_one(to, segment)).await else {
        return Attempt::Failed;
    };
    let Ok(payload) = tcp::payload_limit(&socket).map(|bytes| bytes.min(PAYLOAD_MAX)) else {
        return Attempt::Failed;
    };
    // An orderly end would wait behind the lost packets.
    let _kept = rustix::net::sockopt::set_socket_linger(&socket, Some(Duration::ZERO));
    let echoed = tokio::time::timeout(within, async {
        let mut connection = connector.handshake_unrecorded(socket).await.ok()?;
        let overhead = if connector.has_tls() { TLS_RECORD } else { 0 };
        echo(&mut connection, usize::from(payload.saturating_sub(overhead))).await.ok()
    });
    match echoed.await {
        Ok(Some(())) => Attempt::Passed,
        Ok(None) => Attempt::Failed,
        Err(_) => Attempt::Hung(payload + TIMESTAMPS),
    }
}

/// `known`: the segment size that passed last time.
async fn search<F: Future<Output = Attempt>>(
    addresses: &[SocketAddr],
    known: Option<u16>,
    patience: Duration,
    attempt: impl Fn(SocketAddr, Option<u16>, Duration) -> F,
) -> Measured {
    let (attempt, began) = (&attempt, Instant::now());
    // Connections to a name go to the first of its addresses that answers.
    let mut small: FuturesUnordered<_> = addresses
        .iter()
        .take(usize::from(SIZES_IN_ROUND))
        .map(|to| async move { (*to, attempt(*to, Some(SEGMENT_MIN), patience).await) })
        .collect();
    let to = loop {
        match small.next().await {
            Some((to, Attempt::Passed)) => break to,
            Some(_) => {}
            None => return Measured::Unknown,
        }
    };
    drop(small);
    let wait = (began.elapsed() * WAIT_FACTOR).clamp(WAIT_MIN, WAIT_MAX);
    let mut hangs = match attempt(to, None, wait).await {
        Attempt::Passed => return Measured::AllPass,
        Attempt::Hung(segment) if segment > SEGMENT_MIN => segment,
        Attempt::Hung(_) | Attempt::Failed => return Measured::Unknown,
    };
    // Tries the sizes beside some connections of the full size, and returns those that pass.
    let round = |sizes: Vec<u16>, full: usize| async move {
        let sized = join_all(sizes.iter().map(|size| attempt(to, Some(*size), wait)));
        let (full, sized) = tokio::join!(join_all((0..full).map(|_| attempt(to, None, wait))), sized);
        if !full.iter().all(|result| matches!(result, Attempt::Hung(_))) {
            return Err(if full.contains(&Attempt::Passed) { Measured::AllPass } else { Measured::Unknown });
        }
        let passed = sizes.into_iter().zip(sized).filter(|(_, result)| *result == Attempt::Passed);
        Ok(passed.map(|(size, _)| size).collect::<Vec<u16>>())
    };
    let searched = async {
        if let Some(known) = known {
            let sizes = [vec![known; CONFIRMATIONS], vec![known + STEP]].concat();
            if round(sizes, 1).await? == [known; CONFIRMATIONS] {
                return Ok(known);
            }
        }
        let mut passes = SEGMENT_MIN;
        while let sizes = between(passes, hangs)
            && !sizes.is_empty()
        {
            let passed = round([sizes.as_slice(), &[passes]].concat(), 1).await?;
            passes = passed.into_iter().max().ok_or(Measured::Unknown)?;
            hangs = sizes.into_iter().find(|size| *size > passes).unwrap_or(hangs);
        }
        // Where packets of any size are lost at random, the two sizes don't differ every time.
        let passed = round(vec![passes; CONFIRMATIONS], CONFIRMATIONS).await?;
        if passed.len() == CONFIRMATIONS { Ok(passes) } else { Err(Measured::Unknown) }
    };
    let headers = if to.ip().to_canonical().is_ipv4() { 40 } else { 60 };
    match searched.await {
        Ok(segment) => Measured::Limited(Limit { segment, packet: segment + headers }),
        Err(measured) => measured,
    }
}

/// Sizes at equal distances between the two.
fn between(low: u16, high: u16) -> Vec<u16> {
    let step = high.saturating_sub(low).div_ceil(SIZES_IN_ROUND + 1).next_multiple_of(STEP).max(STEP);
    (low + step..high).step_by(usize::from(step)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        cell::Cell,
        hash::{DefaultHasher, Hash as _, Hasher as _},
    };

    /// Searches a way whose interfaces allow segments of `full` bytes. `passes` gets the number of a connection and its
    /// segment size. Also returns the number of connections.
    async fn searched(full: u16, known: Option<u16>, passes: impl Fn(u32, u16) -> bool) -> (Measured, u32) {
        let count = Cell::new(0);
        let attempt = |_, segment: Option<u16>, _| {
            let segment = segment.unwrap_or(full);
            count.set(count.get() + 1);
            let passed = passes(count.get(), segment);
            std::future::ready(if passed { Attempt::Passed } else { Attempt::Hung(segment) })
        };
        (search(&[([10, 0, 0, 1], 7_400).into()], known, WAIT_MIN, attempt).await, count.get())
    }

    fn limited(packet: u16) -> Measured {
        Measured::Limited(Limit { segment: packet - 40, packet })
    }

    #[tokio::test]
    async fn the_largest_packet_is_found_with_few_connections() {
        for (full, mtu) in [(1_460, 576), (1_460, 1_300), (1_460, 1_450), (1_460, 1_498), (8_960, 1_500)] {
            for known in [None, Some(1_000), Some(1_440)] {
                let (measured, count) = searched(full, known, |_, segment| segment + 40 <= mtu).await;
                assert!(measured == limited(mtu) && count <= 60, "{mtu}: {measured:?} after {count}");
            }
        }
        let again = searched(1_460, Some(1_260), |_, segment| segment <= 1_260).await;
        assert_eq!(again, (limited(1_300), 8));
        assert_eq!(searched(1_460, Some(1_260), |_, _| true).await, (Measured::AllPass, 2));
    }

    #[tokio::test]
    async fn a_frozen_agent_and_a_lost_packet_are_no_limit() {
        assert_eq!(searched(1_460, None, |_, _| false).await, (Measured::Unknown, 1));
        assert_eq!(searched(1_460, None, |count, _| count == 1).await.0, Measured::Unknown, "it freezes");
        assert_eq!(searched(1_460, None, |count, _| count != 2).await.0, Measured::AllPass);
    }

    #[tokio::test]
    async fn random_loss_is_hardly_ever_taken_for_a_limit() {
        let mut limits = 0;
        for trial in 0..900_u64 {
            let passes = |count, _| {
                let mut hasher = DefaultHasher::new();
                (trial, count).hash(&mut hasher);
                hasher.finish() % 10 <= trial % 9
            };
            limits += u32::from(matches!(searched(1_460, None, passes).await.0, Measured::Limited(_)));
        }
        assert!(limits <= 2, "{limits}");
    }
}
