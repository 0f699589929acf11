//! What each method of the gRPC services needs. The only place that says it.

use cluster_core::ledger::AccessRole::{self, Admin, Operator, Viewer};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// Anybody who reaches the port may call it.
    Nothing,
    /// A viewer, or a user of this host without a role. That user gets only names and figures.
    Monitoring,
    Role(AccessRole),
    /// Only the agents of members and of nodes that join.
    Node,
    /// Only the command line on the node's own host.
    OwnHost,
}

/// By service: its methods with what they need.
const METHODS: &[(&str, &[(&str, Needs)])] = &[
    ("grpc.health.v1.Health", &[("Check", Needs::Nothing), ("Watch", Needs::Nothing)]),
    ("grpc.reflection.v1.ServerReflection", &[("ServerReflectionInfo", Needs::Role(Viewer))]),
    ("grpc.reflection.v1alpha.ServerReflection", &[("ServerReflectionInfo", Needs::Role(Viewer))]),
    (
        "holdfast.v1.AccessService",
        &[
            ("GetAccess", Needs::Role(Viewer)),
            ("CreateToken", Needs::Role(Admin)),
            ("DeleteToken", Needs::Role(Admin)),
            ("IssueCertificate", Needs::Role(Admin)),
            ("RenewCertificate", Needs::Role(Viewer)),
            ("RevokeCertificates", Needs::Role(Admin)),
            ("GrantRole", Needs::Role(Admin)),
            ("EnforceAccess", Needs::Role(Admin)),
            ("ReplaceAuthority", Needs::Role(Admin)),
            // The link has the role of its maker.
            ("CreateWebLogin", Needs::Role(Viewer)),
        ],
    ),
    (
        "holdfast.v1.AlertService",
        &[
            ("ListAlerts", Needs::Role(Viewer)),
            // A channel of the type `exec` runs a program as the agent's user.
            ("ApplyAlerting", Needs::Role(Admin)),
            ("PlanAlerting", Needs::Role(Admin)),
            ("ExamineRules", Needs::Role(Operator)),
            ("TestChannel", Needs::Role(Operator)),
            ("PreviewChannel", Needs::Role(Operator)),
            ("AddSilence", Needs::Role(Operator)),
            ("EndSilence", Needs::Role(Operator)),
            ("ListSilences", Needs::Role(Viewer)),
        ],
    ),
    (
        "holdfast.v1.ClusterService",
        &[
            ("GetStatus", Needs::Monitoring),
            ("ListNodes", Needs::Monitoring),
            ("GetNode", Needs::Monitoring),
            ("DrainNode", Needs::Role(Operator)),
            ("UndrainNode", Needs::Role(Operator)),
            ("StopCluster", Needs::Role(Operator)),
            ("StartCluster", Needs::Role(Operator)),
            ("GetProfile", Needs::Role(Viewer)),
            ("SetProfile", Needs::Role(Admin)),
            ("RemoveNode", Needs::Role(Admin)),
            // A wrong confirmation lets a singleton run twice.
            ("ConfirmNodeOff", Needs::Role(Admin)),
            ("GetNodeRecording", Needs::Role(Viewer)),
            ("WatchEvents", Needs::Role(Viewer)),
        ],
    ),
    (
        "holdfast.v1.DiagnosticsService",
        &[
            ("ExamineNode", Needs::Role(Operator)),
            ("Simulate", Needs::Role(Viewer)),
            ("StartDrill", Needs::Role(Admin)),
            ("GetDrill", Needs::Role(Viewer)),
            ("EndDrill", Needs::Role(Operator)),
        ],
    ),
    (
        "holdfast.v1.FailureService",
        &[
            ("ListFailures", Needs::Monitoring),
            ("GetFailure", Needs::Role(Viewer)),
            ("AcknowledgeFailure", Needs::Role(Operator)),
            ("UnacknowledgeFailure", Needs::Role(Operator)),
            ("ListAvailability", Needs::Role(Viewer)),
        ],
    ),
    (
        "holdfast.v1.LedgerService",
        &[
            // It holds the secrets of workloads and channels.
            ("SaveLedger", Needs::Role(Admin)),
            ("RestoreLedger", Needs::Role(Admin)),
            ("CancelLedgerRestore", Needs::Role(Admin)),
            ("SetLedgerBackup", Needs::Role(Admin)),
            ("ListLedgerBackups", Needs::Role(Viewer)),
            // The caller names the store, and a file that root reads.
            ("ListStoredLedgers", Needs::Role(Admin)),
            ("ReadStoredLedger", Needs::Role(Admin)),
        ],
    ),
    (
        "holdfast.v1.RaftService",
        &[
            ("GetRaftStatus", Needs::Role(Viewer)),
            ("TakeSnapshot", Needs::Role(Operator)),
            ("TransferLeader", Needs::Role(Operator)),
            ("SetVoters", Needs::Role(Admin)),
            ("PreviewRecovery", Needs::Role(Operator)),
            ("RecoverCluster", Needs::Role(Admin)),
        ],
    ),
    (
        "holdfast.v1.SecretService",
        &[
            ("ListSecrets", Needs::Role(Viewer)),
            ("SetSecret", Needs::Role(Admin)),
            ("GetSecret", Needs::Role(Admin)),
            ("DeleteSecret", Needs::Role(Admin)),
            ("ExportSecretKeys", Needs::Role(Admin)),
            ("ImportSecretKeys", Needs::Role(Admin)),
        ],
    ),
    (
        "holdfast.v1.WorkloadService",
        &[
            ("ApplyWorkloads", Needs::Role(Admin)),
            ("ListWorkloads", Needs::Monitoring),
            ("GetWorkload", Needs::Monitoring),
            ("StopWorkload", Needs::Role(Operator)),
            ("StartWorkload", Needs::Role(Operator)),
            ("DeleteWorkload", Needs::Role(Admin)),
            ("RestartWorkload", Needs::Role(Operator)),
            ("ReloadWorkload", Needs::Role(Operator)),
            ("SetMaintenance", Needs::Role(Operator)),
            // An admin has applied the earlier version.
            ("RollbackWorkload", Needs::Role(Operator)),
            ("MigrateWorkload", Needs::Role(Operator)),
            ("SwitchPrimary", Needs::Role(Operator)),
            ("RebuildStandby", Needs::Role(Operator)),
            // Gives up confirmed commits.
            ("PromoteStandby", Needs::Role(Admin)),
            // May give up data, too.
            ("MaintainDatabase", Needs::Role(Admin)),
            ("VerifyData", Needs::Role(Operator)),
            // Runs the service once more, and reports its output.
            ("RehearseWorkload", Needs::Role(Admin)),
            ("ListData", Needs::Role(Viewer)),
            // Gives up the writes that only other data has.
            ("ChooseData", Needs::Role(Admin)),
            ("ListBackups", Needs::Role(Viewer)),
            ("BackupWorkload", Needs::Role(Operator)),
            // Replaces the data that is there.
            ("RestoreWorkload", Needs::Role(Admin)),
            ("DiscardData", Needs::Role(Admin)),
            ("TakeOverSnapshots", Needs::Role(Admin)),
            ("ChangeBackupPassword", Needs::Role(Admin)),
            ("StreamLogs", Needs::Role(Viewer)),
            ("ListTransfers", Needs::Role(Viewer)),
            ("EstimateStop", Needs::Role(Admin)),
            ("ExamineProject", Needs::Role(Admin)),
            ("ExecCommand", Needs::Role(Admin)),
            // The answer says which files exist on the host.
            ("ExamineWorkloads", Needs::Role(Admin)),
        ],
    ),
    (
        "holdfast.internal.v1.PeerService",
        &[
            ("Meet", Needs::Node),
            ("Pledge", Needs::Node),
            ("Gossip", Needs::Node),
            ("Renew", Needs::Node),
            ("Promise", Needs::Node),
            ("Raft", Needs::Node),
            ("RaftStream", Needs::Node),
            ("Propose", Needs::Node),
            ("ReadIndex", Needs::Node),
            ("Follow", Needs::Node),
            ("Introduce", Needs::Node),
            ("Ping", Needs::Node),
            ("Help", Needs::Node),
            ("Report", Needs::Node),
            ("Poll", Needs::Node),
            ("Recording", Needs::Node),
            ("ShareConnections", Needs::Node),
            ("TestAddress", Needs::Node),
            ("GetSetups", Needs::Node),
            ("GetImage", Needs::Node),
            ("Observe", Needs::Node),
            ("Leave", Needs::OwnHost),
            ("Probe", Needs::Node),
            ("ConfirmDrill", Needs::Node),
            ("BeginFault", Needs::Node),
            ("FollowRecovery", Needs::Node),
            // A new node has no certificate yet. The request has a token.
            ("Enrol", Needs::Nothing),
            ("GetAuthority", Needs::Node),
            ("GetSecretKeys", Needs::Node),
        ],
    ),
];

