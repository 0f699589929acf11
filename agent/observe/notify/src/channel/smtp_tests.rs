//! Tests of mail with a fake server: each kind of TLS, logins, and refusals.

use super::*;
use crate::{
    channel::deliver_once,
    message::tests::{message, notice, resolved},
    test_server::{self, Stream},
};
use rustls::ServerConfig;
use std::{
    io::{BufRead as _, BufReader, Write as _},
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

const WITHIN: Duration = Duration::from_secs(10);
// printf '\0me\0pass-word-1' | base64
const LOGIN: &str = "AUTH PLAIN AG1lAHBhc3Mtd29yZC0x";

type Mails = Arc<Mutex<Vec<String>>>;

/// A fake server. It refuses recipients like `450-x@…` and `550-x@…` with that status.
struct Server {
    starttls: bool,
    login: bool,
    tls: Option<Arc<ServerConfig>>,
    /// The answer to the end of a mail.
    verdict: &'static str,
    /// Doesn't answer QUIT.
    hangs: bool,
}

impl Server {
    fn start(self, implicit: bool) -> (SocketAddr, Mails) {
        let mails = Mails::default();
        let kept = mails.clone();
        let address = test_server::tcp(move |stream| {
            let tls = self.tls.as_ref();
            let upgrade = stream.try_clone().unwrap();
            let first: Box<dyn Stream> =
                if implicit { test_server::encrypted(stream, tls.unwrap()) } else { Box::new(stream) };
            let wants_tls = self.talk(first, "220 test ESMTP\r\n", self.starttls, &kept);
            if wants_tls {
                self.talk(test_server::encrypted(upgrade, tls.unwrap()), "", false, &kept);
            }
        });
        (address, mails)
    }

    /// Serves a connection until it ends or until STARTTLS. Returns `true` for STARTTLS.
    fn talk(&self, stream: Box<dyn Stream>, greeting: &str, starttls: bool, mails: &Mails) -> bool {
        let mut stream = BufReader::new(stream);
        let _ = stream.get_mut().write_all(greeting.as_bytes());
        let mut open = !self.login;
        loop {
            let _ = stream.get_mut().flush();
            let mut line = String::new();
            if stream.read_line(&mut line).unwrap_or(0) == 0 {
                return false;
            }
            let line = line.trim_end();
            let answer = match line {
                _ if line.starts_with("EHLO") && starttls => "250-test\r\n250 STARTTLS".to_owned(),
                _ if line.starts_with("EHLO") => {
                    "250-test\r\n250-8BITMIME\r\n250 AUTH PLAIN LOGIN".to_owned()
                }
                "STARTTLS" => "220 go on".to_owned(),
                _ if starttls => "530 5.7.0 Must issue a STARTTLS command first".to_owned(),
                LOGIN => {
                    open = true;
                    "235 2.7.0 Authentication successful".to_owned()
                }
                _ if line.starts_with("AUTH") => "535 5.7.8 Error: authentication failed".to_owned(),
                _ if !open => "530 5.7.0 Authentication required".to_owned(),
                _ if line.starts_with("RCPT TO:<450-") => "450 4.2.0 greylisted".to_owned(),
                _ if line.starts_with("RCPT TO:<550-") => "550 5.1.1 no such user".to_owned(),
                "DATA" => "354 go on".to_owned(),
                "QUIT" if self.hangs => {
                    let _ = stream.read_line(&mut String::new());
                    return false;
                }
                "QUIT" => "221 bye".to_owned(),
                _ => "250 2.0.0 Ok".to_owned(),
            };
            let _ = stream.get_mut().write_all(format!("{answer}\r\n").as_bytes());
            if line == "STARTTLS" {
                return true;
            }
            if line == "DATA" {
                mails.lock().unwrap().push(mail(&mut stream));
                let _ = stream.get_mut().write_all(format!("{}\r\n", self.verdict).as_bytes());
            }
        }
    }
}

fn mail(stream: &mut BufReader<Box<dyn Stream>>) -> String {
    let mut mail = String::new();
    while !mail.ends_with("\r\n.\r\n") {
        assert_ne!(stream.read_line(&mut mail).unwrap(), 0, "the mail ended early");
    }
    mail
}

fn plain() -> Server {
    Server { starttls: false, login: false, tls: None, verdict: "250 2.0.0 Ok: queued as 4", hangs: false }
}

fn config(address: SocketAddr, to: &[&str]) -> Config {
    Config {
        host: address.ip().to_string(),
        port: Some(address.port()),
        tls: Tls::None,
        username: None,
        password: None,
        from: "Holdfast <alerts@example.org>".into(),
        to: to.iter().map(|to| (*to).to_owned()).collect(),
        ca: None,
        hello: None,
    }
}

async fn send(config: &Config, message: &Message) -> Result<String, SendError> {
    deliver_once(&config.clone(), message, WITHIN).await
}

/// One header, unfolded.
fn header(mail: &str, name: &str) -> String {
    let unfolded = mail.replace("\r\n ", " ");
    let head = unfolded.split("\r\n\r\n").next().unwrap_or_default();
    let line = head.lines().find_map(|line| line.strip_prefix(&format!("{name}: ")));
    line.unwrap_or_default().to_owned()
}

#[tokio::test]
async fn mail_has_the_headers_for_filters_and_threads() {
    let (address, mails) = plain().start(false);
    let config = config(address, &["a@example.org", "B <b@example.org>"]);
    assert_eq!(send(&config, &message(vec![notice(1)])).await.unwrap(), "250 2.0.0 Ok: queued as 4");
    send(&config, &message(vec![notice(1)])).await.unwrap();
    let fired = |node| message(vec![notice(node)]).id;
    let over = Message { answers: vec![fired(1)], ..message(vec![resolved(1)]) };
    send(&config, &over).await.unwrap();
    let answers = vec![fired(1), fired(2)];
    let group = Message { id: "a group: of two".into(), answers, ..message(vec![resolved(1), resolved(2)]) };
    send(&config, &group).await.unwrap();
    let mails = mails.lock().unwrap();
    let id = "<0000000000000005-17-firing@example.org>";
    assert_eq!(header(&mails[0], "Message-ID"), id);
    assert_eq!(header(&mails[1], "Message-ID"), id, "a repeat keeps its id");
    assert_eq!(header(&mails[0], "In-Reply-To"), "");
    assert_eq!(header(&mails[2], "Message-ID"), "<0000000000000005-17-resolved@example.org>");
    assert_eq!((header(&mails[2], "In-Reply-To"), header(&mails[2], "References")), (id.into(), id.into()));
    let both = format!("{id} <0000000000000005-18-firing@example.org>");
    assert_eq!(header(&mails[3], "References"), both);
    assert_eq!(header(&mails[3], "Message-ID").len(), "<@example.org>".len() + 64);
    assert_eq!(header(&mails[0], "Auto-Submitted"), "auto-generated");
    assert_eq!(header(&mails[0], "Subject"), "[FIRING] NodeDead: n1 is dead: checkout moved to n2 (shop)");
    assert_eq!(header(&mails[0], "To"), "a@example.org, B <b@example.org>");
    assert!(header(&mails[0], "Date").ends_with("+0000"), "{}", header(&mails[0], "Date"));
    assert!(header(&mails[0], "Content-Type").starts_with("multipart/alternative"));
    assert!(mails[0].contains("text/plain") && mails[0].contains("text/html"), "{}", mails[0]);
}

#[tokio::test]
async fn domains_may_contain_underscores() {
    let (address, mails) = plain().start(false);
    let to = ["on_call@my_corp.local", "b@example.org", "C <c@mail_1.my_corp.local>"];
    let config = Config { from: "Holdfast <alerts@db_1>".into(), ..config(address, &to) };
    config.check().unwrap();
    send(&config, &message(vec![notice(1)])).await.unwrap();
    let mails = mails.lock().unwrap();
    assert_eq!(header(&mails[0], "From"), "Holdfast <alerts@db_1>");
    assert_eq!(header(&mails[0], "To"), to.join(", "));
    assert_eq!(header(&mails[0], "Message-ID"), "<0000000000000005-17-firing@db_1>");
    assert!(!mails[0].contains("localhost"), "{}", mails[0]);
    assert_eq!(mail::address("\"a@b_c\" <d@e_f>").unwrap().to_string(), "d@e_f");
    for invalid in ["a@b_c\r\nBcc: d@e_f", "a@b_c d", "a@b_c>", "a@b_c..d", "a_b@"] {
        assert!(mail::address(invalid).is_err(), "{invalid}");
    }
}

#[tokio::test]
async fn tls_and_a_trusted_certificate_are_required() {
    let (tls, pem) = test_server::tls();
    let directory = tempfile::tempdir().unwrap();
    let ca = directory.path().join("ca.pem");
    std::fs::write(&ca, pem).unwrap();
    for (wanted, implicit) in [(Tls::StartTls, false), (Tls::Implicit, true)] {
        let server = Server { starttls: !implicit, login: true, tls: Some(tls.clone()), ..plain() };
        let (address, mails) = server.start(implicit);
        let good = Config {
            tls: wanted,
            ca: Some(ca.display().to_string()),
            username: Some("me".into()),
            password: Some(SecretValue::new("pass-word-1")),
            ..config(address, &["a@example.org"])
        };
        send(&good, &message(vec![notice(1)])).await.unwrap();
        let bad = Config { password: Some(SecretValue::new("pass-word-2")), ..good.clone() };
        let refused = send(&bad, &message(vec![notice(1)])).await.unwrap_err();
        assert!(!refused.retry && refused.reason.contains("refused the login: 535"), "{refused}");
        assert!(!format!("{refused} {bad:?}").contains("pass-word"), "{refused}");
        let unknown = send(&Config { ca: None, ..good }, &message(vec![notice(1)])).await.unwrap_err();
        assert!(unknown.retry && unknown.reason.to_lowercase().contains("cert"), "{unknown}");
        assert_eq!(mails.lock().unwrap().len(), 1);
    }
}

#[tokio::test]
async fn nothing_is_sent_without_starttls() {
    let (address, mails) = plain().start(false);
    let config = Config { tls: Tls::StartTls, ..config(address, &["a@example.org"]) };
    let refused = send(&config, &message(vec![notice(1)])).await.unwrap_err();
    assert!(refused.retry && refused.reason.contains("offers no STARTTLS"), "{refused}");
    assert!(mails.lock().unwrap().is_empty());
}

#[tokio::test]
async fn refused_recipient_does_not_affect_others() {
    let (address, mails) = plain().start(false);
    let to = async |to: &[&str]| send(&config(address, to), &message(vec![notice(1)])).await;
    let some = to(&["550-a@example.org", "b@example.org", "450-c@example.org"]).await.unwrap_err();
    assert!(some.retry && some.heard && some.reason.contains("1 of 3 recipients accepted"), "{some}");
    assert!(some.reason.contains("550-a@example.org: 550") && some.reason.contains("greylisted"), "{some}");
    assert_eq!(mails.lock().unwrap().len(), 1);
    assert_eq!(some.settled.keys().collect::<Vec<_>>(), ["550-a@example.org", "b@example.org"]);
    assert!(to(&["550-a@example.org", "450-c@example.org"]).await.unwrap_err().retry);
    assert!(!to(&["550-a@example.org"]).await.unwrap_err().retry);
    assert_eq!(mails.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn missing_answer_to_quit_is_no_error() {
    let (address, mails) = Server { hangs: true, ..plain() }.start(false);
    let kind = config(address, &["a@example.org"]);
    for within in [Duration::from_millis(900), WITHIN] {
        let sent = deliver_once(&kind, &message(vec![notice(1)]), within).await;
        assert_eq!(sent.unwrap(), "250 2.0.0 Ok: queued as 4");
    }
    assert_eq!(mails.lock().unwrap().len(), 2);
}

#[tokio::test]
async fn status_decides_whether_to_retry() {
    for (verdict, retry) in
        [("451 4.3.0 try later", true), ("552 5.2.2 over quota", false), ("554 5.7.1 spam", false)]
    {
        let (address, _) = Server { verdict, ..plain() }.start(false);
        let refused =
            send(&config(address, &["a@example.org"]), &message(vec![notice(1)])).await.unwrap_err();
        assert_eq!(refused.retry, retry, "{refused}");
        assert!(refused.reason.contains(verdict.split_once(' ').unwrap().1), "{refused}");
    }
    let nobody: SocketAddr = "127.0.0.1:1".parse().unwrap();
    let refused = send(&config(nobody, &["a@example.org"]), &message(vec![notice(1)])).await.unwrap_err();
    assert!(refused.retry && refused.reason.starts_with("127.0.0.1:1: the connection failed: "), "{refused}");
}

#[test]
fn invalid_settings_are_found_before_sending() {
    let address = "127.0.0.1:1".parse().unwrap();
    for (from, to) in
        [("no address", "a@example.org"), ("a@example.org", "a@"), ("a@example.org", "a@b\r\nBcc: c@d")]
    {
        let bad = Config { from: from.into(), ..config(address, &[to]) };
        assert!(bad.check().unwrap_err().to_string().contains("isn't a mail address"), "{from} {to}");
    }
    assert!(config(address, &[]).check().is_err());
    let half = Config { username: Some("me".into()), ..config(address, &["a@example.org"]) };
    assert!(half.check().unwrap_err().to_string().contains("`password`"));
    for (tls, port) in [(Tls::StartTls, 587), (Tls::Implicit, 465), (Tls::None, 25)] {
        assert_eq!(Config { tls, port: None, ..config(address, &[]) }.port(), port);
    }
}

/// A greylisted recipient is accepted by a later attempt. The others don't get the mail again, and the error still
/// names the invalid address.
#[tokio::test]
async fn only_temporarily_refused_recipients_are_retried() {
    let (address, mails) = plain().start(false);
    let config = config(address, &["550-a@example.org", "b@example.org", "c@example.org"]);
    let earlier = [("550-a@example.org", "550 5.1.1 no such user"), ("b@example.org", "")];
    let settled = earlier.map(|(to, why)| (to.to_owned(), why.to_owned())).into();
    let again = Message { settled, ..message(vec![notice(1)]) };
    let last = send(&config, &again).await.unwrap_err();
    assert!(!last.retry && last.heard, "{last:?}");
    assert!(
        last.reason.ends_with("2 of 3 recipients accepted; not 550-a@example.org: 550 5.1.1 no such user"),
        "{last}"
    );
    let mails = mails.lock().unwrap();
    assert_eq!(mails.len(), 1);
    assert!(mails[0].contains("To: 550-a@example.org, b@example.org, c@example.org\r\n"), "{}", mails[0]);
}

#[tokio::test]
async fn ehlo_contains_a_host_name() {
    let greeting = |hello: Option<&str>| {
        let (say, hear) = std::sync::mpsc::channel();
        let address = test_server::tcp(move |mut stream| {
            let _ = stream.write_all(b"220 test ESMTP\r\n");
            let mut line = String::new();
            let _ = BufReader::new(stream).read_line(&mut line);
            let _ = say.send(line);
        });
        (Config { hello: hello.map(str::to_owned), ..config(address, &["a@example.org"]) }, hear)
    };
    let (own, heard) = greeting(Some("alerts.example.org"));
    send(&own, &message(vec![notice(1)])).await.unwrap_err();
    assert_eq!(heard.recv().unwrap(), "EHLO alerts.example.org\r\n");
    let (host, heard) = greeting(None);
    send(&host, &message(vec![notice(1)])).await.unwrap_err();
    let line = heard.recv().unwrap();
    assert!(!line.contains("127.0.0.1") && !line.contains("localhost") && line.len() > 7, "{line}");
    assert!(Config { hello: Some("a b".into()), ..own }.check().unwrap_err().to_string().contains("`hello`"));
}
