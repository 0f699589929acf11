//! All decisions of Holdfast, as pure state machines: without sockets, files, threads, clocks, randomness or wire
//! types.
//!
//! Each state machine has one entry point, `step(now, event, …)`. Time and randomness are arguments, and required
//! actions are returned as data. The agent and the simulator run the same state machines.

pub mod address;
pub mod alerting;
pub mod any_error;
pub mod availability;
mod calendar;
mod checksum;
pub mod cron;
pub mod cut_detector;
pub mod database;
pub mod diagnosis;
pub mod driver;
pub mod fencing;
pub mod founding;
pub mod group;
pub mod health;
pub mod host;
pub mod ids;
pub mod instance;
pub mod leader_monitor;
pub mod leadership;
pub mod lease;
pub mod ledger;
pub mod limits;
pub mod lineage;
pub mod membership;
pub mod metrics;
pub mod nearest;
pub mod needed_nodes;
pub mod profile_change;
pub mod protection;
pub mod recovery;
pub mod rehearsal;
pub mod serving;
pub mod shutdown_turn;
pub mod signers;
pub mod text;
pub mod time;
pub mod time_source;
pub mod timing;
pub mod volume;
pub mod voters;
pub mod weakness;
