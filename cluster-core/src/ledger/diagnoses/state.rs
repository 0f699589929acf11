//! Why something failed, as `diagnosis` finds it out and the ledger keeps it.

use crate::{
    ledger::is_default,
    limits::{self, LAST_LINES_MAX, SENTENCE_BYTES, STORY_MAX},
    text::Text,
    time::WallTime,
};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Cause {
    #[default]
    Unknown,
    /// The host vanished: power, kernel, hardware or its only cable.
    HostLost,
    /// The host ran on, but the others couldn't reach it.
    Partitioned,
    AgentCrashed,
    OutOfMemory,
    DiskFull,
    DiskFailing,
    DiskSlow,
    HardwareFailing,
    CpuStarved,
    /// A limit was reached: of open files, threads or connections.
    Overloaded,
    NetworkLossy,
    WorkloadCrashed,
    WorkloadHung,
    BadConfiguration,
    DependencyDown,
    ClockJump,
    /// An operator, or the shutdown of the host, ended it.
    Planned,
}

impl Cause {
    pub const ALL: [Self; 18] = [
        Self::Unknown,
        Self::HostLost,
        Self::Partitioned,
        Self::AgentCrashed,
        Self::OutOfMemory,
        Self::DiskFull,
        Self::DiskFailing,
        Self::DiskSlow,
        Self::HardwareFailing,
        Self::CpuStarved,
        Self::Overloaded,
        Self::NetworkLossy,
        Self::WorkloadCrashed,
        Self::WorkloadHung,
        Self::BadConfiguration,
        Self::DependencyDown,
        Self::ClockJump,
        Self::Planned,
    ];

    /// As the API, filters and labels write it.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::HostLost => "host_lost",
            Self::Partitioned => "partitioned",
            Self::AgentCrashed => "agent_crashed",
            Self::OutOfMemory => "out_of_memory",
            Self::DiskFull => "disk_full",
            Self::DiskFailing => "disk_failing",
            Self::DiskSlow => "disk_slow",
            Self::HardwareFailing => "hardware_failing",
            Self::CpuStarved => "cpu_starved",
            Self::Overloaded => "overloaded",
            Self::NetworkLossy => "network_lossy",
            Self::WorkloadCrashed => "workload_crashed",
            Self::WorkloadHung => "workload_hung",
            Self::BadConfiguration => "bad_configuration",
            Self::DependencyDown => "dependency_down",
            Self::ClockJump => "clock_jump",
            Self::Planned => "planned",
        }
    }

    #[must_use]
    pub fn of_word(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|cause| cause.word() == word)
    }
}

/// What the output of an instance says about its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clue {
    pub cause: Cause,
    /// How sure the rule is that found it, in percent.
    pub confidence: u8,
    /// Such as "no space is left on the disk".
    pub summary: Text,
    /// What it needs and can't reach, as its output names it: HOST:PORT or a name.
    #[serde(default, skip_serializing_if = "is_default")]
    pub target: Option<String>,
}

/// The end of an instance's output, and what it says.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastWords {
    #[serde(default, skip_serializing_if = "is_default")]
    pub clue: Option<Clue>,
    /// Oldest first. Secrets are masked.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lines: Vec<Text>,
}

impl LastWords {
    /// The last line that can say why the program ended. Runtimes write stack traces and the like after it.
    #[must_use]
    pub fn telling_line(&self) -> Option<&Text> {
        let follows = |line: &&Text| {
            let text = line.trim();
            let is_call = text.ends_with(')') && !text.contains(' ');
            let is_address = text.split_once(": 0x").is_some_and(|(number, _)| number.parse::<u32>().is_ok());
            let begins = ["at ", "Node.js v", "exit status ", "goroutine ", "... ", "note: run with "];
            line.starts_with([' ', '\t'])
                || text.len() < 2
                || is_call
                || is_address
                || begins.iter().any(|begin| text.starts_with(begin))
        };
        self.lines.iter().rev().find(|line| !follows(line)).or(self.lines.last())
    }

