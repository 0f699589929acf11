//! Signs: what a node finds out about itself that may explain a failure.

use crate::{ledger::Cause, text::Text, time::WallTime};
use core::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignKind {
    /// Something is wrong. While it lasts, the leader alerts people.
    Trouble,
    /// A measurement that is unusual for this node. It may have a good reason.
    Unusual,
    /// Only of interest if something fails.
    Note,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sign {
    pub kind: SignKind,
    /// When it began, by the cluster's time.
    pub at: WallTime,
    /// When it ended. `None` while it lasts.
    pub until: Option<WallTime>,
    /// What it points to.
    pub cause: Cause,
    /// How sure that is if the node fails while the sign lasts, in percent.
    pub weight: u8,
    /// What it is about: a disk, a network interface, a process, or an instance as `WORKLOAD/INDEX`.
    pub subject: String,
    /// A clause, such as "the kernel killed postgres".
    pub text: Text,
}

/// A short event still counts as a cause this long after its end.
const ECHOES: Duration = Duration::from_secs(60);
/// What has lasted for longer than this before a failure is hardly its cause.
const FRESH: Duration = Duration::from_mins(15);
/// Signs are found up to this long after they began, and clocks differ a little.
const LATE: Duration = Duration::from_secs(3);

/// More than the time between two parts of a recording.
const FRAMES_APART: Duration = Duration::from_secs(10);
/// A sign of less weight isn't worth an alert.
const CLEAR: u8 = 70;

fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl Sign {
    /// Whether it is the same finding, perhaps reported at another time.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        (self.at, self.cause, &self.subject) == (other.at, other.cause, &other.subject)
    }

    /// Whether people should know of it although nothing has failed: it lasts, or is an event of the last minute, which
    /// nodes report for that long.
    #[must_use]
    pub fn is_present_trouble(&self) -> bool {
        let is_clear = self.cause == Cause::Unknown || self.weight >= CLEAR;
        self.kind == SignKind::Trouble && is_clear && self.until.is_none_or(|until| until == self.at)
    }

    /// Whether it lasted when something failed at `failed_at`, or had ended shortly before.
    #[must_use]
    pub fn precedes(&self, failed_at: WallTime) -> bool {
        let begun = self.at.0 <= failed_at.0.saturating_add(ms(LATE));
        begun && self.until.is_none_or(|until| until.0.saturating_add(ms(ECHOES)) >= failed_at.0)
    }

    /// How sure it makes its cause, for something that failed at `failed_at`. What went well for a long time with this
    /// sign probably failed for another reason.
    #[must_use]
    pub fn weight_at(&self, failed_at: WallTime) -> u8 {
        if failed_at.since_ms(self.at) > ms(FRESH) { self.weight / 2 } else { self.weight }
    }
}

/// The last minutes of a node, as it reported them itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recording {
    /// A clause about its usual load, from the time before the first sign. Empty if that isn't known.
    pub normal: Text,
    /// Oldest first.
    pub signs: Vec<Sign>,
    /// When the newest part of it was recorded.
    pub through: WallTime,
}

impl Recording {
    /// Whether it shows how the node was when it was last seen. Some peers only have older parts.
    #[must_use]
    pub fn reaches(&self, last_seen: WallTime) -> bool {
        last_seen.since_ms(self.through) < ms(FRAMES_APART)
    }
}
