//! Files of `holdfast simulate` and `holdfast drill`: a fault on each line, such as `after 30s node web-2 back`.
//!
//! The agent finds the nodes. Here only the form is checked.

use super::{document::FileError, duration::milliseconds, syntax, wording::nearest};
use cluster_core::any_error::{AnyError, bail, format_err};
use holdfast_proto::v1::{Fault, FaultKind};

const STATES: [(&str, FaultKind); 3] =
    [("lost", FaultKind::Lost), ("drained", FaultKind::Drained), ("back", FaultKind::Back)];
/// No node or zone has a longer name.
const NAME_BYTES: usize = 256;
const FORM: &str = "write a line like \"node web-2 lost\", \"zone a lost\" or \"after 30s node web-2 back\"";

/// Parses the text. `file` is named in errors.
pub fn faults(file: &str, text: &str) -> Result<Vec<Fault>, FileError> {
    let mut faults = Vec::new();
    for (at, line) in text.replace("\r\n", "\n").split(['\n', '\r']).enumerate() {
        let words: Vec<&str> =
            line.split(['#', '＃']).next().unwrap_or_default().split_whitespace().collect();
        if words.is_empty() {
            continue;
        }
        let refused = |what| FileError::At { file: file.to_owned(), line: at + 1, what };
        let with_sign = |what: AnyError| match syntax::in_value(&words.join(" ")) {
            Some(sign) => format!("{what} ({sign})"),
            None => what.to_string(),
        };
        let fault = fault(&words).map_err(with_sign).map_err(refused)?;
        faults.push(Fault { line: u32::try_from(at + 1).unwrap_or(u32::MAX), ..fault });
    }
    if faults.is_empty() {
        let what = format!("no fault is given; {FORM}");
        return Err(FileError::At { file: file.to_owned(), line: 1, what });
    }
    Ok(faults)
}

fn fault(words: &[&str]) -> Result<Fault, AnyError> {
    let (after_ms, words) = match words {
        ["after", time, rest @ ..] => (milliseconds(time)?, rest),
        words => (0, words),
    };
    let [what, name, state] = words else { bail!("it isn't understood; {FORM}") };
    if name.len() > NAME_BYTES {
        bail!("the name has {} bytes; {FORM}", name.len());
    }
    if *what == "node" && syntax::in_value(name).is_some() {
        bail!("no node can be called \"{}\"; type its name again, without quotes", name.escape_debug());
    }
    let known = STATES.iter().find(|(word, _)| word == state);
    let Some((_, kind)) = known else {
        let state = state.escape_debug();
        let words = "known are lost, drained and back";
        return Err(match nearest(&state.to_string(), STATES.iter().map(|(word, _)| *word)) {
            Some(near) => format_err!("\"{state}\" isn't a state; did you mean \"{near}\"? {words}"),
            None => format_err!("\"{state}\" isn't a state; {words}"),
        });
    };
    let fault = Fault { kind: (*kind).into(), after_ms, ..Fault::default() };
    match *what {
        "node" => Ok(Fault { node: (*name).to_owned(), ..fault }),
        "zone" => Ok(Fault { zone: (*name).to_owned(), ..fault }),
        other => Err(format_err!("\"{}\" is neither \"node\" nor \"zone\"; {FORM}", other.escape_debug())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_a_fault_and_comments_and_blank_lines_are_ignored() {
        let text =
            "# a rack\nnode web-2 lost\n\n  zone a   lost # with its switch\nafter 30s node web-2 back\r\n";
        let faults = faults("f", text).unwrap();
        let read: Vec<_> =
            faults.iter().map(|f| (f.line, f.node.as_str(), f.zone.as_str(), f.kind(), f.after_ms)).collect();
        assert_eq!(
            read,
            [
                (2, "web-2", "", FaultKind::Lost, 0),
                (4, "", "a", FaultKind::Lost, 0),
                (5, "web-2", "", FaultKind::Back, 30_000)
            ]
        );
    }

    #[test]
    fn errors_name_the_line_and_what_to_write() {
        for (text, error) in [
            ("\nnode web-2", "f:2: it isn't understood; write a line like"),
            ("host web-2 lost", "f:1: \"host\" is neither \"node\" nor \"zone\""),
            ("node web-2 dead", "f:1: \"dead\" isn't a state; known are lost, drained and back"),
            ("node web-2 lsot", "f:1: \"lsot\" isn't a state; did you mean \"lost\"?"),
            ("after 30 node web-2 lost", "f:1: \"30\" isn't a duration"),
            ("node a lost # a\rnode b", "f:2: it isn't understood"),
            (
                "node web–2 lost",
                "f:1: no node can be called \"web–2\"; type its name again, without quotes (its –",
            ),
            ("# nothing", "f:1: no fault is given"),
        ] {
            let found = faults("f", text).unwrap_err().to_string();
            assert!(found.starts_with(error), "{found}");
        }
    }
}
