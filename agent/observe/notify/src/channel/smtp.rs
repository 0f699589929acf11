//! Sends mails over SMTP, in one transaction for all recipients.
//!
//! If the server refuses some recipients, the others still get the mail, and only temporarily refused ones are tried
//! again. With `starttls`, neither the password nor the alert is sent before TLS is set up. Mails aren't queued here;
//! an unreachable server is tried again as any channel is.

use super::mail;
use crate::{
    SendError,
    channel_type::{Attempt, ChannelType, Sender},
    message::Message,
    network::{
        host_name::host_name,
        http::{authority_of, root_cause, set_up_tls, shown},
    },
    recipients,
    secret::SecretValue,
    settings::{CA, Field, SettingError, Settings, Shape, written},
};
use cluster_core::{
    any_error::{AnyError, bail, format_err},
    ledger::Setting,
    text::{Text, ToText, catalogue::delivery},
    time::WallTime,
};
use futures::{FutureExt as _, future::BoxFuture};
use lettre::{
    Address,
    transport::smtp::{
        Error,
        authentication::{Credentials, Mechanism},
        client::{AsyncSmtpConnection, Certificate, CertificateStore, TlsParameters},
        commands::{Data, Mail, Rcpt},
        extension::{ClientId, Extension, MailBodyParameter, MailParameter},
    },
};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The maximum length of the text, and of the HTML.
pub const ROOM_BYTES: usize = 100_000;
const RECIPIENTS_MAX: usize = 100;
const HELLO_CHARS: usize = 255;
const QUIT_WITHIN: Duration = Duration::from_secs(1);
/// The wait for the answer to QUIT ends this much before the attempt times out, so that the result is still returned.
const SPARE: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tls {
    /// Starts unencrypted and must switch to TLS at once; port 587.
    #[default]
    StartTls,
    /// TLS from the first byte; port 465.
    Implicit,
    /// Port 25.
    None,
}

pub const TYPE: ChannelType = ChannelType {
    // Mail servers scan a message before they accept it.
    timeout_ms: 30_000,
    ..ChannelType::for_people(
        "smtp",
        &[
            Field::required("host", Shape::Text, "\"mail.example.org\"").checked(check_host),
            Field::optional("port", Shape::Number),
            Field::optional("tls", Shape::Text),
            Field::optional("username", Shape::Text),
            Field::optional("password", Shape::Secret),
            Field::required("from", Shape::Text, "\"alerts@example.org\""),
            Field::required("to", Shape::Texts, "[\"ops@example.org\"]"),
            CA,
            Field::optional("hello", Shape::Text).since_level(2),
        ],
        |settings| Ok(Box::new(Config::read(settings)?)),
    )
};

fn check_host(setting: &Setting) -> Result<(), AnyError> {
    let is_host = |text: &str| {
        let is_address = text.trim_matches(['[', ']']).parse::<std::net::IpAddr>().is_ok();
        is_address || !text.contains(|c: char| c.is_whitespace() || ":/@".contains(c))
    };
    match written(setting) {
        Some(text) if !is_host(text.trim()) => {
            Err(format_err!("it isn't a host; write one like \"mail.example.org\", and its port as `port`"))
        }
        _ => Ok(()),
    }
}

#[derive(Clone, Debug)]
pub struct Config {
    pub host: String,
    /// The default depends on `tls`.
    pub port: Option<u16>,
    pub tls: Tls,
    pub username: Option<String>,
    pub password: Option<SecretValue>,
    /// `alerts@example.org`, or `Holdfast <alerts@example.org>`.
    pub from: String,
    pub to: Vec<String>,
    /// PEM file with the only certificate authority to trust.
    pub ca: Option<String>,
    /// The name in EHLO; the host's name unless given.
    pub hello: Option<String>,
}

impl Sender for Config {
    fn room_bytes(&self) -> usize {
        ROOM_BYTES
    }

    fn target(&self) -> String {
        format!("{}:{}", self.host, self.port())
    }

    /// # Errors
    /// A setting is invalid, such as an address.
    fn check(&self) -> Result<(), AnyError> {
        mail::address(&self.from)?;
        if self.to.is_empty() || self.to.len() > RECIPIENTS_MAX {
            bail!("`to` must have 1 to {RECIPIENTS_MAX} addresses, not {}", self.to.len());
        }
        if self.username.is_some() != self.password.is_some() {
            bail!("an smtp channel has both `username` and `password`, or neither");
        }
        if let Some(hello) = &self.hello
            && (hello.len() > HELLO_CHARS || !hello.bytes().all(|b| b.is_ascii_graphic()))
        {
            bail!("`hello` isn't a host's name; write one like \"alerts.example.org\"");
        }
        self.to.iter().try_for_each(|to| mail::address(to).map(|_| ()))
    }

