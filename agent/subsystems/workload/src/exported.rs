//! Reads the metrics that instances export themselves (`[workload.NAME.metrics]`), for users' rules.
//!
//! Rules see one number for each metric: the sum of its series. Of a counter it is the growth per second.

use crate::probe::http_client;
use cluster_core::{ids::InstanceId, limits::clip};
use holdfast_metrics::exposition::{BYTES_MAX, Family, Format, Kind, Sample, parse};
use holdfast_notify::http::root_cause;
use reqwest::Client;
use std::{
    collections::{BTreeMap, HashMap},
    hash::{DefaultHasher, Hash as _, Hasher as _},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};
use tokio_util::task::AbortOnDropHandle;

const EVERY: Duration = Duration::from_secs(10);
const ANSWERS_WITHIN: Duration = Duration::from_secs(5);
/// The most metrics that are kept of an instance.
const METRICS_MAX: usize = 2_000;

/// After so many failures in a row, people should know that their rules have no values.
const FAILURES: u32 = 3;

/// The newest values of an instance, or why there are none.
type Page = Result<BTreeMap<String, f64>, String>;

#[derive(Clone, Debug, Default)]
pub struct Exported(Arc<Mutex<BTreeMap<InstanceId, Page>>>);

impl Exported {
    #[must_use]
    pub fn value(&self, instance: InstanceId, name: &str) -> Option<f64> {
        self.lock().get(&instance)?.as_ref().ok()?.get(name).copied()
    }

    /// Why the metrics of an instance haven't been read for a while.
    #[must_use]
    pub fn problem(&self, instance: InstanceId) -> Option<String> {
        self.lock().get(&instance)?.as_ref().err().cloned()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<InstanceId, Page>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, instance: InstanceId, page: Option<Page>) {
        match page {
            Some(page) => self.lock().insert(instance, page),
            None => self.lock().remove(&instance),
        };
    }
}

/// Has a task for each instance that exports metrics.
#[derive(Default)]
pub struct Scrapes {
    pub exported: Exported,
    running: BTreeMap<InstanceId, (String, AbortOnDropHandle<()>)>,
}

impl Scrapes {
    #[must_use]
    pub fn new(exported: Exported) -> Self {
        Self { exported, running: BTreeMap::new() }
    }

    /// Reads the metrics of exactly these instances from now on, each from its URL.
    pub fn set(&mut self, wanted: BTreeMap<InstanceId, String>) {
        let exported = &self.exported;
        self.running.retain(|instance, (url, _)| {
            let stays = wanted.get(instance) == Some(url);
            if !stays {
                exported.set(*instance, None);
            }
            stays
        });
        for (instance, url) in wanted {
            if !self.running.contains_key(&instance) {
                let task = tokio::spawn(follow(self.exported.clone(), instance, url.clone()));
                self.running.insert(instance, (url, AbortOnDropHandle::new(task)));
            }
        }
    }
}

async fn follow(exported: Exported, instance: InstanceId, url: String) {
    let client = match http_client() {
        Ok(client) => client,
        Err(error) => return tracing::warn!(error, "metrics of workloads can't be read"),
    };
    let (mut before, mut failures) = (None, 0);
    loop {
        match scrape(&client, &url).await {
            Ok(metrics) => {
                let now = Instant::now();
                exported.set(instance, Some(Ok(values(&metrics, before.as_ref(), now))));
                (before, failures) = (Some((now, metrics)), 0);
            }
            Err(error) => {
                failures += 1;
                if failures == 1 {
                    tracing::warn!(%instance, url, error, "an instance doesn't export its metrics");
                }
                exported.set(instance, (failures >= FAILURES).then_some(Err(error)));
            }
        }
        tokio::time::sleep(EVERY).await;
    }
}

/// The series of each metric.
type Metrics = BTreeMap<String, Metric>;

#[derive(Debug)]
struct Metric {
    /// It only grows, so that its growth is what counts.
    counts: bool,
    /// By a hash of their labels.
    series: HashMap<u64, f64>,
}

