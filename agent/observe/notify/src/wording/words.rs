//! Renders the texts of a message for people: title, text, Markdown and HTML, in the channel's language, and with the
//! default layout or the user's template.
//!
//! Each text stays within the channel's length limit, whatever names, labels and templates contain. `body` and the
//! channel types build the bodies for programs.

use super::{
    bounded,
    brevity::{self, Brevity, names},
    compile::compile,
    layout::{self, Markup, color},
    phrases::{self, Phrases},
    sms_variable, subject, variables,
    zone::Zone,
};
use crate::{
    SendError, body,
    message::{self, Language, Message, Style, Words},
    text::{cut, cut_title, one_line, plain},
};
use cluster_core::{
    alerting::Notice,
    any_error::{AnyError, bail, format_err},
    ledger::Phase,
    limits::TEMPLATE_BYTES,
};
use minijinja::{
    AutoEscape, Environment, ErrorKind, UndefinedBehavior, Value, context,
    syntax::SyntaxConfig,
    value::{Enumerator, Object},
};
use std::{collections::BTreeMap, sync::Arc};

/// The maximum number of alerts in the template variable `shown`.
const SHOWN_MAX: usize = 20;
const TITLE_BYTES: usize = 240;
/// The length of the title's brackets, status and count.
const STATUS_BYTES: usize = 24;
/// The maximum length of one variable of a text message, unless the channel sets another.
pub const VARIABLE_CHARS: usize = 35;
/// The maximum number of steps of a user's template: enough for a page about hundreds of alerts, and not for an endless
/// loop.
const FUEL: u64 = 200_000;
/// How much a user's template may write beyond the room of a text. White space at its ends is removed afterwards.
const SURPLUS_BYTES: usize = 64 << 10;
/// How many characters beyond the length of a variable are examined. Shortening removes parts of its words.
const SURPLUS_CHARS: usize = 2_000;
/// Characters that are invisible and aren't white space.
const INVISIBLE: [char; 5] = ['\u{200b}', '\u{200c}', '\u{200d}', '\u{2060}', '\u{feff}'];

/// Renders all texts of a message. If the user's template fails on this message, the default text is used with the
/// error at its end, so that no alert is lost to a typing error. The default text also replaces a blank result, which
/// providers refuse. A blank result may be intended, so it isn't reported as an error.
///
/// `room_bytes` limits the length of each text.
pub fn write(message: &mut Message, style: &Style, room_bytes: usize) {
    message.words = render(message, style, room_bytes);
}

pub fn render(message: &Message, style: &Style, room_bytes: usize) -> Words {
    let phrases = phrases::of(style.language);
    let title = title(message, phrases);
    let default_text = |markup| layout::text(markup, message, phrases, &title, room_bytes);
    let mut words = Words {
        text: default_text(Markup::Text),
        chat: default_text(Markup::Chat),
        tagless: default_text(Markup::Tagless),
        markdown: default_text(Markup::Markdown(style.dialect)),
        html: default_text(Markup::Html),
        title: title.clone(),
    };
    if let Some(template) = &style.template {
        // The text of the user's template may contain mentions and markup. The values of alerts in it may not.
        let texts = [
            (Markup::Text, &mut words.text),
            (Markup::Chat, &mut words.chat),
            (Markup::Tagless, &mut words.tagless),
            (Markup::Markdown(style.dialect), &mut words.markdown),
        ];
        for (markup, text) in texts {
            let limit = room_bytes.saturating_add(SURPLUS_BYTES);
            let context = context(message, phrases, &title, Brevity::Whole);
            match fill(&environment_for(markup, limit), template, context, limit) {
                Ok(own) if is_blank(&own) => {}
                Ok(own) => *text = cut(own.trim(), room_bytes),
                Err(why) => {
                    let why = format!("\n\n({why})");
                    *text =
                        cut(&format!("{}{why}", cut(text, room_bytes.saturating_sub(why.len()))), room_bytes);
                }
            }
        }
    }
    words
}

