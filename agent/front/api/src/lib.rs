//! The public gRPC API, `holdfast.v1`. Clients may send a request to any agent, which forwards it to the leader if
//! needed.

mod access;
#[cfg(test)]
mod access_tests;
pub mod alert;
pub mod backend;
mod cluster;
mod diagnostics;
pub mod errors;
mod failure;
mod health;
mod lazy;
mod ledger;
mod logs;
mod raft;
mod request;
mod secret;
pub mod testing;
#[cfg(test)]
mod tests;
pub mod view;
pub mod web;
pub mod workload;

pub use request::read::Answers;

use backend::Backend;
use cluster::status_server::StatusServer;
use holdfast_common::limits::MESSAGE_BYTES;
use holdfast_proto::v1::{
    access_service_server::AccessServiceServer, alert_service_server::AlertServiceServer,
    cluster_service_server::ClusterServiceServer, diagnostics_service_server::DiagnosticsServiceServer,
    failure_service_server::FailureServiceServer, ledger_service_server::LedgerServiceServer,
    raft_service_server::RaftServiceServer, secret_service_server::SecretServiceServer,
    workload_service_server::WorkloadServiceServer,
};
use lazy::Lazy;
use request::leader::Api;
use std::sync::Arc;
use tonic::service::Routes;
use tonic_health::pb::health_server::HealthServer;
use tonic_reflection::server::Builder as Reflection;

/// Routes of the public services, health checks and reflection. The caller adds the service between agents.
#[must_use]
pub fn routes(backend: &Arc<Backend>) -> Routes {
    let api = Api { backend: Arc::clone(backend) };
    macro_rules! bounded {
        ($server:ident, $service:expr) => {
            $server::new($service)
                .max_decoding_message_size(MESSAGE_BYTES)
                .max_encoding_message_size(MESSAGE_BYTES)
        };
    }
    let cluster = cluster::ClusterApi(api.clone());
    let cluster = StatusServer { others: bounded!(ClusterServiceServer, cluster.clone()), cluster };
    let v1 = || reflection().build_v1().expect("the built-in descriptors are valid");
    let v1alpha = || reflection().build_v1alpha().expect("the built-in descriptors are valid");
    Routes::default()
        .add_service(cluster)
        .add_service(bounded!(WorkloadServiceServer, workload::WorkloadApi(api.clone())))
        .add_service(bounded!(FailureServiceServer, failure::Failures(api.clone())))
        .add_service(bounded!(AlertServiceServer, alert::Alerts(api.clone())))
        .add_service(bounded!(DiagnosticsServiceServer, diagnostics::Diagnostics(api.clone())))
        .add_service(bounded!(LedgerServiceServer, ledger::LedgerApi(api.clone())))
        .add_service(bounded!(AccessServiceServer, access::AccessApi(api.clone())))
        .add_service(bounded!(SecretServiceServer, secret::SecretApi(api.clone())))
        .add_service(bounded!(RaftServiceServer, raft::RaftApi(api)))
        .add_service(bounded!(HealthServer, health::HealthService(Arc::clone(backend))))
        .add_service(Lazy::new(v1))
        .add_service(Lazy::new(v1alpha))
}

fn reflection() -> Reflection<'static> {
    Reflection::configure()
        .register_encoded_file_descriptor_set(holdfast_proto::DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}
