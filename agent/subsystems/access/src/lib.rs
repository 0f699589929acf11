//! Access control: checks every request, and keeps this node's certificate and the authority's key current.
//!
//! `methods` says what each request needs. `gate` finds out the sender and decides, and `sweep` closes connections
//! whose certificates have ended. `first_certificate` loads or gets this node's
//! certificate, and `upkeep` renews it. `signer` signs certificates on nodes that have the authority's key. The ledger
//! holds authorities, tokens, roles and revocations.

pub mod audit;
pub mod credential;
pub mod database_certificates;
pub mod enrolment;
pub mod gate;
pub mod local;
pub mod local_socket;
pub mod methods;
pub mod notes;
pub mod redaction;
mod refusals;
pub mod secret_files;

pub mod first_certificate;
pub mod signer;
pub mod sweep;
mod upkeep;
pub mod validity;

pub use refusals::Refusals;

use cluster_core::{ledger::AccessRole, text::Text};
use enrolment::Enrolment;
use gate::AccessGate;
use holdfast_config::AgentConfig;
use holdfast_config::LocalAccess;
use holdfast_node::LocalNode;
use holdfast_transport::tls::Tls;
use local::LocalRules;
use notes::Findings;
use signer::Signer;
use std::sync::Arc;
use tokio::{sync::watch, task::JoinSet};
use upkeep::Upkeep;

/// What the other parts of the agent need of access control.
pub struct AccessControl {
    pub gate: Arc<AccessGate>,
    pub enrolment: Arc<Enrolment>,
    pub findings: Findings,
    pub database_certificates: watch::Receiver<database_certificates::Certificates>,
    /// A sentence while this node's certificate can't be renewed.
    pub certificate_trouble: watch::Receiver<Option<Text>>,
}

/// Starts to keep the certificate current, if it is of Holdfast's own authority. `local_users` is the role of this host's
/// users that are neither root nor in the group.
pub fn start(
    tasks: &mut JoinSet<()>,
    local: &LocalNode,
    config: &AgentConfig,
    tls: Option<&Tls>,
    signer: &Arc<Signer>,
) -> AccessControl {
    let enrolment = Arc::new(Enrolment { local: local.clone(), signer: signer.clone() });
    let (trouble, certificate_trouble) = watch::channel(None);
    if let Some(tls) = tls.filter(|tls| tls.is_managed()) {
        let upkeep = Upkeep {
            local: local.clone(),
            config: config.clone(),
            tls: tls.clone(),
            signer: signer.clone(),
            enrolment: enrolment.clone(),
            trouble,
        };
        tasks.spawn(upkeep.run());
    }
    let (certificates, database_certificates) = watch::channel(database_certificates::Certificates::new());
    tasks.spawn(database_certificates::Keeper { enrolment: enrolment.clone(), certificates }.run());
    let is_open = config.insecure && tls.is_none();
    let local_users = if is_open { LocalAccess::Role(AccessRole::Admin) } else { config.local_access };
    let gate = Arc::new(AccessGate {
        node: local.identity.node,
        name: local.identity.name.clone(),
        ledger: local.ledger.clone(),
        live: local.live.clone(),
        local: Arc::new(LocalRules::new(local_users)),
        is_open,
        refusals: Arc::default(),
    });
    let findings = Findings { has_foreign_tls: tls.is_some_and(|tls| !tls.is_managed()) };
    AccessControl { gate, enrolment, findings, database_certificates, certificate_trouble }
}
