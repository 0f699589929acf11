//! The task that measures the host for gossip.

use super::{HostMetrics, HostMonitor, SENSE_EVERY, Worst};
use cluster_core::{membership::Sickness, text::catalogue::status};
use holdfast_node::LocalNode;
use holdfast_transport::tls::Tls;
use std::time::Duration;
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
};

/// A disk that takes longer for a few bytes counts as hanging.
const HANGS_AFTER: Duration = Duration::from_secs(5);

/// Starts the measurements, and returns their results.
pub fn start(
    tasks: &mut JoinSet<()>,
    local: &LocalNode,
    sampled: watch::Receiver<Worst>,
    tls: Option<Tls>,
) -> mpsc::Receiver<HostMetrics> {
    let (results, received) = mpsc::channel(1);

    tasks.spawn(measure(HostMonitor::new(local.identity.data_dir.clone(), sampled, tls), results));
    received
}

/// Measures this host at intervals, and passes the results on. A disk that hangs delays only the next
/// measurement, and is reported.
async fn measure(mut senses: HostMonitor, results: mpsc::Sender<HostMetrics>) {
    let mut last = HostMetrics::default();
    loop {
        tokio::time::sleep(SENSE_EVERY).await;
        let mut looking = tokio::task::spawn_blocking(move || {
            let sensed = senses.measure();
            (senses, sensed)
        });
        let looked = loop {
            match tokio::time::timeout(HANGS_AFTER, &mut looking).await {
                Ok(looked) => break looked,
                Err(_) => {
                    let why = status::DATA_DIR_HANGS.text();
                    let sick = Some(Sickness { why, stuck: true });
                    let hangs = HostMetrics { pressure: None, sick, ..last.clone() };
                    if results.send(hangs).await.is_err() {
                        return;
                    }
                }
            }
        };
        let Ok((kept, sensed)) = looked else { return };
        (senses, last) = (kept, sensed.clone());
        if results.send(sensed).await.is_err() {
            return;
        }
    }
}
