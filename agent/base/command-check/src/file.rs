//! Why Linux can't execute a file that exists.

use crate::command::{file_name, is_shell, shown};
use cluster_core::text::{Text, catalogue::starts};
use rustix::fs::{Mode, OFlags, StatVfsMountFlags};
use std::{
    fs::{self, File},
    io::Read as _,
    os::unix::fs::MetadataExt as _,
    path::Path,
};

/// How much of a file is read. Linkers put the name of the loader near the start.
const START_BYTES: u64 = 4_096;
/// How much of a script's first line Linux reads.
const FIRST_LINE_BYTES: usize = 256;
/// The numbers of processors in ELF files, with their names in Rust.
const PROCESSORS: [(usize, &str); 8] = [
    (3, "x86"),
    (21, "powerpc64"),
    (22, "s390x"),
    (40, "arm"),
    (62, "x86_64"),
    (183, "aarch64"),
    (243, "riscv64"),
    (258, "loongarch64"),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// What is wrong, and what to do.
    pub text: Text,
    /// False if the file may run nevertheless: the host may have an emulator or a handler for its format.
    pub certain: bool,
}

/// `dir` is where the relative path of an interpreter begins. The rights of a user aren't examined.
#[must_use]
pub fn fault(file: &Path, dir: &Path) -> Option<Fault> {
    let path = file.to_string_lossy();
    let (name, word) = (shown(&path), shell_word(&path));
    let certain = |text| Some(Fault { text, certain: true });
    let about = fs::metadata(file).ok()?;
    if about.is_dir() {
        return certain(starts::IS_DIRECTORY.with(&[&name]));
    }
    if !about.is_file() {
        return None;
    }
    if is_on_noexec(file) {
        return certain(starts::NOEXEC.with(&[&name]));
    }
    let start = read_start(file).unwrap_or_default();
    // No mode makes a program of these.
    let foreign = foreign_format(&start, &name);
    if about.mode() & 0o111 == 0 {
        return certain(foreign.unwrap_or_else(|| starts::NOT_EXECUTABLE.with(&[&name, &word])));
    }
    if start.starts_with(b"#!") {
        return script_fault(&start, dir, &name, &word);
    }
    let text = if let Some(text) = foreign {
        text
    } else if start.starts_with(b"\x7fELF") {
        return elf_fault(&start, &name);
    } else if start.starts_with(b"\xef\xbb\xbf") {
        starts::BYTE_ORDER_MARK.with(&[&name, &word])
    } else if start.starts_with(b"\xff\xfe") || start.starts_with(b"\xfe\xff") {
        starts::UTF_16.with(&[&name])
    } else if about.len() == 0 {
        starts::EMPTY_FILE.with(&[&name])
    } else if start.is_empty() {
        return None;
    } else {
        starts::NOT_A_PROGRAM.with(&[&name])
    };
    Some(Fault { text, certain: false })
}

/// The program that the first line of a script names.
#[must_use]
pub fn interpreter(script: &Path) -> Option<String> {
    let start = script.is_file().then(|| read_start(script))??;
    first_word(first_line(&start)?).map(str::to_owned)
}

/// What follows `#!`.
fn first_line(start: &[u8]) -> Option<&str> {
    let rest = start[..start.len().min(FIRST_LINE_BYTES)].strip_prefix(b"#!")?;
    str::from_utf8(rest.split(|byte| *byte == b'\n').next()?).ok()
}

fn first_word(line: &str) -> Option<&str> {
    line.split([' ', '\t']).find(|word| !word.is_empty())
}

fn is_on_noexec(file: &Path) -> bool {
    rustix::fs::statvfs(file).is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::NOEXEC))
}

fn read_start(file: &Path) -> Option<Vec<u8>> {
    // The file may have been replaced by a pipe.
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC | OFlags::NOCTTY;
    let opened = File::from(rustix::fs::open(file, flags, Mode::empty()).ok()?);
    let mut start = Vec::new();
    opened.take(START_BYTES).read_to_end(&mut start).ok()?;
    Some(start)
}

fn foreign_format(start: &[u8], name: &str) -> Option<Text> {
    let system = match start {
        [b'M', b'Z', ..] => "Windows",
        [0xcf, 0xfa, 0xed, 0xfe, ..] => "macOS",
        [b'P', b'K', 3, 4, ..] => {
            return Some(starts::ARCHIVE.with(&[&name]));
        }
        _ => return None,
    };
    Some(starts::OTHER_SYSTEM.with(&[&name, &system]))
}

fn script_fault(start: &[u8], dir: &Path, name: &str, word: &str) -> Option<Fault> {
    let line = first_line(start)?;
    let interpreter = first_word(line)?;
    if is_on_noexec(&dir.join(interpreter)) {
        return Some(Fault { text: starts::NOEXEC.with(&[&shown(interpreter)]), certain: true });
    }
    let is_missing = dir.join(interpreter).try_exists().is_ok_and(|exists| !exists);
    // Other interpreters may accept a carriage return after an option.
    let minds = is_missing || is_shell(interpreter) || file_name(interpreter) == "env";
    let text = if line.ends_with('\r') && minds {
        starts::WINDOWS_LINE_ENDS.with(&[&name, &word])
    } else if is_missing {
        let interpreter = shown(interpreter);
        starts::NO_INTERPRETER.with(&[&interpreter, &name])
    } else {
        return None;
    };
    Some(Fault { text, certain: is_missing })
}

fn elf_fault(start: &[u8], name: &str) -> Option<Fault> {
    let is_big_endian = *start.get(5)? == 2;
    let number = |at: usize, length: usize| {
        let bytes = start.get(at..at.checked_add(length)?)?.iter();
        let add = |sum: usize, byte: &u8| (sum << 8) | usize::from(*byte);
        Some(if is_big_endian { bytes.fold(0, add) } else { bytes.rev().fold(0, add) })
    };
    let (machine, own) = (number(18, 2)?, std::env::consts::ARCH);
    let processor = PROCESSORS.iter().find(|(known, _)| *known == machine).map(|(_, name)| *name);
    // These run the programs of their predecessors.
    let is_older = |processor: &&str| matches!((own, *processor), ("x86_64", "x86"));
    if let Some(processor) = processor.filter(|processor| *processor != own && !is_older(processor)) {
        let text = starts::OTHER_CPU.with(&[&name, &processor, &own]);
        return Some(Fault { text, certain: false });
    }
    // The size of an address, and the places of the table of segments and of its entry size.
    let (size, table, entry) = if *start.get(4)? == 2 { (8, 32, 54) } else { (4, 28, 42) };
    let (table, entry, count) = (number(table, size)?, number(entry, 2)?, number(entry + 2, 2)?);
    let mut segments = (0..count).filter_map(|index| table.checked_add(index * entry));
    let interpreter = segments.find(|at| number(*at, 4) == Some(3))?;
    let loader = start.get(number(interpreter + size, size)?..)?.split(|byte| *byte == 0).next()?;
    let loader = str::from_utf8(loader).ok()?;
    Path::new(loader).try_exists().is_ok_and(|exists| !exists).then(|| {
        let loader = shown(loader);
        let text = starts::NO_LOADER.with(&[&name, &loader]);
        Fault { text, certain: true }
    })
}

/// A path as one word of a shell.
fn shell_word(path: &str) -> String {
    if path.chars().all(|c| c.is_alphanumeric() || "/._-+".contains(c)) {
        return path.to_owned();
    }
    format!("'{}'", path.replace(char::is_control, "?").replace('\'', r"'\''"))
}
