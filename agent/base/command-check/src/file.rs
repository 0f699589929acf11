//! Why Linux can't execute a file that exists.

use crate::command::{file_name, is_shell, shown};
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
    pub text: String,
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
        return certain(format!("\"{name}\" is a directory: write the path of the program in it"));
    }
    if !about.is_file() {
        return None;
    }
    if rustix::fs::statvfs(file).is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::NOEXEC)) {
        return certain(format!(
            "\"{name}\" is on a file system that is mounted with noexec: move it to another one"
        ));
    }
    let start = read_start(file).unwrap_or_default();
    // No mode makes a program of these.
    let foreign = foreign_format(&start, &name);
    if about.mode() & 0o111 == 0 {
        return certain(
            foreign.unwrap_or_else(|| format!("\"{name}\" isn't executable: run `chmod +x {word}`")),
        );
    }
    if start.starts_with(b"#!") {
        return script_fault(&start, dir, &name, &word);
    }
    let text = if let Some(text) = foreign {
        text
    } else if start.starts_with(b"\x7fELF") {
        return elf_fault(&start, &name);
    } else if start.starts_with(b"\xef\xbb\xbf") {
        format!(
            "\"{name}\" begins with a byte-order mark, which hides its #! line: run `sed -i '1s/^\\xef\\xbb\\xbf//; s/\\r$//' {word}`"
        )
    } else if start.starts_with(b"\xff\xfe") || start.starts_with(b"\xfe\xff") {
        format!("\"{name}\" is saved as UTF-16: save it as UTF-8 without a byte-order mark")
    } else if about.len() == 0 {
        format!("\"{name}\" is empty: copy it to this node again")
    } else if start.is_empty() {
        return None;
    } else {
        format!("\"{name}\" isn't a program: a script must start with a line like #!/bin/sh")
    };
    Some(Fault { text, certain: false })
}

fn read_start(file: &Path) -> Option<Vec<u8>> {
    // The file may have been replaced by a pipe.
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC | OFlags::NOCTTY;
    let opened = File::from(rustix::fs::open(file, flags, Mode::empty()).ok()?);
    let mut start = Vec::new();
    opened.take(START_BYTES).read_to_end(&mut start).ok()?;
    Some(start)
}

fn foreign_format(start: &[u8], name: &str) -> Option<String> {
    let system = match start {
        [b'M', b'Z', ..] => "Windows",
        [0xcf, 0xfa, 0xed, 0xfe, ..] => "macOS",
        [b'P', b'K', 3, 4, ..] => {
            return Some(format!(
                "\"{name}\" is an archive: unpack it, or for Java write [\"java\", \"-jar\", \"{name}\"]"
            ));
        }
        _ => return None,
    };
    Some(format!("\"{name}\" is a program for {system}: install its build for Linux"))
}

fn script_fault(start: &[u8], dir: &Path, name: &str, word: &str) -> Option<Fault> {
    let line = start[2..start.len().min(FIRST_LINE_BYTES)].split(|byte| *byte == b'\n').next()?;
    let line = str::from_utf8(line).ok()?;
    let interpreter = line.split([' ', '\t']).find(|word| !word.is_empty())?;
    let is_missing = dir.join(interpreter).try_exists().is_ok_and(|exists| !exists);
    // Other interpreters may accept a carriage return after an option.
    let minds = is_missing || is_shell(interpreter) || file_name(interpreter) == "env";
    let text = if line.ends_with('\r') && minds {
        format!("\"{name}\" has Windows line ends: run `sed -i 's/\\r$//' {word}`")
    } else if is_missing {
        let interpreter = shown(interpreter);
        format!(
            "the interpreter \"{interpreter}\" in the first line of \"{name}\" isn't on this node: install it or correct that line"
        )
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
        let text =
            format!("\"{name}\" is a program for the processor {processor}: install its build for {own}");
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
        let text = format!(
            "\"{name}\" is built for a system with the loader \"{loader}\", which this node lacks: install a build for this distribution"
        );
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
