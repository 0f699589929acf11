//! Tests the `files` of a workload, with sources on disk.

use super::read;
use cluster_core::{ledger::FileSpec, limits::FILE_BYTES};
use std::fs;

/// Parses a file's `keys`. The file `source` beside the workload's file has `content`.
fn parsed(keys: &str, content: &[u8]) -> Result<FileSpec, String> {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("source"), content).unwrap();
    let text = format!("[workload.web]\nexec.command = ['/bin/true']\nfiles.'/etc/web' = {{ {keys} }}");
    match read(directory.path().join("site.toml").to_str().unwrap(), &text) {
        Ok(specs) => Ok(specs[0].files["/etc/web"].clone()),
        Err(mistakes) => Err(mistakes[0].to_string()),
    }
}

#[test]
fn a_source_is_read_byte_for_byte() {
    for content in [&b""[..], b"\xef\xbb\xbfa\r\nb\r\n", b"\xff\xfea\0\0\x80", &vec![b'x'; FILE_BYTES]] {
        assert_eq!(parsed("from = 'source'", content).unwrap().source.content(), Some(content));
    }
}

#[test]
fn each_mistake_names_its_cause() {
    for (keys, content, cause) in [
        ("from = 'other'", &b""[..], "other can't be read"),
        ("from = '.'", b"", "no regular file"),
        ("from = 'source'", &vec![b'x'; FILE_BYTES + 1], "256 KiB"),
        ("from = 'source'", b"${secret:db}", "add substitute = true"),
        ("from = 'source', substitute = true", b"\xff\xfe$\0{\0", "UTF-16"),
        ("from = 'source', text = ''", b"", "exactly one of"),
        ("text = '', mode = 644", b"", "in quotes"),
        ("url = 'https://example.com/web'", b"", "url and sha256 together"),
    ] {
        let error = parsed(keys, content).unwrap_err();
        assert!(error.contains(cause), "{keys}: {error}");
    }
}