/// A variable of a text message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Variable {
    pub text: String,
    /// The whole text if it was cut, although its words were shortened before.
    pub cut_from: Option<String>,
}

/// Fills a user's template for one variable of a text message. Clouds refuse longer texts, so `title`, `names` and
/// `subject` get shorter until the text fits, and a text that still doesn't fit is cut. Clouds refuse empty texts, too:
/// the title replaces them, and also the text of a template that fails only on this message. `sms_variable` rewrites
/// what else they refuse.
///
/// # Errors
/// The template is invalid for any message. The error names the line and the reason.
pub fn variable(
    template: &str,
    message: &Message,
    language: Language,
    chars: usize,
) -> Result<Variable, SendError> {
    let (environment, phrases) = (environment(), phrases::of(language));
    let whole = title(message, phrases);
    let fitting = |text: &str| Some(sms_variable::clean(text)).filter(|text| text.chars().count() <= chars);
    let mut shortest = String::new();
    for brevity in Brevity::ALL {
        let title = brevity.title(&whole, message, phrases);
        let context = context(message, phrases, &title, brevity);
        let filled = match fill(&environment, template, context, SURPLUS_BYTES) {
            Err(why) if check(template).is_err() => return Err(SendError::permanent(why)),
            filled => filled.unwrap_or_default(),
        };
        let line = one_line(if is_blank(&filled) { &title } else { &filled });
        shortest = cut_title(&line, chars.saturating_add(SURPLUS_CHARS));
        if let Some(text) = fitting(&shortest).filter(|text| !is_blank(text)) {
            return Ok(Variable { text, cut_from: None });
        }
    }
    let shorter = brevity::shorten(&shortest);
    if let Some(text) = fitting(&shorter) {
        return Ok(Variable { text, cut_from: None });
    }
    Ok(Variable { text: sms_variable::cut(&shorter, chars), cut_from: Some(shortest) })
}

/// Whether the text has no visible characters.
fn is_blank(text: &str) -> bool {
    text.chars().all(|c| c.is_whitespace() || c.is_control() || INVISIBLE.contains(&c))
}

/// Tests a user's template on a firing and on a resolved message, so that `alert apply` can refuse it.
///
/// # Errors
/// The template is invalid. The message names the line.
pub fn check(template: &str) -> Result<(), AnyError> {
    if template.len() > TEMPLATE_BYTES {
        bail!("the template is longer than {TEMPLATE_BYTES} bytes");
    }
    let environment = environment();
    for status in [Phase::Firing, Phase::Resolved] {
        let (sample, phrases) = (message::sample(status), phrases::of(Language::English));
        fill(&environment, template, context(&sample, phrases, "", Brevity::Whole), SURPLUS_BYTES)
            .map_err(|why| format_err!("{why}; {}", variables::known()))?;
    }
    Ok(())
}

fn title(message: &Message, phrases: &'static Phrases) -> String {
    let alike = message.alike();
    let status = phrases.status(message.shown_status());
    let room = TITLE_BYTES.saturating_sub(message.cluster.len() + STATUS_BYTES);
    let title = match message.notices.as_slice() {
        [alone] => {
            let headline = subject::headline(alone, &phrases.name(&alone.alert), room);
            format!("[{status}] {headline} ({})", message.cluster)
        }
        _ => {
            let headline = subject::group_headline(&alike, &names(&alike, phrases), room);
            format!("[{status}:{}] {headline} ({})", alike.len(), message.cluster)
        }
    };
    cut(&one_line(&title), TITLE_BYTES)
}

