//! Renders the default texts of a message in each markup, within a channel's length limit.
//!
//! Each alert has a line, the most severe alert first. Links and times come next, and the descriptions share the rest
//! of the space. Alerts that don't fit are counted, and cut texts end with "…". `words` renders users' templates.

use super::{
    markdown::{self, Dialect},
    phrases::Phrases,
    subject,
    zone::Zone,
};
use crate::{
    message::Message,
    text::{cut, is_link, one_line, printable, unmention, without_tags},
};
use cluster_core::{
    alerting::Notice,
    ledger::{Phase, Severity},
};
use minijinja::HtmlEscape;

/// The maximum lengths of an alert's line, which are tried in this order, so that long summaries don't push out other
/// alerts.
const LINE_BYTES: [usize; 6] = [2_048, 1_024, 512, 256, 160, 100];
/// The minimum length of a description among others. A shorter piece isn't useful.
const DESCRIPTION_BYTES_LEAST: usize = 48;
/// The maximum number of links taken from a description. They are also shown for a resolved alert.
const LINKS_MAX: usize = 2;
/// Marks an alert whose description is left out.
const OMITTED: &str = " …";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Markup {
    Text,
    /// Text for chats that search it for mentions.
    Chat,
    /// Text for receivers that interpret HTML in it.
    Tagless,
    Markdown(Dialect),
    Html,
}

impl Markup {
    /// Makes sure that an alert's text has no markup.
    fn escape(self, text: &str) -> String {
        match self {
            Self::Text => printable(text),
            Self::Chat => unmention(&printable(text)),
            Self::Tagless => without_tags(text),
            Self::Markdown(dialect) => dialect.escape(&one_line(text)),
            Self::Html => HtmlEscape(&printable(text)).to_string(),
        }
    }

    /// As `escape`, for a value that a user's template inserts.
    pub fn escape_value(self, value: &str) -> String {
        match self {
            Self::Markdown(dialect) => dialect.escape_value(value),
            _ => self.escape(value),
        }
    }

    fn head(self, title: &str, message: &Message, phrases: &Phrases) -> String {
        let title = self.escape(title);
        match self {
            Self::Text | Self::Chat | Self::Tagless => format!("{title}\n"),
            Self::Markdown(_) => format!("**{title}**\n\n"),
            Self::Html => format!(
                "<!doctype html>\n<html lang=\"{}\">\n<body style=\"font-family: sans-serif\">\n\
                 <h2 style=\"color: {}\">{title}</h2>\n",
                phrases.tag,
                color(message.shown_status(), message.severity)
            ),
        }
    }

    /// The line of one alert among several.
    fn line(self, state: &str, headline: &str) -> String {
        let headline = self.escape(headline);
        match self {
            Self::Text | Self::Chat | Self::Tagless => format!("{state} {headline}"),
            Self::Markdown(_) => format!("**{state}** {headline}"),
            Self::Html => format!("<b>{state}</b> {headline}"),
        }
    }

    /// A line below an alert's line.
    fn item(self, text: &str) -> String {
        let text = match self {
            // Each line gets a bullet here.
            Self::Markdown(_) => self.escape(markdown::without_bullet(&one_line(text))),
            _ => self.escape(text),
        };
        match self {
            Self::Markdown(_) if text.is_empty() => String::new(),
            Self::Text | Self::Chat | Self::Tagless => format!("{text}\n"),
            Self::Markdown(_) => format!("- {text}\n"),
            Self::Html => format!("{text}<br>\n"),
        }
    }

    /// A link to a URL that Holdfast has built, so that Markdown needs no escaping.
    fn link(self, what: &str, url: &str) -> String {
        match self {
            Self::Text | Self::Chat | Self::Tagless => self.item(&format!("{what}: {url}")),
            Self::Markdown(_) => format!("- [{what}]({url})\n"),
            Self::Html => format!("<a href=\"{}\">{what}</a><br>\n", self.escape(url)),
        }
    }

