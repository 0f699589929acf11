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
