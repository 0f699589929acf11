//! The cluster's secrets on this host. The ledger has their ciphertexts, and `data_dir` the keys. The values exist only in
//! memory.

mod key_ring;
#[cfg(test)]
mod tests;
pub mod upkeep;
mod values;
mod vault;

pub use key_ring::{InvalidKeys, KeyRing};
pub use values::{Values, earlier_name};
pub use vault::Vault;
