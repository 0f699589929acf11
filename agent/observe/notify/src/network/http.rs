//! The HTTP client of all channels: sends a request, reads a bounded answer, and classifies answers by the usual rules.
//!
//! Each channel type builds its own requests. Callers set a deadline by dropping the future.

use super::proxy;
use crate::{SendError, secret::SecretValue};
use cluster_core::text::{Text, ToText, catalogue::delivery};
use jiff::fmt::rfc2822;
use reqwest::{
    Certificate, Client, Method, Proxy, StatusCode, Url,
    header::{DATE, HeaderMap, RETRY_AFTER},
    redirect::Policy,
};
use std::{fmt, time::Duration};
use tokio::time::{Instant, timeout_at};

/// Web application firewalls refuse requests without this header. A request's own header replaces it.
const USER_AGENT: &str = concat!("holdfast/", env!("CARGO_PKG_VERSION"));
/// The maximum length of an answer. The rest isn't read. A status for each telephone number of a channel fits.
const ANSWER_BYTES: usize = 64 * 1024;
/// How long an answer's body is read after its status. Some receivers never end an answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// Reading an answer ends this much before the sender gives up, so that the part received so far is still classified.
const SPARE: Duration = Duration::from_millis(100);
/// How many characters of an answer are shown.
const SHOWN_CHARS: usize = 200;
/// The longest wait that a provider can ask for.
const AFTER_MAX: Duration = Duration::from_secs(3600);
/// Shorter texts aren't hidden as secrets, since that would also hide parts of other words.
const SECRET_CHARS: usize = 8;

/// A request. Channels use POST or PUT, and the watchdog uses GET.
#[derive(Clone, PartialEq, Eq)]
pub struct Request {
    method: Method,
    /// It often contains a token, so only its host is shown.
    pub url: String,
    pub headers: Vec<(String, String)>,
    pub body: String,
    /// Removed from answers, since some receivers repeat the request.
    hidden: Vec<String>,
    /// The channel's own proxy. Without one, the agent's environment may name one.
    proxy: Option<SecretValue>,
    /// When the sender gives up.
    until: Option<Instant>,
    answer_bytes: usize,
}

impl Request {
    #[must_use]
    pub fn post(url: impl Into<String>, body: impl Into<String>) -> Self {
        let url = url.into();
        let hidden = secret_parts(&url);
        Self {
            method: Method::POST,
            url,
            headers: Vec::new(),
            body: body.into(),
            hidden,
            proxy: None,
            until: None,
            answer_bytes: ANSWER_BYTES,
        }
    }

    #[must_use]
    pub fn get(url: impl Into<String>) -> Self {
        Self { method: Method::GET, ..Self::post(url, "") }
    }

    #[must_use]
    pub fn json(url: impl Into<String>, body: impl ToString) -> Self {
        Self::post(url, body.to_string()).header("content-type", "application/json")
    }

    #[must_use]
    pub fn put(self) -> Self {
        Self { method: Method::PUT, ..self }
    }

    #[must_use]
    pub fn header(mut self, name: &str, value: impl Into<String>) -> Self {
        self.headers.push((name.to_owned(), value.into()));
        self
    }

    #[must_use]
    pub fn hiding(mut self, secret: &str) -> Self {
        if secret.chars().count() >= SECRET_CHARS {
            self.hidden.push(secret.to_owned());
        }
        self
    }

    #[must_use]
    pub fn through(self, proxy: Option<&SecretValue>) -> Self {
        Self { proxy: proxy.cloned(), ..self }
    }

    /// Sets the time after which the sender gives up. Reading the answer ends before that.
    #[must_use]
    pub fn within(self, limit: Duration) -> Self {
        Self { until: Some(Instant::now() + limit), ..self }
    }

    /// Sets the maximum length of the answer.
    #[must_use]
    pub fn reading(self, answer_bytes: usize) -> Self {
        Self { answer_bytes, ..self }
    }

