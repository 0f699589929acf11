//! The simulator: five nodes with the core's real state machines in a virtual world. The seed determines everything.
//!
//! Real: membership, leadership with all its parts, leases (their holder, the records of voters, the guard's rule), the
//! ledger, the hosts, the roles of servers, and the protocol of volumes. Simulated: the network, clocks, disks, processes,
//! guards, PostgreSQL, and Raft (see raft.rs). `check` has one checker for each promise. Not here: sockets, real time and
//! load, which the lab tests.
//!
//! The cluster runs plain services, or a database with standbys (`database/`) and a service on a volume (`volume/`).
//! `blocks/` and `scale/` are simulators of their own.

mod agent;
pub mod blocks;
mod chaos;
pub mod check;
mod claims;
mod clock;
mod database;
pub(crate) mod genesis;
mod guard;
mod hosts;
mod leader;
mod log;
mod mistakes;
mod net;
mod outbox;
mod outcome;
pub mod profiles;
mod raft;
pub(crate) mod rng;
mod runner;
pub mod scale;
mod server_link;
pub mod sites;
mod streams;
mod volume;
mod voters;
mod world;

pub use outcome::{Outcome, Stats, run};

use core::{str::FromStr, time::Duration};

/// Deliberate bugs, to see that the checkers find them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Break {
    #[default]
    Nothing,
    /// A guard accepts a deadline from the page of any epoch.
    GuardAcceptsAnyEpoch,
    /// A restarted voter answers renewals from its snapshot, before it has read its log.
    VoterAcksBeforeReplay,
    /// After a restart a node goes by its old ledger, and doesn't remember which generations it reported as ended.
    ForgetsEndedGenerations,
    /// The leader counts promises of the voters before the last change, instead of those after it.
    RemovedVotersPromise,
    /// After a change of voters they promise by their own record alone.
    OwnRecord,
    /// After a change the voters that stay promise by their own record alone.
    OwnRecordOfStaying,
    /// While the voters change, holders need a majority of the old ones only.
    HolderOneMajority,
    /// Voters acknowledge renewals that name an older configuration than their newest.
    OlderConfigAcked,
    /// No leader takes the second step of a change of voters.
    UnfinishedChange,
    /// A leader declares nodes dead, and ends leases, without being confirmed by a quorum.
    UnconfirmedDeaths,
    /// A lease needs one voter fewer than half of them.
    OneVoterTooFew,
    /// After a change of `move_after`, the end of the lease that the file asks for now counts for the running instance.
    WrongLease,
    /// The deletion of a workload forgets its replicas that are away.
    ForgetsDeletedReplica,
    /// A guard thaws its workload before it arms the timer.
    ThawBeforeTimer,
    /// Database servers report no id of their copy, so old data on a disk that returns is taken for current data.
    NoCopyIds,
    /// A database server becomes the primary without its guard watching the lease.
    UnguardedPrimary,
    /// The keeper doesn't revoke the page of a replaced epoch.
    KeepsFormerPages,
    /// The flushes of a volume don't wait for the confirming copy, although its primary reports that they do.
    UnconfirmedFlushes,
    /// A voter promises at most the lease that the cluster was founded with.
    PromiseByFirstProfile,
}

/// The names on the command line. The models have the same names for the same mistakes.
pub const BREAKS: [(&str, Break); 19] = [
    ("guard-accepts-any-epoch", Break::GuardAcceptsAnyEpoch),
    ("voter-acks-before-replay", Break::VoterAcksBeforeReplay),
    ("forgets-ended-generations", Break::ForgetsEndedGenerations),
    ("removed-voters-promise", Break::RemovedVotersPromise),
    ("own-record", Break::OwnRecord),
    ("own-record-of-staying", Break::OwnRecordOfStaying),
    ("holder-one-majority", Break::HolderOneMajority),
    ("older-config-acked", Break::OlderConfigAcked),
    ("unfinished-change", Break::UnfinishedChange),
    ("unconfirmed-deaths", Break::UnconfirmedDeaths),
    ("one-voter-too-few", Break::OneVoterTooFew),
    ("wrong-lease", Break::WrongLease),
    ("forgets-deleted-replica", Break::ForgetsDeletedReplica),
    ("thaw-before-timer", Break::ThawBeforeTimer),
    ("no-copy-ids", Break::NoCopyIds),
    ("unguarded-primary", Break::UnguardedPrimary),
    ("keeps-former-pages", Break::KeepsFormerPages),
    ("unconfirmed-flushes", Break::UnconfirmedFlushes),
    ("promise-by-first-profile", Break::PromiseByFirstProfile),
];

impl FromStr for Break {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let known = BREAKS.iter().find(|(known, _)| *known == name);
        known.map(|(_, put_back)| *put_back).ok_or_else(|| {
            let names: Vec<&str> = BREAKS.iter().map(|(name, _)| *name).collect();
            format!("--break doesn't know \"{name}\"; use one of {}", names.join(", "))
        })
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Options {
    pub put_back: Break,
    /// An operator changes the timing profile back and forth during the faults.
    pub profiles: bool,
    /// The cluster runs a database, and more faults concern its servers and disks.
    pub database: bool,
    /// The same for a service on a volume.
    pub volume: bool,
    /// Two more services with volumes follow that one. Needs `volume`.
    pub group: bool,
    /// The hosts are in three zones, as `sites` describes.
    pub sites: bool,
    /// Prints every event.
    pub trace: bool,
    /// How long faults occur. Then all of them end.
    pub trouble: Duration,
    /// How long the cluster may take to recover after that.
    pub calm: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            put_back: Break::Nothing,
            profiles: false,
            database: false,
            volume: false,
            group: false,
            sites: false,
            trace: false,
            trouble: Duration::from_secs(40),
            calm: Duration::from_secs(25),
        }
    }
}
