//! `holdfast alert check`: reports the mistakes in an alerting file. That needs no agent.
//!
//! `holdfast_config::alerting::findings` finds them. If an agent answers, it adds warnings about rules that can't fire
//! in its cluster. They don't change the exit code: the file may be right, and the workloads not applied yet.

use crate::{
    error::CliError,
    session::{Session, print},
    text::{clean, count},
};
use cluster_core::time::WallTime;
use holdfast_config::alerting::findings::{Finding, Host, findings};
use holdfast_proto::v1::ExamineRulesRequest;
use serde::Serialize;
use std::{path::Path, time::Duration};

const EXIT_FINDINGS: u8 = 1;
/// The file doesn't exist or can't be read.
const EXIT_UNREADABLE: u8 = 2;
/// How long the cluster is waited for. Its nodes read pages of metrics meanwhile.
const EXAMINED_WITHIN: Duration = Duration::from_secs(7);

#[derive(Serialize)]
struct Answer<'a> {
    findings: &'a [Finding],
    #[serde(skip_serializing_if = "Option::is_none")]
    warnings: Option<&'a [Warning]>,
}

#[derive(Serialize)]
struct Warning {
    rule: String,
    what: String,
}

pub async fn run(session: &Session, file: &Path) -> Result<u8, CliError> {
    let text = match crate::input_files::read(file) {
        Ok(text) => text,
        Err(e) => {
            crate::error_json::report(&e.into(), session.json());
            return Ok(EXIT_UNREADABLE);
        }
    };
    let now = WallTime(u64::try_from(session.view.now_ms).unwrap_or(0));
    let name = crate::input_files::name(file);
    let found = findings(&name, &text, &Host { now, variable: &|name| std::env::var(name).ok() });
    let warnings = examine_rules(session, &name, &text).await;
    let warnings = warnings.as_deref();
    print(&if session.json() {
        json(&found, warnings)
    } else {
        render(&found) + &render_warnings(warnings)
    })?;
    Ok(if found.is_empty() { 0 } else { EXIT_FINDINGS })
}

/// `None` if the file has no rules, or no agent examines them.
async fn examine_rules(session: &Session, name: &str, text: &str) -> Option<Vec<Warning>> {
    let rules = holdfast_config::alerting::parse(name, text).ok()?.rules;
    if rules.is_empty() {
        return None;
    }
    let request = ExamineRulesRequest { rules, only_here: false };
    let asked = async { session.connect().await.ok()?.examine_rules(request).await.ok() };
    let answer = tokio::time::timeout(EXAMINED_WITHIN, asked).await.ok()??;
    Some(
        answer
            .problems
            .into_iter()
            .map(|problem| Warning { rule: problem.rule, what: problem.summary })
            .collect(),
    )
}

fn render_warnings(warnings: Option<&[Warning]>) -> String {
    let line = |warning: &Warning| format!("Warning: {}\n", clean(&warning.what));
    warnings.unwrap_or_default().iter().map(line).collect()
}

fn json(findings: &[Finding], warnings: Option<&[Warning]>) -> String {
    let text = serde_json::to_string_pretty(&Answer { findings, warnings })
        .expect("strings can always be serialized");
    format!("{text}\n")
}

fn render(findings: &[Finding]) -> String {
    if findings.is_empty() {
        return "No mistakes found.\n".to_owned();
    }
    let line = |f: &Finding| format!("{}: {}; {}\n", clean(&f.place), clean(&f.what), clean(&f.fix));
    let all: String = findings.iter().map(line).collect();
    format!("{all}{} in all.\n", count(u64::try_from(findings.len()).unwrap_or(u64::MAX), "finding"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::ClientArgs;

    fn finding() -> Finding {
        Finding {
            place: "a.toml:3".into(),
            what: "it is odd".into(),
            fix: "fix it".into(),
            is_missing_file: false,
        }
    }

    #[test]
    fn findings_are_printed_one_per_line_or_as_json() {
        assert_eq!(render(&[]), "No mistakes found.\n");
        assert_eq!(
            render(&[finding(), finding()]),
            "a.toml:3: it is odd; fix it\na.toml:3: it is odd; fix it\n2 findings in all.\n"
        );
        let expected = serde_json::json!({
            "findings": [{"place": "a.toml:3", "what": "it is odd", "fix": "fix it"}]
        });
        assert_eq!(serde_json::from_str::<serde_json::Value>(&json(&[finding()], None)).unwrap(), expected);
        let none = serde_json::from_str::<serde_json::Value>(&json(&[], None)).unwrap();
        assert_eq!(none, serde_json::json!({"findings": []}));
    }

    #[tokio::test]
    async fn the_exit_code_distinguishes_findings_from_an_unreadable_file() {
        let session = Session::new(ClientArgs { json: true, ..ClientArgs::default() });
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("a.toml");
        assert_eq!(run(&session, &file).await.unwrap(), 2);
        std::fs::write(&file, "").unwrap();
        assert_eq!(run(&session, &file).await.unwrap(), 1);
        std::fs::write(&file, "[channel.a]\ntype = \"console\"\n[[route]]\nchannels = [\"a\"]").unwrap();
        assert_eq!(run(&session, &file).await.unwrap(), 0);
        std::fs::write(&file, "[channel.a]\ntype = \"console\"").unwrap();
        assert_eq!(run(&session, &file).await.unwrap(), 1);
        std::fs::write(&file, "[chanel.a]").unwrap();
        assert_eq!(run(&session, &file).await.unwrap(), 1, "what apply would refuse");
    }
}
