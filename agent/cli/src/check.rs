//! `holdfast alert check`: reports the mistakes in an alerting file, without an agent.
//!
//! `holdfast_config::alerting::findings` finds them.

use super::{
    error::CliError,
    session::{Session, print},
    text::{clean, count},
};
use cluster_core::time::WallTime;
use holdfast_config::alerting::findings::{Finding, Host, findings};
use serde::Serialize;
use std::path::Path;

const EXIT_FINDINGS: u8 = 1;
/// The file doesn't exist or can't be read.
const EXIT_UNREADABLE: u8 = 2;

#[derive(Serialize)]
struct Answer<'a> {
    findings: &'a [Finding],
}

pub fn run(session: &Session, file: &Path) -> Result<u8, CliError> {
    let text = match super::input_files::read(file) {
        Ok(text) => text,
        Err(e) => {
            super::error_json::report(&e.into(), session.json());
            return Ok(EXIT_UNREADABLE);
        }
    };
    let now = WallTime(u64::try_from(session.view.now_ms).unwrap_or(0));
    let variable = |name: &str| std::env::var(name).ok();
    let found = findings(&super::input_files::name(file), &text, &Host { now, variable: &variable });
    print(&if session.json() { json(&found) } else { render(&found) })?;
    Ok(if found.is_empty() { 0 } else { EXIT_FINDINGS })
}

fn json(findings: &[Finding]) -> String {
    let text = serde_json::to_string_pretty(&Answer { findings }).expect("strings can always be serialized");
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
        Finding { place: "a.toml:3".into(), what: "it is odd".into(), fix: "mend it".into() }
    }

    #[test]
    fn findings_are_printed_one_per_line_or_as_json() {
        assert_eq!(render(&[]), "No mistakes found.\n");
        assert_eq!(
            render(&[finding(), finding()]),
            "a.toml:3: it is odd; mend it\na.toml:3: it is odd; mend it\n2 findings in all.\n"
        );
        let expected = serde_json::json!({
            "findings": [{"place": "a.toml:3", "what": "it is odd", "fix": "mend it"}]
        });
        assert_eq!(serde_json::from_str::<serde_json::Value>(&json(&[finding()])).unwrap(), expected);
        let none = serde_json::from_str::<serde_json::Value>(&json(&[])).unwrap();
        assert_eq!(none, serde_json::json!({"findings": []}));
    }

    #[test]
    fn the_exit_code_distinguishes_findings_from_an_unreadable_file() {
        let session = Session::new(ClientArgs { json: true, ..ClientArgs::default() });
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("a.toml");
        assert_eq!(run(&session, &file).unwrap(), 2);
        std::fs::write(&file, "").unwrap();
        assert_eq!(run(&session, &file).unwrap(), 0);
        std::fs::write(&file, "[channel.a]\ntype = \"console\"").unwrap();
        assert_eq!(run(&session, &file).unwrap(), 1);
        std::fs::write(&file, "[chanel.a]").unwrap();
        assert_eq!(run(&session, &file).unwrap(), 1, "what apply would refuse");
    }
}
