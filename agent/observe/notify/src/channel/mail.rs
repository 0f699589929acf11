//! Builds mails with a text and an HTML body, and with the headers by which mail programs show a resolved alert below
//! the firing one.
//!
//! `smtp` sends them.

use crate::{message::Message, sign, text};
use cluster_core::{
    any_error::{AnyError, Context as _},
    time::WallTime,
};
use lettre::{
    Address,
    message::{
        Mailbox, Mailboxes, MultiPart,
        header::{self, Header, HeaderName, HeaderValue},
    },
};
use std::{
    error::Error,
    time::{Duration, UNIX_EPOCH},
};

/// The maximum number of earlier mails in `References`.
const REFERENCES_MAX: usize = 10;
/// How much text an encoded word holds, so that its line has at most 76 characters.
const ENCODED_WORD_BYTES: usize = 39;

/// `Auto-Submitted` (RFC 3834), which prevents automatic replies.
#[derive(Clone)]
struct AutoSubmitted;

impl Header for AutoSubmitted {
    fn name() -> HeaderName {
        HeaderName::new_from_ascii_str("Auto-Submitted")
    }

    fn parse(_: &str) -> Result<Self, Box<dyn Error + Send + Sync>> {
        Ok(Self)
    }

    fn display(&self) -> HeaderValue {
        HeaderValue::new(Self::name(), "auto-generated".to_owned())
    }
}

/// The mail as it is sent, before SMTP escapes leading dots.
///
/// # Errors
/// An address is invalid, or the mail can't be built.
pub fn build(from: &str, to: &[String], message: &Message, now: WallTime) -> Result<Vec<u8>, AnyError> {
    let from = mailbox(from)?;
    let to = to.iter().map(|to| mailbox(to)).collect::<Result<Mailboxes, _>>()?;
    let domain = from.email.domain().to_owned();
    // The builder parses its addresses again, and would refuse some that `mailbox` accepts. So they are set afterwards.
    let placeholder = mailbox("holdfast@localhost")?;
    let mut mail = lettre::Message::builder()
        .from(placeholder.clone())
        .to(placeholder)
        .raw_header(subject(&message.words.title))
        .date(UNIX_EPOCH + Duration::from_millis(now.0))
        .message_id(Some(message_id(&message.id, &domain)))
        .header(AutoSubmitted);
    let threads = threads(message, &domain);
    if !threads.is_empty() {
        mail = mail.in_reply_to(threads[0].clone()).references(threads.join(" "));
    }
    let bodies = MultiPart::alternative_plain_html(message.words.text.clone(), message.words.html.clone());
    let mut mail = mail.multipart(bodies).context("the mail can't be written")?;
    mail.headers_mut().set(header::From::from(Mailboxes::from(from)));
    mail.headers_mut().set(header::To::from(to));
    Ok(mail.formatted())
}

/// Mail programs decode what looks like an encoded word of RFC 2047. So a title that contains one is encoded as a whole.
fn subject(title: &str) -> HeaderValue {
    let name = HeaderName::new_from_ascii_str("Subject");
    if !title.contains("=?") {
        return HeaderValue::new(name, title.to_owned());
    }
    let (mut words, mut rest) = (Vec::new(), title);
    while !rest.is_empty() {
        let (word, after) = rest.split_at(rest.floor_char_boundary(ENCODED_WORD_BYTES));
        words.push(format!("=?utf-8?b?{}?=", sign::base64(word)));
        rest = after;
    }
    HeaderValue::dangerous_new_pre_encoded(name, title.to_owned(), words.join("\r\n "))
}

/// The `Message-ID`. It is the same for each attempt, so that mail servers can drop duplicates.
fn message_id(id: &str, domain: &str) -> String {
    let plain = id.len() <= 100 && id.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
    let id = if plain { id.to_owned() } else { sign::sha256_hex(id) };
    format!("<{id}@{domain}>")
}

/// The ids of the mails that reported these alerts as firing.
fn threads(message: &Message, domain: &str) -> Vec<String> {
    message.answers.iter().take(REFERENCES_MAX).map(|id| message_id(id, domain)).collect()
}

/// # Errors
/// `text` isn't a mail address.
pub fn address(text: &str) -> Result<Address, AnyError> {
    mailbox(text).map(|mailbox| mailbox.email)
}

fn mailbox(text: &str) -> Result<Mailbox, AnyError> {
    let mailbox = text.parse().ok().or_else(|| mailbox_with_underscores(text));
    mailbox.with_context(|| format!("\"{}\" isn't a mail address", text::cut(text, 100)))
}

/// Domains in private networks may contain `_`, which lettre refuses. It checks the address with a letter in that place.
fn mailbox_with_underscores(text: &str) -> Option<Mailbox> {
    let (start, rest) = text.rsplit_once('@')?;
    let checked: Mailbox = format!("{start}@{}", rest.replace('_', "x")).parse().ok()?;
    let domain = rest.get(..checked.email.domain().len())?;
    let is_the_checked_domain = domain.replace('_', "x") == checked.email.domain();
    is_the_checked_domain
        .then(|| Mailbox::new(checked.name, Address::new_dangerous(checked.email.user(), domain)))
}
