//! The agent: the event loop, and what feeds it and carries out its decisions. `run` puts it together with the crates
//! below.
//!
//! The modules are listed from the bottom. Each imports only those before it, which the test `layers` checks.

pub mod telemetry;

pub mod start_pause;

mod error;

mod input;

mod base;

mod cluster;

mod stop;

mod context;

mod instances;

mod leader;

mod peer_calls;

mod event_loop;

pub mod run;

pub mod join;

pub mod demo;
