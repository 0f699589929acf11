//! Connections to the receivers of messages.

pub(super) mod host_name;
pub mod http;
pub mod proxy;
pub mod tcp;
