//! Secrets. The ledger has their ciphertexts, and knows which nodes hold each key. It never has a key.

mod apply;
mod containers;
mod probation;
mod rotation;
pub(super) mod state;
mod suspension;
mod users;
