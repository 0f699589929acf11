//! `cargo generate-proto` keeps `proto/src/generated` current. The files are in the repository so that a build needs no
//! compiler for .proto files.

use prost::Message as _;
use std::{error::Error, ffi::OsString, fs, path::Path, process::ExitCode};

const PUBLIC: &[&str] = &[
    "holdfast/v1/types.proto",
    "holdfast/v1/cluster.proto",
    "holdfast/v1/workload.proto",
    "holdfast/v1/failure.proto",
    "holdfast/v1/alert.proto",
    "holdfast/v1/diagnostics.proto",
    "holdfast/v1/raft.proto",
    "holdfast/v1/ledger.proto",
    "holdfast/v1/access.proto",
    "holdfast/v1/secret.proto",
];
const INTERNAL: &[&str] = &["holdfast/internal/v1/peer.proto"];

/// Makes the methods without streams use `src/unary.rs`. The code of each method begins by making its codec.
fn share_unary_code(generated: &str) -> String {
    const CODEC: &str = "tonic_prost::ProstCodec::default()";
    const CALLS: [(&str, &str); 2] = [
        ("grpc.unary(method, req)", "grpc.unary(crate::unary::EncodedMethod::of(method), req)"),
        (
            "self.inner.unary(req, path, codec).await",
            "self.inner.unary(req.map(crate::unary::encode), path, codec).await.and_then(crate::unary::decode_answer)",
        ),
    ];
    let mut methods = generated.split(CODEC);
    let mut code = methods.next().unwrap_or_default().to_owned();
    for method in methods {
        match CALLS.iter().find(|(call, _)| method.contains(call)) {
            Some((call, shared)) => code.extend(["crate::unary::BytesCodec", &method.replace(call, shared)]),
            None => code.extend([CODEC, method]),
        }
    }
    code
}

/// Compiles the .proto files without protoc, and replaces the generated files that differ. Returns their names.
fn generate() -> Result<Vec<OsString>, Box<dyn Error>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let fresh = tempfile::tempdir()?;
    let descriptors = protox::compile(PUBLIC.iter().chain(INTERNAL), [root.join("proto")])?;
    fs::write(fresh.path().join("descriptors.bin"), descriptors.encode_to_vec())?;
    // Sorted maps, so that equal messages have equal encodings.
    let build = tonic_prost_build::configure().btree_map(".");
    build.out_dir(fresh.path()).compile_fds(descriptors)?;
    let mut changed = Vec::new();
    for file in fs::read_dir(fresh.path())? {
        let file = file?;
        let kept = root.join("src/generated").join(file.file_name());
        let mut new = fs::read(file.path())?;
        if kept.extension().is_some_and(|extension| extension == "rs") {
            new = share_unary_code(str::from_utf8(&new)?).into_bytes();
        }
        if fs::read(&kept).ok().as_ref() != Some(&new) {
            fs::write(&kept, new)?;
            changed.push(file.file_name());
        }
    }
    Ok(changed)
}

/// With `--check`, it is a failure if a file was out of date.
fn main() -> ExitCode {
    let checks = std::env::args().any(|argument| argument == "--check");
    match generate() {
        Ok(changed) if changed.is_empty() => {
            println!("The generated code is current.");
            ExitCode::SUCCESS
        }
        Ok(changed) => {
            println!("{changed:?} were out of date and are current now. Commit them.");
            if checks { ExitCode::FAILURE } else { ExitCode::SUCCESS }
        }
        Err(error) => {
            eprintln!("can't generate the code: {error}");
            ExitCode::FAILURE
        }
    }
}