    fn deliver<'a>(&'a self, attempt: Attempt<'a>) -> BoxFuture<'a, Result<String, SendError>> {
        deliver(self, attempt).boxed()
    }

    fn preview_body(&self, _message: &Message, _now: WallTime) -> Result<Option<String>, SendError> {
        Ok(None)
    }
}

impl Config {
    fn read(settings: &Settings<'_>) -> Result<Self, SettingError> {
        let tls = match settings.text("tls").as_deref() {
            None | Some("starttls") => Tls::StartTls,
            Some("implicit") => Tls::Implicit,
            Some("none") => Tls::None,
            Some(other) => {
                return Err(SettingError::unknown_tls(other, "\"starttls\" or \"implicit\" or \"none\""));
            }
        };
        let out_of_range =
            |number| SettingError::of("port", format!("{number} is out of range; use 1 to 65535"));
        let port = settings.number("port").map(|number| {
            u16::try_from(number).ok().filter(|port| *port != 0).ok_or_else(|| out_of_range(number))
        });
        Ok(Self {
            host: settings.required("host").trim().to_owned(),
            port: port.transpose()?,
            tls,
            username: settings.text("username"),
            password: settings.secret("password"),
            from: settings.required("from"),
            to: settings.texts("to"),
            ca: settings.text("ca"),
            hello: settings.text("hello"),
        })
    }

    #[must_use]
    pub fn port(&self) -> u16 {
        self.port.unwrap_or(match self.tls {
            Tls::StartTls => 587,
            Tls::Implicit => 465,
            Tls::None => 25,
        })
    }

    /// The name in EHLO. A host without a name uses the domain of `from`, since many servers refuse clients that send a
    /// loopback name or address.
    async fn client_id(&self) -> Result<ClientId, SendError> {
        let name = match &self.hello {
            Some(hello) => Some(hello.clone()),
            None => host_name().await,
        };
        let from = mail::address(&self.from).map_err(SendError::permanent)?;
        Ok(ClientId::Domain(name.unwrap_or_else(|| from.domain().to_owned())))
    }
}

/// # Errors
/// The server can't be reached, or it refuses the sender, a recipient or the mail.
async fn deliver(config: &Config, attempt: Attempt<'_>) -> Result<String, SendError> {
    let Attempt { message, now, within, .. } = attempt;
    let until = Instant::now() + within.saturating_sub(SPARE);
    config.check().map_err(SendError::permanent)?;
    let mail = mail::build(&config.from, &config.to, message, now).map_err(SendError::permanent)?;
    let mut connection = connect(config).await?;
    let to = recipients::remaining(&config.to, &message.settled);
    let sent = transact(&mut connection, config, &to, &mail).await;
    // The result is known. Neither a refusal of QUIT nor a missing answer changes it.
    let _ = timeout_at(until.min(Instant::now() + QUIT_WITHIN), connection.quit()).await;
    match sent? {
        (Some(words), outcomes)
            if outcomes.len() == config.to.len() && outcomes.iter().all(|(_, o)| o.is_ok()) =>
        {
            Ok(words)
        }
        (_, outcomes) => recipients::combine_outcomes("recipients", &config.to, &message.settled, outcomes)
            .map_err(|refused| refused.with_source(&format!("{}:", at(config)))),
    }
}

async fn connect(config: &Config) -> Result<AsyncSmtpConnection, SendError> {
    let me = config.client_id().await?;
    let server = (config.host.as_str(), config.port());
    let step_error = |what| move |error: Error| step_error(config, &what, &error);
    let tls = match config.tls {
        Tls::None => None,
        Tls::StartTls | Tls::Implicit => Some(tls(config).await?),
    };
    let implicit = if config.tls == Tls::Implicit { tls.clone() } else { None };
    let mut connection = AsyncSmtpConnection::connect_tokio1(server, None, &me, implicit, None)
        .await
        .map_err(step_error(delivery::SMTP_CONNECTION.text()))?;
    if let (Tls::StartTls, Some(tls)) = (config.tls, tls) {
        if !connection.can_starttls() {
            let text = delivery::NO_STARTTLS.with(&[&at(config)]);
            return Err(SendError::temporary(text));
        }
        connection.starttls(tls, &me).await.map_err(step_error("STARTTLS".into()))?;
    }
    if let (Some(user), Some(password)) = (&config.username, &config.password) {
        let credentials = Credentials::new(user.clone(), password.expose().to_owned());
        connection
            .auth(&[Mechanism::Plain, Mechanism::Login], &credentials)
            .await
            .map_err(step_error(delivery::SMTP_LOGIN.text()))?;
    }
    Ok(connection)
}

