//! Reports on the host itself that it is cut off from the cluster, and when that is over.
//!
//! A host that is cut off can't report to the cluster, and the cluster doesn't know what happened on the host. So the
//! agent writes to a local file and runs a local command, and never uses the network. `Watch` decides when to report,
//! and `LastResort` reports. The instances themselves are stopped by their guards when the lease ends.

use cluster_core::{
    ledger::Ledger,
    text::Text,
    time::{Instant, WallTime},
};
use holdfast_notify::{
    channel::{exec, file},
    text::rfc3339,
};
use serde_json::json;
use std::{collections::BTreeSet, time::Duration};

/// A host without a known leader for this long is cut off, whether or not anything ran on it.
const ALONE_FOR: Duration = Duration::from_secs(30);
/// Everything that ends with the lease ends within this time, so that one report covers all of it.
const SETTLES_WITHIN: Duration = Duration::from_secs(2);
/// The host is connected again once a leader has been known for this long.
const BACK_FOR: Duration = Duration::from_secs(5);
/// The command is killed after this time.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Report {
    /// No leader has been known since then.
    CutOff(WallTime),
    /// A leader is known again. The host was cut off since then.
    Over(WallTime),
}

/// Decides when to report: once when the host is cut off, and once when it is connected again.
#[derive(Debug, Default)]
pub struct Watch {
    /// Since when no leader is known.
    alone: Option<(Instant, WallTime)>,
    /// Since when an instance is stopped because the lease ran out.
    stopped: Option<Instant>,
    /// Since when a leader is known again.
    back: Option<Instant>,
    /// Whether the current cut was reported.
    reported: bool,
}

impl Watch {
    /// `stopped`: an instance was stopped with the lease and doesn't run again yet.
    pub fn update(&mut self, now: Instant, wall: WallTime, leader: bool, stopped: bool) -> Option<Report> {
        self.stopped = if stopped { self.stopped.or(Some(now)) } else { None };
        if leader {
            return self.leader_known(now);
        }
        self.back = None;
        let (since, since_wall) = *self.alone.get_or_insert((now, wall));
        let settled = self.stopped.is_some_and(|at| now.since(at) >= SETTLES_WITHIN);
        if self.reported || !(settled || now.since(since) >= ALONE_FOR) {
            return None;
        }
        self.reported = true;
        Some(Report::CutOff(since_wall))
    }

    fn leader_known(&mut self, now: Instant) -> Option<Report> {
        if !self.reported {
            self.alone = None;
            return None;
        }
        let back = *self.back.get_or_insert(now);
        if now.since(back) < BACK_FOR {
            return None;
        }
        let (_, since) = self.alone?;
        *self = Self { stopped: self.stopped, ..Self::default() };
        Some(Report::Over(since))
    }
}

pub struct LastResort {
    config: holdfast_config::LastResort,
    node: String,
    cluster: String,
    watch: Watch,
}

impl LastResort {
    #[must_use]
    pub fn new(config: holdfast_config::LastResort, node: String, cluster: String) -> Self {
        Self { config, node, cluster, watch: Watch::default() }
    }

    /// A sentence for `status`, if this host needs a last resort and has none.
    #[must_use]
    pub fn note(&self, ledger: &Ledger) -> Option<Text> {
        holdfast_probes::last_resort::note(self.config.is_set(), &self.node, ledger)
    }

    /// `stopped`: the names of the instances that were stopped with the lease.
    pub fn update(&mut self, now: Instant, wall: WallTime, leader: bool, stopped: &BTreeSet<String>) {
        if let Some(report) = self.watch.update(now, wall, leader, !stopped.is_empty()) {
            let (text, body) = describe(report, wall, &self.node, &self.cluster, stopped);
            tracing::error!("{text}");
            // At most two tasks for each cut, and each ends by itself.
            tokio::spawn(send(self.config.clone(), body));
        }
    }
}

/// The report as a sentence and as a line of JSON.
fn describe(
    report: Report,
    wall: WallTime,
    node: &str,
    cluster: &str,
    stopped: &BTreeSet<String>,
) -> (String, String) {
    let (status, since, text) = match report {
        Report::CutOff(since) => {
            let names = stopped.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
            let names = if names.is_empty() { "nothing".to_owned() } else { names };
            let at = rfc3339(since);
            (
                "firing",
                since,
                format!("this host is cut off: it has known no leader since {at}; stopped: {names}"),
            )
        }
        Report::Over(since) => {
            let at = rfc3339(since);
            ("resolved", since, format!("this host knows a leader again; it had been cut off since {at}"))
        }
    };
    let body = json!({
        "alert": "CutOff", "status": status, "node": node, "cluster": cluster,
        "since": rfc3339(since), "at": rfc3339(wall), "stopped": stopped, "summary": text,
    });
    (text, body.to_string())
}

