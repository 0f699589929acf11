//! The metrics of exports: what was sent, waits and is lost.

use holdfast_export::Reason;
use holdfast_export_feed::Exports;
use prometheus_client::{
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::Registry,
};

type Labels = Vec<(&'static str, String)>;

pub fn describe(registry: &mut Registry, exports: &Exports) {
    let [sent, lost, lost_bytes] = [(); 3].map(|()| Family::<Labels, Counter>::default());
    let [records, bytes, failing, success] = [(); 4].map(|()| Family::<Labels, Gauge>::default());
    let mut is_empty = true;
    for (sending, numbers) in exports.numbers() {
        is_empty = false;
        let labels = vec![("export", sending.export.name.clone()), ("part", sending.part.name().to_owned())];
        sent.get_or_create(&labels).inc_by(numbers.sent);
        for reason in Reason::ALL {
            let mut labels = labels.clone();
            labels.push(("reason", reason.name().to_owned()));
            lost.get_or_create(&labels).inc_by(numbers.lost.get(&reason).copied().unwrap_or(0));
        }
        let waiting = i64::try_from(numbers.waiting).unwrap_or(i64::MAX);
        match sending.part {
            holdfast_export_feed::Part::Cluster => records.get_or_create(&labels).set(waiting),
            holdfast_export_feed::Part::Output => {
                lost_bytes.get_or_create(&labels).inc_by(numbers.lost_bytes);
                bytes.get_or_create(&labels).set(waiting)
            }
        };
        failing.get_or_create(&labels).set(numbers.trouble.is_some().into());
        if let Some(at) = numbers.last_success {
            success.get_or_create(&labels).set(i64::try_from(at.0 / 1_000).unwrap_or(i64::MAX));
        }
    }
    if is_empty {
        return;
    }
    registry.register("export_records_sent", "Records that were sent", sent);
    registry.register("export_records_lost", "Records that were never sent, by reason", lost);
    let help = "Output that was overwritten before it was sent, in bytes";
    registry.register("export_lost_bytes", help, lost_bytes);
    let help = "Events, failures and alerts that wait to be sent; 0 on agents that don't lead";
    registry.register("export_waiting_records", help, records);
    registry.register("export_waiting_bytes", "Output that waits to be sent, in bytes", bytes);
    registry.register("export_failing", "1 while nothing can be sent", failing);
    let help = "When records were last sent, in seconds since 1970";
    registry.register("export_last_success_timestamp_seconds", help, success);
}