    fn runbook(self, what: &str, url: &str) -> String {
        if self == Self::Html && is_link(url) {
            self.link(what, url)
        } else {
            self.item(&format!("{what}: {url}"))
        }
    }

    /// An alert's line with its details below. `follows_details` is whether the alert before it has details.
    fn alert(self, alert: &Alert, line: &str, follows_details: bool) -> String {
        let below = alert.below();
        let omitted = if alert.rendered.is_empty() && !alert.description.is_empty() { OMITTED } else { "" };
        let gap = if below.is_empty() && !follows_details { "" } else { "\n" };
        match self {
            Self::Html => format!("<p>{line}{omitted}<br>\n{below}</p>\n"),
            _ if line.is_empty() => below,
            Self::Text | Self::Chat | Self::Tagless => format!("{gap}{line}{omitted}\n{below}"),
            Self::Markdown(_) if below.is_empty() => format!("{line}{omitted}\n\n"),
            Self::Markdown(_) => format!("{line}{omitted}\n\n{below}\n"),
        }
    }

    /// The maximum length of `line` together with what `alert` adds to it.
    fn line_bytes(self, line: &str) -> usize {
        let frame = match self {
            Self::Text | Self::Chat | Self::Tagless => "\n\n",
            Self::Markdown(_) => "\n\n\n",
            Self::Html => "<p><br>\n</p>\n",
        };
        line.len() + OMITTED.len() + frame.len()
    }

    fn paragraph(self, text: &str) -> String {
        match self {
            Self::Text | Self::Chat | Self::Tagless | Self::Markdown(_) => format!("\n{text}\n"),
            Self::Html => format!("<p>{text}</p>\n"),
        }
    }

    const fn foot(self) -> &'static str {
        if matches!(self, Self::Html) { "</body>\n</html>" } else { "" }
    }
}

/// The details below an alert's line, in this order. Those that don't fit are empty.
struct Alert {
    acknowledge: String,
    /// The lines of the description, without markup.
    description: Vec<String>,
    /// The part of the description that fits, with markup.
    rendered: String,
    links: String,
    when: String,
    runbook: String,
}

impl Alert {
    /// `title` is the message's title if this is its only alert. What the title says isn't repeated.
    fn new(markup: Markup, notice: &Notice, phrases: &Phrases, zone: &Zone, title: Option<&str>) -> Self {
        let (text, links) = description(notice);
        let mut lines: Vec<String> = Vec::new();
        let summary = one_line(&notice.summary);
        if let Some(title) = title {
            if !title.contains(&summary) {
                lines.push(summary.clone());
            }
            if markup != Markup::Html {
                let mentioned = format!("{title} {summary} {}", text.join(" "));
                lines.extend(
                    Some(subject::missing_labels(notice, &mentioned)).filter(|labels| !labels.is_empty()),
                );
            }
        }
        lines.extend(text);
        let mut when = phrases.when(notice, zone);
        if markup == Markup::Html {
            // Among several alerts, the line already has the most important labels.
            let mentioned = match title {
                Some(title) => format!("{title} {summary}"),
                None => subject::headline(notice, &notice.alert, LINE_BYTES[0]),
            };
            for label in subject::other_labels(notice, &mentioned) {
                when.push_str(", ");
                when.push_str(&label);
            }
        }
        let acknowledge = notice.ack_url.as_ref().map(|url| markup.link(phrases.acknowledge, url));
        let runbook = notice.runbook.as_ref().map(|url| markup.runbook(phrases.runbook, url));
        Self {
            acknowledge: acknowledge.unwrap_or_default(),
            description: lines,
            rendered: String::new(),
            links: links.iter().map(|link| markup.item(link)).collect(),
            when: markup.item(&when),
            runbook: runbook.unwrap_or_default(),
        }
    }

