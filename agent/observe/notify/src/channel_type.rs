//! What makes up a channel type: its settings, what the ledger must know of it, and a `Sender`.
//!
//! `channel` has a file for each type and the list of all. The alerting file and the API use the same list.

use super::{
    SendError,
    message::{Message, Style},
    network::http::{self, Answer, Request},
    secret::SecretValue,
    settings::{Field, SettingError, Settings, TIMEZONE},
    wording::{markdown::Dialect, words},
};
use cluster_core::{
    any_error::AnyError,
    ledger::{ChannelTraits, Rate},
    time::WallTime,
};
use futures::{FutureExt as _, future::BoxFuture};
use std::{fmt::Debug, time::Duration};

/// The time limit of an attempt, if neither the channel nor its type has one.
pub const TIMEOUT_MS: u64 = 5_000;
/// The maximum length of texts in channels without a limit of their own.
pub const ROOM_BYTES: usize = 16_000;
/// The search for the longest text that a receiver accepts may leave this much room unused.
const FIT_PRECISION_BYTES: usize = 64;

#[derive(Clone, Copy, Debug)]
pub struct ChannelType {
    /// The `type` in the alerting file.
    pub name: &'static str,
    /// The settings that not every channel has.
    pub fields: &'static [Field],
    /// The provider recognises a repeated message by its key.
    pub keyed: bool,
    /// Alerts that fire together share a message, unless a route says otherwise. For channels that people read.
    pub grouped: bool,
    /// Messages have room for a link.
    pub links: bool,
    /// How many messages the ledger allows, unless the channel has a `rate_limit`. At most what the provider accepts.
    pub rates: &'static [Rate],
    /// An alert opens an incident, which pages people unless it is closed at once.
    pub opens_incidents: bool,
    /// The time limit of an attempt on a channel without a `timeout` of its own.
    pub timeout_ms: u64,
    /// The lowest feature level at which all agents know this type: today's value of `FEATURE_LEVEL` for a new one.
    /// It is stored with each channel and never changes, or an unchanged alerting file would count as a change.
    pub level: u16,
    pub sender: fn(&Settings<'_>) -> Result<Box<dyn Sender>, SettingError>,
}

impl ChannelType {
    /// A type whose messages people read.
    #[must_use]
    pub const fn for_people(
        name: &'static str,
        fields: &'static [Field],
        sender: fn(&Settings<'_>) -> Result<Box<dyn Sender>, SettingError>,
    ) -> Self {
        Self {
            name,
            fields,
            keyed: false,
            grouped: true,
            links: true,
            rates: &[],
            opens_incidents: false,
            timeout_ms: TIMEOUT_MS,
            level: 1,
            sender,
        }
    }

    /// A type whose messages programs read: each alert gets its own message, at once.
    #[must_use]
    pub const fn for_programs(
        name: &'static str,
        fields: &'static [Field],
        sender: fn(&Settings<'_>) -> Result<Box<dyn Sender>, SettingError>,
    ) -> Self {
        Self { grouped: false, ..Self::for_people(name, fields, sender) }
    }

    /// The settings of this type, and those that all types store beside them.
    pub fn all_fields(&self) -> impl Iterator<Item = &'static Field> + use<> {
        self.fields.iter().chain([&TIMEZONE])
    }

    /// What the ledger stores of the type with a channel that has these settings.
    #[must_use]
    pub fn traits<'s>(&self, settings: impl Iterator<Item = &'s str>) -> ChannelTraits {
        let level = |name: &str| self.all_fields().find(|field| field.name == name).map(|field| field.level);
        ChannelTraits {
            keyed: self.keyed,
            grouped: self.grouped,
            links: self.links,
            rates: self.rates.to_vec(),
            level: settings.filter_map(level).fold(self.level, u16::max),
        }
    }
}

/// One attempt to send a message.
#[derive(Clone, Copy)]
pub struct Attempt<'a> {
    pub message: &'a Message,
    /// The channel's own proxy.
    pub proxy: Option<&'a SecretValue>,
    pub now: WallTime,
    pub within: Duration,
}

/// Sends the messages of one channel. Its secrets are already read.
pub trait Sender: Debug + Send + Sync {
    /// The maximum length of each text of a message, in bytes.
    fn room_bytes(&self) -> usize {
        ROOM_BYTES
    }

