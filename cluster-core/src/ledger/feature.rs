//! The rules of the ledger that each feature level has changed, by name. level.rs decides when a level comes into force.
//!
//! A new feature belongs to the highest level, unless that has been released. A feature never changes its level.

macro_rules! features {
    ($(level $level:literal { $($(#[$doc:meta])+ $name:ident,)+ })+) => {
        /// A rule that applies only from a certain feature level on.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $($($(#[$doc])+ $name,)+)+
        }

        impl Feature {
            /// Whether this feature level includes the feature.
            #[must_use]
            pub const fn is_in(self, level: u16) -> bool {
                match self {
                    $($(Self::$name)|+ => level >= $level,)+
                }
            }
        }
    };
}

features! {
    level 2 {
        /// An alert that fires again continues the earlier one, or gets an incident key of its own.
        AlertRecurrence,
        /// The ledger assigns ports of the host to placements.
        AssignedPorts,
        /// Commands name their caller, for the audit trail.
        Callers,
        /// A channel is stored with what the ledger must know of its type.
        ChannelTraits,
        /// A failure is recovered only once its instance keeps running, and is closed when its subject is removed.
        ClosedFailures,
        /// Agents agree on the time, and the ledger's clock is set back if it was ahead.
        ClusterTime,
        /// Failure records have a cause, with its evidence and the exact times.
        Diagnoses,
        /// Stopping or deleting a workload evicts its instances.
        EvictionAtStop,
        /// Hosts of dead nodes are switched off, and revocations may wait for that.
        Fencing,
        /// A slot remembers the node on which its instance last ran.
        HomeNode,
        /// A slot remembers when its start was ordered, so that it is shown as starting and not as down.
        OrderTimes,
        /// The system that posted an alert can shorten or resolve it.
        PostedAlertEnds,
        /// Events have durations in fitting units, and clearer summaries.
        ReadableEvents,
        /// An instance avoids the nodes that gave it up, and is retried when a node becomes available.
        RetryOnOtherNodes,
        /// A new node may take the name of one that has left.
        ReusedNodeNames,
        /// At the limit of silences, an expired one makes room for a new one.
        RoomForSilences,
        /// The specifications of all workloads have a total size limit.
        SpecSizeLimit,
        /// Events keep their numbers when older ones are forgotten. Exports rely on this.
        StableEventNumbers,
        /// Queued notifications are withdrawn when their alert has changed.
        SupersededMessages,
        /// The voters of a running cluster can be changed.
        VoterChanges,
        /// Workloads keep earlier versions, for rolling updates and rollbacks.
        WorkloadVersions,
    }
    level 3 {
        /// The ledger records when a node's agent was restarted.
        AgentRestarts,
        /// The status of a backup has its repository and its last attempt, and survives a restart of the workload.
        BackupAttempts,
        /// Moving an instance to the node that it runs on cancels a pending move.
        CancelledMoves,
        /// The ledger records that a leader was elected while a node was lost.
        ElectionDuringLoss,
        /// A silence that was ended stays so when the clock is set back.
        EndedSilences,
        /// A revocation or a disaster recovery covers every instance that must not run twice.
        ExclusiveInstances,
        /// The audit trail has every change, with its token, and thins out floods.
        FullAuditTrail,
        /// The ledger counts the attempts of jobs and their overdue runs, and knows planned exits.
        JobAttempts,
        /// Instances take on a change without a restart, and replicas may have gaps in their indexes.
        KeptInstances,
        /// A node that is released from quarantine keeps its recent losses.
        KeptLosses,
        /// The ledger knows of processes that were killed for lack of memory, or because they didn't stop in time.
        KillReports,
        /// Nodes have a second, long lease, and instances may keep running while their node is unreachable.
        LongLease,
        /// A token that was given in the place of a name is masked in events.
        MaskedTokens,
        /// An instance starts where its newest data is.
        NewestData,
        /// A node has a second address, and an overtaken entry can't undo a change of its address.
        NodeAddresses,
        /// Requests are remembered with a fingerprint, and forgotten by their order in the log.
        OrderedRequests,
        /// Units and containers report when they are ready.
        Readiness,
        /// Only tokens that can still be used count towards their limit.
        UsableTokenLimit,
    }
    level 4 {
        /// The ledger records the copies of a database, its stalled servers and its archived WAL.
        DatabaseCopies,
        /// Databases get certificates, and can be upgraded to a later major version.
        DatabaseUpgrades,
        /// The ledger has the symbolic links out of data directories.
        DataLinks,
        /// The event about a deleted address recommends no setting of systemd-networkd.
        RestoredAddressText,
        /// A change or a start of a workload resets its retry counters, also while an attempt is under way.
        RetryReset,
        /// The cluster stores secrets.
        Secrets,
        /// A singleton isn't restarted for the rollback of a change that hasn't reached it.
        SparedInstances,
        /// The ledger records how long workloads waited for their starts.
        StartWaits,
        /// All texts are stored with their ids. At level 3, only those of alerts and diagnoses are.
        TextIdsEverywhere,
    }
    level 5 {
        /// The ledger records the delays of standbys, and a better standby replaces the confirming one.
        BestStandby,
        /// The ledger records which copies of a volume are damaged.
        DamagedCopies,
        /// An order to back up a volume is complete if the volume is still empty.
        EmptyVolumeBackups,
        /// Workloads with volumes can share a host, and Compose projects can behave as under Compose.
        Groups,
        /// Hosts report differences from the running host, unreplicated writes and changed files.
        HostObservations,
        /// The secret of a Compose project may be larger than other secrets, and all secrets together have more room.
        LargeProjects,
        /// A service keeps the last good values of its secrets until it has accepted the new ones.
        LastGoodSecrets,
        /// An order to restore a snapshot lasts until an instance has started with that snapshot.
        LastingRestores,
        /// Hosts report their images and directories, and the first start of a volume is decided from these reports.
        Lineage,
        /// A refusal during maintenance names the command that ends the maintenance of that workload.
        MaintenanceAdvice,
        /// The timing profile of a running cluster can be changed.
        ProfileChanges,
        /// The restore of a database knows the time of its order, and reports what it has reached. The repository is read
        /// before the database has a primary.
        ProvenRestores,
        /// The hosts of a deleted database stay known if it is applied and deleted again without having served.
        RepeatedDeletions,
        /// A copy of a volume leaves its host only after its replacement is up to date.
        ReplacedCopies,
        /// A volume without `size` grows for a restore or an import.
        RequestedGrowth,
        /// The ledger records since when instances don't serve, and a failure once that has passed its deadline.
        ServingDeadlines,
        /// Each server of a database admits clients from the subnets of all its servers.
        SharedSubnets,
        /// The standby of a database or a volume starts again on its node while that is quarantined.
        StandbysInQuarantine,
        /// A copy of a volume reports the age of its data, and can be rolled back to it while it catches up.
        UndoLogs,
        /// The ledger records whether clients arrive at the owner of an address, and for how long they didn't.
        VerifiedAddresses,
    }
    level 6 {
        /// The ledger records the former password of a backup repository, and the ledger's own backup may use a secret. A
        /// rollback changes neither a password nor shortens the retention.
        BackupPasswords,
        /// Nothing is lost by default: `may_lose` is zero, and new risks lower the health.
        SafeDefaults,
        /// The ledger records that a service has run on its volume.
        ServedVolumes,
    }
}
