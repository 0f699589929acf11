//! Who may do what: checks every request, and keeps this node's certificate and the authority's key current.
//!
//! `methods` says what each request needs. `gate` finds out the sender and decides, and `sweep` closes connections
//! whose certificates have ended. `start` loads or gets this node's
//! certificate, and `upkeep` renews it. `signer` signs certificates on nodes that have the authority's key. The ledger
//! holds authorities, tokens, roles and revocations.

pub mod audit;
pub mod credential;
pub mod enrolment;
pub mod gate;
pub mod local;
pub mod local_socket;
pub mod methods;
pub mod notes;
mod refusals;
pub mod secret_files;
pub mod sender;
pub mod signer;
pub mod start;
pub mod sweep;
pub mod upkeep;
pub mod validity;

pub use refusals::Refusals;

/// Metadata keys of forwarded requests: the client's address, and whether a certificate proves its name and role.
pub const ADDRESS_METADATA: &str = "holdfast-address";
pub const CERTIFIED_METADATA: &str = "holdfast-certified";
/// The same for the id of the token that the client has shown.
pub const TOKEN_METADATA: &str = "holdfast-token-id";