    /// How the receiver's Markdown takes characters literally.
    fn dialect(&self) -> Dialect {
        Dialect::default()
    }

    /// Names the receiver without its secrets.
    fn target(&self) -> String;

    /// Finds settings with which no message can be sent, so that `alert apply` refuses them.
    ///
    /// # Errors
    /// A setting is invalid.
    fn check(&self) -> Result<(), AnyError> {
        Ok(())
    }

    /// Renders the texts again if this channel would cut them although they are within `room_bytes`.
    fn fit(&self, _message: &mut Message, _style: &Style) {}

    /// Sends the message once. Returns the receiver's answer. A retry has the same message id.
    fn deliver<'a>(&'a self, attempt: Attempt<'a>) -> BoxFuture<'a, Result<String, SendError>>;

    /// The text that `alert preview` shows.
    ///
    /// # Errors
    /// A template is invalid.
    fn preview_text(&self, message: &Message) -> Result<String, SendError> {
        Ok(message.words.text.clone())
    }

    /// The body that would be sent, for channels that send JSON.
    ///
    /// # Errors
    /// It can't be built.
    fn preview_body(&self, message: &Message, now: WallTime) -> Result<Option<String>, SendError>;
}

/// A `Sender` that sends one HTTP request for each message.
pub trait HttpSender: Debug + Send + Sync {
    const ROOM_BYTES: usize = ROOM_BYTES;
    const DIALECT: Dialect = Dialect::CommonMark;

    /// The address, of which messages show the host.
    fn url(&self) -> &str;

    /// PEM file with the only certificate authority to trust.
    fn ca(&self) -> Option<&str> {
        None
    }

    /// As `Sender::check`.
    ///
    /// # Errors
    /// A setting is invalid.
    fn check(&self) -> Result<(), AnyError> {
        Ok(())
    }

    /// Whether the receiver accepts a request of this size. If it doesn't, the texts are rendered again with less room.
    fn fits(&self, _message: &Message) -> bool {
        true
    }

    /// The result for a message for which there is nothing to send.
    fn skip(&self, _message: &Message) -> Option<&'static str> {
        None
    }

    /// Builds the request. Time is an argument.
    ///
    /// # Errors
    /// The channel's secret can't be used.
    fn request(&self, message: &Message, now: WallTime) -> Result<Request, SendError>;

    /// Interprets an answer.
    ///
    /// # Errors
    /// The receiver refused the message.
    fn classify(answer: &Answer) -> Result<String, SendError>;

    /// For a receiver whose answers depend on the kind of message.
    fn classifier(_message: &Message) -> fn(&Answer) -> Result<String, SendError> {
        Self::classify
    }

    /// The body that `alert preview` shows. The secrets are hidden there.
    ///
    /// # Errors
    /// It can't be built.
    fn preview_body(&self, message: &Message, now: WallTime) -> Result<String, SendError> {
        Ok(self.request(message, now)?.body)
    }
}

impl<T: HttpSender> Sender for T {
    fn room_bytes(&self) -> usize {
        T::ROOM_BYTES
    }

    fn dialect(&self) -> Dialect {
        T::DIALECT
    }

    fn fit(&self, message: &mut Message, style: &Style) {
        if self.fits(message) {
            return;
        }
        let (mut fitting, mut too_large) = (0, T::ROOM_BYTES);
        while too_large - fitting > FIT_PRECISION_BYTES {
            let room = usize::midpoint(fitting, too_large);
            words::write(message, style, room);
            if self.fits(message) {
                fitting = room;
            } else {
                too_large = room;
            }
        }
        words::write(message, style, fitting);
    }

    fn target(&self) -> String {
        http::host(self.url())
    }

    fn check(&self) -> Result<(), AnyError> {
        HttpSender::check(self)
    }

    fn deliver<'a>(&'a self, attempt: Attempt<'a>) -> BoxFuture<'a, Result<String, SendError>> {
        let Attempt { message, proxy, now, within } = attempt;
        async move {
            if let Some(result) = self.skip(message) {
                return Ok(result.to_owned());
            }
            let request = self.request(message, now)?.through(proxy).within(within);
            http::exchange(&request, self.ca(), Self::classifier(message)).await
        }
        .boxed()
    }

    fn preview_body(&self, message: &Message, now: WallTime) -> Result<Option<String>, SendError> {
        HttpSender::preview_body(self, message, now).map(Some)
    }
}
