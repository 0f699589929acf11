//! Sends mail through a real Postfix, and reads it from a real mailbox.

use super::{check, cluster, refused};
use holdfast_tests::{
    lab::{LabError, certificates::Authority},
    peers::{
        mail::{MailServer, PASSWORD, USER},
        trouble,
    },
};
use libtest_mimic::Failed;
use serde_json::Value;
use std::path::Path;

pub fn both_kinds_of_tls() -> Result<(), Failed> {
    with_server(|server| {
        let starttls = channel("early", "starttls", server.starttls_port, PASSWORD, &server.ca);
        let implicit = channel("late", "implicit", server.implicit_port, PASSWORD, &server.ca);
        let lab = cluster(&format!("{starttls}{implicit}language = \"zh\"\n"))?;
        lab.ask(0, &["alert", "test", "early"])?;
        // Each test sends a firing and a resolved message.
        let first = server.until_there_are(2)?.remove(0);
        lab.ask(0, &["alert", "test", "late"])?;
        let second = server.until_there_are(4)?.remove(2);

        for mail in [&first, &second] {
            check_header(mail, "from", "Holdfast <alerts@example.com>")?;
            check_header(mail, "to", USER)?;
            check_header(mail, "auto-submitted", "auto-generated")?;
            check(!text(mail, "date").is_empty(), || format!("no date in {mail}"))?;
            check(mail["in-reply-to"].is_null(), || format!("a thread of its own: {mail}"))?;
        }
        check_header(&first, "subject", "[FIRING] Test of channel early (lab)")?;
        check_part(&first, "text/plain", "An operator asked for this; nothing is wrong.")?;
        check_part(&first, "text/html", "<html lang=\"en\">")?;
        // Postfix records that the mail came with a login and over TLS.
        check_tls_and_login(&first)?;

        check_header(&second, "subject", "[告警] 测试 Test: 渠道 late 的测试 (lab)")?;
        check_part(&second, "text/plain", "开始于")?;
        check_part(&second, "text/html", "<b>严重</b>")?;
        check_tls_and_login(&second)
    })
}

pub fn refusals() -> Result<(), Failed> {
    with_server(|server| {
        let port = server.starttls_port;
        let strangers = tempfile::tempdir().map_err(LabError::io("make a directory"))?;
        Authority::named("a stranger", strangers.path())?;
        let stranger = strangers.path().join("ca.pem");
        let mut channels = channel("good", "starttls", port, PASSWORD, &server.ca)
            + &channel("guess", "starttls", port, "battery staple", &server.ca)
            + &channel("early_stranger", "starttls", port, PASSWORD, &stranger)
            + &channel("late_stranger", "implicit", server.implicit_port, PASSWORD, &stranger)
            + &channel("nobody", "starttls", port, PASSWORD, &server.ca).replace(USER, "nobody@example.com");
        // The login must still be the existing one.
        channels = channels.replace("username = \"nobody@", "username = \"ops@");
        // The certificate is for the address alone.
        channels +=
            &channel("other_name", "starttls", port, PASSWORD, &server.ca).replace("127.0.0.1", "localhost");
        let lab = cluster(&channels)?;

        lab.ask(0, &["alert", "test", "good"])?;
        refused(&lab, "guess", &["refused the login", "535", "authentication failed"])?;
        refused(&lab, "early_stranger", &["STARTTLS failed: invalid peer certificate: UnknownIssuer"])?;
        refused(&lab, "late_stranger", &["the connection failed: invalid peer certificate: UnknownIssuer"])?;
        refused(&lab, "other_name", &["certificate", "localhost"])?;
        refused(&lab, "nobody", &["nobody@example.com", "550"])?;
        server.stop_postfix();
        refused(&lab, "good", &["the connection failed", "Connection refused"])?;
        server.until_there_are(2).map(drop)
    })
}

pub fn threads() -> Result<(), Failed> {
    with_server(|server| {
        let mail = channel("mail", "starttls", server.starttls_port, PASSWORD, &server.ca);
        let lab = cluster(&format!("{mail}[[route]]\nchannels = [\"mail\"]\n"))?;
        trouble::begin(&lab)?;
        let firing = server.until_there_are(1)?.remove(0);
        trouble::end(&lab)?;
        let resolved = server.until_there_are(2)?.remove(1);

        let starts = |mail: &Value, start: &str| {
            let subject = text(mail, "subject");
            check(subject.starts_with(start), || format!("\"{subject}\" doesn't begin with \"{start}\""))
        };
        starts(&firing, "[FIRING] CrashLoop: checkout keeps failing")?;
        starts(&resolved, "[RESOLVED] CrashLoop: checkout serves again")?;
        check_part(&firing, "text/plain", "exited with code 1")?;
        let id = text(&firing, "message-id");
        check(id.ends_with("@example.com>"), || format!("a strange Message-ID: {id}"))?;
        check(text(&resolved, "message-id") != id, || "both have one Message-ID".to_owned())?;
        check_header(&resolved, "in-reply-to", id)?;
        check_header(&resolved, "references", id)
    })
}

fn with_server(test: impl FnOnce(&mut MailServer) -> Result<(), LabError>) -> Result<(), Failed> {
    let mut server = MailServer::start()?;
    test(&mut server).map_err(|error| format!("{error}\nPostfix's log:\n{}", server.log()))?;
    Ok(())
}

fn channel(name: &str, tls: &str, port: u16, password: &str, ca: &Path) -> String {
    format!(
        "[channel.{name}]\ntype = \"smtp\"\nhost = \"127.0.0.1\"\nport = {port}\ntls = \"{tls}\"\nusername = \
         \"{USER}\"\npassword = \"{password}\"\nfrom = \"Holdfast <alerts@example.com>\"\nto = [\"{USER}\"]\nca = \
         {ca:?}\n"
    )
}

fn text<'a>(mail: &'a Value, header: &str) -> &'a str {
    mail[header].as_str().unwrap_or_default()
}

fn check_header(mail: &Value, header: &str, wanted: &str) -> Result<(), LabError> {
    check(text(mail, header) == wanted, || format!("{header} should be \"{wanted}\" in {mail}"))
}

/// Checks that a part of this type, in UTF-8, contains `words`.
fn check_part(mail: &Value, kind: &str, words: &str) -> Result<(), LabError> {
    let mut parts = mail["parts"].as_array().into_iter().flatten();
    let found = parts.any(|part| {
        part["type"] == kind
            && part["charset"] == "utf-8"
            && part["text"].as_str().is_some_and(|text| text.contains(words))
    });
    check(found, || format!("no {kind} in UTF-8 says \"{words}\" in {mail}"))
}

/// ESMTPSA: extended SMTP with TLS and a login (RFC 3848).
fn check_tls_and_login(mail: &Value) -> Result<(), LabError> {
    check(text(mail, "received").contains("with ESMTPSA"), || format!("not with TLS and a login: {mail}"))
}
