//! Whether this host has the cluster's secrets, and whether they would survive the loss of the cluster.

use crate::{Finding, NodeProbe, ProbeContext};
use cluster_core::{ledger::Ledger, recovery::obstacles::why_unreadable};
use futures::FutureExt as _;
use holdfast_common::private::secret_directory;
use std::{path::Path, time::Duration};

const NAME: &str = "secrets";

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: Duration::from_secs(1),
    hangs: "The agent is too busy to read its ledger.",
    run: |context| async move { context.read(|ledger| findings(&context, ledger)) }.boxed(),
};

fn findings(context: &ProbeContext, ledger: &Ledger) -> Vec<Finding> {
    let names = || ledger.secrets.values.keys();
    if names().next().is_none() {
        return vec![Finding::ok(NAME, "The cluster stores no secrets.")];
    }
    let mut findings = Vec::new();
    if let Some(why) = names().find_map(|name| why_unreadable(ledger, name, context.identity.node)) {
        findings.push(Finding::failed(
            NAME,
            format!("{}.", why.capitalized()),
            "See `holdfast secret list`.",
        ));
    } else if let Some(name) = names().find(|name| !Path::new(&secret_directory::file_of(name)).exists()) {
        let advice = "The agent needs a tmpfs with free space on /run or /dev/shm; see its log.";
        findings.push(Finding::failed(NAME, format!("Secret {name} isn't decrypted on this host."), advice));
    }
    if ledger.secrets.keys.iter().any(|key| !key.is_exported) {
        let found = "The key for secrets wasn't exported, so a backup of the ledger can't restore them.";
        findings.push(Finding::warning(
            NAME,
            found,
            "Run `holdfast secret export-key FILE`, and keep the file outside the cluster.",
        ));
    }
    if context.peers.tls().is_none() {
        let found = "Without TLS, anyone who reaches an agent can read the secrets.";
        findings.push(Finding::warning(
            NAME,
            found,
            "Give the cluster certificates; see reference/cluster.md.",
        ));
    }
    if findings.is_empty() {
        findings.push(Finding::ok(NAME, "This host has all secrets, and their key was exported."));
    }
    findings
}
