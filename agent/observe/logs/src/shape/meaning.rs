//! What an English word says about the outcome that a message reports.

use std::collections::HashMap;
use std::sync::LazyLock;

/// The longest word of the lists, in bytes.
const MAX_WORD: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Meaning {
    /// Nothing is known: it may be a name.
    Unknown,
    /// It ends like a verb or an adverb, as few names do.
    Inflected,
    /// A state or an action that has an opposite, such as `opened`.
    State,
    /// It says that something went wrong.
    Failure,
}

const FAILURES: &str = "abnormal abnormally abort aborted aborting bad blocked broken cannot corrupt corrupted couldn \
    crash crashed critical dead degraded denied down err errors expired fatal fault faulty forbidden illegal incomplete \
    incorrect insufficient invalid killed lost mismatch missing nok not offline overflow panic refused rejected timed \
    timedout timeout unable unauthorized unavailable unhealthy unreachable unsuccessful unsuccessfully wrong";

const STATES: &str = "accepted acquire acquired active added allowed attached begin busy canceled cancelled close \
    closed closing committed complete completed connected created deferred deleted delivered detached disable disabled \
    disconnected done enable enabled end ended enter exit finished granted healthy idle inactive locked mounted \
    normally off ok online open opened opening passed paused ready received release released removed reset restarted \
    resumed running sent skipped start started starting stop stopped stopping succeeded success successful \
    successfully suspended unlocked unmounted up valid";

const CHINESE_FAILURES: [&str; 5] = ["失败", "错误", "异常", "超时", "拒绝"];

static WORDS: LazyLock<HashMap<&[u8], Meaning>> = LazyLock::new(|| {
    let of = |words: &'static str, meaning| words.split(' ').map(move |word| (word.as_bytes(), meaning));
    of(FAILURES, Meaning::Failure).chain(of(STATES, Meaning::State)).collect()
});

impl Meaning {
    pub fn of(word: &str) -> Meaning {
        if !word.is_ascii() {
            let is_failure = CHINESE_FAILURES.iter().any(|failure| word.contains(failure));
            return if is_failure { Meaning::Failure } else { Meaning::Unknown };
        }
        // The end of a long word tells most: `java.io.IOException`, `STATUS_FAILED`.
        let end = &word.as_bytes()[word.len().saturating_sub(MAX_WORD)..];
        let mut lower = [0; MAX_WORD];
        let lower = &mut lower[..end.len()];
        lower.copy_from_slice(end);
        lower.make_ascii_lowercase();
        let ends = |ends: &[&str]| ends.iter().any(|end| lower.ends_with(end.as_bytes()));
        if ends(&["fail", "fails", "failed", "failing", "failure", "failures", "error", "exception"]) {
            return Meaning::Failure;
        }
        let is_inflected = lower.len() > 5 && ends(&["ed", "ing", "ly", "ful", "able"]);
        WORDS.get(&*lower).copied().unwrap_or(if is_inflected {
            Meaning::Inflected
        } else {
            Meaning::Unknown
        })
    }
}
