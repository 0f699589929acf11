//! Sends signs of life to a watchdog service like healthchecks: requests its URL, and expects any 2xx. cluster-core's
//! `alerting` decides when.

use super::{SendError, network::http, secret::SecretValue};
use cluster_core::ledger::Watchdog;
use std::time::Duration;

/// # Errors
/// The URL can't be read on this host, or its host refused the request or didn't answer in time.
pub async fn ping(watchdog: &Watchdog, within: Duration) -> Result<(), SendError> {
    let url = SecretValue::read(&watchdog.url).await?;
    let proxy = match &watchdog.proxy {
        Some(proxy) => Some(SecretValue::read(proxy).await?),
        None => None,
    };
    let request = http::Request::get(url.expose()).through(proxy.as_ref()).within(within);
    let asking = http::exchange(&request, None, http::classify);
    match tokio::time::timeout(within, asking).await {
        Ok(answer) => answer.map(|_| ()),
        Err(_) => Err(SendError::no_answer(&http::host(url.expose()), within)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_server::{self, reply};
    use cluster_core::ledger::SecretRef;

    fn at(url: SecretRef) -> Watchdog {
        Watchdog { url, every_ms: 60_000, proxy: None }
    }

    #[tokio::test]
    async fn url_is_requested_and_its_token_is_hidden() {
        let server = test_server::start(|_| reply(200, "OK")).await;
        let url = SecretRef::Inline(format!("{}/ping/token-of-mine", server.url));
        ping(&at(url), Duration::from_secs(5)).await.unwrap();
        let got = server.received().remove(0);
        assert_eq!((got.method.as_str(), got.path.as_str()), ("GET", "/ping/token-of-mine"));
        let gone = test_server::start(|got| reply(404, &format!("no {}", got.path))).await;
        let url = SecretRef::Inline(format!("{}/ping/token-of-mine", gone.url));
        let refused = ping(&at(url), Duration::from_secs(5)).await.unwrap_err();
        assert!(refused.reason.contains("404") && !refused.reason.contains("token-of-mine"), "{refused}");
        let missing = SecretRef::File("/no/such/url".to_owned());
        assert!(
            ping(&at(missing), Duration::from_secs(5)).await.unwrap_err().reason.contains("/no/such/url")
        );
    }
}