    /// Adds the host to an error, and hides secrets in it.
    #[must_use]
    pub fn refused(&self, refused: SendError) -> SendError {
        let reason = refused.reason.filtered(|reason| self.redact(reason));
        SendError { reason, ..refused }.with_source(&host(&self.url))
    }

    fn redact(&self, text: &str) -> String {
        self.hidden.iter().fold(text.to_owned(), |text, secret| text.replace(secret.as_str(), "(hidden)"))
    }
}

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}, {} bytes", self.method, host(&self.url), self.body.len())
    }
}

/// An answer, as far as it was read.
#[derive(Clone, Debug, Default)]
pub struct Answer {
    pub status: u16,
    pub headers: HeaderMap,
    pub body: Vec<u8>,
}

impl Answer {
    /// # Errors
    /// The body isn't JSON, such as a proxy's page or an incomplete answer.
    pub fn json(&self) -> Result<serde_json::Value, SendError> {
        let problem = if self.is_page() { delivery::HTML_NOT_JSON.text() } else { delivery::NOT_JSON.text() };
        serde_json::from_slice(&self.body)
            .map_err(|_| SendError::temporary(delivery::UNEXPECTED_ANSWER.with(&[&self.words(), &problem])))
    }

    /// Whether the body is HTML or XML. This ignores the headers, since Slack sends its "ok" as HTML.
    fn is_page(&self) -> bool {
        String::from_utf8_lossy(&self.body).trim_start_matches('\u{feff}').trim_start().starts_with('<')
    }

    /// The status, and the start of the body on one line.
    #[must_use]
    pub fn words(&self) -> String {
        let status = StatusCode::from_u16(self.status)
            .map_or_else(|_| self.status.to_string(), |status| status.to_string());
        let body = shown(&String::from_utf8_lossy(&self.body));
        if body.is_empty() { status } else { format!("{status}: {body}") }
    }

    /// The wait in `Retry-After`, at most `AFTER_MAX`. A date is compared with the receiver's own clock.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        let header = |name| self.headers.get(name)?.to_str().ok();
        let text = header(RETRY_AFTER)?.trim();
        let seconds = text.parse().ok().or_else(|| {
            let until = rfc2822::parse(text).ok()?.timestamp().as_second();
            let now = rfc2822::parse(header(DATE)?).ok()?.timestamp().as_second();
            u64::try_from(until - now).ok()
        })?;
        Some(Duration::from_secs(seconds).min(AFTER_MAX))
    }
}

/// The wait that a provider names in the body of its answer, at most `AFTER_MAX`.
#[must_use]
pub fn wait_of(seconds: f64) -> Option<Duration> {
    Duration::try_from_secs_f64(seconds).ok().map(|wait| wait.min(AFTER_MAX))
}

/// Classifies an answer. Returns its text, or an error.
pub type Classifier = fn(&Answer) -> Result<String, SendError>;

/// Whether a provider's message says that requests come too fast. The providers' lists of codes are long, differ from
/// one document to the next, and grow.
#[must_use]
pub fn says_too_fast(words: &str) -> bool {
    const SAYINGS: [&str; 9] = [
        "too fast",
        "too many request",
        "too frequent",
        "rate limit",
        "ratelimit",
        "frequency limit",
        "freq out of limit",
        "频繁",
        "限流",
    ];
    let words = words.to_lowercase().replace(['_', '-'], " ");
    SAYINGS.iter().any(|saying| words.contains(saying))
}

/// Classifies an answer by its status: 2xx means delivered, 408, 429 and 5xx are temporary errors, and all others are
/// permanent.
///
/// # Errors
/// The status isn't 2xx.
pub fn classify(answer: &Answer) -> Result<String, SendError> {
    let text = delivery::ANSWERED.with(&[&answer.words()]);
    match answer.status {
        200..300 => Ok(answer.words()),
        407 => Err(SendError::permanent(delivery::CHECK_PROXY_LOGIN.with(&[&text]))),
        408 | 429 | 500.. => Err(SendError { after: answer.retry_after(), ..SendError::temporary(text) }),
        300..400 => Err(SendError::permanent(delivery::REDIRECTED.with(&[&text]))),
        _ => Err(SendError::permanent(text)),
    }
}

