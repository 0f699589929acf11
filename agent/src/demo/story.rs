//! Follows the loss and the return of a host. Combines the events of the surviving agents, the received alerts and the
//! answers of the service, in the order in which they arrive.
//!
//! The module `demo` causes these events and waits for them.

use super::{
    receiver::{Delivered, Delivery},
    timeline::Timeline,
};
use cluster_core::time::span;
use holdfast_proto::v1::{Event, EventType};
use serde::Deserialize;
use std::collections::BTreeMap;

/// What the singleton answered to a request.
#[derive(Clone, Debug, Deserialize)]
pub struct Answer {
    pub node: String,
    pub generation: u64,
}

/// An observation.
pub enum Observation {
    /// An event that a survivor reported, from the ledger or about its own suspicions.
    Event(Box<Event>),
    Delivered {
        at_ms: u64,
        delivered: Delivered,
    },
    Answered {
        at_ms: u64,
        answer: Answer,
    },
}

#[derive(Clone, Debug)]
struct Serving {
    at_ms: u64,
    answer: Answer,
}

pub struct Story {
    pub timeline: Timeline,
    pub victim: String,
    pub lost_at_ms: u64,
    /// The number of hosts that can suspect the victim.
    survivors: usize,
    /// The hosts that suspected the victim, with the time of each one's first suspicion.
    suspected_by: BTreeMap<String, u64>,
    suspicion_shown: bool,
    /// Ledger events that were already processed. Every survivor reports all of them.
    seen: BTreeMap<(u64, i32, String), ()>,
    last_answer_ms: u64,
    served: Option<Serving>,
    pub declared: bool,
    pub safe: bool,
    /// The singleton's new generation.
    pub started: Option<u64>,
    pub serving: bool,
    pub back: bool,
    pub firing: u32,
    pub resolved: u32,
    /// The first observation that must not happen.
    pub wrong: Option<String>,
}

/// The maximum size of `seen`. A demo has a few dozen events.
const SEEN_MAX: usize = 10_000;

impl Story {
    #[must_use]
    pub fn new(timeline: Timeline, victim: String, survivors: usize) -> Self {
        Self {
            timeline,
            victim,
            lost_at_ms: u64::MAX,
            survivors,
            suspected_by: BTreeMap::new(),
            suspicion_shown: false,
            seen: BTreeMap::new(),
            last_answer_ms: 0,
            served: None,
            declared: false,
            safe: false,
            started: None,
            serving: false,
            back: false,
            firing: 0,
            resolved: 0,
            wrong: None,
        }
    }

    #[must_use]
    pub const fn moved(&self) -> bool {
        self.declared && self.safe && self.serving && self.firing > 0
    }

    #[must_use]
    pub const fn over(&self) -> bool {
        self.back && self.resolved > 0
    }

    /// The steps that haven't happened yet, for an error message.
    #[must_use]
    pub fn missing(&self) -> String {
        let all = [
            (self.declared, "declared"),
            (self.safe, "safe"),
            (self.started.is_some(), "started"),
            (self.serving, "serving"),
            (self.firing > 0, "alert_firing"),
            (self.back, "node_back"),
            (self.resolved > 0, "alert_resolved"),
        ];
        let missing: Vec<&str> =
            all.into_iter().filter_map(|(there, name)| (!there).then_some(name)).collect();
        missing.join(" ")
    }

    pub fn take(&mut self, observation: Observation) {
        match observation {
            Observation::Event(event) => self.handle_event(&event),
            Observation::Delivered { at_ms, delivered } => match delivered {
                Ok(delivery) => self.handle_delivery(at_ms, &delivery),
                Err(why) => self.record_problem(why),
            },
            Observation::Answered { at_ms, answer } => self.handle_answer(at_ms, answer),
        }
    }

    fn record_problem(&mut self, why: String) {
        self.wrong.get_or_insert(why);
    }