/// Writes the file first, because that takes no time.
async fn send(config: holdfast_config::LastResort, body: String) {
    if let Some(path) = config.file
        && let Err(refused) = file::append(path, body.clone()).await
    {
        tracing::error!("last_resort.file: {refused}");
    }
    if config.command.is_empty() {
        return;
    }
    match tokio::time::timeout(COMMAND_TIMEOUT, exec::run(&config.command, &[], &format!("{body}\n"))).await {
        Ok(Ok(_)) => {}
        Ok(Err(refused)) => tracing::error!("last_resort.command: {refused}"),
        Err(_) => tracing::error!("last_resort.command: killed, as it took {} s", COMMAND_TIMEOUT.as_secs()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WALL: u64 = 1_700_000_000_000;

    /// Runs a `Watch` through phases of `(from, to, leader, stopped)` in milliseconds, four checks a second. Returns
    /// each report with its time.
    fn run_phases(parts: &[(u64, u64, bool, bool)]) -> Vec<(u64, Report)> {
        let mut watch = Watch::default();
        let mut reports = Vec::new();
        for (from, to, leader, stopped) in parts {
            for ms in (*from..*to).step_by(250) {
                let wall = WallTime(WALL + ms);
                let report = watch.update(Instant::from_millis(ms), wall, *leader, *stopped);
                reports.extend(report.map(|report| (ms, report)));
            }
        }
        reports
    }

    fn at(ms: u64) -> WallTime {
        WallTime(WALL + ms)
    }

    #[test]
    fn an_election_is_not_reported() {
        assert_eq!(
            run_phases(&[
                (0, 5_000, true, false),
                (5_000, 34_750, false, false),
                (34_750, 99_000, true, false)
            ]),
            []
        );
    }

    #[test]
    fn stopped_instances_are_reported_together() {
        let said = run_phases(&[
            (0, 5_000, true, false),
            (5_000, 6_000, false, false),
            (6_000, 60_000, false, true),
            (60_000, 70_000, true, true),
            (70_000, 99_000, true, false),
        ]);
        assert_eq!(said, [(8_000, Report::CutOff(at(5_000))), (65_000, Report::Over(at(5_000)))]);
    }

    #[test]
    fn stopped_instances_are_not_reported_while_a_leader_is_known() {
        assert_eq!(run_phases(&[(0, 90_000, true, true)]), []);
    }

    #[test]
    fn a_host_without_instances_is_reported_after_30_seconds() {
        let said = run_phases(&[(0, 90_000, false, false)]);
        assert_eq!(said, [(30_000, Report::CutOff(at(0)))]);
    }

    #[test]
    fn a_leader_that_is_known_only_briefly_does_not_end_the_cut() {
        let said = run_phases(&[
            (0, 40_000, false, false),
            (40_000, 44_000, true, false),
            (44_000, 80_000, false, false),
            (80_000, 99_000, true, false),
            (99_000, 140_000, false, false),
        ]);
        let expected = [
            (30_000, Report::CutOff(at(0))),
            (85_000, Report::Over(at(0))),
            (129_000, Report::CutOff(at(99_000))),
        ];
        assert_eq!(said, expected);
    }

    #[test]
    fn the_report_names_the_times_and_what_stopped() {
        let stopped = BTreeSet::from(["counter".to_owned(), "web/1".to_owned()]);
        let (text, body) = describe(Report::CutOff(at(0)), at(8_000), "n2", "shop", &stopped);
        assert_eq!(
            text,
            "this host is cut off: it has known no leader since 2023-11-14T22:13:20.000Z; stopped: counter, web/1"
        );
        let body: serde_json::Value = serde_json::from_str(&body).unwrap();
        assert_eq!((&body["status"], &body["stopped"][1]), (&json!("firing"), &json!("web/1")));
        assert_eq!((&body["node"], &body["at"]), (&json!("n2"), &json!("2023-11-14T22:13:28.000Z")));
        let (text, _) = describe(Report::CutOff(at(0)), at(0), "n2", "shop", &BTreeSet::new());
        assert!(text.ends_with("stopped: nothing"), "{text}");
        let (text, body) = describe(Report::Over(at(0)), at(9_000), "n2", "shop", &BTreeSet::new());
        assert!(text.contains("knows a leader again") && body.contains("\"resolved\""));
    }

    #[tokio::test]
    async fn the_report_goes_to_the_file_and_to_the_command() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name).display().to_string();
        let (file, copy) = (path("said.jsonl"), path("copy"));
        let command = vec!["/bin/sh".to_owned(), "-c".to_owned(), format!("cat >> {copy}")];
        let config = holdfast_config::LastResort { command, file: Some(file.clone()) };
        send(config.clone(), "{\"a\":1}".to_owned()).await;
        send(config, "{\"a\":2}".to_owned()).await;
        for said in [file, copy] {
            assert_eq!(std::fs::read_to_string(said).unwrap(), "{\"a\":1}\n{\"a\":2}\n");
        }
    }
}
