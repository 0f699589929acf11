//! Finds a Python interpreter with the packages that a test needs.

use std::{
    path::PathBuf,
    process::{Command, Stdio},
};

const IMPORTS: &str = "grpc, grpc_reflection.v1alpha";

#[must_use]
pub fn with_grpc() -> Option<PathBuf> {
    with(IMPORTS)
}

/// The interpreter that can import these modules: `HOLDFAST_PYTHON`, that of the environment that `.ci/install` creates, or
/// the machine's own.
#[must_use]
pub fn with(imports: &str) -> Option<PathBuf> {
    let made = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/peers-venv/bin/python");
    let named = std::env::var_os("HOLDFAST_PYTHON").map(PathBuf::from);
    named.into_iter().chain([made.into(), "python3".into()]).find(|python| {
        let mut import = Command::new(python);
        import
            .args(["-c", &format!("import {imports}")])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        import.status().is_ok_and(|status| status.success())
    })
}

/// The script of a client that has no `.proto` file and uses reflection.
#[must_use]
pub fn script() -> PathBuf {
    concat!(env!("CARGO_MANIFEST_DIR"), "/peers/status_by_reflection.py").into()
}
