//! Sends text messages with SMPP 3.4 to the SMSC of an operator or a provider.
//!
//! Each attempt opens one session. It binds as a transmitter, so that the SMSC doesn't deliver receipts and replies to
//! it that other sessions wait for. So the SMSC's report of whether a telephone got the message isn't read.
//! `short_text` encodes the text, and `smpp_session` has the connection.

use super::{
    numbers,
    short_text::{Alphabet, ROOM_BYTES, ShortText, smaller_room},
    smpp_session::{Session, Stream, check_response},
};
use crate::{
    SendError,
    channel_type::{Attempt, ChannelType, Sender},
    message::{Message, Style},
    network::tcp,
    recipients,
    secret::SecretValue,
    settings::{CA, Field, NUMBERS, SECRET_LIKE, SettingError, Settings, Shape, written},
    text,
    wording::words,
};
use cluster_core::{
    any_error::{AnyError, format_err},
    text::catalogue::delivery,
    time::WallTime,
};
use futures::{FutureExt as _, future::BoxFuture};
use rusmpp::{
    Command, CommandId,
    pdus::{BindTransmitter, SubmitSm},
    types::{COctetString, OctetString},
    values::{DataCoding, EsmClass, InterfaceVersion, Npi, Ton},
};
use std::{
    collections::{BTreeMap, VecDeque},
    str::FromStr as _,
    time::Duration,
};
use tokio::{
    net::TcpStream,
    time::{Instant, timeout, timeout_at},
};

/// The default port without TLS. With TLS it is `TLS_PORT`.
pub const PORT: u16 = 2_775;
pub const TLS_PORT: u16 = 3_550;
/// The maximum lengths of the protocol's fields, without the zero at their end.
const SYSTEM_ID_CHARS: usize = 15;
const PASSWORD_CHARS: usize = 8;
const SYSTEM_TYPE_CHARS: usize = 12;
/// `esm_class` of a part that begins with a user data header.
const HAS_HEADER: u8 = 0x40;
/// The maximum length of a sender's name. Telephones don't show more.
const NAME_CHARS: usize = 11;
/// The maximum length of a number in E.164, with its `+`.
const NUMBER_CHARS: usize = 16;
/// A sender with at most this many digits is a short code.
const SHORT_CODE_DIGITS: usize = 8;
/// The maximum number of messages without an answer. It becomes 1 when the SMSC reports that they come too fast.
const WINDOW: usize = 10;
/// The wait before throttled messages are sent again in the same session. SMSCs limit the messages per second.
const PAUSE: Duration = Duration::from_secs(1);
/// Sending ends this much before the attempt times out, so that the outcomes so far are still reported.
const SPARE: Duration = Duration::from_millis(100);
/// How long to wait for the answer to `unbind`. All outcomes are known by then.
const UNBIND_WITHIN: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tls {
    /// TLS from the first byte.
    #[default]
    Implicit,
    None,
}

pub const TYPE: ChannelType = ChannelType {
    links: false,
    ..ChannelType::for_people(
        "smpp",
        &[
            Field::required("server", Shape::Text, "\"smsc.example.org\""),
            Field::optional("tls", Shape::Text),
            CA,
            Field::required("system_id", Shape::Text, "\"…\""),
            Field::required("password", Shape::Secret, SECRET_LIKE)
                .checked(|setting| written(setting).map_or(Ok(()), |text| check_password(text.trim()))),
            Field::optional("system_type", Shape::Text),
            Field::optional("from", Shape::Text),
            NUMBERS,
        ],
        |settings| Ok(Box::new(Config::read(settings)?)),
    )
};

#[derive(Clone, Debug)]
pub struct Config {
    /// `HOST` or `HOST:PORT`.
    pub server: String,
    pub tls: Tls,
    /// PEM file with the only certificate authorities to trust.
    pub ca: Option<String>,
    pub system_id: String,
    pub password: SecretValue,
    pub system_type: Option<String>,
    /// A number, a short code or a name. Without it, the SMSC uses the account's own sender.
    pub from: Option<String>,
    pub to: Vec<String>,
}

