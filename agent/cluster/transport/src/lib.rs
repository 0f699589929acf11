//! Connections of agents and clients: TLS, gRPC channels, and the server with its limits.
//!
//! The messages on them are in `holdfast_peer`, and those of the command line in `holdfast_cli::client`.

pub mod acceptor;
pub mod admission;
pub mod certificate;
pub mod client;
pub mod connect_error;
pub mod connector;
mod echo;
pub mod first_request;
pub mod gate;
pub mod local_user;
pub mod offload;
pub mod origin;
pub mod path_mtu;
pub mod path_watch;
pub mod reachability;
pub mod recheck;
pub mod resolve;
pub mod second_addresses;
pub mod server;
pub mod socket;
pub mod tcp;
pub mod tls;
pub mod unread;
