//! The results of a scenario: a row for each run, its problems, and the median and maximum of the times.

use super::{LabError, options::ScenarioOptions};
use std::{cell::Cell, time::Duration};

thread_local! {
    /// How many runs with problems this thread has reported.
    static FAILED_RUNS: Cell<usize> = const { Cell::new(0) };
}

/// How many runs with problems the calling thread has reported so far. A lab keeps its files if the number grows.
pub(super) fn failed_runs() -> usize {
    FAILED_RUNS.get()
}

#[derive(Debug, Default)]
pub struct Report {
    pub scenario: &'static str,
    pub ask: ScenarioOptions,
    pub runs: Vec<Run>,
    notes: Vec<String>,
}

/// One run: its description, its times, and its problems.
#[derive(Debug, Default)]
pub struct Run {
    pub label: String,
    pub took: Vec<(&'static str, Option<Duration>)>,
    /// Broken promises.
    pub problems: Vec<String>,
    exceeded_time_limits: Vec<String>,
}

impl Run {
    #[must_use]
    pub fn new(label: impl Into<String>) -> Self {
        Self { label: label.into(), ..Self::default() }
    }

    pub fn took(&mut self, what: &'static str, time: Option<Duration>) {
        self.took.push((what, time));
    }

    /// Checks a promise: notes a problem unless `holds`.
    pub fn check(&mut self, holds: bool, problem: impl FnOnce() -> String) {
        if !holds {
            self.problems.push(problem());
        }
    }

    /// Like `check`, for a condition that says only how fast something was. Nothing else may be retried after a stall
    /// of the machine.
    pub fn check_time_limit(&mut self, holds: bool, problem: impl FnOnce() -> String) {
        if !holds {
            self.exceeded_time_limits.push(problem());
        }
    }

    fn all_problems(&self) -> impl Iterator<Item = &String> {
        self.problems.iter().chain(&self.exceeded_time_limits)
    }
}

impl Report {
    #[must_use]
    pub fn new(scenario: &'static str, ask: ScenarioOptions) -> Self {
        Self { scenario, ask, ..Self::default() }
    }

    /// Adds a figure that isn't a time of a run. It is printed now and again at the end.
    pub fn note(&mut self, text: String) {
        println!("{:<14}      {text}", self.scenario);
        self.notes.push(text);
    }

    /// Adds a run and prints it at once, so that the progress of long scenarios is visible.
    pub fn add(&mut self, run: Run) {
        let times: Vec<String> =
            run.took.iter().map(|(what, time)| format!("{what} {:>6}", ms(*time))).collect();
        println!("{:<14} {:>3}  {:<28} {}", self.scenario, self.runs.len() + 1, run.label, times.join("  "));
        for problem in run.all_problems() {
            println!("{:<14}      PROBLEM: {problem}", "");
        }
        if run.all_problems().next().is_some() {
            FAILED_RUNS.set(failed_runs() + 1);
        }
        self.runs.push(run);
    }

    /// Adds the error that ended the scenario.
    pub fn add_error(&mut self, error: &LabError) {
        let mut run = Run::new("the scenario itself");
        run.problems.push(error.to_string());
        self.add(run);
    }

    /// Broken promises and exceeded time limits.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        let of = |run: &Run| run.all_problems().map(|p| format!("{}: {p}", run.label)).collect::<Vec<_>>();
        self.runs.iter().flat_map(of).collect()
    }

    /// Whether anything failed that isn't marked as a time limit.
    #[must_use]
    pub fn broke_promise(&self) -> bool {
        self.runs.iter().any(|run| !run.problems.is_empty())
    }

    /// The median and the maximum of each time, over all runs that have it.
    #[must_use]
    pub fn summary(&self) -> String {
        let mut columns: Vec<&'static str> = Vec::new();
        for (what, _) in self.runs.iter().flat_map(|r| &r.took) {
            if !columns.contains(what) {
                columns.push(what);
            }
        }
        let of = |column: &str| {
            let mut times: Vec<Duration> = self
                .runs
                .iter()
                .flat_map(|r| &r.took)
                .filter(|t| t.0 == column)
                .filter_map(|t| t.1)
                .collect();
            times.sort();
            let median = times.get(times.len() / 2).copied();
            format!("{column}: median {} max {}", ms(median), ms(times.last().copied()))
        };
        let times: Vec<String> = columns.iter().map(|c| of(c)).collect();
        let mut summary =
            format!("{}: {} runs, {} problems", self.scenario, self.runs.len(), self.problems().len());
        if !times.is_empty() {
            summary += &format!("; ms: {}", times.join("; "));
        }
        self.notes.iter().for_each(|note| summary += &format!("\n  {note}"));
        summary
    }
}

fn ms(time: Option<Duration>) -> String {
    time.map_or_else(|| "-".to_owned(), |t| t.as_millis().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_leaves_out_missing_times() {
        let mut report = Report::new("lost-host", ScenarioOptions::default());
        for time in [Some(30), None, Some(10), Some(20)] {
            let mut run = Run::new("cut");
            run.took("gap", time.map(Duration::from_millis));
            run.check(time.is_some(), || "no gap".into());
            report.add(run);
        }
        assert_eq!(report.summary(), "lost-host: 4 runs, 1 problems; ms: gap: median 20 max 30");
    }
}