    pub(in crate::ledger) fn clipped(&self) -> Self {
        let clip = |text: &Text| text.clipped(SENTENCE_BYTES / 4);
        let skipped = self.lines.len().saturating_sub(LAST_LINES_MAX);
        let clue = self.clue.as_ref().map(|clue| Clue {
            summary: clip(&clue.summary),
            target: clue.target.as_ref().map(|target| limits::clip(target, SENTENCE_BYTES / 4)),
            ..clue.clone()
        });
        Self { clue, lines: self.lines.iter().skip(skipped).map(clip).collect() }
    }
}

/// Something that happened before or during a failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    pub at: WallTime,
    pub text: Text,
}

/// The cause of a failure, as far as the evidence shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Diagnosis {
    pub cause: Cause,
    /// In percent. 0 if the cause isn't known.
    pub confidence: u8,
    /// What happened, as the rest of a sentence that begins with the subject's name: "ran out of memory: …".
    #[serde(serialize_with = "crate::text::with_ids")]
    pub summary: Text,
    /// What a person can do.
    #[serde(serialize_with = "crate::text::with_ids")]
    pub recommended: Text,
    /// How the node was before the first change. Empty if that isn't known.
    #[serde(default, skip_serializing_if = "is_default")]
    pub normal: Text,
    /// What changed before the failure, oldest first.
    #[serde(default, skip_serializing_if = "is_default")]
    pub story: Vec<Moment>,
    /// Other causes that the evidence allows, with their confidence, the likeliest first.
    #[serde(default, skip_serializing_if = "is_default")]
    pub others: Vec<(Cause, u8)>,
}

impl Diagnosis {
    /// From this confidence on, a cause counts as established: recovery may act on it.
    pub const CONFIDENT: u8 = 80;

    #[must_use]
    pub const fn is_confident(&self) -> bool {
        self.confidence >= Self::CONFIDENT
    }

    /// Unlike `==`, this compares the ids of the texts, too.
    pub(super) fn is_identical(&self, other: &Self) -> bool {
        self == other
            && self.summary.encoded() == other.summary.encoded()
            && self.recommended.encoded() == other.recommended.encoded()
    }

    pub(in crate::ledger) fn clipped(&self) -> Self {
        let clip = |text: &Text| text.clipped(SENTENCE_BYTES / 2);
        let moment = |moment: &Moment| Moment { at: moment.at, text: clip(&moment.text) };
        Self {
            cause: self.cause,
            confidence: self.confidence.min(100),
            summary: self.summary.clipped(SENTENCE_BYTES / 2),
            recommended: self.recommended.clipped(SENTENCE_BYTES / 2),
            normal: clip(&self.normal),
            // The last moments tell most.
            story: self.story.iter().skip(self.story.len().saturating_sub(STORY_MAX)).map(moment).collect(),
            others: self.others.iter().take(Cause::ALL.len()).copied().collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cause_has_a_word_of_its_own() {
        for cause in Cause::ALL {
            assert_eq!(Cause::of_word(cause.word()), Some(cause));
        }
        assert_eq!(Cause::of_word("nonsense"), None);
    }

    #[test]
    fn stack_traces_and_versions_do_not_say_why_a_program_ended() {
        for (lines, says) in [
            (&["TypeError: id is undefined", "    at f (/srv/a.js:3:1)", "", "Node.js v20.20.2"][..], 0),
            (&["starting", "java.lang.IllegalStateException: closed", "at Leak.main(Leak.java:2)"], 1),
            (
                &[
                    "panic: index out of range",
                    "goroutine 1 [running]:",
                    "main.main()",
                    "\t/a.go:3",
                    "exit status 2",
                ],
                0,
            ),
            (&["FATAL heap limit", "18: 0xbb835e _start [/usr/bin/node]"], 0),
            (&["  File \"a.py\", line 3", "KeyError: 'total'"], 1),
            (&["\tonly a frame"], 0),
        ] {
            let words = LastWords { clue: None, lines: lines.iter().map(|line| (*line).into()).collect() };
            assert_eq!(words.telling_line(), Some(&lines[says].into()));
        }
    }
}
