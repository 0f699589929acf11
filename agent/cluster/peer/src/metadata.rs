//! The metadata keys by which an agent names the client of a request that it forwards.

/// The client's name and role.
pub const ACTOR_METADATA: &str = "holdfast-actor";
pub const ROLE_METADATA: &str = "holdfast-role";
/// The client's address.
pub const ADDRESS_METADATA: &str = "holdfast-address";
/// Whether a certificate proves the client's name and role.
pub const CERTIFIED_METADATA: &str = "holdfast-certified";
/// The id of the token that the client has shown.
pub const TOKEN_METADATA: &str = "holdfast-token-id";
