//! Text from an engine or a registry, for messages.

/// Longer texts are cut.
const MAX_CHARS: usize = 400;

/// `text` as one line without control characters and without a full stop at its end.
pub fn clean(text: &str) -> String {
    let words: Vec<String> = text
        .split(|c: char| c.is_whitespace() || c.is_control())
        .filter(|word| !word.is_empty())
        .map(str::to_owned)
        .collect();
    let line = words.join(" ");
    let line = line.trim_end_matches('.');
    match line.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaves_one_line_without_control_characters() {
        assert_eq!(clean("denied:\r\n\u{1b}[31m no\taccess.\n"), "denied: [31m no access");
        assert_eq!(clean(&"ä".repeat(1000)).chars().count(), MAX_CHARS + 1);
        assert_eq!(clean("\u{7}"), "");
    }
}
