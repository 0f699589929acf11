//! Keeps the page of `/metrics` for a short time, so that concurrent requests share it.
//!
//! A page stands for 20 times as long as it took to create, so that pages need at most a twentieth of a processor,
//! however many clients ask. In a small cluster that is a few milliseconds.

use super::{MetricsScope, Recoveries, classic, render};
use axum::body::Bytes;
use holdfast_api::backend::Backend;
use holdfast_common::limits::METRICS_AGE_MAX;
use std::{
    sync::{Arc, Weak},
    time::Instant,
};
use tokio::sync::Mutex;

/// See above.
const STANDS_FOR: u32 = 20;

struct Page {
    open_metrics: Bytes,
    classic: Bytes,
}

/// The current page of each scope. It is dropped when it no longer stands.
#[derive(Default)]
pub struct MetricsPages {
    recoveries: Arc<Recoveries>,
    cluster: Arc<Mutex<Weak<Page>>>,
    agent: Arc<Mutex<Weak<Page>>>,
}

impl MetricsPages {
    /// The page in OpenMetrics or in Prometheus's text format. The error is a sentence.
    pub async fn get(
        &self,
        backend: &Arc<Backend>,
        scope: MetricsScope,
        open_metrics: bool,
    ) -> Result<Bytes, String> {
        let current = match scope {
            MetricsScope::Cluster => &self.cluster,
            MetricsScope::Agent => &self.agent,
        };
        // Requests that arrive while the page is created wait here.
        let mut current = Arc::clone(current).lock_owned().await;
        let page = match current.upgrade() {
            Some(page) => page,
            None => {
                let (backend, recoveries) = (Arc::clone(backend), Arc::clone(&self.recoveries));
                // Completed even if the client gives up, because others may wait.
                let creating = tokio::task::spawn_blocking(move || {
                    let began = Instant::now();
                    let page = create(&backend, &recoveries, scope)?;
                    *current = Arc::downgrade(&page);
                    Ok((page, (began.elapsed() * STANDS_FOR).min(METRICS_AGE_MAX)))
                });
                let (page, stands) = creating.await.map_err(|panic| panic.to_string()).flatten()?;
                let kept = Arc::clone(&page);
                tokio::spawn(async move {
                    tokio::time::sleep(stands).await;
                    drop(kept);
                });
                page
            }
        };
        Ok(if open_metrics { page.open_metrics.clone() } else { page.classic.clone() })
    }
}

fn create(backend: &Backend, recoveries: &Recoveries, scope: MetricsScope) -> Result<Arc<Page>, String> {
    let page = render(backend, recoveries, scope).map_err(|error| error.to_string())?;
    Ok(Arc::new(Page { classic: classic(&page).into(), open_metrics: page.into() }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_api::testing::Agents as _;
    use holdfast_node::testing::{SharedLedger, TestCluster};

    #[tokio::test]
    async fn clients_that_ask_at_once_share_a_page_and_later_ones_get_a_new_one() {
        let stage = TestCluster::healthy();
        let agent = SharedLedger::of(&stage).agent(1, stage.live.clone());
        let pages = MetricsPages::default();
        let get = || pages.get(&agent.backend, MetricsScope::Cluster, true);
        // Held like a page that takes long, so that all of them ask before it is there.
        let creating = pages.cluster.lock().await;
        let asked = futures::future::join_all((0..60).map(|_| get()));
        let (asked, ()) = tokio::join!(asked, async {
            tokio::task::yield_now().await;
            drop(creating);
        });
        let first = asked[0].clone().unwrap();
        let shared = asked.iter().filter(|page| page.as_ref().unwrap().as_ptr() == first.as_ptr()).count();
        assert!(shared > 30, "{shared}");
        while pages.cluster.lock().await.strong_count() > 0 {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
        assert_ne!(get().await.unwrap().as_ptr(), first.as_ptr());
    }
}
