//! Reads the alerting configuration in a request.

use crate::errors::invalid;
use cluster_core::ledger::AlertingConfig;
use holdfast_config::alerting::message;
use holdfast_notify::sender;
use holdfast_proto::v1;
use tonic::Status;

/// The configuration as the ledger stores it: each channel has the traits of its type.
///
/// # Errors
///
/// The configuration is invalid. The message says which part, and why.
pub fn from_wire(request: v1::ApplyAlertingRequest) -> Result<AlertingConfig, Status> {
    let mut config = message::from_wire(request).map_err(|part| invalid(part.reason, part.message))?;
    config.channels.values_mut().for_each(sender::add_traits);
    Ok(config)
}
