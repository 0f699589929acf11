//! Answers of the services that deliver notifications.

use super::{Target, texts};
use holdfast_notify::{
    channel::{
        alertmanager,
        chat::{dingtalk, discord, feishu, matrix, slack, teams, telegram, wecom},
        paging::{opsgenie, pagerduty, victorops},
        sms::{aliyun_sms, smpp_session::Session, tencent_sms, twilio},
        zabbix,
    },
    channel_type::HttpSender as _,
    network::http::{self, Answer, Classifier},
};
use reqwest::header::{DATE, HeaderMap, HeaderValue, RETRY_AFTER};
use std::{io::Cursor, pin::pin, task::Context, task::Waker};

pub const ANSWER: Target = Target { name: "provider_answer", run: provider_answer, examples: answers };
pub const SMSC: Target = Target { name: "smsc", run: smsc, examples: sessions };

const CLASSIFIERS: [Classifier; 17] = [
    http::classify,
    |answer| http::classify_api(answer, "an answer"),
    alertmanager::Config::classify,
    aliyun_sms::classify,
    dingtalk::Config::classify,
    discord::Config::classify,
    feishu::Config::classify,
    matrix::Config::classify,
    opsgenie::Config::classify,
    opsgenie::classify_note,
    pagerduty::Config::classify,
    slack::Config::classify,
    teams::Config::classify,
    telegram::Config::classify,
    twilio::classify,
    victorops::Config::classify,
    wecom::Config::classify,
];
const STATUSES: [u16; 8] = [200, 202, 301, 400, 407, 429, 500, 999];

/// The first byte chooses the status. The first line is the time to wait, and the rest the body.
pub fn provider_answer(data: &[u8]) {
    let Some((status, rest)) = data.split_first() else { return };
    let end = rest.iter().position(|byte| *byte == b'\n').unwrap_or(rest.len());
    let mut headers = HeaderMap::new();
    if let Ok(value) = HeaderValue::from_bytes(&rest[..end]) {
        headers.insert(RETRY_AFTER, value);
        headers.insert(DATE, HeaderValue::from_static("Tue, 14 Nov 2023 22:15:00 GMT"));
    }
    let body = rest.get(end + 1..).unwrap_or_default().to_vec();
    let answer = Answer { status: STATUSES[usize::from(*status) % STATUSES.len()], headers, body };
    for classify in CLASSIFIERS {
        let _ = classify(&answer);
    }
    let _ = tencent_sms::classify(&answer);
    let [server, host, key] = ["zabbix", "web", "alert"].map(str::to_owned);
    let _ = zabbix::classify(&zabbix::Config { server, host, key }, &answer.body);
}

/// All that an SMSC sends in a session.
pub fn smsc(data: &[u8]) {
    let stream = tokio::io::join(Cursor::new(data.to_vec()), tokio::io::sink());
    let session = async {
        let mut session = Session::open(Box::new(stream), rusmpp::pdus::BindTransmitter::default()).await?;
        while session.answer().await.is_ok() {}
        session.unbind().await
    };
    // Nothing waits: all that is read is here already.
    let _ = pin!(session).as_mut().poll(&mut Context::from_waker(Waker::noop()));
}

fn answers() -> Vec<Vec<u8>> {
    texts(&[
        "\0Tue, 14 Nov 2023 22:16:00 GMT\nok",
        "\x0530\n{\"code\":11232,\"msg\":\"frequency limited\",\"errcode\":45009,\"errmsg\":\"api freq out of limit\"}",
        "\0\n{\"Response\":{\"SendStatusSet\":[{\"Code\":\"Ok\",\"PhoneNumber\":\"+861\"},{\"Code\":\"LimitExceeded\"}]}}",
        "\0\n{\"Response\":{\"Error\":{\"Code\":\"InternalError\",\"Message\":\"x\"}}}",
        "\0\n{\"Code\":\"isv.BUSINESS_LIMIT_CONTROL\",\"Message\":\"\",\"RequestId\":\"1\"}",
        "\x03\n{\"code\":21211,\"message\":\"Invalid 'To'\",\"status\":400}",
        "\x01\n{\"result\":\"Request will be processed\",\"status\":\"invalid event\",\"errors\":[\"a\"]}",
        "\0\n<html><title>Sign in</title></html>",
        "\0\nZBXD\x01\x2a\0\0\0\0\0\0\0{\"response\":\"success\",\"info\":\"processed: 1; failed: 0\"}",
    ])
}

fn sessions() -> Vec<Vec<u8>> {
    let command = |id: u32, status: u32, sequence: u32, body: &[u8]| {
        let length = u32::try_from(16 + body.len()).expect("short");
        [&[length, id, status, sequence].map(u32::to_be_bytes).concat(), body].concat()
    };
    let bound = command(0x8000_0002, 0, 1, b"smsc\0");
    let accepted = command(0x8000_0004, 0, 2, b"17\0");
    let refused = command(0x8000_0004, 0x58, 3, b"");
    let (alive, unbound) = (command(0x15, 0, 9, b""), command(0x8000_0006, 0, 2, b""));
    let delivered = command(5, 0, 4, b"\0\x01\x01123\0\x01\x01456\0\0\0\0\0\0\0\0\0\0\x02ok");
    vec![[bound, accepted, refused, alive, delivered, unbound].concat(), command(0x8000_0000, 3, 0, b"")]
}
