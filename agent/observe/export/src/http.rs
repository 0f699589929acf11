//! Posts to one receiver over HTTP. The connection is kept between requests.

use crate::{SendError, Settings};
use cluster_core::text::catalogue::delivery;
use holdfast_notify::{
    network::{
        http::{self, Answer, root_cause},
        proxy,
    },
    secret::SecretValue,
    settings::SettingError,
};
use reqwest::{Client, Url};
use std::time::Duration;

/// The longest answer. The rest isn't read.
const ANSWER_BYTES: usize = 4 * 1024 * 1024;

pub struct Http {
    pub url: Url,
    headers: Vec<(String, String)>,
    ca: Option<String>,
    proxy: Option<SecretValue>,
    timeout: Duration,
    client: Option<Client>,
}

impl Http {
    /// Reads `url`, `ca` and `proxy`. `path` is added to a URL without a path.
    pub fn read(settings: &Settings<'_>, path: &str) -> Result<Self, SettingError> {
        let text = settings.text("url").unwrap_or_default();
        let mut url = Url::parse(text.trim())
            .map_err(|_| SettingError::of("url", "it isn't a URL; write one like \"https://example.org\""))?;
        if url.path() == "/" {
            url.set_path(path);
        }
        Ok(Self {
            url,
            headers: Vec::new(),
            ca: settings.text("ca"),
            proxy: settings.secret("proxy"),
            timeout: settings.timeout(),
            client: None,
        })
    }

    pub fn add_header(&mut self, name: &str, value: String) {
        self.headers.push((name.to_owned(), value));
    }

    /// Posts `body`. Any status is an answer.
    pub async fn post(&mut self, body: Vec<u8>) -> Result<Answer, SendError> {
        let at = http::host(self.url.as_str());
        let client = match &self.client {
            Some(client) => client,
            None => {
                let proxy = proxy::choose(self.proxy.as_ref(), &self.url, |name| std::env::var(name).ok())?;
                self.client.insert(http::client(&self.url, self.ca.as_deref(), proxy).await?)
            }
        };
        let mut request = client.post(self.url.clone()).timeout(self.timeout).body(body);
        for (name, value) in &self.headers {
            request = request.header(name, value.as_bytes());
        }
        let failed = |cause: reqwest::Error| {
            let why = if cause.is_timeout() {
                delivery::NO_ANSWER.with(&[&at, &format!("{:.1}", self.timeout.as_secs_f64())])
            } else {
                delivery::UNREACHABLE.with(&[&at, &root_cause(&cause.without_url())])
            };
            SendError::unavailable(why)
        };
        let mut response = request.send().await.map_err(failed)?;
        let (status, headers) = (response.status().as_u16(), response.headers().clone());
        let mut body = Vec::new();
        while let Some(part) = response.chunk().await.map_err(failed)? {
            if body.len() + part.len() > ANSWER_BYTES {
                break;
            }
            body.extend_from_slice(&part);
        }
        Ok(Answer { status, headers, body })
    }

    /// The error for an answer that isn't a success.
    pub fn error(&self, answer: &Answer) -> SendError {
        let reason = delivery::HOST_ANSWERED.with(&[&http::host(self.url.as_str()), &answer.words()]);
        match answer.status {
            // The request is too long, or something in it is wrong.
            400 | 413 | 422 => SendError::refusal(reason),
            _ => SendError { after: answer.retry_after(), ..SendError::unavailable(reason) },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{
        io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
        net::TcpListener,
    };

    /// Answers one request without a body, and returns its head.
    async fn receive(listener: TcpListener) -> String {
        let mut client = BufReader::new(listener.accept().await.unwrap().0);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(client.read_line(&mut head).await.unwrap(), 0, "the request ended early");
        }
        client.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
        head
    }

    #[tokio::test]
    async fn a_header_may_have_any_letters() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut http = Http {
            url: format!("http://{}/", listener.local_addr().unwrap()).parse().unwrap(),
            headers: Vec::new(),
            ca: None,
            proxy: None,
            timeout: Duration::from_secs(10),
            client: None,
        };
        http.add_header("x-team", "运维".to_owned());
        let head = tokio::spawn(receive(listener));
        assert_eq!(http.post(Vec::new()).await.unwrap().status, 204);
        assert!(head.await.unwrap().contains("\r\nx-team: 运维\r\n"));
    }
}
