//! Keeps `src/generated` current. The files are in the repository so that a build needs no compiler for .proto files.

use prost::Message as _;
use std::{fs, path::Path};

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

/// Compiles the .proto files without protoc. If the result differs from the files in the repository, it replaces them,
/// and the test fails once.
#[test]
fn generated_code_is_current() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let fresh = tempfile::tempdir().unwrap();
    let descriptors = protox::compile(PUBLIC.iter().chain(INTERNAL), [root.join("proto")]).unwrap();
    fs::write(fresh.path().join("descriptors.bin"), descriptors.encode_to_vec()).unwrap();
    // Sorted maps, so that equal messages have equal encodings.
    let build = tonic_prost_build::configure().btree_map(".");
    build.out_dir(fresh.path()).compile_fds(descriptors).unwrap();
    let mut changed = Vec::new();
    for file in fs::read_dir(fresh.path()).unwrap() {
        let file = file.unwrap();
        let kept = root.join("src/generated").join(file.file_name());
        let mut new = fs::read(file.path()).unwrap();
        if kept.extension().is_some_and(|extension| extension == "rs") {
            new = share_unary_code(str::from_utf8(&new).unwrap()).into_bytes();
        }
        if fs::read(&kept).ok().as_ref() != Some(&new) {
            fs::write(&kept, new).unwrap();
            changed.push(file.file_name());
        }
    }
    assert!(
        changed.is_empty(),
        "{changed:?} were out of date and are current now; build again, and commit them"
    );
}
