//! The manual agrees with the code: its links, its examples, and its reference of commands and keys.

#![allow(clippy::unwrap_used, reason = "a test that can't go on fails")]

mod commands;
mod examples;
mod keys;
mod links;
mod pages;

/// A new user should be able to read all guides in two hours.
const WORDS_OF_GUIDES_MAX: usize = 25_000;

#[test]
fn the_guides_are_short() {
    let guides = pages::all().into_iter().filter(|page| page.name.starts_with("docs/guide/"));
    let words: usize = guides.map(|page| page.text.split_whitespace().count()).sum();
    assert!((1..=WORDS_OF_GUIDES_MAX).contains(&words), "{words} words; move corner cases to the reference");
}
