//! Finds what a person has done in a line that isn't TOML: copied it from a web page, typed it with a Chinese input
//! method, or written a path of Windows.

/// The ASCII sign that a character looks like.
fn plain(c: char) -> Option<char> {
    Some(match c {
        '“' | '”' | '„' | '‟' | '″' | '«' | '»' | '「' | '」' | '『' | '』' => '"',
        '‘' | '’' | '‚' | '′' | '´' => '\'',
        '\u{2010}'..='\u{2015}' | '\u{2212}' => '-',
        '【' => '[',
        '】' => ']',
        '。' => '.',
        '、' => ',',
        '！'..='～' => char::from_u32(u32::from(c) - 0xfee0)?,
        _ => return None,
    })
}

fn is_invisible(c: char) -> bool {
    matches!(c, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}' | '\u{feff}')
}

fn is_special_space(c: char) -> bool {
    c.is_whitespace() && !c.is_ascii()
}

fn is_look_alike(c: char) -> bool {
    plain(c).is_some() || is_invisible(c) || is_special_space(c)
}

/// What is wrong in the line of a syntax error, and what to write. The line isn't repeated: it may have a secret.
pub(crate) fn mistake(line: &str, parser_says: &str) -> Option<String> {
    if line.trim_end_matches('\r').contains('\r') {
        return Some(
            "its lines end with a carriage return alone; save the file with the line ends of Unix".into(),
        );
    }
    if line.trim_start().starts_with("```") {
        return Some("this line frames the code in Markdown; remove the lines that begin with ```".into());
    }
    if let Some(what) = describe(&outside_texts(line)) {
        return Some(what);
    }
    if parser_says.contains("escape") || parser_says.contains("unicode") {
        let what = "a backslash between double quotes begins an escape; write it twice, or put the text in single quotes";
        return line.contains('\\').then(|| what.into());
    }
    let header = line.trim().strip_prefix('[')?.strip_suffix(']')?.trim_matches(['[', ']']);
    let is_name = |name: &str| name.trim().chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    let has_odd_name =
        header.contains('.') && !header.contains(['"', '\'', ',']) && !header.split('.').all(is_name);
    has_odd_name.then(|| "a name in this heading has a space or another sign; use a-z, 0-9 and \"-\"".into())
}

/// Names the look-alikes in a value that was refused. Text in another language has its own signs, and gets no note.
pub(crate) fn in_value(value: &str) -> Option<String> {
    let mut foreign = value.chars().filter(|c| !c.is_ascii());
    let first = foreign.next().filter(|first| is_look_alike(*first) && foreign.all(is_look_alike))?;
    let code = u32::from(first);
    Some(match plain(first) {
        Some(plain) => format!("its {first}, U+{code:04X}, only looks like {plain}"),
        None if is_invisible(first) => format!("it has the invisible character U+{code:04X}"),
        None => format!("its U+{code:04X} only looks like a space"),
    })
}

/// The look-alikes of a line that aren't in a text or a comment, each once.
fn outside_texts(line: &str) -> Vec<char> {
    let mut found = Vec::new();
    let mut rest = line;
    while let Some(c) = rest.chars().next() {
        rest = &rest[c.len_utf8()..];
        let mut add = |c| {
            if is_look_alike(c) && !found.contains(&c) {
                found.push(c);
            }
        };
        add(c);
        match plain(c).unwrap_or(c) {
            '#' => break,
            quote @ ('"' | '\'') => {
                let alike = || end_of_text(rest, |end| plain(end).unwrap_or(end) == quote);
                let exact = c.is_ascii().then(|| end_of_text(rest, |end| end == quote)).flatten();
                let Some((at, end)) = exact.or_else(alike) else { break };
                add(end);
                rest = &rest[at + end.len_utf8()..];
            }
            _ => {}
        }
    }
    found
}

fn end_of_text(text: &str, is_end: impl Fn(char) -> bool) -> Option<(usize, char)> {
    text.char_indices().find(|(at, c)| is_end(*c) && !text[..*at].ends_with('\\'))
}

fn describe(found: &[char]) -> Option<String> {
    let first = *found.first()?;
    let code = u32::from(first);
    if is_special_space(first) {
        return Some(format!("U+{code:04X} only looks like a space; write a plain one"));
    }
    if is_invisible(first) {
        return Some(format!("the line has the invisible character U+{code:04X}; type the line again"));
    }
    let signs: Vec<String> = found.iter().filter_map(|c| Some(format!("{} for {c}", plain(*c)?))).collect();
    Some(format!(
        "the line has typographic or full-width signs, as from a web page or a Chinese input method; write {}",
        signs.join(" and ")
    ))
}

#[cfg(test)]
mod tests {
    use crate::document::Document;

    #[test]
    fn the_mistake_in_a_line_is_named() {
        for (text, end) in [
            ("a = [“x，y”，“z”]", "write \" for “ and \" for ” and , for ，"),
            ("a = \"x”", "write \" for ”"),
            ("a = ‘x’ # “", "write ' for ‘ and ' for ’"),
            ("a ＝ \"：\"", "write = for ＝"),
            ("【a】", "write [ for 【 and ] for 】"),
            ("[a.b–c]", "write - for –"),
            ("a = ８０", "write 8 for ８ and 0 for ０"),
            ("a = [\n\"x\"，\n\"y\"]", "write , for ，"),
            ("a = [\"x\",\u{a0}\"y\"]", "write a plain one"),
            ("a = 1\n\u{feff}b = 1", "type the line again"),
            ("a = \"C:\\Users\\x\"", "single quotes"),
            ("a = \"C:\\app\"", "single quotes"),
            ("[workload.my app]", "0-9 and \"-\""),
            ("```toml\na = 1\n```", "begin with ```"),
            ("a = 1\rb = 2\r", "line ends of Unix"),
            ("a = \"“x”\" b", "must be TOML"),
        ] {
            let error = Document::parse("a.toml", text).err().unwrap().to_string();
            assert!(error.ends_with(end), "{text}: {error}");
        }
    }

    #[test]
    fn a_refused_value_names_its_look_alike() {
        let document = Document::parse("a.toml", "a = \"h：80\"\nb = \"网站：好\"").unwrap();
        let error = |key| document.root().bad(key, "no; mend it").to_string();
        assert_eq!(error("a"), "a.toml:1: a: no; mend it (its ：, U+FF1A, only looks like :)");
        assert_eq!(error("b"), "a.toml:2: b: no; mend it");
    }
}
