//! Tests of which proxy is chosen, and of requests through proxies.

use super::*;
use crate::{
    channel_type::Sender,
    deliver,
    message::tests::{message, notice},
    test_server,
};
use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    sync::{Arc, Mutex},
    time::Duration,
};

const WITHIN: Duration = Duration::from_secs(5);

/// The proxy that these variables give a url, or "direct".
fn through(url: &str, variables: &[(&str, &str)]) -> String {
    let variable =
        |name: &str| variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned());
    let chosen = choose(None, &Url::parse(url).unwrap(), variable).unwrap();
    chosen.map_or_else(|| "direct".to_owned(), |proxy| proxy.as_str().trim_end_matches('/').to_owned())
}

#[test]
fn environment_variables_are_read_as_in_curl() {
    let (http, https) = ("http://chat.example.org/x", "https://chat.example.org/x");
    assert_eq!(through(http, &[]), "direct");
    assert_eq!(through(http, &[("http_proxy", "http://p:3128")]), "http://p:3128");
    assert_eq!(through(http, &[("http_proxy", "p:3128")]), "http://p:3128");
    assert_eq!(through(http, &[("HTTP_PROXY", "http://p:3128")]), "direct", "a CGI client could set it");
    assert_eq!(through(https, &[("http_proxy", "http://p:3128")]), "direct");
    let both = [("HTTPS_PROXY", "http://upper:1"), ("https_proxy", "http://lower:1")];
    assert_eq!(through(https, &both), "http://lower:1");
    assert_eq!(through(https, &both[..1]), "http://upper:1");
    for all in ["all_proxy", "ALL_PROXY"] {
        assert_eq!(through(http, &[(all, "socks5h://p:1080")]), "socks5h://p:1080");
        assert_eq!(through(https, &[(all, "http://p:1"), ("https_proxy", "")]), "http://p:1");
    }
}

#[test]
fn no_proxy_names_domains_addresses_and_networks() {
    let direct = |url: &str, list: &str| {
        let proxy = ("all_proxy", "http://p:3128");
        let found = ["no_proxy", "NO_PROXY"].map(|name| through(url, &[proxy, (name, list)]) == "direct");
        assert_eq!(found[0], found[1], "{url} {list}");
        found[0]
    };
    let chat = "https://chat.example.org/x";
    for list in [
        "*",
        "example.org",
        ".example.org",
        "*.example.org",
        "a.test, CHAT.example.org.",
        "b example.org:443",
    ] {
        assert!(direct(chat, list), "{list}");
    }
    for list in ["", "ample.org", "example.org:8443", "chat.example.org.test", "10.0.0.0/8", ".", "org.test,"]
    {
        assert!(!direct(chat, list), "{list}");
    }
    for (url, list) in [
        ("http://10.9.8.7/", "10.0.0.0/8"),
        ("http://10.9.8.7/", "10.9.8.7"),
        ("http://10.9.8.7/", "0.0.0.0/0"),
        ("http://10.9.8.7:81/", "10.9.8.7:81"),
        ("http://[fd00::7]/", "fd00::/8"),
        ("http://[fd00::7]/", "[fd00::7]"),
        ("http://[fd00::7]:81/", "[fd00::7]:81"),
    ] {
        assert!(direct(url, list), "{url} {list}");
    }
    for (url, list) in [
        ("http://10.9.8.7/", "10.9.8.0/30"),
        ("http://10.9.8.7/", "9.8.7"),
        ("http://10.9.8.7/", "10.9.8.7:81"),
        ("http://10.9.8.7/", "10.9.8.7/x"),
        ("http://[fd00::7]/", "fe80::/10"),
    ] {
        assert!(!direct(url, list), "{url} {list}");
    }
}

#[test]
fn remote_proxy_is_not_used_for_the_loopback() {
    for url in ["http://127.0.0.1:9093/", "http://localhost:9093/", "http://[::1]:9093/"] {
        assert_eq!(through(url, &[("http_proxy", "http://p:3128")]), "direct");
        assert_eq!(through(url, &[("http_proxy", "http://127.0.0.1:3128")]), "http://127.0.0.1:3128");
    }
}

#[test]
fn channel_s_proxy_comes_first_and_is_never_shown() {
    let url = Url::parse("http://chat.example.org/").unwrap();
    let variable = |_: &str| Some("http://p:3128".to_owned());
    let own = |text: &str| choose(Some(&SecretValue::new(text)), &url, variable);
    assert_eq!(own("http://me:pass@own:1").unwrap().unwrap().host_str(), Some("own"));
    assert_eq!(own("none").unwrap(), None);
    let refused = own("ftp://me:pass-word@own:1").unwrap_err();
    assert!(!refused.retry && !refused.reason.contains("pass-word"), "{refused}");
    assert!(is_proxy("none") && is_proxy("proxy:3128") && !is_proxy("") && !is_proxy("http://"));
}