/// The name of the method at this path, and what it needs. `None`: there is no such method.
#[must_use]
pub fn find(path: &str) -> Option<(&'static str, Needs)> {
    let (service, method) = path.strip_prefix('/')?.split_once('/')?;
    let (_, methods) = METHODS.iter().find(|(name, _)| *name == service)?;
    methods.iter().find(|(name, _)| *name == method).copied()
}

/// The paths of all methods, with what they need.
pub fn all() -> impl Iterator<Item = (String, Needs)> {
    METHODS.iter().flat_map(|(service, methods)| {
        methods.iter().map(move |(method, needs)| (format!("/{service}/{method}"), *needs))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message as _;
    use std::collections::BTreeSet;

    #[test]
    fn every_method_of_the_proto_files_is_listed_and_no_other() {
        let described = prost_types::FileDescriptorSet::decode(holdfast_proto::DESCRIPTORS).unwrap();
        let mut known = BTreeSet::new();
        for file in &described.file {
            for service in &file.service {
                let method = |method: &prost_types::MethodDescriptorProto| {
                    format!("/{}.{}/{}", file.package(), service.name(), method.name())
                };
                known.extend(service.method.iter().map(method));
            }
        }
        let listed: BTreeSet<String> =
            all().map(|(path, _)| path).filter(|path| path.starts_with("/holdfast.")).collect();
        assert_eq!(listed, known);
        assert!(known.iter().all(|path| find(path).is_some()));
        assert_eq!(find("/holdfast.v1.WorkloadService/Nope"), None);
    }
}
