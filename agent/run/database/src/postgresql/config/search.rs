//! Finds the changes that keep a server from working, so that all others can be used.

use super::choice::Choice;
use std::collections::BTreeSet;

/// What is accepted or refused as a whole.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// A key and a certificate only work together.
    Tls,
    Setting(String),
    Logins,
    WorkloadLogins,
}

#[derive(Debug)]
pub struct Refusal {
    pub change: Change,
    /// For people: the change, where it was made, and the cause.
    pub text: String,
}

impl Change {
    pub fn of(name: &str) -> Self {
        if name.starts_with("ssl") { Self::Tls } else { Self::Setting(name.to_owned()) }
    }

    fn apply(&self, wanted: &Choice, to: &mut Choice) {
        if *self == Self::Logins {
            to.logins.clone_from(&wanted.logins);
            to.user_maps.clone_from(&wanted.user_maps);
        }
        if *self == Self::WorkloadLogins {
            to.workload_logins.clone_from(&wanted.workload_logins);
            to.allowed_networks.clone_from(&wanted.allowed_networks);
        }
        for (from, to) in [
            (&wanted.files, &mut to.files),
            (&wanted.workload, &mut to.workload),
            (&wanted.altered, &mut to.altered),
        ] {
            to.retain(|name, _| Self::of(name) != *self);
            to.extend(from.clone().into_iter().filter(|(name, _)| Self::of(name) == *self));
        }
    }

    fn describe(&self, before: &Choice, after: &Choice) -> String {
        let origin = if before.altered != after.altered {
            " of ALTER SYSTEM"
        } else if before.workload == after.workload {
            " in postgresql.conf"
        } else {
            ""
        };
        match self {
            Self::Tls => format!("the settings ssl*{origin} aren't used"),
            Self::Setting(name) => format!("the setting {name}{origin} isn't used"),
            Self::Logins => "the rules in pg_hba.conf and pg_ident.conf aren't used".to_owned(),
            Self::WorkloadLogins => "the rules in `logins` aren't used".to_owned(),
        }
    }
}

fn changes(good: &Choice, wanted: &Choice) -> Vec<Change> {
    let mut changes = BTreeSet::new();
    for (old, new) in
        [(&good.files, &wanted.files), (&good.workload, &wanted.workload), (&good.altered, &wanted.altered)]
    {
        let differing = old.keys().chain(new.keys()).filter(|name| old.get(*name) != new.get(*name));
        changes.extend(differing.map(|name| Change::of(name)));
    }
    if (&good.logins, &good.user_maps) != (&wanted.logins, &wanted.user_maps) {
        changes.insert(Change::Logins);
    }
    if (&good.workload_logins, &good.allowed_networks) != (&wanted.workload_logins, &wanted.allowed_networks)
    {
        changes.insert(Change::WorkloadLogins);
    }
    changes.into_iter().collect()
}

/// Returns `good` with as many of the changes in `wanted` as pass the check.
pub fn accept<E: ToString>(
    good: &Choice,
    wanted: &Choice,
    mut check: impl FnMut(&Choice) -> Result<(), E>,
) -> (Choice, Vec<Refusal>) {
    let mut accepted = Choice {
        is_adopted: wanted.is_adopted,
        adopted_logins: wanted.adopted_logins.clone(),
        ..good.clone()
    };
    let mut open = changes(good, wanted);
    loop {
        let refusals = bisect(&mut accepted, wanted, &open, &mut check);
        // A change may have failed only because it needs a later one.
        if refusals.len() == open.len() {
            return (accepted, refusals);
        }
        open = refusals.into_iter().map(|refusal| refusal.change).collect();
    }
}

fn bisect<E: ToString>(
    accepted: &mut Choice,
    wanted: &Choice,
    changes: &[Change],
    check: &mut impl FnMut(&Choice) -> Result<(), E>,
) -> Vec<Refusal> {
    if changes.is_empty() {
        return Vec::new();
    }
    let mut candidate = accepted.clone();
    changes.iter().for_each(|change| change.apply(wanted, &mut candidate));
    match (check(&candidate), changes) {
        (Ok(()), _) => {
            *accepted = candidate;
            Vec::new()
        }
        (Err(cause), [change]) => {
            let text = format!("{}: {}", change.describe(accepted, &candidate), cause.to_string());
            vec![Refusal { change: change.clone(), text }]
        }
        (Err(_), _) => {
            let halves = changes.chunks(changes.len().div_ceil(2));
            halves.flat_map(|half| bisect(accepted, wanted, half, check)).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choice(pairs: &[(&str, &str)]) -> Choice {
        let files = pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Choice { files, ..Choice::default() }
    }

    #[test]
    fn a_bad_change_keeps_its_last_value_and_the_others_are_used() {
        let good = choice(&[("b", "1"), ("gone", "1")]);
        let wanted =
            choice(&[("a", "needs z"), ("b", "bad"), ("ssl", "on"), ("ssl_key_file", "k"), ("z", "1")]);
        let check = |choice: &Choice| {
            let has = |name| choice.get(name).is_some();
            let works =
                choice.get("b") != Some("bad") && has("a") <= has("z") && has("ssl") == has("ssl_key_file");
            if works { Ok(()) } else { Err("no") }
        };
        let (accepted, refusals) = accept(&good, &wanted, check);
        assert_eq!(
            accepted,
            choice(&[("a", "needs z"), ("b", "1"), ("ssl", "on"), ("ssl_key_file", "k"), ("z", "1")])
        );
        let texts: Vec<_> = refusals.iter().map(|refusal| &refusal.text).collect();
        assert_eq!(texts, ["the setting b in postgresql.conf isn't used: no"]);
    }
}
