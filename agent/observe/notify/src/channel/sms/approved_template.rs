//! Text messages that are filled from a template which the provider has approved. Only its variables are sent.

use crate::{
    SendError,
    message::{Language, Message},
    wording::{
        brevity::Brevity,
        sms_variable,
        words::{self, Variable},
    },
};
use std::collections::BTreeMap;

/// The maximum length of the texts of a message.
pub const ROOM_BYTES: usize = 640;

/// The variables of an approved template, one per line. Marks those that are cut.
pub fn preview(
    templates: &BTreeMap<String, String>,
    chars: usize,
    language: Language,
    message: &Message,
) -> Result<String, SendError> {
    let (mut lines, mut shown_text) = (Vec::new(), String::new());
    for (name, template) in templates {
        let Variable { text, cut_from } = words::variable(template, message, language, chars)?;
        let cut = cut_from.map_or_else(String::new, |whole| {
            format!(
                "   (cut: \"{whole}\" has more than {chars} characters; use several variables, or set `param_chars` to \
                 what the account allows)"
            )
        });
        lines.push(format!("{name}: {text}{cut}"));
        shown_text.push_str(&text);
    }
    let subject = Brevity::Word.subject(message.worst_first()[0]);
    if !shown_text.contains(&sms_variable::cut(&subject, chars)) {
        lines.push(
            "No variable has room for the alert's subject; add one with {{ alerts[0].subject }}".to_owned(),
        );
    }
    Ok(lines.join("\n"))
}
