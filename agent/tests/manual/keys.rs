//! The reference has exactly the keys that a workload file accepts.
//!
//! The parser itself names them: it answers an unknown key with the list of those that it knows in that table.

use crate::pages::Page;
use holdfast_config::workload;
use std::collections::BTreeSet;

const UNKNOWN_KEY: &str = "qqqqqqqqqqqq = 1";
/// The ways in which a key can hold a table: how the reference continues the key, and the value, with `@` for the content.
const SHAPES: [(&str, &str); 3] = [(".", "{ @ }"), (".", "[{ @ }]"), (".NAME.", "{ name = { @ } }")];

#[derive(Default)]
struct Keys {
    values: BTreeSet<String>,
    /// These need no row of their own.
    tables: BTreeSet<String>,
}

/// The keys that the parser accepts in place of `@`. `None` if no table with fixed keys belongs there.
fn known_keys(template: &str) -> Option<Vec<String>> {
    let errors = workload::parse_all("w.toml", &template.replace('@', UNKNOWN_KEY)).err()?;
    let error = errors.iter().map(ToString::to_string).find(|error| error.contains("qqqq; known"))?;
    let list = error.split_once("qqqq; known here: ")?.1.lines().next()?;
    // `{ file = … }` is a form of a value, which the reference explains once.
    (!list.contains("file,") || list.contains("env_file"))
        .then(|| list.split(", ").map(String::from).collect())
}

fn discover(prefix: &str, template: &str, keys: &mut Keys) {
    for key in known_keys(template).unwrap() {
        let mut shapes =
            SHAPES.iter().map(|(suffix, value)| (suffix, template.replace('@', &format!("{key} = {value}"))));
        if let Some((suffix, inner)) = shapes.find(|(_, inner)| known_keys(inner).is_some()) {
            keys.tables.insert(format!("{prefix}{key}"));
            keys.tables.insert(format!("{prefix}{key}{}", suffix.trim_end_matches('.')));
            discover(&format!("{prefix}{key}{suffix}"), &inner, keys);
        } else {
            keys.values.insert(format!("{prefix}{key}"));
        }
    }
}

fn documented() -> BTreeSet<String> {
    let page = Page::read("docs/reference/workloads.md");
    let tables = page.text.split("| key | default | meaning |\n").skip(1);
    let rows = tables.flat_map(|table| table.lines().take_while(|line| line.starts_with('|')));
    let keys = rows.filter_map(|row| row.split('`').nth(1));
    keys.map(|key| key.trim_end_matches(".NAME").replace(".PATH.", ".NAME.")).collect()
}

#[test]
fn the_reference_has_exactly_the_keys_of_a_workload() {
    let mut keys = Keys::default();
    discover("", "[workload.w]\n@\n", &mut keys);
    let documented = documented();
    let missing = &keys.values - &documented;
    let unknown = &(&documented - &keys.values) - &keys.tables;
    assert!(
        missing.is_empty() && unknown.is_empty(),
        "not documented: {missing:?}\nnot accepted: {unknown:?}"
    );
}