    fn handle_event(&mut self, event: &Event) {
        let at_ms = event.time.as_ref().map_or(0, millis);
        if at_ms < self.lost_at_ms {
            return;
        }
        let about_victim = event.subject == self.victim;
        if event.r#type() == EventType::NodeSuspected {
            if about_victim && let Some(observer) = event.fields.get("observer") {
                self.handle_suspicion(observer.clone(), at_ms);
            }
            return;
        }
        let key = (event.index, event.r#type, event.subject.clone());
        if self.seen.len() >= SEEN_MAX || self.seen.insert(key, ()).is_some() {
            return;
        }
        match event.r#type() {
            EventType::NodeDead if about_victim => {
                self.show_suspicion();
                self.declared = true;
                self.timeline.event(at_ms, "declared", &event.summary);
            }
            EventType::NodeDead => self.record_problem(format!("{}, although it has power", event.summary)),
            EventType::SafeToStart if about_victim => {
                self.safe = true;
                let details = format!("counter may start elsewhere: {}", event.summary);
                self.timeline.event(at_ms, "safe", &details);
            }
            EventType::InstanceStarted => self.handle_start(at_ms, event),
            EventType::NodeBack if about_victim => {
                self.back = true;
                let incarnation = event.fields.get("incarnation").map_or("unknown", String::as_str);
                let away = span(at_ms - self.lost_at_ms);
                let details = format!("{}, incarnation {incarnation}, away for {away}", self.victim);
                self.timeline.event(at_ms, "node_back", &details);
            }
            _ => {}
        }
    }

    fn handle_suspicion(&mut self, observer: String, at_ms: u64) {
        if !self.suspicion_shown {
            self.suspected_by.entry(observer).or_insert(at_ms);
            if self.suspected_by.len() >= self.survivors {
                self.show_suspicion();
            }
        }
    }

    /// Shows the suspicion once: when all survivors suspect the victim, or when it is declared dead. The time is that
    /// of the first suspicion.
    fn show_suspicion(&mut self) {
        if let Some(first) = self.suspected_by.values().min().filter(|_| !self.suspicion_shown) {
            let by: Vec<&str> = self.suspected_by.keys().map(String::as_str).collect();
            let details = format!("{} by {}", self.victim, by.join(" "));
            self.timeline.event(*first, "suspected", &details);
            self.suspicion_shown = true;
        }
    }

    fn handle_start(&mut self, at_ms: u64, event: &Event) {
        let index = event.fields.get("index").map_or("0", String::as_str);
        if event.subject != "counter" {
            self.timeline.event(at_ms, "started", &format!("replica {index} of {}", event.summary));
            return;
        }
        if self.started.is_none() {
            self.started = event.fields.get("generation").and_then(|g| g.parse().ok());
            // The ledger records a start a little later than the service answers.
            let served_ms = self.served.as_ref().map_or(at_ms, |served| served.at_ms);
            self.timeline.event(at_ms.min(served_ms), "started", &event.summary);
            self.show_serving();
        }
    }

    fn handle_answer(&mut self, at_ms: u64, answer: Answer) {
        if answer.node == self.victim {
            self.last_answer_ms = self.last_answer_ms.max(at_ms);
            if self.served.is_some() {
                self.record_problem(format!("counter answered from {} after it had moved", self.victim));
            }
        } else if self.served.is_none() {
            self.served = Some(Serving { at_ms, answer });
            self.show_serving();
        }
    }

    /// Shows that the service is available again, once it answers and the ledger has recorded its start.
    fn show_serving(&mut self) {
        if let (false, Some(generation), Some(served)) = (self.serving, self.started, self.served.clone()) {
            self.serving = true;
            if served.answer.generation != generation {
                let answered = served.answer.generation;
                self.record_problem(format!(
                    "counter answers as generation {answered}, the ledger started {generation}"
                ));
            }
            let details = format!(
                "counter on {}, {} after {} was lost; no answer for {}",
                served.answer.node,
                span(served.at_ms.saturating_sub(self.lost_at_ms)),
                self.victim,
                span(served.at_ms.saturating_sub(self.last_answer_ms)),
            );
            self.timeline.event(served.at_ms, "serving", &details);
        }
    }

    fn handle_delivery(&mut self, at_ms: u64, delivery: &Delivery) {
        let mine = delivery.alert == "NodeDead"
            && delivery.labels.get("node").is_some_and(|node| *node == self.victim);
        match delivery.status.as_str() {
            "firing" => {
                self.firing += u32::from(mine);
                let details = format!("{} {}", delivery.alert, delivery.summary);
                self.timeline.event(at_ms, "alert_firing", &details);
            }
            _ => {
                self.resolved += u32::from(mine);
                // The summary is still that of the firing alert.
                let subject = delivery.labels.get("node").or_else(|| delivery.labels.get("workload"));
                let details = format!("{} {}", delivery.alert, subject.map_or("", String::as_str));
                self.timeline.event(at_ms, "alert_resolved", &details);
            }
        }
    }
}

fn millis(time: &prost_types::Timestamp) -> u64 {
    let ms = time.seconds.saturating_mul(1_000).saturating_add(i64::from(time.nanos) / 1_000_000);
    u64::try_from(ms).unwrap_or_default()
}
