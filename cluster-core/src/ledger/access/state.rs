//! Who may do what: the authorities that sign certificates, tokens, roles, and which certificates no longer count.
//!
//! Only public certificates are here, never a private key, and of a token only a hash.

use crate::{
    ids::NodeId,
    ledger::{is_default, shared::Shared},
    text::Text,
    time::WallTime,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// What a person or a program may do. Each role includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AccessRole {
    /// Reads everything but secrets.
    Viewer,
    /// Also acknowledges, silences, drains, restarts and moves.
    Operator,
    /// Also applies workloads and alerting, and changes the cluster.
    Admin,
}

impl AccessRole {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }

    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        [Self::Viewer, Self::Operator, Self::Admin].into_iter().find(|role| role.name() == name)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    /// Holdfast's own authorities, the newest last. Empty in clusters whose certificates another authority signs.
    #[serde(default)]
    pub authorities: Vec<Authority>,
    /// The nodes that have the private key of the newest authority.
    #[serde(default)]
    pub signers: BTreeSet<NodeId>,
    /// Certificates of another authority have only the rights that `grants` gives them. Otherwise they have all.
    #[serde(default)]
    pub enforced: bool,
    /// `enforced` is the default of a new cluster, and nobody has chosen roles yet. From feature level 6 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_default_roles: bool,
    /// What names in certificates of another authority may do.
    #[serde(default)]
    pub grants: BTreeMap<String, AccessRight>,
    /// By id.
    #[serde(default)]
    pub tokens: BTreeMap<String, Token>,
    /// Certificates of these nodes count only if they were issued later. `NUMBER_MAX` if the node was removed and has the
    /// authority's key, until it joins again with a token.
    #[serde(default)]
    pub revoked_nodes: BTreeMap<NodeId, WallTime>,
    /// The same for people and programs, by name.
    #[serde(default)]
    pub revoked_names: BTreeMap<String, WallTime>,
    /// The newest certificate of each person and program, by name.
    #[serde(default)]
    pub issued: BTreeMap<String, Issued>,
    /// The latest changes that people and programs asked for, newest last.
    #[serde(default, skip_serializing_if = "is_default")]
    pub audit: Shared<VecDeque<Shared<AuditRecord>>>,
}

/// An authority that signs certificates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    /// The hash of its certificate.
    pub id: String,
    /// PEM.
    pub certificate: String,
    /// The same name and key, signed by the authority before. A client that trusts only that one needs it.
    pub cross_signed: Option<String>,
    pub added_at: WallTime,
    /// When its certificates stop counting, once a newer authority has replaced it.
    pub ends_at: Option<WallTime>,
}

/// A certificate of a person or a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issued {
    pub role: AccessRole,
    pub at: WallTime,
    /// `None`: it is renewed.
    pub ends_at: Option<WallTime>,
}

/// What the holder of a token, or of a certificate of another authority, may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessRight {
    /// Join the cluster as a node.
    Join,
    /// Send requests with this role.
    Role(AccessRole),
}

impl AccessRight {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Join => "node",
            Self::Role(role) => role.name(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// For people to read. Also the name of its holder in the audit trail.
    pub name: String,
    pub right: AccessRight,
    /// SHA-256 of the secret part, in hexadecimal.
    pub hash: String,
    pub created_by: String,
    pub created_at: WallTime,
    pub expires_at: WallTime,
    /// How many nodes may join with it.
    pub uses: u32,
    /// The nodes that have joined with it. One that asks again needs no further use.
    #[serde(default)]
    pub used_by: BTreeSet<NodeId>,
}

impl Token {
    /// Whether it has neither expired nor been used up.
    #[must_use]
    pub fn is_usable(&self, now: WallTime) -> bool {
        let is_used_up = self.right == AccessRight::Join && self.used_by.len() as u64 >= u64::from(self.uses);
        now < self.expires_at && !is_used_up
    }
}

/// The person or program that asked for a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caller {
    pub role: AccessRole,
    /// The IP address, or the name of the node on whose host the client runs.
    pub address: String,
    /// The method of the API, such as `ApplyWorkloads`.
    pub method: String,
    /// The id of the token that was shown. Several tokens may have one name. Feature level 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
}

/// A change that somebody asked for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditRecord {
    /// The index of the entry.
    pub index: u64,
    pub time: WallTime,
    pub actor: String,
    pub caller: Caller,
    /// What was changed, such as the name of a workload, and how. Empty if the change has no event.
    pub subject: String,
    pub summary: Text,
    /// Why the ledger rejected it.
    pub rejected: Option<Text>,
    /// How many later records with the same actor, method and day are left out. Feature level 3.
    #[serde(default, skip_serializing_if = "is_default")]
    pub left_out: u64,
}

/// A change of [`Access`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessChange {
    /// A new authority signs from now on. The older ones count for `overlap_ms` longer.
    AuthorityAdded {
        id: String,
        certificate: String,
        cross_signed: Option<String>,
        overlap_ms: u64,
    },
    /// Whether a node has the private key of this authority.
    SignerChanged {
        node: NodeId,
        authority: String,
        has_key: bool,
    },
    TokenCreated {
        id: String,
        name: String,
        right: AccessRight,
        hash: String,
        lasts_ms: u64,
        uses: u32,
    },
    TokenDeleted {
        id: String,
    },
    /// A node joins with the token. Its certificate is signed only after that.
    TokenUsed {
        id: String,
        node: NodeId,
        name: String,
    },
    /// A certificate for a person or a program is about to be signed.
    CertificateIssued {
        name: String,
        role: AccessRole,
        lasts_ms: u64,
        renews: bool,
    },
    /// The certificates that a person or a program has until now don't count any more.
    CertificatesRevoked {
        name: String,
    },
    /// `None` takes the right away.
    RightGranted {
        name: String,
        right: Option<AccessRight>,
    },
    /// Ends the rights that certificates of another authority have without a grant.
    Enforced,
}
