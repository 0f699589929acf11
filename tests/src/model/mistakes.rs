//! Mistakes that can be put back into the rules, to show that the model finds them.

use core::str::FromStr;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// The leader counts promises of nodes that are no longer voters.
    RemovedVotersPromise,
    /// The leader counts promises that were given under an older configuration than its own.
    OlderPromisesCount,
    /// After a change voters promise by their own record alone.
    OwnRecord,
    /// After a change the voters that stay promise by their own record alone.
    OwnRecordOfStaying,
    /// While the configuration is joint, the holder needs a majority of the old voters only.
    HolderOneMajority,
    /// While the configuration is joint, the leader needs promises of the new voters only.
    LeaderOneMajority,
    /// The new voters of a joint configuration don't acknowledge renewals.
    NewVotersWait,
    /// Voters acknowledge renewals that name an older configuration than their newest.
    OlderConfigAcked,
    /// The holder counts acknowledgements of an older configuration towards a majority of the newer one.
    OlderAcksCount,
    /// The leader appends the final configuration before the joint one is committed.
    FinalBeforeCommit,
    /// Voters promise before the revocation is on their disk.
    PromiseBeforeSync,
    /// After a restart voters promise by their own record alone.
    RestartForgets,
    /// A lease needs one voter fewer than half of them.
    OneVoterTooFew,
}

pub const MISTAKES: [(&str, Mistake); 13] = [
    ("removed-voters-promise", Mistake::RemovedVotersPromise),
    ("older-promises-count", Mistake::OlderPromisesCount),
    ("own-record", Mistake::OwnRecord),
    ("own-record-of-staying", Mistake::OwnRecordOfStaying),
    ("holder-one-majority", Mistake::HolderOneMajority),
    ("leader-one-majority", Mistake::LeaderOneMajority),
    ("new-voters-wait", Mistake::NewVotersWait),
    ("older-config-acked", Mistake::OlderConfigAcked),
    ("older-acks-count", Mistake::OlderAcksCount),
    ("final-before-commit", Mistake::FinalBeforeCommit),
    ("promise-before-sync", Mistake::PromiseBeforeSync),
    ("restart-forgets", Mistake::RestartForgets),
    ("one-voter-too-few", Mistake::OneVoterTooFew),
];

impl FromStr for Mistake {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let known = MISTAKES.iter().find(|(known, _)| *known == name);
        known.map(|(_, mistake)| *mistake).ok_or_else(|| {
            let of_pause = super::pause::MISTAKES.iter().map(|(name, _)| *name);
            let of_roles = super::roles::MISTAKES.iter().map(|(name, _)| *name);
            let names: Vec<&str> =
                MISTAKES.iter().map(|(name, _)| *name).chain(of_pause).chain(of_roles).collect();
            format!("--break doesn't know \"{name}\"; the model has {}", names.join(", "))
        })
    }
}