    fn below(&self) -> String {
        [&self.acknowledge, &self.rendered, &self.links, &self.when, &self.runbook]
            .into_iter()
            .cloned()
            .collect()
    }

    /// The length of the whole description.
    fn description_bytes(&self, markup: Markup) -> usize {
        self.description.iter().map(|line| markup.item(line).len()).sum()
    }

    /// Renders as much of the description as fits into `room`. A cut one ends with "…".
    fn render_description(&mut self, markup: Markup, room: usize) {
        if self.description_bytes(markup) <= room {
            self.rendered = self.description.iter().map(|line| markup.item(line)).collect();
            return;
        }
        let mut rendered = String::new();
        for (at, line) in self.description.iter().enumerate() {
            let item = markup.item(line);
            let next = self.description.get(at + 1).map_or(0, |_| markup.item("…").len());
            if rendered.len() + item.len() + next <= room {
                rendered.push_str(&item);
                continue;
            }
            rendered.push_str(&cut_item(markup, line, room - rendered.len()));
            break;
        }
        self.rendered = rendered;
    }
}

/// `line` as an item of at most `room` bytes, with "…" at its end.
fn cut_item(markup: Markup, line: &str, room: usize) -> String {
    // A truncated link is useless.
    let marked = if is_link(line) { OMITTED.trim().to_owned() } else { format!("{line}{OMITTED}") };
    let mut bytes = room.min(marked.len());
    while bytes > 0 {
        let item = markup.item(&cut(&marked, bytes));
        if item.len() <= room {
            return if item == markup.item("") { String::new() } else { item };
        }
        // Markup and escapes add to the length.
        bytes = bytes * room / item.len();
    }
    String::new()
}

/// Splits an alert's description into its text and the links at its end. A resolved alert keeps only its links: where
/// to look is still of use, what to do isn't.
fn description(notice: &Notice) -> (Vec<String>, Vec<String>) {
    let description = printable(&notice.description);
    let lines = description.trim().lines();
    if notice.status == Phase::Resolved {
        return (Vec::new(), lines.filter(|line| is_link(line)).take(LINKS_MAX).map(str::to_owned).collect());
    }
    let summary = one_line(&notice.summary);
    // A posted alert without a summary has its description as summary.
    let mut text: Vec<&str> = lines.filter(|line| line.is_empty() || one_line(line) != summary).collect();
    let mut links = Vec::new();
    while links.len() < LINKS_MAX
        && let Some(link) = text.pop_if(|line| is_link(line))
    {
        links.insert(0, link.to_owned());
    }
    (text.into_iter().map(str::to_owned).collect(), links)
}

/// Renders a message in at most `room` bytes.
#[must_use]
pub fn text(markup: Markup, message: &Message, phrases: &Phrases, title: &str, room: usize) -> String {
    let notices = message.worst_first();
    let alone = notices.len() == 1;
    let head = markup.head(title, message, phrases);
    let more = |count: usize| markup.paragraph(&format!("{} {count} {}", phrases.and, phrases.more));
    let notes = [(message.is_escalation, phrases.escalated), (message.maybe_repeated, phrases.repeated)];
    let notes: String =
        notes.iter().filter(|(holds, _)| *holds).map(|(_, note)| markup.paragraph(note)).collect();
    let left = room.saturating_sub(head.len() + notes.len() + markup.foot().len());

    let mut lines = match notices.as_slice() {
        // The title has the alert's name and summary.
        [alone] if markup == Markup::Html => vec![format!("<b>{}</b>", phrases.state(alone))],
        [_] => vec![String::new()],
        _ => lines(markup, &notices, phrases, left),
    };
    let taken = |lines: &[String]| lines.iter().map(|line| markup.line_bytes(line)).sum::<usize>();
    let mut left = left;
    if !alone && taken(&lines) > left {
        left = left.saturating_sub(more(lines.len()).len());
        while taken(&lines) > left {
            lines.pop();
        }
    }
    left = left.saturating_sub(taken(&lines));

    let title = alone.then_some(title);
    let mut alerts: Vec<Alert> = notices[..lines.len()]
        .iter()
        .map(|notice| Alert::new(markup, notice, phrases, &message.zone, title))
        .collect();
    fill(markup, &mut alerts, left);

    let mut text = head;
    let mut follows_details = false;
    for (alert, line) in alerts.iter().zip(&lines) {
        text.push_str(&markup.alert(alert, line, follows_details));
        follows_details = !alert.below().is_empty();
    }
    if lines.len() < notices.len() {
        text.push_str(&more(notices.len() - lines.len()));
    }
    text.push_str(&notes);
    text.push_str(markup.foot());
    cut(text.trim(), room)
}

