//! Reads the values of variables that are in no file of the agent, before the workload is started.

use super::StartFailed;
use crate::spec::GuardSpec;
use cluster_core::{
    ledger::Secret,
    text::{
        Text,
        catalogue::{general, starts},
    },
};
use holdfast_common::private::secret_directory;
use std::{
    collections::BTreeMap,
    fs,
    io::{self, Read as _},
    os::unix::fs::OpenOptionsExt as _,
};

/// The largest file with a value. Linux allows a variable twice as much.
const MAX_FILE_BYTES: u64 = 64 << 10;
/// Shorter lines of a value aren't hidden in messages, because they would match ordinary text.
const MIN_HIDDEN_BYTES: usize = 4;

/// Reads all secrets of a workload. The error names the key and says what to do. It never contains a value.
pub fn read(spec: &GuardSpec) -> Result<BTreeMap<String, String>, StartFailed> {
    let mut values = BTreeMap::new();
    for (name, secret) in &spec.secrets {
        let value = read_one(secret)
            .map_err(|why| StartFailed(starts::OF_VARIABLE.with(&[&spec.workload, &name, &why])))?;
        values.insert(name.clone(), value);
    }
    Ok(values)
}

pub fn read_one(secret: &Secret) -> Result<String, Text> {
    match secret {
        Secret::File(path) => read_file(path).map_err(|why| general::SUBJECT.with(&[&path, &why])),
        Secret::Env(variable) => read_variable(variable),
        Secret::Cluster(_) => read_one(&secret_directory::resolved(secret)),
    }
}

/// The texts that messages must not quote, the longest ones first.
pub fn to_hide<'v>(values: impl IntoIterator<Item = &'v String>) -> Vec<String> {
    let lines = values.into_iter().flat_map(|value| value.lines().map(str::trim));
    let mut texts: Vec<String> =
        lines.filter(|line| line.len() >= MIN_HIDDEN_BYTES).map(str::to_owned).collect();
    texts.sort_by_key(|text| std::cmp::Reverse(text.len()));
    texts
}

fn read_file(path: &str) -> Result<String, Text> {
    // Opening a named pipe would block otherwise.
    let file = fs::OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK).open(path);
    let file = file.map_err(|e| match e.kind() {
        io::ErrorKind::NotFound => starts::SECRET_MISSING.text(),
        _ => starts::SECRET_DENIED.with(&[&e]),
    })?;
    if !file.metadata().is_ok_and(|meta| meta.is_file()) {
        return Err(starts::SECRET_NOT_A_FILE.text());
    }
    let mut bytes = Vec::new();
    file.take(MAX_FILE_BYTES + 1)
        .read_to_end(&mut bytes)
        .map_err(|e| starts::SECRET_UNREADABLE.with(&[&e]))?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        let limit = MAX_FILE_BYTES >> 10;
        return Err(starts::SECRET_TOO_LARGE.with(&[&limit]));
    }
    let text = String::from_utf8(bytes).map_err(|_| starts::SECRET_NOT_UTF_8.text())?;
    if text.contains('\0') {
        return Err(starts::SECRET_ZERO_BYTE.text());
    }
    // Some editors begin a file with a byte-order mark and end its lines with CRLF.
    let text = text.strip_prefix('\u{feff}').unwrap_or(&text);
    Ok(text.trim_end().replace("\r\n", "\n"))
}

fn read_variable(name: &str) -> Result<String, Text> {
    let value = if name.is_empty() || name.contains(['=', '\0']) { None } else { std::env::var_os(name) };
    let value = value.ok_or_else(|| starts::VARIABLE_MISSING.with(&[&name]))?;
    value.into_string().map_err(|_| starts::VARIABLE_NOT_UTF_8.with(&[&name]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::tests::example;

    fn value(secret: Secret) -> Result<String, String> {
        let mut spec = example();
        spec.secrets.insert("TOKEN".into(), secret);
        read(&spec).map(|mut values| values.remove("TOKEN").unwrap()).map_err(|e| e.0.into())
    }

    #[test]
    fn a_file_is_read_as_people_save_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        let read = |content: &[u8]| {
            fs::write(&path, content).unwrap();
            value(Secret::File(path.to_str().unwrap().into()))
        };
        assert_eq!(read(b"s3cret").unwrap(), "s3cret");
        assert_eq!(read(b" s3cret \t\r\n\r\n").unwrap(), " s3cret");
        assert_eq!(read(b"\xef\xbb\xbfone\r\ntwo\r\n").unwrap(), "one\ntwo");
        assert_eq!(read(&[b'x'; 64 << 10]).unwrap().len(), 64 << 10);

        for (content, expected) in [
            (&b"\xff\xfes\0"[..], "isn't UTF-8 text: save it as UTF-8"),
            (b"s3\0cret", "contains a zero byte"),
            (&[b'x'; (64 << 10) + 1], "is larger than 64 KiB"),
        ] {
            let error = read(content).unwrap_err();
            let begin = format!("workload.web.exec.env.TOKEN: {} {expected}", path.display());
            assert!(error.starts_with(&begin), "{error}");
            assert!(!error.contains("s3"), "{error}");
        }
    }

    #[test]
    fn an_error_names_the_key_the_path_and_the_fix() {
        let error = value(Secret::File("/no/such/token".into())).unwrap_err();
        let expected =
            "workload.web.exec.env.TOKEN: /no/such/token isn't on this node: create it or correct the path";
        assert_eq!(error, expected);
        assert!(value(Secret::File("/".into())).unwrap_err().contains("/ isn't a regular file"));
        let error = value(Secret::Env("NO_SUCH_VARIABLE".into())).unwrap_err();
        assert!(error.starts_with("workload.web.exec.env.TOKEN: the agent's environment has no variable"));
        assert!(value(Secret::Env("A=B".into())).is_err());
    }

    #[test]
    fn a_variable_of_the_guard_is_passed_on() {
        assert_eq!(value(Secret::Env("PATH".into())).unwrap(), std::env::var("PATH").unwrap());
    }

    #[test]
    fn each_line_of_a_value_is_hidden() {
        let values = BTreeMap::from([
            ("A".to_owned(), "abc\nlong line\n".to_owned()),
            ("B".into(), "a longer line".into()),
        ]);
        assert_eq!(to_hide(values.values()), ["a longer line", "long line"]);
    }
}
