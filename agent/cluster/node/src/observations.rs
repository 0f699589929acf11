//! Collects what the parts of this agent notice about workloads, for the host's report to the ledger.

use cluster_core::{
    ledger::{Concern, HostObservation},
    limits::{OBSERVATIONS_MAX, SENTENCE_BYTES},
    text::Text,
};
use std::collections::BTreeMap;
use tokio::sync::watch;

/// The most texts for one workload and concern.
const TEXTS_MAX: usize = 4;

type Texts = BTreeMap<(Concern, String), Vec<Text>>;
type Report = BTreeMap<String, Vec<HostObservation>>;

/// Clones share their content.
#[derive(Clone, Default)]
pub struct Observations(watch::Sender<Texts>);

impl Observations {
    /// Replaces what was said before. No texts mean that the host has looked, and has found nothing.
    pub fn set(&self, workload: &str, concern: Concern, texts: Vec<Text>) {
        let texts: Vec<Text> =
            texts.into_iter().take(TEXTS_MAX).map(|text| text.clipped(SENTENCE_BYTES)).collect();
        self.0
            .send_if_modified(|all| all.insert((concern, workload.to_owned()), texts.clone()) != Some(texts));
    }

    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<Texts> {
        self.0.subscribe()
    }

    /// Forgets the workloads that no longer exist. What an earlier agent has `reported` stays until this one has looked.
    pub fn report(&self, reported: &Report, exists: impl Fn(&str) -> bool) -> Report {
        let mut current = Texts::new();
        for (workload, observations) in reported.iter().filter(|(workload, _)| exists(workload)) {
            for HostObservation { concern, text } in observations {
                current.entry((*concern, workload.clone())).or_default().push(text.clone());
            }
        }
        self.0.send_if_modified(|all| {
            all.retain(|(_, workload), _| exists(workload));
            for (key, texts) in all.iter() {
                if texts.is_empty() {
                    current.remove(key);
                } else {
                    current.insert(key.clone(), texts.clone());
                }
            }
            false
        });
        let each = current.iter().flat_map(|(key, texts)| texts.iter().map(move |text| (key, text)));
        let mut report = Report::new();
        for ((concern, workload), text) in each.take(OBSERVATIONS_MAX) {
            report
                .entry(workload.clone())
                .or_default()
                .push(HostObservation { concern: *concern, text: text.clone() });
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_agent_keeps_an_observation_until_it_has_looked_itself() {
        let earlier = Observations::default();
        earlier.set("web", Concern::Difference, vec!["a file differs".into()]);
        let reported = earlier.report(&Report::new(), |_| true);
        assert_eq!(reported["web"].len(), 1);

        let later = Observations::default();
        later.set("web", Concern::ChangedFile, Vec::new());
        assert_eq!(later.report(&reported, |_| true), reported);
        assert!(later.report(&reported, |_| false).is_empty());
        later.set("web", Concern::Difference, Vec::new());
        assert!(later.report(&reported, |_| true).is_empty());
    }

    #[test]
    fn the_most_serious_observations_are_within_the_limit() {
        let observations = Observations::default();
        for number in 0..OBSERVATIONS_MAX {
            observations.set(&format!("app{number}"), Concern::Difference, vec!["a file differs".into()]);
        }
        observations.set("wiki", Concern::UnreplicatedWrites, vec!["it writes elsewhere".into()]);
        let report = observations.report(&Report::new(), |_| true);
        assert_eq!(report.len(), OBSERVATIONS_MAX);
        assert!(report.contains_key("wiki"));
    }
}
