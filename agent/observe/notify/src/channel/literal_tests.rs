//! Tests for every channel type that an alert's text arrives as text. Each request is decoded as its receiver does.

use super::{chat::slack, sms::twilio, *};
use crate::{
    channel_type::HttpSender as _,
    channel_type::Sender,
    message::{Message, tests::notice},
    preview::tests::channel,
    secret::SecretValue,
    sender,
    wording::markdown::without_bullet,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use cluster_core::{alerting::Notice, ledger::Setting, time::WallTime};
use proptest::{
    collection::vec,
    sample::select,
    test_runner::{Config, RngAlgorithm, TestRng, TestRunner},
};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};
use serde_json::Value;

/// What Markdown, HTML, JSON, mail, cards and the templates of text messages treat specially, besides single
/// characters.
const PIECES: &str = "a,b1,主机, , , ,**,__,~~,||,```,*a*,_a_,a_b_c,`a`,[a](b),![a](b),[a]: b,# ,> ,- ,1. ,2) ,---,===,\
    <b>,</b>,<!--,<at id=1>,<@U1>,<!here>,@all,&amp;,&#42;,&lt,\\n,\\*,%41,${a},{1},{{DATE(1)}},=?utf-8?q?a?=,【a】,🔥,\
    /srv/*/c/*,a.example.com,10.0.0.5, https://a.org/_b_*";
/// What controls a terminal. No part of it may arrive.
const CONTROLS: &str = "\u{1b}[31m\u{1b}]0;title\u{7}\u{0}\u{8}\u{7f}\u{9b}\u{202e}";
const TEMPLATE: &str = "{{ alerts[0].summary }}\n\n{{ alerts[0].description }}";

/// What people see of a message.
fn shown(kind: &str, sender: &dyn Sender, message: &Message) -> String {
    let body = sender.preview_body(message, WallTime(0)).unwrap();
    let body: Value = body.map_or(Value::Null, |body| serde_json::from_str(&body).unwrap());
    let at =
        |pointer: &str| body.pointer(pointer).and_then(Value::as_str).unwrap_or_else(|| panic!("{body}"));
    let both = |first: &str, second: &str| format!("{first}\n{second}");
    match kind {
        // Programs get the text unchanged.
        "webhook" | "exec" | "file" => both(at("/summary"), at("/description")).replace(CONTROLS, ""),
        "alertmanager" => {
            both(at("/0/annotations/summary"), at("/0/annotations/description")).replace(CONTROLS, "")
        }
        "dingtalk" => markdown(at("/markdown/text")),
        "wecom" => markdown(at("/markdown/content")),
        "discord" => markdown(at("/content")),
        "feishu" => both(at("/card/header/title/content"), &markdown(at("/card/elements/0/content"))),
        "slack" => {
            assert_eq!(body["attachments"][0]["mrkdwn_in"], serde_json::json!([]));
            html(&both(at("/attachments/0/title"), at("/attachments/0/text")))
        }
        "teams" => card(&body["attachments"][0]["content"]["body"]),
        "telegram" if body.get("parse_mode").is_none() => at("/text").to_owned(),
        "matrix" if body.get("format").is_none() => at("/body").to_owned(),
        "opsgenie" | "jsm" => html(at("/description")),
        "victorops" => html(at("/state_message")),
        "pagerduty" => at("/payload/custom_details/text").to_owned(),
        "zabbix" => at("/data/0/value").to_owned(),
        "aliyun_sms" => variable(at("/1")),
        "tencent_sms" => variable(at("/TemplateParamSet/0")),
        "twilio" => form(message),
        "smtp" if message.words.text.starts_with(&message.words.title) => {
            assert_eq!(subject(message), message.words.title);
            html(
                &[
                    "<h2 ",
                    "<body ",
                    "<html ",
                    "<!doctype ",
                    "</h2",
                    "</body",
                    "</html",
                    "<p",
                    "</p",
                    "<br",
                    "<b",
                    "</b",
                ]
                .iter()
                .fold(message.words.html.clone(), |page, tag| page.replace(tag, " ")),
            )
        }
        "smtp" => message.words.text.clone(),
        "smpp" | "console" => sender.preview_text(message).unwrap(),
        _ => panic!("add how the receiver of {kind} decodes a message"),
    }
}

/// The text without the changes that docs/reference/alerting.md lists for this type, and without white space.
fn comparable(kind: &str, text: &str) -> String {
    let text: String = text.replace('＠', "@").split_whitespace().collect();
    match kind {
        "feishu" => text.replace("‹at", "<at"),
        "smpp" => text.replace('`', "'"),
        "aliyun_sms" | "tencent_sms" => text
            .replace("https://", "")
            .replace('.', "-")
            .replace(['{', '【'], "(")
            .replace(['}', '】'], ")")
            .replace('[', "(")
            .replace(']', ")")
            .replace('🔥', "?"),
        _ => text,
    }
}

fn markdown(source: &str) -> String {
    let options = Options::ENABLE_STRIKETHROUGH | Options::ENABLE_TABLES;
    let text = |event: Event<'_>| match event {
        Event::Text(text) | Event::Code(text) => text.to_string(),
        Event::Start(Tag::Paragraph | Tag::List(None) | Tag::Item | Tag::Strong | Tag::Link { .. })
        | Event::End(TagEnd::Paragraph | TagEnd::List(_) | TagEnd::Item | TagEnd::Strong | TagEnd::Link)
        | Event::SoftBreak => String::new(),
        other => panic!("{other:?} in {source}"),
    };
    Parser::new_ext(source, options).map(text).collect()
}

