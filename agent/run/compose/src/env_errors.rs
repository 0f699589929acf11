//! Keeps the contents of a malformed file of variables out of Compose's error. Such a file has no values that `Mask`
//! could look for, and Compose reports its errors only as sentences.

use crate::config::read_text;
use std::path::Path;

/// In Compose's errors, text from the file follows each of these.
const BEFORE_QUOTATION: [&str; 4] =
    ["unterminated quoted value", "in variable name", "Invalid template", "invalid template"];

/// Replaces the text that `error` quotes by the number of its line.
pub(crate) fn without_quotation(error: &str) -> String {
    let ends = BEFORE_QUOTATION.iter().filter_map(|words| Some(error.find(words)? + words.len()));
    let Some(end) = ends.min() else { return error.to_owned() };
    let (cause, quotation) = error.split_at(end);
    with_line(cause, quotation).unwrap_or_else(|| cause.to_owned())
}

/// Compose names no line for a template, and the end of the file for a missing quotation mark.
fn with_line(cause: &str, quotation: &str) -> Option<String> {
    let (file, details) = cause.strip_prefix("failed to read ")?.split_once(": ")?;
    let problem = details.strip_prefix("line ").and_then(|rest| rest.split_once(": "));
    let problem = problem.map_or(details, |(_, problem)| problem);
    let line = only_line_with(Path::new(file), quotation.trim_matches([':', ' ', '"']))?;
    Some(format!("failed to read {file}: line {line}: {problem}"))
}

fn only_line_with(file: &Path, text: &str) -> Option<usize> {
    let content = read_text(file).ok()?;
    let mut matches = (1..).zip(content.lines()).filter(|(_, line)| line.contains(text));
    let (number, _) = matches.next()?;
    matches.next().is_none().then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn an_error_names_the_line_instead_of_its_text() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join(".env");
        let error = |details: &str| format!("failed to read {}: {details}", file.display());
        for (line, reported, shown) in [
            ("PW=\"sesame", "line 4: unterminated quoted value \"sesame", "unterminated quoted value"),
            ("PW='sesame", "line 4: unterminated quoted value 'sesame", "unterminated quoted value"),
            ("PW=ses${ame", "Invalid template: \"ses${ame\"", "Invalid template"),
            (
                "P$W=sesame",
                "line 2: unexpected character \"$\" in variable name \"P$W=sesame\"",
                "unexpected character \"$\" in variable name",
            ),
            ("P W=sesame", "line 2: key cannot contain a space", "key cannot contain a space"),
        ] {
            fs::write(&file, format!("A=1\n{line}\nB=2\n")).unwrap();
            assert_eq!(without_quotation(&error(reported)), error(&format!("line 2: {shown}")));
        }
    }

    #[test]
    fn the_text_is_removed_even_if_its_line_is_unknown() {
        let error = "failed to load db.env: unterminated quoted value \"sesame";
        assert_eq!(without_quotation(error), "failed to load db.env: unterminated quoted value");
    }
}
