//! Has the linker keep one copy of functions with the same machine code. Generic code has many of them.

use std::{env, path::Path, process::Command};

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if env::var("PROFILE").is_ok_and(|profile| profile == "release") && links_with_lld() {
        println!("cargo::rustc-link-arg-bins=-Wl,--icf=all");
    }
}

/// GNU ld doesn't know the option. Rust's own builds use lld for one target, unless flags choose another linker.
fn links_with_lld() -> bool {
    const TARGET: &str = "x86_64-unknown-linux-gnu";
    let variable = |name| env::var(name).unwrap_or_default();
    let flags = variable("CARGO_ENCODED_RUSTFLAGS");
    let is_chosen =
        flags.contains("link") || flags.contains("fuse-ld") || env::var_os("RUSTC_LINKER").is_some();
    if is_chosen || variable("TARGET") != TARGET || variable("HOST") != TARGET {
        return false;
    }
    let libraries = Command::new(variable("RUSTC")).args(["--print", "target-libdir"]).output();
    let libraries = libraries.ok().and_then(|output| String::from_utf8(output.stdout).ok());
    libraries.is_some_and(|libraries| Path::new(libraries.trim()).join("../bin/rust-lld").is_file())
}
