//! Shows how far the catch-up of this copy has come. The ledger gets only steps of ten percent.

use crate::control::IoReport;
use cluster_core::volume::role::Stream;
use holdfast_common::transfer::{Kind, Transfer};

#[derive(Default)]
pub struct CatchUpProgress(Option<Transfer>);

impl CatchUpProgress {
    pub fn follow(&mut self, service: &str, report: Option<&IoReport>) {
        let Some(report) = report.filter(|report| matches!(report.stream, Stream::CatchingUp { .. })) else {
            self.0 = None;
            return;
        };
        let position = report.catch_up_bytes;
        // After a reconnect, the catch-up begins again.
        self.0.take_if(|transfer| position < transfer.done.get());
        let begin = || Transfer::begin(service, Kind::CatchUp, position, report.capacity_bytes);
        self.0.get_or_insert_with(begin).done.set(position);
    }
}
