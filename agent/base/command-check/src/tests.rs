use super::*;
use std::{fs, os::unix::fs::PermissionsExt as _};

fn words(command: &[&str]) -> Vec<String> {
    command.iter().map(|word| (*word).to_owned()).collect()
}

#[test]
fn a_command_for_a_shell_gets_its_right_form() {
    for (written, right) in [
        (&["/bin/sleep 100"][..], r#"["/bin/sleep", "100"]"#),
        (&["java -jar", "a b.jar"], r#"["java", "-jar", "a b.jar"]"#),
        (&["/bin/sleep\u{a0}1"], r#"["/bin/sleep", "1"]"#),
        (&["/bin/true "], r#"["/bin/true"]"#),
        (&["echo \"a b\""], r#"["/bin/sh", "-c", "exec echo \"a b\""]"#),
        (&["~/run.sh"], r#"["/bin/sh", "-c", "exec ~/run.sh"]"#),
        (&["$HOME/x", "it's"], r#"["/bin/sh", "-c", "exec $HOME/x 'it'\\''s'"]"#),
        (&["cd /srv && ./run"], r#"["/bin/sh", "-c", "cd /srv && ./run"]"#),
        (&["A=1", "run"], r#"["/bin/sh", "-c", "A=1 run"]"#),
        (&["source", "env", "&&", "run"], r#"["/bin/bash", "-c", "source env && run"]"#),
        (&["nohup run &"], r#"["/bin/sh", "-c", "exec run"]"#),
        (&["run", ">", "log", "2>&1"], r#"["/bin/sh", "-c", "exec run > log 2>&1"]"#),
        (&["run", "--port=$PORT"], r#"["/bin/sh", "-c", "exec run \"--port=$PORT\""]"#),
        (&["run", "--port 80"], r#"["run", "--port", "80"]"#),
        (&["run", "–port"], "in its place"),
        (&["C:\\app\\run.exe"], "on the Linux host"),
    ] {
        let found = command::mistake(&words(written)).unwrap_or_default();
        assert!(found.ends_with(right), "{written:?}: {found}");
    }
}

#[test]
fn ordinary_commands_have_no_mistake() {
    for written in [
        &["/opt/My App/run", "a b", "--name=a b"][..],
        &["sh", "-ec", "$RUN > log", "|"],
        &["find", "-exec", "rm", "{}", ";"],
        &["awk", "$1 > 2"],
        &["nginx", "-g", "daemon off;"],
    ] {
        assert_eq!(command::mistake(&words(written)), None);
    }
    assert!(command::ends_in_background(&words(&["/bin/sh", "-c", "nohup run &"])));
    assert!(!command::ends_in_background(&words(&["/bin/sh", "-c", "a & wait"])));
}

#[test]
fn a_failed_start_shows_no_arguments_and_no_long_text() {
    let explained = |command: &[&str]| explain(&words(command), Path::new("/"), "", &Errno::NOENT.into());
    for command in [&["~/run", "s3cret"][..], &["run -p s3cret"], &["KEY=s3cret run"], &["run s3cret | tee"]]
    {
        assert!(!explained(command).unwrap().contains("s3cret"), "{command:?}");
    }
    assert!(explained(&[&"a ".repeat(30_000)]).unwrap().len() < 1_000);
    assert!(explained(&["./gone"]).unwrap().contains("working directory /:"));
    assert_eq!(explained(&["/no/such/program"]), None);
}

/// The start of a program for 64 bits that needs a loader.
fn elf(machine: u16, loader: &str) -> Vec<u8> {
    let mut bytes = [0; 120];
    bytes[..6].copy_from_slice(b"\x7fELF\x02\x01");
    bytes[18..20].copy_from_slice(&machine.to_le_bytes());
    (bytes[32], bytes[54], bytes[56], bytes[64], bytes[72]) = (64, 56, 1, 3, 120);
    [&bytes[..], loader.as_bytes(), &[0]].concat()
}

#[test]
fn the_fault_of_a_file_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("run");
    let fault = |content: &[u8], mode| {
        fs::write(&path, content).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
        file::fault(&path, dir.path()).map(|fault| fault.text)
    };
    for (content, part) in [
        (&b"#!/bin/sh\r\n"[..], "Windows line ends"),
        (b"#!/usr/bin/env sh\r\n", "Windows line ends"),
        (b"#! /no/python -u\n", "interpreter \"/no/python\""),
        (b"\xef\xbb\xbf#!/bin/sh\n", "byte-order mark"),
        (b"\xff\xfe#\0", "UTF-16"),
        (b"echo", "must start with"),
        (b"", "is empty"),
        (b"MZ\x90", "for Windows"),
        (b"PK\x03\x04", "\"-jar\""),
        (&elf(22, "/bin/sh"), "processor s390x"),
        (&elf(0, "/lib/no-loader.so"), "loader \"/lib/no-loader.so\""),
    ] {
        let found = fault(content, 0o755).unwrap_or_default();
        assert!(found.contains(part), "{part}: {found}");
    }
    assert!(fault(b"#!/bin/sh\n", 0o644).unwrap().contains("chmod +x"));
    assert_eq!(fault(b"#!/bin/sh\n", 0o755), None);
    assert_eq!(file::fault(&std::env::current_exe().unwrap(), dir.path()), None);
    assert!(file::fault(dir.path(), dir.path()).unwrap().text.contains("is a directory"));
    assert!(explain_missing(&words(&["run"]), dir.path()).unwrap().ends_with("write \"./run\""));
}
