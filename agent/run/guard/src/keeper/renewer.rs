//! Renews the lease in the keeper. It passes the agent's information to the lease's `Holder`, sends the renewals of the
//! holder, and writes the deadline that a majority acknowledged to the page that guards read.
//!
//! If the agent falls silent, its last information stays in force. This is the purpose of a keeper. Each keeper process
//! has its own session, so answers to an earlier keeper's renewals don't count. The sockets are in `keeper_loop`, and the
//! rules of the lease in `cluster_core::lease::Holder`.

use super::{
    datagram::{Message, seal},
    protocol::{AgentInfo, Issued, Route, ToAgent},
    secret::KeyId,
};
use crate::{keeper::environment::report_error, page::DeadlinePage};
use cluster_core::{
    ids::{BootId, ClusterId, LeaseEpoch, NodeId, SessionId},
    lease::{Effect, Event, FormerPages, Grant, Holder, Renewal, RenewalAnswer, RenewalVerdict},
    time::{Clocks, Instant},
    timing::Timing,
};
use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf, time::Duration};

/// A holder that has had no lease for this long sends renewals only every `RETRY_EVERY`, if the epoch was revoked or if
/// there is no agent that could learn of a new one. Otherwise a dead epoch would keep the voters busy.
const GIVE_UP_HURRY_AFTER: Duration = Duration::from_secs(5);
const RETRY_EVERY: Duration = Duration::from_secs(1);
/// After this many unanswered datagrams in a row, renewals to a voter also go over the agent's stream, which costs
/// several times as much. If three packets of ten are lost, this happens after one renewal in fifty. If a firewall
/// drops all of them, it happens after half a lease.
const UNANSWERED_MAX: u32 = 6;

/// A message that this process must send.
#[derive(PartialEq, Eq)]
pub enum Out {
    Datagram { to: SocketAddr, bytes: Vec<u8> },
    Agent(ToAgent),
}

struct Kept {
    profile: String,
    session: SessionId,
    holder: Holder,
}

/// The state of the datagrams to a voter that has answered at least one.
struct Delivery {
    /// The newest nonce that the voter answered by datagram.
    answered: u64,
    /// The number of datagrams sent since that answer.
    unanswered: u32,
}

/// One for each of the two leases of a node.
pub struct LeaseRenewer {
    is_long: bool,
    me: NodeId,
    boot: BootId,
    dir: PathBuf,
    /// The address of the socket that sends the datagrams.
    own: SocketAddr,
    kept: Option<Kept>,
    cluster: Option<ClusterId>,
    grant: Option<Grant>,
    wanted: bool,
    routes: BTreeMap<NodeId, Route>,
    page: Option<(LeaseEpoch, DeadlinePage)>,
    /// The pages of former epochs whose deadlines haven't passed yet.
    replaced_pages: FormerPages<DeadlinePage>,
    delivery: BTreeMap<NodeId, Delivery>,
    /// Since when there has been no valid deadline.
    no_lease_since: Option<Instant>,
    revoked: bool,
    last_round: Instant,
}

impl LeaseRenewer {
    #[must_use]
    pub fn new(me: NodeId, boot: BootId, dir: PathBuf, own: SocketAddr) -> Self {
        Self {
            is_long: false,
            me,
            boot,
            dir,
            own,
            kept: None,
            cluster: None,
            grant: None,
            wanted: false,
            routes: BTreeMap::new(),
            page: None,
            replaced_pages: FormerPages::default(),
            delivery: BTreeMap::new(),
            no_lease_since: None,
            revoked: false,
            last_round: Instant::ZERO,
        }
    }

    /// As `new`, for the long lease.
    #[must_use]
    pub fn long(me: NodeId, boot: BootId, dir: PathBuf, own: SocketAddr) -> Self {
        Self { is_long: true, ..Self::new(me, boot, dir, own) }
    }

    /// Whether this keeper was ever granted a lease.
    #[must_use]
    pub const fn has_held(&self) -> bool {
        self.page.is_some()
    }