impl Sender for Config {
    fn room_bytes(&self) -> usize {
        ROOM_BYTES
    }

    fn target(&self) -> String {
        self.address()
    }

    /// Checks all settings except the password, which can be in a file or a variable.
    ///
    /// # Errors
    /// A setting is invalid. The message names it.
    fn check(&self) -> Result<(), AnyError> {
        check_field("system_id", &self.system_id, SYSTEM_ID_CHARS)?;
        if let Some(system_type) = &self.system_type {
            check_field("system_type", system_type, SYSTEM_TYPE_CHARS)?;
        }
        if let Some(from) = &self.from {
            let (ton, ..) = source(from);
            check_field("from", from, if ton == Ton::Alphanumeric { NAME_CHARS } else { NUMBER_CHARS })?;
        }
        numbers::check(&self.to)
    }

    /// How many characters a text message holds depends on its alphabet.
    fn fit(&self, message: &mut Message, style: &Style) {
        let mut room = ROOM_BYTES;
        while let Some(smaller) = smaller_room(&message.words.text, room) {
            room = smaller;
            words::write(message, style, room);
        }
    }

    fn deliver<'a>(&'a self, attempt: Attempt<'a>) -> BoxFuture<'a, Result<String, SendError>> {
        deliver(self, attempt.message, attempt.within).boxed()
    }

    fn preview_text(&self, message: &Message) -> Result<String, SendError> {
        Ok(short_text(message).joined())
    }

    fn preview_body(&self, _message: &Message, _now: WallTime) -> Result<Option<String>, SendError> {
        Ok(None)
    }
}

impl Config {
    fn read(settings: &Settings<'_>) -> Result<Self, SettingError> {
        let tls = match settings.text("tls").as_deref() {
            None | Some("implicit") => Tls::Implicit,
            Some("none") => Tls::None,
            Some(other) => return Err(SettingError::unknown_tls(other, "\"implicit\" or \"none\"")),
        };
        Ok(Self {
            server: settings.required("server"),
            tls,
            ca: settings.text("ca"),
            system_id: settings.required("system_id"),
            password: settings.required_secret("password"),
            system_type: settings.text("system_type"),
            from: settings.text("from"),
            to: settings.texts("to"),
        })
    }

    #[must_use]
    pub fn address(&self) -> String {
        tcp::address(&self.server, if self.tls == Tls::None { PORT } else { TLS_PORT })
    }
}

/// # Errors
/// The password is invalid. The message doesn't contain it.
pub fn check_password(text: &str) -> Result<(), AnyError> {
    check_field("password", text, PASSWORD_CHARS)
}

fn check_field(key: &str, text: &str, chars: usize) -> Result<(), AnyError> {
    let printable = text.bytes().all(|b| (b' '..=b'~').contains(&b));
    if printable && (1..=chars).contains(&text.len()) {
        return Ok(());
    }
    Err(format_err!("`{key}` must have 1 to {chars} characters of ASCII, as SMPP allows no others"))
}

/// Sends the message to all remaining numbers in one session, within `within`.
///
/// # Errors
/// No session could be opened, or a number was refused.
pub async fn deliver(config: &Config, message: &Message, within: Duration) -> Result<String, SendError> {
    config.check().and_then(|()| check_password(config.password.expose())).map_err(SendError::permanent)?;
    let until = Instant::now() + within.saturating_sub(SPARE);
    let smsc = format!("the SMSC {}", config.address());
    let Ok(session) = timeout_at(until, open(config)).await else {
        return Err(SendError::no_answer(&smsc, within));
    };
    let mut session = session.map_err(|refused| refused.with_source(&smsc))?;
    let remaining = recipients::remaining(&config.to, &message.settled);
    let mut delivery = Delivery::new(config, message, &remaining);
    if let Err(why) = delivery.run(&mut session, until).await {
        delivery.give_up(&why);
    }
    // The answer doesn't matter: all outcomes are known.
    let _ = timeout(UNBIND_WITHIN, session.unbind()).await;
    recipients::combine_outcomes("numbers", &config.to, &message.settled, delivery.outcomes(&remaining))
        .map_err(|refused| refused.with_source(&format!("{smsc}:")))
}

