//! Probes a service once over the network, as a health check asks for it.

use cluster_core::{
    ledger::Probe,
    text::{Text, ToText, catalogue::checks},
};
use holdfast_notify::network::http::{root_cause, shown};
use reqwest::{Client, Response, redirect::Policy};
use std::{sync::LazyLock, time::Duration};
use tokio::net::TcpStream;
use tonic::transport::Endpoint;
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};

/// How much of an error page is read.
const PAGE_BYTES: usize = 1_024;
/// How much of a page is searched for `contains`.
const SEARCHED_BYTES: usize = 1 << 20;

/// Makes each probe with a new connection, as a client of the service would.
pub struct CheckProber {
    /// Only made if there is an HTTP check.
    http: LazyLock<Result<Client, Text>>,
}

impl CheckProber {
    #[must_use]
    pub fn new() -> Self {
        Self { http: LazyLock::new(http_client) }
    }

    /// Returns what the service answered.
    ///
    /// # Errors
    /// The service doesn't answer within `limit`, or says that it isn't healthy.
    pub async fn probe(&self, probe: &Probe, limit: Duration) -> Result<Text, Text> {
        let attempt = async {
            match probe {
                Probe::Http(url) | Probe::HttpHost { url, .. } | Probe::HttpPage { url, .. } => {
                    self.http(url, probe.host(), probe.contains()).await
                }
                Probe::Tcp(address) => tcp(address).await,
                Probe::Grpc(target) => grpc(target).await,
                Probe::Exec(_) => unreachable!("`ExecCheck` runs commands"),
            }
        };
        let late = |_| Err(checks::NO_ANSWER.with(&[&limit]));
        tokio::time::timeout(limit, attempt).await.unwrap_or_else(late)
    }

    async fn http(&self, url: &str, host: Option<&str>, contains: Option<&str>) -> Result<Text, Text> {
        let client = self.http.as_ref().map_err(Clone::clone)?;
        let request =
            host.into_iter().fold(client.get(url), |request, host| request.header("host", host.as_bytes()));
        let answer = request.send().await;
        let mut answer = answer.map_err(|error| root_cause(&error.without_url()))?;
        let code = answer.status();
        let status = checks::HTTP_STATUS
            .with(&[&code.as_u16(), &code.canonical_reason().unwrap_or("<unknown status code>")]);
        if code.as_u16() < 400 {
            return match contains {
                Some(text) if !page_contains(answer, text.as_bytes()).await => {
                    Err(checks::TEXT_MISSING.with(&[&status]))
                }
                _ => Ok(status),
            };
        }
        let mut page = Vec::new();
        while page.len() < PAGE_BYTES
            && let Ok(Some(chunk)) = answer.chunk().await
        {
            page.extend_from_slice(&chunk[..chunk.len().min(PAGE_BYTES - page.len())]);
        }
        match shown(&String::from_utf8_lossy(&page)) {
            // A page for browsers says no more than the status.
            text if text.is_empty() || text.starts_with('<') => Err(status),
            text => Err(status.with_detail(&text)),
        }
    }
}

/// Reads only until the text is found, and keeps no more of the page than a text across two chunks needs.
async fn page_contains(mut answer: Response, text: &[u8]) -> bool {
    let mut window = Vec::new();
    let mut searched = 0;
    while searched < SEARCHED_BYTES
        && let Ok(Some(chunk)) = answer.chunk().await
    {
        searched += chunk.len();
        window.drain(..window.len().saturating_sub(text.len()));
        window.extend_from_slice(&chunk);
        if window.windows(text.len().max(1)).any(|part| part == text) {
            return true;
        }
    }
    false
}

/// Certificates aren't verified: the target is a service of this host, whose certificate names its public address.
pub(super) fn http_client() -> Result<Client, Text> {
    // An error means that the same provider is installed already.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let client = Client::builder()
        .user_agent("holdfast")
        .no_proxy()
        .redirect(Policy::none())
        .pool_max_idle_per_host(0)
        .tls_certs_only([])
        .tls_danger_accept_invalid_certs(true);
    client.build().map_err(|error| checks::NO_HTTP_CLIENT.with(&[&root_cause(&error)]))
}

async fn tcp(address: &str) -> Result<Text, Text> {
    let connected = TcpStream::connect(address).await;
    connected.map(|_| checks::CONNECTED.text()).map_err(|error| error.to_text())
}