/// Decodes the entities of a text that must have no tags.
fn html(source: &str) -> String {
    let is_tag = |rest: &str| rest.starts_with(|c: char| c.is_ascii_alphabetic() || "/!?".contains(c));
    assert!(!source.split('<').skip(1).any(is_tag), "{source}");
    let entities = [
        ("lt;", "<"),
        ("lt", "<"),
        ("gt;", ">"),
        ("quot;", "\""),
        ("#x27;", "'"),
        ("#x2f;", "/"),
        ("#42;", "*"),
        ("amp;", "&"),
    ];
    entities
        .iter()
        .fold(source.to_owned(), |text, (name, character)| text.replace(&format!("&{name}"), character))
}

fn card(blocks: &Value) -> String {
    let runs = blocks.as_array().unwrap().iter().flat_map(|block| block["inlines"].as_array().unwrap());
    let texts: Vec<&str> = runs.map(|run| run["text"].as_str().unwrap()).collect();
    assert!(texts.iter().all(|text| !text.is_empty() && !text.contains("{{DATE")), "{blocks}");
    texts.concat()
}

fn variable(text: &str) -> String {
    for refused in ["://", "example.com", "a.org", "10.0.0.5", "【", "】", "{", "🔥"] {
        assert!(!text.contains(refused), "{text}");
    }
    text.to_owned()
}

fn form(message: &Message) -> String {
    let (account_sid, from, auth_token) = (String::new(), String::new(), SecretValue::new(""));
    let config = twilio::Config { account_sid, auth_token, from, to: Vec::new(), url: None };
    let url =
        reqwest::Url::parse(&format!("http://x/?{}", twilio::request(&config, message, "+1").body)).unwrap();
    url.query_pairs().find(|(name, _)| name == "Body").unwrap().1.into_owned()
}

/// The mail's subject, with its encoded words decoded.
fn subject(message: &Message) -> String {
    let mail = mail::build("a@example.org", &["b@example.org".to_owned()], message, WallTime(0)).unwrap();
    let mail = String::from_utf8(mail).unwrap().replace("\r\n ", " ");
    let header = mail.lines().find_map(|line| line.strip_prefix("Subject: ")).unwrap();
    let (mut subject, mut follows_encoded) = (String::new(), false);
    for word in header.split(' ') {
        let encoded = word.strip_prefix("=?utf-8?b?").and_then(|word| word.strip_suffix("?="));
        if !subject.is_empty() && (encoded.is_none() || !follows_encoded) {
            subject.push(' ');
        }
        if let Some(encoded) = encoded {
            subject.push_str(&String::from_utf8(STANDARD.decode(encoded).unwrap()).unwrap());
        } else {
            assert!(!word.contains("=?"), "{header}");
            subject.push_str(word);
        }
        follows_encoded = encoded.is_some();
    }
    subject
}

fn assert_arrives(text: &str, template: Option<&str>) {
    let (summary, description) = (format!("S {text}{CONTROLS} 1"), format!("{text} 2{CONTROLS}"));
    for spec in TYPES {
        let mut channel = channel(spec.name);
        channel.template = template.map(str::to_owned);
        if let Some(params) = channel.settings.get_mut("template_params") {
            *params = Setting::Pairs([("1".to_owned(), TEMPLATE.to_owned())].into());
            channel.settings.insert("param_chars".to_owned(), Setting::Number(500));
        }
        let sender = sender::without_secrets(&channel).unwrap();
        let notice = Notice { summary: summary.clone(), description: description.clone(), ..notice(1) };
        let mut message = Message::new("1".to_owned(), "k".to_owned(), vec![notice], false, false);
        crate::compose(&mut message, &channel, &*sender);
        let shown = shown(spec.name, &*sender, &message);
        let is_control = |c: char| c != '\n' && (c.is_control() || c == '\u{202e}');
        assert!(!shown.contains(is_control) && !shown.contains("[31m"), "{}: {shown:?}", spec.name);
        // The console has no description, and Markdown shows the bullet of a list as its own.
        let line = format!("{} 2", text.split_whitespace().collect::<Vec<_>>().join(" "));
        let line = if spec.name == "console" { "" } else { without_bullet(&line) };
        for part in [&format!("S {text} 1"), line] {
            let arrived = comparable(spec.name, &shown).contains(&comparable(spec.name, part));
            assert!(arrived, "{}: {part:?} isn't in {shown:?}", spec.name);
        }
    }
}

#[test]
fn text_arrives_as_text_in_every_channel() {
    let punctuation: Vec<String> = ('!'..='~').filter(char::is_ascii_punctuation).map(String::from).collect();
    assert_arrives(&punctuation.concat(), None);
    let pieces: Vec<String> = PIECES.split(',').map(str::to_owned).chain(punctuation).collect();
    for piece in &pieces {
        assert_arrives(piece, None);
    }
    let config = Config { cases: 64, failure_persistence: None, max_shrink_iters: 64, ..Config::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let result =
        runner.run(&(vec(select(pieces), 2..12), select(vec![None, Some(TEMPLATE)])), |(text, template)| {
            assert_arrives(&text.concat(), template);
            Ok(())
        });
    result.unwrap();
}

#[test]
fn mattermost_gets_markdown() {
    let notice = Notice { description: "Remove /srv/*/cache/*".to_owned(), ..notice(1) };
    let url = SecretValue::new("https://chat.example.org/hooks/abcdefghijklmnopqrstuvwx12");
    let request = slack::Config { url }
        .request(&crate::message::tests::message(vec![notice]), cluster_core::time::WallTime(0))
        .unwrap();
    let body: Value = serde_json::from_str(&request.body).unwrap();
    let text = markdown(body["attachments"][0]["text"].as_str().unwrap());
    assert!(text.starts_with("Remove /srv/*/cache/*"), "{text}");
}