/// Connects and logs in.
async fn open(config: &Config) -> Result<Session, SendError> {
    let address = config.address();
    let stream = TcpStream::connect(&address)
        .await
        .map_err(|cause| SendError::temporary(delivery::NOT_REACHED.with(&[&cause])))?;
    let stream: Box<dyn Stream> = match config.tls {
        Tls::None => Box::new(stream),
        Tls::Implicit => Box::new(tcp::encrypt(stream, &address, config.ca.as_deref()).await?),
    };
    let login = BindTransmitter::builder()
        .system_id(field(&config.system_id))
        .password(field(config.password.expose()))
        .system_type(field(config.system_type.as_deref().unwrap_or_default()))
        .interface_version(InterfaceVersion::Smpp3_4)
        .build();
    Session::open(stream, login).await
}

/// The requests that send the text to one number, one for each part and in order.
fn submits(config: &Config, message: &Message, to: &str) -> Vec<SubmitSm> {
    let text = short_text(message);
    let unknown = (Ton::Unknown, Npi::Unknown, "");
    let (source_ton, source_npi, source) = config.from.as_deref().map_or(unknown, source);
    let ton = if to.starts_with('+') { Ton::International } else { Ton::Unknown };
    // The same for each attempt, so that telephones can join parts of different attempts.
    let reference = crc32c::crc32c(message.id.as_bytes()).to_le_bytes()[0];
    let submit = |octets: Vec<u8>| {
        SubmitSm::builder()
            .source_addr_ton(source_ton)
            .source_addr_npi(source_npi)
            .source_addr(field(source))
            .dest_addr_ton(ton)
            .dest_addr_npi(Npi::Isdn)
            .destination_addr(field(to.trim_start_matches('+')))
            // The codec's default has a bit set that marks the message as an acknowledgement.
            .esm_class(EsmClass::from(if text.has_headers() { HAS_HEADER } else { 0 }))
            .data_coding(match text.alphabet {
                Alphabet::Gsm => DataCoding::McSpecific,
                Alphabet::Ucs2 => DataCoding::Ucs2,
            })
            .short_message(OctetString::from_vec(octets).expect("a part is shorter than 255 octets"))
            .build()
    };
    text.octets(reference).into_iter().map(submit).collect()
}

/// The text that telephones show.
#[must_use]
pub fn short_text(message: &Message) -> ShortText {
    ShortText::new(&text::cut(&message.words.text, ROOM_BYTES))
}

/// A sender's type of number, numbering plan, and number or name.
fn source(from: &str) -> (Ton, Npi, &str) {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    match from.strip_prefix('+') {
        Some(number) if is_number(number) => (Ton::International, Npi::Isdn, number),
        None if is_number(from) && from.len() <= SHORT_CODE_DIGITS => {
            (Ton::NetworkSpecific, Npi::Unknown, from)
        }
        None if is_number(from) => (Ton::Unknown, Npi::Isdn, from),
        _ => (Ton::Alphanumeric, Npi::Unknown, from),
    }
}

fn field<const MAX: usize>(text: &str) -> COctetString<1, MAX> {
    COctetString::from_str(text).expect("the settings were checked against the fields' lengths")
}

/// A part of the text for one number, both as indices.
#[derive(Clone, Copy)]
struct Part {
    number: usize,
    part: usize,
}

/// What is known about one number so far.
#[derive(Clone)]
struct NumberState {
    /// The number of parts that weren't accepted yet.
    missing: usize,
    /// The permanent error if there is one, otherwise the latest temporary one.
    refused: Option<SendError>,
    /// Nothing more is sent to this number.
    settled: bool,
}