async fn grpc(target: &str) -> Result<Text, Text> {
    let (address, service) = target.split_once('/').unwrap_or((target, ""));
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|error| root_cause(&error))?;
    let channel = endpoint.connect().await.map_err(|error| root_cause(&error))?;
    let request = HealthCheckRequest { service: service.to_owned() };
    let answer = HealthClient::new(channel).check(request).await;
    let answer = answer.map_err(|status| format!("{:?}: {}", status.code(), shown(status.message())))?;
    match answer.into_inner().status() {
        ServingStatus::Serving => Ok("SERVING".into()),
        other => Err(other.as_str_name().into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::{TcpListener, TcpSocket},
    };

    const LIMIT: Duration = Duration::from_secs(5);

    /// A server that gives each client this answer, or none if it is empty.
    async fn server(answer: &'static str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            let mut clients = Vec::new();
            while let Ok((mut client, _)) = listener.accept().await {
                let _request = client.read(&mut [0; 1_024]).await;
                let _gone = client.write_all(answer.as_bytes()).await;
                if answer.is_empty() {
                    clients.push(client);
                }
            }
        });
        address
    }

    async fn http_probe(answer: &'static str, limit: Duration) -> Result<Text, Text> {
        let url = format!("http://{}/health", server(answer).await);
        CheckProber::new().probe(&Probe::Http(url), limit).await
    }

    #[tokio::test]
    async fn an_http_status_below_400_passes() {
        let probe = |answer| http_probe(answer, LIMIT);
        assert_eq!(probe("HTTP/1.1 204 No Content\r\n\r\n").await.as_deref(), Ok("204 No Content"));
        let redirect = "HTTP/1.1 302 Found\r\nlocation: http://192.0.2.1/\r\ncontent-length: 0\r\n\r\n";
        assert_eq!(probe(redirect).await.as_deref(), Ok("302 Found"));
        let busy = "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 8\r\n\r\nno\x1b db\r\n";
        assert_eq!(probe(busy).await, Err("503 Service Unavailable: no  db".into()));
        let page = "HTTP/1.1 404 Not Found\r\ncontent-length: 13\r\n\r\n<html></html>";
        assert_eq!(probe(page).await, Err("404 Not Found".into()));
    }

    #[tokio::test]
    async fn a_page_must_contain_the_text_also_across_chunks() {
        let answer =
            "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n4\r\n>Wel\r\n5\r\ncome<\r\n0\r\n\r\n";
        let url = format!("http://{}/", server(answer).await);
        let page = |text: &str| Probe::http(url.clone(), None, Some(text.to_owned()));
        assert_eq!(CheckProber::new().probe(&page("Welcome"), LIMIT).await.as_deref(), Ok("200 OK"));
        assert!(
            CheckProber::new().probe(&page("welcome"), LIMIT).await.unwrap_err().has(checks::TEXT_MISSING)
        );
    }

    #[tokio::test]
    async fn a_host_name_may_have_any_letters() {
        let url = format!("http://{}/", server("HTTP/1.1 204 No Content\r\n\r\n").await);
        let probe = Probe::http(url, Some("商店.example".to_owned()), None);
        assert_eq!(CheckProber::new().probe(&probe, LIMIT).await.as_deref(), Ok("204 No Content"));
    }

    #[tokio::test]
    async fn a_service_that_hangs_fails_over_http_though_its_port_is_open() {
        let limit = Duration::from_millis(200);
        assert_eq!(http_probe("", limit).await, Err("no answer within 200 ms".into()));
        let open = Probe::Tcp(server("").await);
        assert_eq!(CheckProber::new().probe(&open, LIMIT).await.as_deref(), Ok("connected"));
    }

    #[tokio::test]
    async fn a_closed_port_fails_every_kind_of_check() {
        // It doesn't listen, and keeps the port from other tests.
        let closed = TcpSocket::new_v4().unwrap();
        closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = closed.local_addr().unwrap().to_string();
        for probe in
            [Probe::Http(format!("http://{address}/")), Probe::Tcp(address.clone()), Probe::Grpc(address)]
        {
            let why = CheckProber::new().probe(&probe, LIMIT).await.unwrap_err();
            assert!(why.contains("refused"), "{probe}: {why}");
        }
    }

    #[tokio::test]
    async fn a_grpc_service_says_whether_it_serves() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (reporter, service) = tonic_health::server::health_reporter();
        reporter.set_service_status("shop", tonic_health::ServingStatus::NotServing).await;
        let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
        tokio::spawn(tonic::transport::Server::builder().add_service(service).serve_with_incoming(incoming));
        let probe =
            |target: String| async move { CheckProber::new().probe(&Probe::Grpc(target), LIMIT).await };
        assert_eq!(probe(address.clone()).await.as_deref(), Ok("SERVING"));
        assert_eq!(probe(format!("{address}/shop")).await, Err("NOT_SERVING".into()));
        let unknown = probe(format!("{address}/bank")).await.unwrap_err();
        assert!(unknown.starts_with("NotFound: "), "{unknown}");
    }
}
