//! `deploy/package/verify` refuses programs that a supported host couldn't load.

#![allow(clippy::unwrap_used, reason = "a test that can't go on fails")]

use std::{env::consts::ARCH, fs, process::Command};

const VERIFY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/package/verify");
/// The offset of `e_machine` in an ELF file, and its value for ARM64.
const MACHINE_OFFSET: usize = 18;
const MACHINE_ARM: u8 = 183;

/// Links a program with `flags` against a stand-in `library`, whose function has the symbol version `version`.
fn link(library: &str, version: &str, flags: &str) -> Vec<u8> {
    let directory = tempfile::tempdir().unwrap();
    let script = format!(
        "echo '{version} {{ call; }};' >versions
         echo 'void call(void) {{}}' >library.c
         echo 'void call(void); void _start(void) {{ call(); }}' >program.c
         cc -nostdlib -shared -Wl,--version-script=versions,-soname={library} library.c -o library.so
         cc -nostdlib {flags} program.c library.so -o program"
    );
    assert!(Command::new("sh").args(["-ec", &script]).current_dir(&directory).status().unwrap().success());
    fs::read(directory.path().join("program")).unwrap()
}

fn refusal(architecture: &str, program: &[u8]) -> Option<String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, program).unwrap();
    let output = Command::new(VERIFY).arg(architecture).arg(file.path()).output().unwrap();
    (!output.status.success()).then(|| String::from_utf8(output.stderr).unwrap())
}

#[test]
fn a_program_may_need_only_glibc_2_28() {
    for version in ["GLIBC_2.9", "GLIBC_2.28"] {
        assert_eq!(refusal(ARCH, &link("libc.so.6", version, "")), None);
    }
    for (library, version, flags, expected) in [
        ("libc.so.6", "GLIBC_2.29", "", "needs GLIBC_2.29"),
        ("libc.so.6", "GLIBC_ABI_DT_RELR", "", "needs GLIBC_ABI_DT_RELR"),
        ("libgcc_s.so.1", "GCC_12.0.0", "", "needs GCC_12.0.0"),
        ("libssl.so.3", "GLIBC_2.28", "", "needs libssl.so.3"),
        ("libc.so.6", "GLIBC_2.28", "-Wl,-rpath=/opt", "has an RPATH"),
        ("libc.so.6", "GLIBC_2.28", "-Wl,--dynamic-linker=/opt/ld.so", "needs /opt/ld.so"),
    ] {
        let reason = refusal(ARCH, &link(library, version, flags)).expect(expected);
        assert!(reason.contains(expected), "{reason}");
    }
}

#[test]
fn an_arm_program_must_be_aligned_for_64_kib_pages() {
    let arm_program = |page_bytes: u32| {
        let mut program = link("libc.so.6", "GLIBC_2.17", &format!("-Wl,-z,max-page-size={page_bytes}"));
        program[MACHINE_OFFSET] = MACHINE_ARM;
        program
    };
    assert_eq!(refusal("aarch64", &arm_program(65_536)), None);
    assert!(refusal("aarch64", &arm_program(4_096)).unwrap().contains("isn't aligned"));
    assert!(refusal("x86_64", &arm_program(65_536)).unwrap().contains("isn't a program for x86_64"));
}