    /// When `tick` is due, on CLOCK_BOOTTIME.
    #[must_use]
    pub fn due(&self, now: Clocks, agent_up: bool) -> Option<Instant> {
        let due = self.kept.as_ref()?.holder.next_tick()?;
        Some(if self.is_hopeless(now, agent_up) { due.max(self.last_round + RETRY_EVERY) } else { due })
    }

    fn is_hopeless(&self, now: Clocks, agent_up: bool) -> bool {
        let without = self.no_lease_since.is_some_and(|since| now.boot.since(since) >= GIVE_UP_HURRY_AFTER);
        without && (self.revoked || !agent_up)
    }

    /// Applies the agent's information. Applying the same again changes nothing. Here and below, `now` must be read
    /// before the resulting messages are sent.
    pub fn apply_info(&mut self, now: Clocks, info: AgentInfo, out: &mut Vec<Out>) {
        let Some(timing) = Timing::named(&info.profile) else {
            let profile = info.profile;
            report_error(&format!(
                "the agent uses the timing profile \"{profile}\", which this keeper doesn't know"
            ));
            return;
        };
        let (timing, issued) =
            if self.is_long { (timing.for_long_lease(), info.long) } else { (timing, info.issued) };
        if self.kept.as_ref().is_none_or(|kept| kept.profile != info.profile) {
            // A new session, so that answers to an earlier holder's renewals don't count.
            let session = SessionId(rand::random());
            let holder = Holder::new(self.me, self.boot, session, timing);
            self.kept = Some(Kept { profile: info.profile, session, holder });
            self.delivery.clear();
            // An agent that has restarted with another profile names no lease until it has joined again.
            if let Some(grant) = self.grant.take() {
                self.granted(now, grant, out);
            }
        }
        self.cluster = info.cluster.or(self.cluster);
        // Routes to nodes that may soon vote are kept: the voters may change while the agent is frozen. Without any
        // route, the agent hasn't looked them up yet.
        let granted = match &issued {
            Issued::Granted(grant) if !info.routes.is_empty() => Some(&grant.voters),
            _ => None,
        };
        if let Some(voters) = granted {
            let listed = |voter| info.routes.iter().any(|route| route.voter == voter);
            let is_used = |voter| listed(voter) || voters.iter().any(|group| group.contains(&voter));
            self.routes.retain(|voter, _| is_used(*voter));
            self.delivery.retain(|voter, _| is_used(*voter));
        }
        for route in info.routes {
            if self.routes.get(&route.voter) != Some(&route) {
                // It isn't known yet whether datagrams get through on the new route.
                self.delivery.remove(&route.voter);
                self.routes.insert(route.voter, route);
            }
        }
        match issued {
            Issued::Unknown => {}
            Issued::Nothing => {
                self.grant = None;
                self.step(now, Event::Withdrawn, out);
            }
            Issued::Granted(grant) => self.granted(now, grant, out),
        }
        if let Some(leader) = info.leader {
            self.step(now, Event::Led(leader), out);
        }
        self.wanted = info.wanted.unwrap_or(self.wanted);
        self.step(now, Event::Wanted(self.wanted), out);
    }

    fn granted(&mut self, now: Clocks, grant: Grant, out: &mut Vec<Out>) {
        if self.grant.as_ref() == Some(&grant) && self.page.is_some() {
            return;
        }
        if self.page.as_ref().is_none_or(|(of, _)| *of != grant.epoch) {
            // If a former epoch is issued again, its page is reused and must not be revoked.
            match DeadlinePage::create_or_open(&self.dir, grant.epoch, self.boot) {
                Ok(page) => self.replaced_pages.replace(self.page.replace((grant.epoch, page)), grant.epoch),
                Err(error) => {
                    report_error(&format!("without a deadline page no workload can run: {error}"));
                    return; // the agent repeats its information soon, and this is tried again
                }
            }
        }
        if let Some((_, page)) = &self.page {
            page.allow(grant.lease);
        }
        self.revoked = false;
        self.no_lease_since = Some(now.boot);
        self.grant = Some(grant.clone());
        self.step(now, Event::Granted(grant), out);
    }

