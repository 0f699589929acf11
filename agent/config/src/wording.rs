//! What error messages repeat of a user's text, and what they suggest in its place.

use std::borrow::Cow;

/// A message of up to this length is never shortened.
const MESSAGE_BYTES: usize = 1_000;
/// The most bytes of one word in a longer message, and of one key.
const WORD_BYTES: usize = 100;

/// Leaves out the middle of long words, and then that of the message. Its start and the advice at its end stay.
#[must_use]
pub fn shorten(message: &str) -> Cow<'_, str> {
    if message.len() <= MESSAGE_BYTES {
        return message.into();
    }
    let words: Vec<Cow<'_, str>> = message.split(' ').map(shorten_word).collect();
    without_middle(&words.join(" "), MESSAGE_BYTES).into_owned().into()
}

pub(crate) fn shorten_word(word: &str) -> Cow<'_, str> {
    without_middle(word, WORD_BYTES)
}

fn without_middle(text: &str, max: usize) -> Cow<'_, str> {
    if text.len() <= max {
        return text.into();
    }
    let (end, start) = (text.floor_char_boundary(max / 2), text.ceil_char_boundary(text.len() - max / 2));
    format!("{}…{}", &text[..end], &text[start..]).into()
}

/// The known word that is closest to `word`. A long text is no misspelled word, and comparing it would take time.
pub(crate) fn nearest<'k>(word: &str, known: impl Iterator<Item = &'k str>) -> Option<&'k str> {
    if word.len() > WORD_BYTES {
        return None;
    }
    let known: Vec<&str> = known.filter(|known| known.len() <= WORD_BYTES).collect();
    let in_other_case = known.iter().copied().find(|known| known.eq_ignore_ascii_case(word));
    in_other_case.or_else(|| holdfast_common::nearest::nearest(word, known.into_iter()))
}

/// Why a path that doesn't begin with `/` is refused, and what to write.
pub(crate) fn not_absolute(path: &str) -> &'static str {
    if holdfast_command_check::command::is_windows_path(path) {
        "it is a path of Windows; write the path on the Linux host, which begins with \"/\""
    } else if path.starts_with(['~', '$']) {
        "~ and variables aren't replaced; write the full path, like \"/home/NAME/app\""
    } else {
        "the path is relative; begin it with \"/\""
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_message_keeps_its_start_and_its_advice() {
        for value in ["好".repeat(40_000), "a ".repeat(50_000)] {
            let message = format!("kind: \"{value}\" isn't known; write another");
            let short = shorten(&message);
            assert!(
                short.len() < 1_010 && short.starts_with("kind: ") && short.ends_with("known; write another")
            );
        }
    }
}