async fn scrape(client: &Client, url: &str) -> Result<Metrics, String> {
    let get = async {
        let mut answer = client.get(url).send().await.map_err(|error| root_cause(&error.without_url()))?;
        if !answer.status().is_success() {
            return Err(answer.status().to_string());
        }
        let kind =
            answer.headers().get("content-type").and_then(|kind| kind.to_str().ok()).unwrap_or_default();
        let format = Format::of_content_type(kind);
        let mut page = Vec::new();
        while let Some(chunk) = answer.chunk().await.map_err(|error| root_cause(&error.without_url()))? {
            if page.len() + chunk.len() > BYTES_MAX {
                return Err(format!("the page has more than {} MiB", BYTES_MAX >> 20));
            }
            page.extend_from_slice(&chunk);
        }
        Ok((page, format))
    };
    let late = |_| Err("no answer in time".to_owned());
    let (page, format) = tokio::time::timeout(ANSWERS_WITHIN, get).await.unwrap_or_else(late)?;
    let families = parse(&page, format).map_err(|error| clip(&error.to_string(), 200))?;
    Ok(metrics(&families))
}

fn metrics(families: &[Family<'_>]) -> Metrics {
    let mut metrics = Metrics::new();
    for family in families {
        let counts = matches!(family.kind, Kind::Counter | Kind::Histogram | Kind::Summary);
        for sample in &family.samples {
            let name = sample.name.as_ref();
            if name.ends_with("_bucket") || !sample.value.is_finite() {
                continue;
            }
            if !metrics.contains_key(name) && metrics.len() >= METRICS_MAX {
                return metrics;
            }
            let metric =
                metrics.entry(name.to_owned()).or_insert_with(|| Metric { counts, series: HashMap::new() });
            // A series that is on the page twice counts once.
            metric.series.insert(key(sample), sample.value);
        }
    }
    metrics
}

fn key(sample: &Sample<'_>) -> u64 {
    let mut labels: Vec<_> = sample.labels.iter().collect();
    labels.sort_unstable();
    let mut hasher = DefaultHasher::new();
    labels.hash(&mut hasher);
    hasher.finish()
}

impl Metric {
    /// The growth per second of the series that were there before, too. A new one may have counted for long.
    fn growth(&self, before: &Self, within: Duration) -> Option<f64> {
        let known = self.series.iter().filter_map(|(key, value)| Some((*value, *before.series.get(key)?)));
        // After a restart a counter begins with 0 again.
        let grown = known.map(|(value, before)| if value < before { value } else { value - before });
        let grown = grown.reduce(|sum, grown| sum + grown)?;
        Some(grown / within.as_secs_f64().max(0.001))
    }
}

fn values(metrics: &Metrics, before: Option<&(Instant, Metrics)>, now: Instant) -> BTreeMap<String, f64> {
    let value = |(name, metric): (&String, &Metric)| {
        let value = match metric.counts {
            false => metric.series.values().sum(),
            true => {
                let (then, before) = before?;
                metric.growth(before.get(name)?, now.duration_since(*then))?
            }
        };
        Some((name.clone(), value))
    };
    metrics.iter().filter_map(value).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(series: &str) -> Metrics {
        let text = format!(
            "# TYPE requests_total counter\n{series}# TYPE queue gauge\nqueue{{name=\"a\"}} 3\nqueue{{name=\"b\"}} 4\n\
             queue{{name=\"b\"}} 4\n"
        );
        metrics(&parse(text.as_bytes(), Format::Prometheus).unwrap())
    }

    #[test]
    fn a_gauge_is_summed_and_a_counter_is_the_growth_of_its_series() {
        let begun = Instant::now();
        let series = |counts: &[(&str, f64)]| -> Metrics {
            let line = |(code, count): &(&str, f64)| format!("requests_total{{code=\"{code}\"}} {count}\n");
            page(&counts.iter().map(line).collect::<String>())
        };
        let before = || series(&[("200", 100.0), ("500", 2.0)]);
        assert_eq!(values(&before(), None, begun), BTreeMap::from([("queue".to_owned(), 7.0)]));
        let expect = |now: &[(&str, f64)], growth: Option<f64>| {
            let later = begun + Duration::from_secs(10);
            let found = values(&series(now), Some(&(begun, before())), later);
            assert_eq!(found.get("requests_total").copied(), growth, "{now:?}");
        };
        expect(&[("200", 150.0), ("500", 2.0)], Some(5.0));
        expect(&[("200", 150.0), ("500", 2.0), ("404", 5_000_000.0)], Some(5.0));
        expect(&[("500", 12.0)], Some(1.0));
        expect(&[("200", 1.0), ("500", 2.0)], Some(0.1));
        expect(&[("302", 7.0)], None);
    }
}