/// As `classify`, for receivers that never answer with a page. A page comes from a login or a proxy in front of the
/// receiver, which didn't get the message. `expected` names the receiver's normal answer.
///
/// # Errors
/// The status isn't 2xx, or the answer is a page.
pub fn classify_api(answer: &Answer, expected: &str) -> Result<String, SendError> {
    let words = classify(answer)?;
    if answer.is_page() {
        let text = delivery::HTML_PAGE.with(&[&words, &expected]);
        return Err(SendError::temporary(text));
    }
    Ok(words)
}

/// Sends the request and classifies the answer. Errors name the host. Secrets are hidden, also in the receiver's
/// answer.
///
/// # Errors
/// The request can't be sent, or `classify` returns an error.
pub async fn exchange(
    request: &Request,
    ca: Option<&str>,
    classify: impl Fn(&Answer) -> Result<String, SendError>,
) -> Result<String, SendError> {
    let answer = send(request, ca).await?;
    classify(&answer).map(|words| request.redact(&words)).map_err(|refused| request.refused(refused))
}

/// # Errors
/// The request can't be sent, or there is no answer.
pub async fn send(request: &Request, ca: Option<&str>) -> Result<Answer, SendError> {
    let url = Url::parse(&request.url)
        .map_err(|cause| SendError::permanent(delivery::INVALID_URL.with(&[&cause.to_string()])))?;
    let proxy = proxy::choose(request.proxy.as_ref(), &url, |name| std::env::var(name).ok())?;
    let via = proxy.as_ref().map_or_else(Text::default, |proxy| delivery::THROUGH_PROXY.with(&[&at(proxy)]));
    let client = client(&url, ca, proxy).await?;
    let mut prepared = client.request(request.method.clone(), url).body(request.body.clone());
    for (name, value) in &request.headers {
        // The conversion from a string refuses non-ASCII characters, but the one from bytes accepts them.
        prepared = prepared.header(name, value.as_bytes());
    }
    let mut response = prepared.send().await.map_err(|cause| {
        let retry = !cause.is_builder();
        let heard = retry && !cause.is_connect();
        let cause = root_cause(&cause.without_url());
        let text = delivery::HTTP_UNREACHABLE.with(&[&host(&request.url), &via, &cause]);
        SendError { retry, heard, ..SendError::temporary(text) }
    })?;
    let mut body = Vec::new();
    let end = Instant::now() + ANSWER_WITHIN;
    let end = request.until.map_or(end, |until| end.min(until.checked_sub(SPARE).unwrap_or(until)));
    while let Ok(Ok(Some(chunk))) = timeout_at(end, response.chunk()).await {
        body.extend_from_slice(&chunk[..chunk.len().min(request.answer_bytes - body.len())]);
        if body.len() >= request.answer_bytes {
            break;
        }
    }
    Ok(Answer { status: response.status().as_u16(), headers: response.headers().clone(), body })
}

/// Builds a client. Each message gets a new one: messages are rare, and the file in `ca` may have changed.
///
/// # Errors
/// TLS can't be set up on this host, or the proxy can't be used.
pub async fn client(url: &Url, ca: Option<&str>, proxy: Option<Url>) -> Result<Client, SendError> {
    let mut builder = Client::builder().user_agent(USER_AGENT).redirect(Policy::none()).no_proxy();
    let encrypts = |url: &Url| url.scheme() == "https";
    let encrypted = encrypts(url) || proxy.as_ref().is_some_and(encrypts);
    if let Some(proxy) = proxy {
        let at = at(&proxy);
        let proxy = Proxy::all(proxy).map_err(|cause| {
            SendError::temporary(delivery::INVALID_PROXY.with(&[&at, &root_cause(&cause)]))
        })?;
        builder = builder.proxy(proxy);
    }
    if let Some(path) = ca {
        builder = builder.tls_certs_only(authority_of(path, Certificate::from_pem_bundle).await?);
    } else if !encrypted {
        // Without TLS, a host without any certificates isn't an error.
        builder = builder.tls_certs_only([]);
    }
    set_up_tls(move || {
        // An error means that the same provider is installed already.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        builder.build()
    })
    .await
}

