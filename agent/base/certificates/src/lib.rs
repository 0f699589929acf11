//! Holdfast's own authority, so that nobody has to make certificates by hand.
//!
//! `authority` signs certificates for nodes and for people, `holder` is what such a certificate says about them, and
//! `token` is the text with which a new node or a script proves that it may talk to the cluster. `credentials` are a
//! node's own files. Connections are in `holdfast_transport`; which certificates and tokens count is in the ledger.

pub mod authority;
pub mod credentials;
pub mod holder;
pub mod token;