/// The line of each alert. They are shortened if they don't all fit into `room`.
fn lines(markup: Markup, notices: &[&Notice], phrases: &Phrases, room: usize) -> Vec<String> {
    let (mut lines, mut longest): (Vec<String>, usize) = (Vec::new(), usize::MAX);
    for bytes in LINE_BYTES {
        if bytes >= longest {
            continue;
        }
        let line = |notice: &&Notice| {
            let headline = subject::headline(notice, &phrases.name(&notice.alert), bytes);
            markup.line(phrases.state(notice), &headline)
        };
        lines = notices.iter().map(line).collect();
        if lines.iter().map(|line| markup.line_bytes(line)).sum::<usize>() <= room {
            break;
        }
        longest = lines.iter().map(String::len).max().unwrap_or(0);
    }
    lines
}

/// Divides `room` among the details of the alerts. Links and times may take half of it, or all that the descriptions
/// don't need if that is more.
fn fill(markup: Markup, alerts: &mut [Alert], room: usize) {
    let needed: Vec<usize> = alerts.iter().map(|alert| alert.description_bytes(markup)).collect();
    let details = room.saturating_sub(needed.iter().sum()).max(room / 2);
    let mut left = details;
    // Links aren't truncated: each is either whole or left out.
    let mut keep = |text: &mut String| match left.checked_sub(text.len()) {
        Some(rest) => left = rest,
        None => text.clear(),
    };
    alerts.iter_mut().for_each(|alert| keep(&mut alert.acknowledge));
    alerts.iter_mut().for_each(|alert| keep(&mut alert.when));
    alerts.iter_mut().for_each(|alert| keep(&mut alert.links));
    alerts.iter_mut().for_each(|alert| keep(&mut alert.runbook));
    let room = room - details + left;

    let mut described: Vec<usize> = (0..alerts.len()).filter(|at| needed[*at] > 0).collect();
    let share_of = |described: &[usize]| share(described.iter().map(|at| needed[*at]).collect(), room);
    if share_of(&described) < DESCRIPTION_BYTES_LEAST {
        described.truncate(room / DESCRIPTION_BYTES_LEAST);
    }
    let each = share_of(&described);
    for at in described {
        alerts[at].render_description(markup, each);
    }
}

/// The largest limit for each with which all of them fit into `room`. Those that need less leave the rest to the
/// others.
fn share(mut needed: Vec<usize>, room: usize) -> usize {
    needed.sort_unstable();
    let (mut left, mut sharing) = (room, needed.len());
    for need in needed {
        if need > left / sharing {
            return left / sharing;
        }
        left -= need;
        sharing -= 1;
    }
    usize::MAX
}

#[must_use]
pub fn color(status: Phase, severity: Severity) -> &'static str {
    match (status, severity) {
        (Phase::Resolved, _) => "green",
        (Phase::Firing, Severity::Critical) => "red",
        (Phase::Firing, Severity::Warning) => "darkorange",
        (Phase::Firing, Severity::Info) => "steelblue",
    }
}

#[cfg(test)]
#[path = "layout_tests.rs"]
mod tests;
