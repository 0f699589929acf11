//! Reads the metrics that instances export themselves (`[workload.NAME.metrics]`), for users' rules.
//!
//! Only the series that rules select are kept. `holdfast_metrics::exposition::Page` says what their values are.

use crate::probe::http_client;
use cluster_core::{
    alerting::{
        measured,
        rule_check::{Absence, Absences},
        selector::Selector,
    },
    ids::InstanceId,
    limits::clip,
    text::{Text, catalogue::signs},
};
use holdfast_metrics::exposition::{BYTES_MAX, Format, History, Page, Selected, parse};
use holdfast_notify::network::http::root_cause;
use reqwest::Client;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

const EVERY: Duration = Duration::from_secs(10);
pub const ANSWERS_WITHIN: Duration = Duration::from_secs(5);

/// After so many failures in a row, people should know that their rules have no values.
const FAILURES: u32 = 3;

/// The newest values of an instance, or why its page can't be read. A selector without an entry has no value yet.
type Values = Result<BTreeMap<Selector, Result<f64, Absence>>, Text>;

#[derive(Clone, Debug, Default)]
pub struct Exported {
    values: Arc<Mutex<BTreeMap<InstanceId, Values>>>,
    wanted: watch::Sender<Vec<Selector>>,
}

impl Exported {
    /// Sets what rules need. If that has changed, all pages are read at once.
    pub fn set_wanted(&self, selectors: Vec<Selector>) {
        if *self.wanted.borrow() != selectors {
            self.wanted.send_replace(selectors);
        }
    }

    /// The value of an instance of `workload`, or why its page has none. `None` if neither is known now.
    #[must_use]
    pub fn value(
        &self,
        instance: InstanceId,
        workload: &str,
        selector: &Selector,
    ) -> Option<Result<f64, Absence>> {
        match self.lock().get(&instance)? {
            Ok(values) => values.get(selector).cloned(),
            Err(problem) => Some(Err(unreadable(workload, problem))),
        }
    }

    /// Why the metrics of an instance haven't been read for a while.
    #[must_use]
    pub fn problem(&self, instance: InstanceId) -> Option<Text> {
        self.lock().get(&instance)?.as_ref().err().cloned()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<InstanceId, Values>> {
        self.values.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, instance: InstanceId, values: Option<Values>) {
        match values {
            Some(values) => self.lock().insert(instance, values),
            None => self.lock().remove(&instance),
        };
    }
}

/// A page of metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub workload: String,
    pub url: String,
}

/// Has a task for each instance that exports metrics.
#[derive(Default)]
pub struct Scrapes {
    pub exported: Exported,
    running: BTreeMap<InstanceId, (Source, AbortOnDropHandle<()>)>,
}

impl Scrapes {
    #[must_use]
    pub fn new(exported: Exported) -> Self {
        Self { exported, running: BTreeMap::new() }
    }

    /// Reads the metrics of exactly these instances from now on.
    pub fn set(&mut self, wanted: BTreeMap<InstanceId, Source>) {
        let exported = &self.exported;
        self.running.retain(|instance, (source, _)| {
            let stays = wanted.get(instance) == Some(source);
            if !stays {
                exported.set(*instance, None);
            }
            stays
        });
        for (instance, source) in wanted {
            if !self.running.contains_key(&instance) {
                let task = tokio::spawn(follow(self.exported.clone(), instance, source.clone()));
                self.running.insert(instance, (source, AbortOnDropHandle::new(task)));
            }
        }
    }
}

async fn follow(exported: Exported, instance: InstanceId, source: Source) {
    let client = match http_client() {
        Ok(client) => client,
        Err(error) => return tracing::warn!(%error, "metrics of workloads can't be read"),
    };
    let (mut wanted, mut failures) = (exported.wanted.subscribe(), 0);
    let mut histories: BTreeMap<Selector, History> = BTreeMap::new();
    let mut first_read_at = None;
    loop {
        let selectors = wanted.borrow_and_update().clone();
        histories.retain(|selector, _| selectors.contains(selector));
        match scrape(&client, &source, selectors).await {
            Ok(found) => {
                let now = Instant::now();
                // A program that has just started may not have registered all its metrics.
                let has_started = now.duration_since(*first_read_at.get_or_insert(now)) >= EVERY;
                let values = found.into_iter().filter_map(|(selector, selected)| {
                    let value = match selected {
                        Ok(selected) => {
                            Ok(histories.entry(selector.clone()).or_default().add(now, selected)?)
                        }
                        Err(_) if !has_started => return None,
                        Err(absence) => {
                            histories.entry(selector.clone()).or_default().add_absence(now);
                            Err(absence)
                        }
                    };
                    Some((selector, value))
                });
                exported.set(instance, Some(Ok(values.collect())));
                failures = 0;
            }
            Err(error) => {
                failures += 1;
                if failures == 1 {
                    tracing::warn!(%instance, url = source.url, error = error.as_str(), "an instance doesn't export its metrics");
                }
                exported.set(instance, (failures >= FAILURES).then_some(Err(error)));
                // A change of the rules doesn't shorten the time that a program has to recover.
                tokio::time::sleep(EVERY).await;
                continue;
            }
        }
        let _changed = tokio::time::timeout(EVERY, wanted.changed()).await;
    }
}

/// Reads a page once, and returns what it lacks. Unless `has_started`, a page that can't be read lacks nothing.
pub async fn examine(workload: &str, url: &str, selectors: &[Selector], has_started: bool) -> Absences {
    let Ok(client) = http_client() else { return Absences::new() };
    let source = Source { workload: workload.to_owned(), url: url.to_owned() };
    let key = |selector: &Selector| (workload.to_owned(), measured::variable(selector));
    match scrape(&client, &source, selectors.to_vec()).await {
        Ok(found) => {
            found.into_iter().filter_map(|(selector, found)| Some((key(&selector), found.err()?))).collect()
        }
        Err(_) if !has_started => Absences::new(),
        Err(problem) => {
            selectors.iter().map(|selector| (key(selector), unreadable(workload, &problem))).collect()
        }
    }
}

fn unreadable(workload: &str, problem: &Text) -> Absence {
    Absence { reason: signs::METRICS_UNREADABLE.with(&[&workload, &problem]), is_near: true }
}

type Found = Vec<(Selector, Result<Selected, Absence>)>;

async fn scrape(client: &Client, source: &Source, selectors: Vec<Selector>) -> Result<Found, Text> {
    let get = async {
        let mut answer =
            client.get(&source.url).send().await.map_err(|error| root_cause(&error.without_url()))?;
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
    let workload = source.workload.clone();
    let select = move || {
        let families = parse(&page, format).map_err(|error| clip(&error.to_string(), 200))?;
        let page = Page::new(&workload, &families);
        let select = |selector: Selector| {
            let selected = page.select(&selector);
            (selector, selected)
        };
        Ok(selectors.into_iter().map(select).collect())
    };
    // A large page would keep the runtime busy.
    tokio::task::spawn_blocking(select).await.map_err(|error| error.to_string())?
}