/// The server's answer for each recipient.
type Outcomes = Vec<(String, Result<(), SendError>)>;

/// Sends one mail to all of `to`. Returns the server's answer to the mail if it was accepted, and the outcome of each
/// recipient.
async fn transact(
    connection: &mut AsyncSmtpConnection,
    config: &Config,
    to: &[String],
    mail: &[u8],
) -> Result<(Option<String>, Outcomes), SendError> {
    let step_error = |what| move |error: Error| step_error(config, &what, &error);
    let from = mail::address(&config.from).map_err(SendError::permanent)?;
    let eight_bit = connection.server_info().supports_feature(Extension::EightBitMime);
    let parameters =
        if eight_bit { vec![MailParameter::Body(MailBodyParameter::EightBitMime)] } else { Vec::new() };
    connection
        .command(Mail::new(Some(from), parameters))
        .await
        .map_err(step_error(delivery::SMTP_SENDER.text()))?;
    let mut outcomes = Vec::new();
    for to in to {
        let address: Address = mail::address(to).map_err(SendError::permanent)?;
        let outcome = match connection.command(Rcpt::new(address, Vec::new())).await {
            Ok(_) => Ok(()),
            Err(error) => match error.status() {
                Some(code) => {
                    let reason = format!("{code} {}", shown(&root_cause(&error)));
                    Err(SendError { retry: !error.is_permanent(), ..SendError::temporary(reason) })
                }
                None => return Err(self::step_error(config, &to.to_text(), &error)),
            },
        };
        outcomes.push((to.clone(), outcome));
    }
    if outcomes.iter().all(|(_, outcome)| outcome.is_err()) {
        return Ok((None, outcomes));
    }
    let sent = async {
        connection.command(Data).await.map_err(step_error(delivery::SMTP_MAIL.text()))?;
        connection.message(mail).await.map_err(step_error(delivery::SMTP_MAIL.text()))
    };
    match sent.await {
        Ok(response) => {
            let words = shown(&response.message().collect::<Vec<_>>().join(" "));
            Ok((Some(format!("{} {words}", response.code())), outcomes))
        }
        // The accepted recipients don't get the mail either, so they get its error.
        Err(refused) if outcomes.iter().any(|(_, outcome)| outcome.is_err()) => {
            let fate = |(to, outcome): (String, Result<(), SendError>)| {
                (to, outcome.and_then(|()| Err(refused.clone())))
            };
            Ok((None, outcomes.into_iter().map(fate).collect()))
        }
        Err(refused) => Err(refused),
    }
}

/// The TLS settings, which trust the host's authorities or only the channel's `ca`.
async fn tls(config: &Config) -> Result<TlsParameters, SendError> {
    let mut builder = TlsParameters::builder(config.host.clone());
    if let Some(path) = &config.ca {
        let authority = authority_of(path, Certificate::from_pem).await?;
        builder = builder.certificate_store(CertificateStore::None).add_root_certificate(authority);
    }
    set_up_tls(move || builder.build_rustls()).await
}

/// Describes the failure of one step. A 5xx is a permanent error, and so is a login method that the server doesn't
/// support.
fn step_error(config: &Config, what: &Text, error: &Error) -> SendError {
    let retry = !error.is_permanent() && !error.is_client();
    let (at, why) = (at(config), root_cause(error).filtered(shown));
    let reason = match error.status() {
        Some(code) => delivery::SMTP_REFUSED.with(&[&at, &what, &code.to_string(), &why]),
        // Without a status, the server can't be reached or its certificate isn't trusted.
        None => delivery::SMTP_FAILED.with(&[&at, &what, &why]),
    };
    SendError { retry, ..SendError::temporary(reason) }
}

fn at(config: &Config) -> String {
    format!("{}:{}", config.host, config.port())
}

#[cfg(test)]
#[path = "smtp_tests.rs"]
mod tests;