    pub fn tick(&mut self, now: Clocks, out: &mut Vec<Out>) {
        self.step(now, Event::Tick, out);
    }

    /// Handles the answer of a voter. `by_datagram`: it came by datagram, and not over the agent's stream.
    pub fn answered(&mut self, now: Clocks, answer: RenewalAnswer, by_datagram: bool, out: &mut Vec<Out>) {
        let RenewalAnswer { voter, session, nonce, verdict } = answer;
        // An answer of an earlier session may be a repetition. It doesn't prove that datagrams get through.
        if by_datagram && self.kept.as_ref().is_some_and(|kept| kept.session == session) {
            let state = self.delivery.entry(voter).or_insert(Delivery { answered: 0, unanswered: 0 });
            if state.answered < nonce {
                *state = Delivery { answered: nonce, unanswered: 0 };
            }
        }
        let event = match verdict {
            RenewalVerdict::Acked => Event::Ack { voter, session, nonce },
            RenewalVerdict::Refused(reason) => Event::Refused { voter, session, nonce, reason },
        };
        self.step(now, event, out);
    }

    #[must_use]
    pub fn route(&self, voter: NodeId) -> Option<&Route> {
        self.routes.get(&voter)
    }

    /// Whether the key with this id is in use for this voter.
    #[must_use]
    pub fn uses(&self, voter: NodeId, key_id: KeyId) -> bool {
        self.routes.get(&voter).is_some_and(|route| route.key_id == key_id)
    }

    fn step(&mut self, now: Clocks, event: Event, out: &mut Vec<Out>) {
        for page in self.replaced_pages.take_expired(now, DeadlinePage::deadline) {
            page.revoke();
        }
        let Some(kept) = &mut self.kept else { return };
        let mut effects = Vec::new();
        kept.holder.step(now, event, &mut effects);
        for effect in effects {
            match effect {
                Effect::Renew { voter, renewal } => {
                    self.last_round = now.boot;
                    self.renew(now, voter, renewal, out);
                }
                Effect::Extend { epoch, deadline } => {
                    (self.no_lease_since, self.revoked) = (None, false);
                    if let Some((_, page)) = self.page.as_ref().filter(|(of, _)| *of == epoch) {
                        page.extend(deadline);
                    }
                }
                Effect::Expired { epoch } => {
                    self.no_lease_since = Some(now.boot);
                    out.push(Out::Agent(ToAgent::Expired(epoch)));
                }
                Effect::Revoked { epoch } => {
                    self.revoked = true;
                    out.push(Out::Agent(ToAgent::Revoked(epoch)));
                }
            }
        }
    }

    /// Sends a renewal by datagram. It also goes over the agent's stream, unless datagrams to this voter are known to
    /// get through.
    fn renew(&mut self, now: Clocks, voter: NodeId, renewal: Renewal, out: &mut Vec<Out>) {
        let Some(cluster) = self.cluster else { return };
        let at = now.raw;
        if voter == self.me {
            out.push(Out::Agent(ToAgent::RenewalRequest { from: None, at, cluster, renewal }));
            return;
        }
        // An IPv4 socket can't reach IPv6 addresses.
        let fits = |to: &&SocketAddr| to.is_ipv4() || self.own.is_ipv6();
        let route = self.routes.get(&voter);
        if let Some((route, &to)) = route.and_then(|r| Some((r, r.addresses.iter().find(fits)?))) {
            let bytes =
                seal(&route.key, route.key_id, self.me, voter, &Message::Renewal { cluster, renewal });
            out.push(Out::Datagram { to, bytes });
        }
        let state = self.delivery.get_mut(&voter);
        if state.as_ref().is_none_or(|state| state.unanswered >= UNANSWERED_MAX) {
            out.push(Out::Agent(ToAgent::Relay { voter, at, renewal }));
        }
        if let Some(state) = state {
            state.unanswered = state.unanswered.saturating_add(1);
        }
    }
}

#[cfg(test)]
#[path = "renewer_tests.rs"]
mod tests;
