//! The tasks that measure the host for gossip.

use super::{DISKS_EVERY, Disks, Fullness, HostMetrics, HostMonitor, SENSE_EVERY};
use cluster_core::{membership::Sickness, text::catalogue::status};
use holdfast_node::LocalNode;
use holdfast_transport::tls::Tls;
use std::time::Duration;
use tokio::{sync::mpsc, task::JoinSet};

/// A disk that takes longer for a few bytes counts as hanging.
const HANGS_AFTER: Duration = Duration::from_secs(5);

/// Starts the measurements, and returns their results.
pub fn start(tasks: &mut JoinSet<()>, local: &LocalNode, tls: Option<Tls>) -> mpsc::Receiver<HostMetrics> {
    let (data_dir, fullness) = (&local.identity.data_dir, Fullness::default());
    let (results, received) = mpsc::channel(1);
    tasks.spawn(watch_disks(Disks::new(data_dir.clone(), fullness.clone())));
    tasks.spawn(measure(HostMonitor::new(data_dir.clone(), fullness, tls), results));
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

/// Measures how full the disks are, at intervals. A disk that never answers blocks only this task.
async fn watch_disks(mut disks: Disks) {
    loop {
        let looked = tokio::task::spawn_blocking(move || {
            disks.measure();
            disks
        });
        let Ok(kept) = looked.await else { return };
        disks = kept;
        tokio::time::sleep(DISKS_EVERY).await;
    }
}
