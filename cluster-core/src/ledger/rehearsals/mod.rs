//! Rehearsals in the ledger: whose turn it is, and what each host has found. `crate::rehearsal` has their other rules.

mod apply;
pub mod state;