/// Reads a channel's `ca`, a PEM file, and parses it with `parse`.
///
/// # Errors
/// The file can't be used. The error is temporary: the file may be added, and another leader has its own.
pub async fn authority_of<T, E: std::error::Error + 'static>(
    path: &str,
    parse: impl FnOnce(&[u8]) -> Result<T, E>,
) -> Result<T, SendError> {
    let unusable = |cause: Text| SendError::temporary(delivery::INVALID_CA.with(&[&path, &cause]));
    let pem = tokio::fs::read(path).await.map_err(|e| unusable(e.to_text()))?;
    parse(&pem).map_err(|e| unusable(root_cause(&e)))
}

/// Runs `build` on a thread that may block, since it reads the host's certificates.
///
/// # Errors
/// `build` failed. The error is temporary.
pub async fn set_up_tls<T, E>(build: impl FnOnce() -> Result<T, E> + Send + 'static) -> Result<T, SendError>
where
    T: Send + 'static,
    E: std::error::Error + Send + 'static,
{
    let built = tokio::task::spawn_blocking(build).await;
    let built = built.map_err(|e| SendError::temporary(delivery::TASK_FAILED.with(&[&e.to_string()])))?;
    built.map_err(|e| SendError::temporary(delivery::TLS_SETUP.with(&[&root_cause(&e)])))
}

/// The URL's host and port. The rest of it may be secret.
#[must_use]
pub fn host(url: &str) -> String {
    Url::parse(url).map_or_else(|_| "the channel's url".to_owned(), |url| at(&url))
}

fn at(url: &Url) -> String {
    let host = url.host_str().unwrap_or_default();
    url.port_or_known_default().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"))
}

/// The value of the `Host` header, which signatures cover. It has a port only if that isn't the scheme's default.
#[must_use]
pub fn authority(url: &str) -> String {
    let Ok(url) = Url::parse(url) else { return String::new() };
    let host = url.host_str().unwrap_or_default();
    url.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"))
}

/// The parts of a URL that may be secret: its password, and the longer parts of path and query, as written and decoded.
fn secret_parts(url: &str) -> Vec<String> {
    let Ok(url) = Url::parse(url) else { return Vec::new() };
    let path = url.path_segments().into_iter().flatten().map(str::to_owned);
    let pairs = url.query().unwrap_or_default().split('&').filter_map(|pair| pair.split_once('='));
    let raw = pairs.map(|(_, value)| value.to_owned());
    let decoded = url.query_pairs().map(|(_, value)| value.into_owned());
    let password = url.password().map(str::to_owned);
    path.chain(raw)
        .chain(decoded)
        .chain(password)
        .filter(|part| part.chars().count() >= SECRET_CHARS)
        .collect()
}

/// The start of `text`, as one line without control characters.
#[must_use]
pub fn shown(text: &str) -> String {
    let text: String = text.trim().chars().take(SHOWN_CHARS).collect();
    text.replace(char::is_control, " ")
}

/// The root cause of an error, such as "connection refused" instead of "error sending request".
pub fn root_cause(error: &(dyn std::error::Error + 'static)) -> Text {
    let mut cause = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.downcast_ref::<std::io::Error>().map_or_else(|| cause.to_string().to_text(), ToText::to_text)
}

#[cfg(test)]
#[path = "http_tests.rs"]
mod tests;
