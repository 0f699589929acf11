//! Tracks the recipients of a message: which of them still need an attempt, and the combined result of all.
//!
//! The ledger keeps this between attempts (`Message::recipients`).

use super::SendError;
use cluster_core::text::{Text, catalogue::delivery};
use std::collections::BTreeMap;

/// The maximum number of recipients that an error names.
const NAMED_MAX: usize = 10;

/// The recipients, as written in the channel's settings, that need no further attempt. The value is empty if a
/// recipient accepted the message, otherwise it is the reason of the permanent refusal.
pub type SettledRecipients = BTreeMap<String, String>;

/// The recipients in `all` that this attempt is for.
#[must_use]
pub fn remaining(all: &[String], settled: &SettledRecipients) -> Vec<String> {
    all.iter().filter(|to| !settled.contains_key(*to)).cloned().collect()
}

/// Combines the `outcomes` of this attempt with the recipients that were settled before. `what` names the recipients in
/// the plural, such as "numbers".
///
/// # Errors
/// A recipient hasn't accepted the message. The error is temporary while one of them may accept it later.
pub fn combine_outcomes(
    what: &str,
    all: &[String],
    before: &SettledRecipients,
    outcomes: Vec<(String, Result<(), SendError>)>,
) -> Result<String, SendError> {
    if let Some(same) = refused_alike(&outcomes).filter(|_| before.is_empty()) {
        return Err(same);
    }
    let accepted_now = outcomes.iter().any(|(_, outcome)| outcome.is_ok());
    let (mut settled, mut waiting) = (before.clone(), Vec::new());
    for (to, outcome) in outcomes {
        match outcome {
            Ok(()) => drop(settled.insert(to, String::new())),
            Err(refused) if refused.retry => waiting.push((to, refused)),
            Err(refused) => drop(settled.insert(to, refused.reason.into())),
        }
    }
    let accepted = all.iter().filter(|to| settled.get(*to).is_some_and(String::is_empty)).count();
    let permanent = settled.iter().filter(|(to, why)| !why.is_empty() && all.contains(*to));
    let refusals: Vec<(&String, &str)> = waiting
        .iter()
        .map(|(to, refused)| (to, refused.reason.as_str()))
        .chain(permanent.map(|(to, why)| (to, why.as_str())))
        .collect();
    let summary = delivery::ACCEPTED.with(&[&accepted, &all.len(), &Text::word(what)]);
    if refusals.is_empty() {
        return Ok(summary.into());
    }
    let mut named: Vec<String> =
        refusals.iter().take(NAMED_MAX).map(|(to, why)| format!("{to}: {why}")).collect();
    if refusals.len() > NAMED_MAX {
        named.push(format!("and {} more", refusals.len() - NAMED_MAX));
    }
    // If the provider accepted one recipient, its wait doesn't apply to the whole channel.
    let after = waiting.iter().filter_map(|(_, refused)| refused.after).max().filter(|_| !accepted_now);
    Err(SendError {
        reason: delivery::NOT_ACCEPTED.with(&[&summary, &named.join("; ")]),
        retry: !waiting.is_empty(),
        after,
        heard: accepted > 0,
        settled,
    })
}

/// The common error if several recipients were refused for the same reason. It is the channel's, so it is reported
/// once.
fn refused_alike(outcomes: &[(String, Result<(), SendError>)]) -> Option<SendError> {
    let [(_, Err(first)), rest @ ..] = outcomes else { return None };
    let alike = |outcome: &Result<(), SendError>| outcome.as_ref().is_err_and(|other| other == first);
    (!rest.is_empty() && rest.iter().all(|(_, outcome)| alike(outcome))).then(|| first.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn names(count: usize) -> Vec<String> {
        (0..count).map(|i| format!("+{i}")).collect()
    }

    fn of(before: &SettledRecipients, outcomes: Vec<Result<(), SendError>>) -> Result<String, SendError> {
        let all = names(before.len() + outcomes.len());
        let outcomes = remaining(&all, before).into_iter().zip(outcomes).collect();
        combine_outcomes("numbers", &all, before, outcomes)
    }

    fn busy(why: &str) -> Result<(), SendError> {
        Err(SendError::wait(why, Duration::from_secs(9)))
    }

    fn gone() -> Result<(), SendError> {
        Err(SendError::permanent("no such number"))
    }

    #[test]
    fn only_temporary_refusals_are_retried() {
        let nothing = SettledRecipients::new();
        assert_eq!(of(&nothing, vec![Ok(()), Ok(())]).unwrap(), "2 of 2 numbers accepted");
        let some = of(&nothing, vec![Ok(()), busy("busy"), gone()]).unwrap_err();
        assert_eq!(some.reason, "1 of 3 numbers accepted; not +1: busy; +2: no such number");
        assert!(some.retry && some.heard && some.after.is_none(), "{some:?}");
        assert_eq!(remaining(&names(3), &some.settled), ["+1"]);

        let all = names(3);
        let last =
            combine_outcomes("numbers", &all, &some.settled, vec![("+1".to_owned(), Ok(()))]).unwrap_err();
        assert_eq!(last.reason, "2 of 3 numbers accepted; not +2: no such number");
        assert!(!last.retry && last.heard, "{last:?}");
    }

    #[test]
    fn provider_s_wait_applies_if_nobody_accepts() {
        let nobody = of(&SettledRecipients::new(), vec![busy("busy"), gone()]).unwrap_err();
        assert!(nobody.retry && !nobody.heard && nobody.after == Some(Duration::from_secs(9)), "{nobody:?}");
        assert!(!of(&SettledRecipients::new(), vec![gone()]).unwrap_err().retry);
        let alike =
            of(&SettledRecipients::new(), vec![busy("a wrong key"), busy("a wrong key")]).unwrap_err();
        assert_eq!(alike.reason, "a wrong key");
        let many =
            of(&SettledRecipients::new(), (0..30).map(|i| busy(&i.to_string())).collect()).unwrap_err();
        assert!(many.reason.ends_with("and 20 more"), "{many}");
    }
}