/// Starts a proxy. It answers requests for http URLs itself, and forwards CONNECT to its target. Returns the head of
/// each request.
fn proxy() -> (SocketAddr, Arc<Mutex<Vec<String>>>) {
    let heads = Arc::new(Mutex::new(Vec::new()));
    let kept = heads.clone();
    let address = test_server::tcp(move |mut stream| {
        let mut reader = BufReader::new(stream.try_clone().unwrap());
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") && reader.read_line(&mut head).unwrap_or(0) > 0 {}
        kept.lock().unwrap().push(head.clone());
        match head.strip_prefix("CONNECT ").and_then(|rest| rest.split(' ').next()) {
            None => {
                let _ =
                    stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\nconnection: close\r\n\r\nok");
            }
            Some(to) => {
                let far = TcpStream::connect(to).unwrap();
                stream.write_all(b"HTTP/1.1 200 Connection established\r\n\r\n").unwrap();
                let (mut near_in, mut far_out) = (stream.try_clone().unwrap(), far.try_clone().unwrap());
                std::thread::spawn(move || std::io::copy(&mut near_in, &mut far_out));
                let (mut far_in, mut near_out) = (far, stream);
                let _ = std::io::copy(&mut far_in, &mut near_out);
            }
        }
    });
    (address, heads)
}

fn webhook(url: &str, ca: Option<String>) -> impl Sender + use<> {
    let headers = std::collections::BTreeMap::new();
    crate::channel::webhook::Config { url: url.to_owned(), secret: None, headers, ca }
}

#[tokio::test]
async fn a_message_goes_through_the_proxy_that_resolves_its_host() {
    let (address, heads) = proxy();
    let own = SecretValue::new(&format!("http://me:pass-word-1@{address}"));
    let one = message(vec![notice(1)]);
    let kind = webhook("http://chat.invalid/hook", None);
    assert_eq!(deliver(&kind, Some(&own), &one, WITHIN).await.unwrap(), "200 OK: ok");
    let head = heads.lock().unwrap()[0].to_lowercase();
    assert!(head.starts_with("post http://chat.invalid/hook http/1.1\r\n"), "{head}");
    // printf me:pass-word-1 | base64
    assert!(head.contains("proxy-authorization: basic bwu6cgfzcy13b3jklte=\r\n"), "{head}");

    let nobody = SecretValue::new("http://me:pass-word-1@127.0.0.1:1");
    let refused = deliver(&kind, Some(&nobody), &one, WITHIN).await.unwrap_err();
    assert!(refused.retry && refused.reason.contains("through the proxy 127.0.0.1:1"), "{refused}");
    assert!(!refused.reason.contains("pass-word"), "{refused}");
}

#[tokio::test]
async fn encrypted_requests_stay_encrypted_through_a_proxy() {
    let (config, pem) = test_server::tls();
    let server = test_server::tcp(move |stream| {
        let mut stream = test_server::encrypted(stream, &config);
        if stream.read(&mut [0; 4096]).is_ok() {
            let _ = stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\nconnection: close\r\n\r\nok");
            let _ = stream.flush();
        }
    });
    let directory = tempfile::tempdir().unwrap();
    let ca = directory.path().join("ca.pem");
    std::fs::write(&ca, pem).unwrap();
    let (address, heads) = proxy();
    let own = SecretValue::new(&format!("http://me:pass-word-1@{address}"));
    let kind = webhook(&format!("https://{server}/hook"), Some(ca.display().to_string()));
    deliver(&kind, Some(&own), &message(vec![notice(1)]), WITHIN).await.unwrap();
    let head = heads.lock().unwrap()[0].clone();
    assert!(head.starts_with(&format!("CONNECT {server} HTTP/1.1\r\n")), "{head}");
    assert!(head.to_lowercase().contains("proxy-authorization: basic "), "{head}");
}

#[tokio::test]
async fn socks_and_https_proxies_work() {
    let one = message(vec![notice(1)]);
    let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\nconnection: close\r\n\r\nok";
    let (say, asked) = std::sync::mpsc::channel();
    // RFC 1928: no login, then "connect to this name", which the proxy resolves.
    let socks = test_server::tcp(move |mut stream| {
        let mut methods = [0; 2];
        stream.read_exact(&mut methods).unwrap();
        stream.read_exact(&mut vec![0; methods[1].into()]).unwrap();
        stream.write_all(&[5, 0]).unwrap();
        let mut head = [0; 5];
        stream.read_exact(&mut head).unwrap();
        let mut name = vec![0; usize::from(head[4]) + 2];
        stream.read_exact(&mut name).unwrap();
        say.send((head[3], String::from_utf8_lossy(&name[..name.len() - 2]).into_owned())).unwrap();
        stream.write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]).unwrap();
        let _ = stream.read(&mut [0; 4096]);
        let _ = stream.write_all(answer);
    });
    let own = SecretValue::new(&format!("socks5h://{socks}"));
    let kind = webhook("http://chat.invalid/hook", None);
    assert_eq!(deliver(&kind, Some(&own), &one, WITHIN).await.unwrap(), "200 OK: ok");
    assert_eq!(asked.recv().unwrap(), (3, "chat.invalid".to_owned()));

    let (config, pem) = test_server::tls();
    let encrypted = test_server::tcp(move |stream| {
        let mut stream = test_server::encrypted(stream, &config);
        if stream.read(&mut [0; 4096]).is_ok() {
            let _ = stream.write_all(answer);
            let _ = stream.flush();
        }
    });
    let directory = tempfile::tempdir().unwrap();
    let ca = directory.path().join("ca.pem");
    std::fs::write(&ca, pem).unwrap();
    let own = SecretValue::new(&format!("https://{encrypted}"));
    let kind = webhook("http://chat.invalid/hook", Some(ca.display().to_string()));
    assert_eq!(deliver(&kind, Some(&own), &one, WITHIN).await.unwrap(), "200 OK: ok");
}