/// The first `limit` bytes of the template's result.
fn fill(
    environment: &Environment<'_>,
    template: &str,
    context: Value,
    limit: usize,
) -> Result<String, AnyError> {
    let compiled = compile(environment, template);
    compiled.and_then(|compiled| bounded::render(&compiled, context, limit)).map_err(|error| {
        let line = error.line().unwrap_or(1);
        let at = template.lines().nth(line - 1).unwrap_or_default();
        let unknown = variables::unknown(template, at).filter(|_| error.kind() == ErrorKind::UndefinedError);
        let what = match unknown {
            Some((name, Some(near))) => format!("there is no variable {name}; did you mean {near}?"),
            Some((name, None)) => format!("there is no variable {name}"),
            None => error.detail().map_or_else(|| error.kind().to_string(), str::to_owned),
        };
        format_err!(
            "line {line} of the channel's template can't be used: {what}, in \"{}\"",
            cut(at.trim(), 80)
        )
    })
}

fn environment() -> Environment<'static> {
    let mut environment = Environment::new();
    let syntax = SyntaxConfig::builder().trim_blocks(true).lstrip_blocks(true).build();
    environment.set_syntax(syntax.expect("the default delimiters are valid"));
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    environment.set_fuel(Some(FUEL));
    environment.add_filter("line", |text: &str| one_line(text));
    environment.add_filter("plain", |text: &str| plain(text));
    environment
}

/// Escapes every value that a template inserts, but not the template's own text. A value is cut to `limit` bytes first.
fn environment_for(markup: Markup, limit: usize) -> Environment<'static> {
    let mut environment = environment();
    // This marks the results of macros and of blocks of `set` as safe, so that they aren't escaped twice.
    environment.set_auto_escape_callback(|_| AutoEscape::Custom("message".into()));
    environment.set_formatter(move |out, _, value| {
        let text = cut(&value.to_string(), limit);
        Ok(out.write_str(&if value.is_safe() { text } else { markup.escape_value(&text) })?)
    });
    environment
}

/// The variables of templates. docs/reference/alerting.md describes the supported ones. The others are kept for templates that
/// are older than this list.
fn context(message: &Message, phrases: &'static Phrases, title: &str, brevity: Brevity) -> Value {
    let (count, alike) = (message.notices.len(), message.alike());
    let alerts: Vec<Value> = message
        .worst_first()
        .into_iter()
        .map(|notice| alert(notice, phrases, &message.zone, brevity))
        .collect();
    context! {
        title,
        status => body::status(message.shown_status()),
        severity => message.severity.name(),
        cluster => &message.cluster,
        count,
        alike => alike.len(),
        maybe_repeated => message.maybe_repeated,
        names => brevity.names(&alike, phrases),
        shown => alerts.iter().take(SHOWN_MAX).cloned().collect::<Value>(),
        more => count.saturating_sub(SHOWN_MAX),
        alerts => alerts.into_iter().collect::<Value>(),
        color => color(message.shown_status(), message.severity),
        say => phrases.value(message.shown_status()),
    }
}

fn alert(notice: &Notice, phrases: &'static Phrases, zone: &Zone, brevity: Brevity) -> Value {
    context! {
        alert => &notice.alert,
        status => body::status(notice.status),
        severity => notice.severity.name(),
        summary => &notice.summary,
        description => &notice.description,
        labels => Value::from_object(Labels(notice.labels.clone())),
        starts_at => zone.rfc3339(notice.starts_at),
        ends_at => notice.ends_at.map(|end| zone.rfc3339(end)),
        failure_id => notice.failure_id.map(|id| id.0),
        runbook => notice.runbook.as_deref(),
        ack_url => notice.ack_url.as_deref(),
        subject => brevity.subject(notice),
        name => phrases.name(&notice.alert),
        level => phrases.level(notice.severity),
        lines => notice.description.lines().map(Value::from).collect::<Value>(),
        when => phrases.when(notice, zone),
    }
}

/// The labels in a template. A label that the alert doesn't have is empty, while any other unknown name is an error.
#[derive(Debug)]
struct Labels(BTreeMap<String, String>);

impl Object for Labels {
    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        let value = self.0.get(key.as_str()?);
        Some(Value::from(value.map_or("", String::as_str)))
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Values(self.0.keys().map(Value::from).collect())
    }
}

#[cfg(test)]
#[path = "words_tests.rs"]
mod tests;
