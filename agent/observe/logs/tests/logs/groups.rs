//! Small logs in the style of common programs, with their expected groups (model-labelled).
//!
//! In a file of `groups/`, an empty line separates the messages of one statement from those of the next.

#![allow(clippy::unwrap_used, reason = "a test that can't go on fails")]

use std::path::Path;

use holdfast_logs::analyze::{Analyzer, Options};
use holdfast_logs::{Miner, Rules};

/// The share of lines whose group is exactly the expected one. Prints the others.
fn accuracy(folder: &str, reversed: bool) -> f64 {
    let (mut right, mut all) = (0_u32, 0_u32);
    for file in
        std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/logs/groups").join(folder))
            .unwrap()
    {
        let text = std::fs::read_to_string(file.unwrap().path()).unwrap();
        let groups = text.split("\n\n").enumerate();
        let mut lines: Vec<_> = groups
            .flat_map(|(group, lines)| lines.lines().enumerate().map(move |(turn, line)| (turn, group, line)))
            .collect();
        // The statements take turns, as in a real log.
        lines.sort_unstable();
        if reversed {
            lines.reverse();
        }
        let mut analyzer =
            Analyzer::new(Options { lines: true, written_at: None }, Rules::parse("").unwrap());
        for (_, _, line) in &lines {
            analyzer.add(line.as_bytes());
        }
        let ids = analyzer.finish().lines.unwrap();
        for ((_, group, line), id) in lines.iter().zip(&ids) {
            let is_right =
                lines.iter().zip(&ids).all(|(other, other_id)| (other.1 == *group) == (other_id == id));
            if !is_right {
                println!("wrong: {id} {line}");
            }
            right += u32::from(is_right);
            all += 1;
        }
    }
    println!("{folder}: {right} of {all} lines");
    f64::from(right) / f64::from(all)
}

#[test]
fn messages_get_their_expected_groups_in_either_order() {
    for (folder, reversed) in [("first", false), ("first", true), ("second", false), ("second", true)] {
        assert!(accuracy(folder, reversed) >= 0.99, "{folder}");
    }
}

#[test]
fn a_failure_is_never_in_the_template_of_a_success() {
    let names = (b'a'..=b'z').map(|c| format!("n{}", char::from(c)));
    let names: Vec<String> = names.chain(["17", "ok", "succeeded"].map(str::to_owned)).collect();
    for form in [
        "the nightly backup @",
        "result of backup: @",
        "result of backup: it has @",
        "backup ended with state=@",
        "the backup ended [@ now]",
        "the backup ended (@)",
        "the backup says \"it @\"",
        "the backup ended, 3 @",
        "backup of host @",
        "steps of backup: one, @, two",
        "the @ step of the @ backup",
    ] {
        for failure in ["failed", "FAILED", "timeout", "IOError", "denied", "备份失败"] {
            for position in [0, names.len()] {
                let mut messages: Vec<_> = names.iter().map(|name| form.replace('@', name)).collect();
                messages.push("the backup ended".to_owned());
                messages.insert(position, form.replacen('@', failure, 1).replace('@', "na"));
                let mut miner = Miner::default();
                let ids: Vec<_> = messages.iter().map(|message| miner.add(message)).collect();
                miner.join_similar();
                assert_eq!(miner.get(ids[position]).unwrap().count, 1, "{}", messages[position]);
            }
        }
    }
}