/// Sends one text to all numbers.
struct Delivery {
    submits: Vec<Vec<SubmitSm>>,
    waiting: VecDeque<Part>,
    /// The parts without an answer, by sequence number.
    sent: BTreeMap<u32, Part>,
    states: Vec<NumberState>,
    window: usize,
    not_before: Instant,
}

impl Delivery {
    fn new(config: &Config, message: &Message, to: &[String]) -> Self {
        let submits: Vec<Vec<SubmitSm>> = to.iter().map(|to| submits(config, message, to)).collect();
        let parts = |(number, parts): (usize, &Vec<SubmitSm>)| {
            (0..parts.len()).map(move |part| Part { number, part }).collect::<Vec<_>>()
        };
        let state =
            |parts: &Vec<SubmitSm>| NumberState { missing: parts.len(), refused: None, settled: false };
        Self {
            waiting: submits.iter().enumerate().flat_map(parts).collect(),
            sent: BTreeMap::new(),
            states: submits.iter().map(state).collect(),
            submits,
            window: WINDOW,
            not_before: Instant::now(),
        }
    }

    /// Sends until the outcome of each number is known.
    ///
    /// # Errors
    /// The session or the time ended first.
    async fn run(&mut self, session: &mut Session, until: Instant) -> Result<(), SendError> {
        let late = || SendError::temporary("no answer in time");
        loop {
            if Instant::now() >= self.not_before {
                timeout_at(until, self.send(session)).await.map_err(|_| late())??;
            }
            if self.sent.is_empty() && self.waiting.is_empty() {
                return Ok(());
            }
            let pausing = !self.waiting.is_empty() && Instant::now() < self.not_before;
            let wake = if pausing { self.not_before.min(until) } else { until };
            match timeout_at(wake, session.answer()).await {
                Ok(answer) => self.handle_answer(&answer?),
                Err(_) if Instant::now() >= until => return Err(late()),
                Err(_) => {}
            }
        }
    }

    /// Sends as many parts as the window allows.
    async fn send(&mut self, session: &mut Session) -> Result<(), SendError> {
        while self.sent.len() < self.window {
            let Some(next) = self.waiting.pop_front() else { break };
            if self.states[next.number].settled {
                continue;
            }
            let sequence = session.request(self.submits[next.number][next.part].clone()).await?;
            self.sent.insert(sequence, next);
        }
        Ok(())
    }

    fn handle_answer(&mut self, answer: &Command) {
        let Some(part) = self.sent.remove(&answer.sequence_number()) else { return };
        let state = &mut self.states[part.number];
        match check_response(answer, CommandId::SubmitSmResp) {
            Ok(()) => {
                state.missing -= 1;
                state.settled |= state.missing == 0;
            }
            Err(refused) if refused.after.is_some() && !state.settled => {
                state.refused = Some(refused);
                self.waiting.push_front(part);
                self.window = 1;
                self.not_before = Instant::now() + PAUSE;
            }
            Err(_) if state.settled => {}
            Err(refused) => {
                state.refused = Some(refused);
                state.settled = true;
            }
        }
    }

    /// Sets `why` as the error of each number without an outcome, unless it has an error from throttling.
    fn give_up(&mut self, why: &SendError) {
        for state in self.states.iter_mut().filter(|state| !state.settled) {
            state.refused.get_or_insert_with(|| why.clone());
        }
    }

    fn outcomes(self, to: &[String]) -> Vec<(String, Result<(), SendError>)> {
        let to_result = |state: NumberState| match state.refused {
            _ if state.missing == 0 => Ok(()),
            Some(refused) => Err(refused),
            None => unreachable!("each number has an outcome or was given up"),
        };
        to.iter().cloned().zip(self.states.into_iter().map(to_result)).collect()
    }
}

#[cfg(test)]
#[path = "smpp_tests.rs"]
mod tests;
