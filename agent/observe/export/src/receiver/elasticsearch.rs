//! Elasticsearch and OpenSearch: the bulk API. Each record has a stable id, so that one that is sent again changes
//! nothing.

use crate::{
    Answer, ExportType, Receiver, Record, SendError, Settings,
    export::{PASSWORD, USER, not_empty},
    http::Http,
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use cluster_core::text::catalogue::delivery;
use futures::{FutureExt as _, future::BoxFuture};
use holdfast_notify::{
    network::http::shown,
    settings::{CA, Field, PROXY, SettingError, Shape, URL},
};
use serde::Deserialize;
use serde_json::json;

/// Elasticsearch makes a data stream of this name by itself.
const INDEX: &str = "logs-holdfast-default";

pub const TYPE: ExportType = ExportType {
    name: "elasticsearch",
    fields: &[
        URL,
        Field::optional("index", Shape::Text).checked(not_empty),
        Field::optional("api_key", Shape::Secret),
        USER,
        PASSWORD,
        CA,
        PROXY,
    ],
    receiver: |settings| Ok(Box::new(Elasticsearch(http(settings)?))),
};

struct Elasticsearch(Http);

fn http(settings: &Settings<'_>) -> Result<Http, SettingError> {
    let mut http = Http::read(settings, "/")?;
    let index = settings.text("index").unwrap_or_else(|| INDEX.to_owned());
    let path = format!("{}/{index}/_bulk", http.url.path().trim_end_matches('/'));
    http.url.set_path(&path);
    // Without the rest of the answer, which repeats each record's id.
    http.url.set_query(Some("filter_path=errors,items.*.status,items.*.error"));
    http.add_header("content-type", "application/x-ndjson".to_owned());
    match (settings.secret("api_key"), settings.text("user"), settings.secret("password")) {
        (None, None, None) => {}
        // Some systems want the id and the key, others what Elasticsearch calls `encoded`, which never has a colon.
        (Some(key), None, None) if key.expose().contains(':') => {
            http.add_header("authorization", format!("ApiKey {}", BASE64_STANDARD.encode(key.expose())));
        }
        (Some(key), None, None) => http.add_header("authorization", format!("ApiKey {}", key.expose())),
        (None, Some(user), Some(password)) => {
            let both = BASE64_STANDARD.encode(format!("{user}:{}", password.expose()));
            http.add_header("authorization", format!("Basic {both}"));
        }
        _ => return Err(SettingError::whole("needs api_key, or user and password; remove the others")),
    }
    Ok(http)
}

#[derive(Deserialize)]
struct Results {
    #[serde(default)]
    errors: bool,
    #[serde(default)]
    items: Vec<Item>,
}

#[derive(Deserialize)]
struct Item {
    create: Created,
}

#[derive(Deserialize)]
struct Created {
    status: u16,
    error: Option<serde_json::Value>,
}

impl Receiver for Elasticsearch {
    fn send<'a>(&'a mut self, records: &'a [Record]) -> BoxFuture<'a, Result<Answer, SendError>> {
        async move {
            let answer = self.0.post(body(records)).await?;
            if answer.status != 200 {
                return Err(self.0.error(&answer));
            }
            let not_its_answer = || SendError::unavailable(format!("it answered {}", answer.words()));
            judge(&answer.body, records.len()).unwrap_or_else(|| Err(not_its_answer()))
        }
        .boxed()
    }
}

fn body(records: &[Record]) -> Vec<u8> {
    let mut body = String::new();
    for record in records {
        let action = json!({"create": {"_id": record.id}});
        let document = serde_json::Value::Object(record.document());
        body += &format!("{action}\n{document}\n");
    }
    body.into_bytes()
}

/// Reads the results of all records. `None` if this isn't the answer of a bulk request.
fn judge(answer: &[u8], count: usize) -> Option<Result<Answer, SendError>> {
    let results: Results = serde_json::from_slice(answer).ok()?;
    if results.items.len() != count {
        return None;
    }
    let mut judged = Answer::default();
    if !results.errors {
        return Some(Ok(judged));
    }
    for Item { create: Created { status, error } } in results.items {
        let error = error.map(|error| shown(&error.to_string())).unwrap_or_default();
        match status {
            // 409: it is there already.
            200..300 | 409 => {}
            // The record doesn't fit: it will never be taken.
            400 | 413 => {
                judged.refused += 1;
                judged.reason = delivery::RECORD_REFUSED.with(&[&status, &error]);
            }
            // It is overloaded, the index can't be written or is missing, or rights are. All are sent again. Those that
            // are there already stay as they are.
            _ => {
                return Some(Err(SendError::unavailable(
                    delivery::NO_RECORDS_TAKEN.with(&[&status, &error]),
                )));
            }
        }
    }
    Some(Ok(judged))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::tests::record;

    #[test]
    fn each_record_has_an_action_with_its_id() {
        let body = String::from_utf8(body(&[record("c-1"), record("c-2")])).unwrap();
        let lines: Vec<serde_json::Value> =
            body.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(lines.len(), 4);
        assert_eq!(lines[2], json!({"create": {"_id": "c-2"}}));
        assert_eq!(lines[3]["event"]["id"], "c-2");
        assert!(body.ends_with("}\n"));
    }

    #[test]
    fn refused_records_are_counted_and_overload_is_temporary() {
        let answer = |second: &str| {
            let text = format!("{{\"errors\":true,\"items\":[{{\"create\":{{\"status\":201}}}},{second}]}}");
            judge(text.as_bytes(), 2)
        };
        let there =
            answer(r#"{"create":{"status":409,"error":{"type":"version_conflict_engine_exception"}}}"#);
        assert_eq!(there, Some(Ok(Answer::default())));
        let mapping = answer(r#"{"create":{"status":400,"error":{"type":"document_parsing_exception"}}}"#);
        let mapping = mapping.unwrap().unwrap();
        assert_eq!(mapping.refused, 1);
        assert!(mapping.reason.contains("document_parsing_exception"), "{}", mapping.reason);
        let busy = answer(r#"{"create":{"status":429,"error":{"type":"es_rejected_execution_exception"}}}"#);
        assert!(!busy.unwrap().unwrap_err().is_refusal);
        let full = answer(r#"{"create":{"status":403,"error":{"type":"cluster_block_exception"}}}"#);
        let full = full.unwrap().unwrap_err();
        assert!(
            !full.is_refusal && full.reason.contains("cluster_block"),
            "its disk is full for now: {full}"
        );
        assert_eq!(judge(b"{\"errors\":false,\"items\":[]}", 2), None, "the answer is about other records");
        assert_eq!(judge(b"<html>", 1), None);
    }
}
