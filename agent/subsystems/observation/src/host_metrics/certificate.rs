//! When the certificate of this agent ends, if that is soon.

use super::{HostMetrics, Sensor};
use holdfast_common::clock;
use holdfast_transport::tls::Tls;

/// `None` if the agent has no TLS.
impl Sensor for Option<Tls> {
    fn measure(&mut self, metrics: &mut HostMetrics) {
        metrics.vitals.certificate_ends = self.as_ref().and_then(|tls| tls.validity().near(clock::wall()));
    }
}
