//! What strangers can send to the program, as functions of arbitrary bytes. None of them may panic, hang, or use time or
//! memory out of proportion to its input.
//!
//! `cargo test` runs them on examples and on seeded changes of these (`mutate`). The crate in `tests/fuzz` runs them
//! with `cargo fuzz`, beginning with the same examples.

mod cluster;
mod conditions;
mod entries;
mod files;
mod keeper;
pub mod mutate;
mod observed;
mod peers;
mod posted;
mod providers;
mod volume;

/// A function that takes what strangers send.
pub struct Target {
    pub name: &'static str,
    pub run: fn(&[u8]),
    /// Valid inputs, and parts of them.
    pub examples: fn() -> Vec<Vec<u8>>,
}

pub const TARGETS: &[Target] = &[
    keeper::DATAGRAM,
    peers::GOSSIP,
    peers::CALL,
    peers::RAFT,
    entries::ENTRIES,
    entries::LEDGER,
    posted::ALERTS,
    posted::LINK,
    files::AGENT,
    files::WORKLOADS,
    files::ALERTING,
    files::ALERTMANAGER,
    files::SCENARIO,
    conditions::CONDITION,
    conditions::MATCHERS,
    conditions::TEMPLATE,
    providers::ANSWER,
    providers::SMSC,
    observed::METRICS,
    observed::LOG,
    volume::FRAMES,
];

/// # Panics
/// There is no target of this name.
#[must_use]
pub fn target(name: &str) -> &'static Target {
    let found = TARGETS.iter().find(|target| target.name == name);
    found.unwrap_or_else(|| panic!("there is no target {name}"))
}

/// Splits an input into several messages. Two bytes before each have its length. The last one may be shorter.
fn messages(mut data: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = data.split_first_chunk::<2>()?;
        let (message, rest) = rest.split_at(rest.len().min(u16::from_le_bytes(*length).into()));
        data = rest;
        Some(message)
    })
}

/// The input that `messages` splits into these.
fn joined(messages: &[Vec<u8>]) -> Vec<u8> {
    let length = |message: &Vec<u8>| u16::try_from(message.len()).expect("examples are short").to_le_bytes();
    messages.iter().flat_map(|message| [&length(message)[..], message].concat()).collect()
}

/// Examples that are text.
fn texts(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}
