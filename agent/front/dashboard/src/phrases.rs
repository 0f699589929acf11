//! Lets the compiler check that each phrase of a template has its Chinese text.

/// Whether all phrases are `_("English", "Chinese", …)` or `_n(count, "one", "many", "Chinese")`, and the last two texts
/// of each have the same number of values.
pub const fn are_translated(template: &str) -> bool {
    let mut rest = template.as_bytes();
    while let [_, after @ ..] = rest {
        let is_translated = match rest {
            [b' ' | b'(', b'_', b'(', texts @ ..] => is_pair(texts),
            [b' ' | b'(', b'_', b'n', b'(', arguments @ ..] => {
                match after_quote(after_quote(arguments).rest).rest {
                    [b',', b' ', texts @ ..] => is_pair(texts),
                    _ => false,
                }
            }
            _ => true,
        };
        if !is_translated {
            return false;
        }
        rest = after;
    }
    true
}

const fn is_pair(texts: &[u8]) -> bool {
    let [b'"', english @ ..] = texts else { return false };
    let english = after_quote(english);
    let [b',', b' ', b'"', chinese @ ..] = english.rest else { return false };
    after_quote(chinese).values == english.values
}

struct Skipped<'t> {
    values: usize,
    rest: &'t [u8],
}

/// Skips everything up to the next quotation mark, and that mark.
const fn after_quote(mut rest: &[u8]) -> Skipped<'_> {
    let mut values = 0;
    while let [byte, after @ ..] = rest {
        rest = after;
        match byte {
            b'"' => break,
            b'{' => values += 1,
            _ => {}
        }
    }
    Skipped { values, rest }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, path::Path};

    /// The string literals with which the arguments of a call begin.
    fn literals(mut arguments: &str) -> Vec<&str> {
        let mut found = Vec::new();
        while let Some(open) = arguments.find(['"', ')', '&']).filter(|at| arguments[*at..].starts_with('"'))
        {
            let (text, rest) = arguments[open + 1..].split_once('"').unwrap();
            found.push(text);
            arguments = rest;
        }
        found
    }

    #[test]
    fn each_phrase_shows_the_same_values_in_both_languages() {
        let values = |text: &str| Vec::from_iter((0..10).filter(|n| text.contains(&format!("{{{n}}}"))));
        let here = Path::new(env!("CARGO_MANIFEST_DIR"));
        let folders =
            ["templates", "src", "src/pages"].map(|folder| fs::read_dir(here.join(folder)).unwrap());
        let files = folders.into_iter().flatten().map(|entry| entry.unwrap().path());
        let mut count = 0;
        for file in files.filter(|file| file.is_file() && !file.ends_with("phrases.rs")) {
            let source = fs::read_to_string(&file).unwrap();
            let source = source.split("#[cfg(test)]").next().unwrap();
            for (call, texts) in
                [(" _(", 2), ("(_(", 2), (".say(", 2), (" _n(", 3), ("(_n(", 3), (".count(", 3)]
            {
                for (at, _) in source.match_indices(call) {
                    let found = literals(&source[at + call.len()..]);
                    let Some([english @ .., chinese]) = found.get(..texts) else { continue };
                    assert!(english.iter().all(|text| values(text) == values(chinese)), "{found:?}");
                    count += 1;
                }
            }
        }
        assert!(count > 400, "{count}");
    }

    #[test]
    fn a_phrase_needs_its_chinese_text_with_the_same_values() {
        for (template, is_translated) in [
            (r#"{{ _("Leader {0}", "主节点 {0}", leader) }}"#, true),
            (r#"{{ _n(n, "{0} host", "{0} hosts", "{0} 台主机") }}"#, true),
            (r#"{{ _("Alerts") }}"#, false),
            (r#"{{ _("Leader {0}", leader) }}"#, false),
            (r#"{{ link(_("Leader {0}", "主节点", leader)) }}"#, false),
            (r#"{{ _n(n, "{0} host", "{0} hosts") }}"#, false),
            ("{{ _(name) }}", false),
        ] {
            assert_eq!(are_translated(template), is_translated, "{template}");
        }
    }
}
