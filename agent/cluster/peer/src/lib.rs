//! Messages between agents, and their connections. Converts between wire types and the types of `cluster-core`.
//!
//! `calls` has the requests that an agent sends, and `server` receives them. This crate knows nothing of the state of
//! the node.

pub mod address_test;
pub mod calls;

pub mod connections;
pub mod convert;
pub mod describe;
pub mod dial;
pub mod disaster_recovery;
pub mod discover;
pub mod drills;
pub mod enrolment;
pub mod findings;
pub mod following;
pub mod gossip;
pub mod images;
pub mod metadata;
pub mod process;
pub mod raft;
pub mod raft_message;
pub mod read_index;
pub mod recording;
pub mod refused;
pub mod seeds;
pub mod sender;
pub mod server;
pub mod setups;
pub mod sources;
pub mod status;
pub mod streams;
