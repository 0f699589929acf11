//! Checks that no layer of the agent imports a higher one, and that the guide for developers names files that exist.
//!
//! Cargo refuses circles between crates. These tests also refuse an import that points upwards without closing a circle.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// The crates of the product, from the bottom: each folder with the crates in it. A crate may use only those before it.
const LAYERS: &[(&str, &[&str])] = &[
    ("", &["cluster-core", "proto"]),
    ("agent/base", &["common", "certificates", "command-check", "process", "language", "mirror"]),
    ("agent/observe", &["metrics", "logs", "anomalies", "notify", "export"]),
    ("agent", &["config"]),
    (
        "agent/run",
        &["guard", "compose", "docker", "systemd", "database", "backup", "fencing", "files", "cloud"],
    ),
    ("agent/cluster", &["consensus", "ledger-file", "transport", "volume", "peer", "node"]),
    (
        "agent/subsystems",
        &[
            "access",
            "secrets",
            "keeper-client",
            "workload",
            "names",
            "recording",
            "probes",
            "standby",
            "rehearsal",
            "observation",
            "export-feed",
            "connections",
            "drill",
        ],
    ),
    ("agent/front", &["json", "cli", "dashboard", "api", "http"]),
    ("", &["agent"]),
];

/// A folder with more source files is divided by subject.
const FILES_PER_FOLDER_MAX: usize = 30;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("this crate is in the workspace")
}

fn read(path: impl AsRef<Path>) -> String {
    let path = root().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).expect("the folder can be read").flatten().map(|entry| entry.path())
}

/// This folder and all below it, without the output of builds.
fn folders(top: PathBuf) -> Vec<PathBuf> {
    let below = entries(&top).filter(|path| path.is_dir() && !path.ends_with("target"));
    below.flat_map(folders).chain([top]).collect()
}

fn crates_in_order() -> Vec<PathBuf> {
    LAYERS
        .iter()
        .flat_map(|(folder, crates)| crates.iter().map(move |name| root().join(folder).join(name)))
        .collect()
}

fn package_name(manifest: &str) -> &str {
    let name = manifest.lines().find_map(|line| line.strip_prefix("name = "));
    name.expect("a package has a name").trim_matches('"')
}

#[test]
fn every_crate_of_the_agent_has_a_layer() {
    let ordered = crates_in_order();
    for folder in folders(root().join("agent")) {
        let is_crate = folder.join("Cargo.toml").exists();
        assert!(!is_crate || ordered.contains(&folder), "add {} to LAYERS", folder.display());
    }
}

#[test]
fn no_crate_depends_on_a_higher_one() {
    let manifests: Vec<String> =
        crates_in_order().iter().map(|folder| read(folder.join("Cargo.toml"))).collect();
    for (position, manifest) in manifests.iter().enumerate() {
        let used: Vec<&str> = manifest.lines().filter_map(|line| line.split(['.', ' ']).next()).collect();
        for higher in manifests[position + 1..].iter().map(|other| package_name(other)) {
            assert!(
                !used.contains(&higher),
                "{} depends on {higher}, which is higher",
                package_name(manifest)
            );
        }
    }
}

#[test]
fn source_folders_are_small_enough_to_survey() {
    let tops = ["agent", "cluster-core", "proto", "tests"].map(|top| root().join(top));
    for folder in tops.into_iter().flat_map(folders) {
        let count = entries(&folder).filter(|path| path.extension().is_some_and(|kind| kind == "rs")).count();
        assert!(count <= FILES_PER_FOLDER_MAX, "{} has {count} source files", folder.display());
    }
}

/// The first names of all paths that begin with `crate::`, or with `super::` if `is_top`.
fn imported(code: &str, is_top: bool) -> Vec<&str> {
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    let mut names = Vec::new();
    for prefix in ["crate::", "super::super::", if is_top { "super::" } else { "crate::" }] {
        for path in code.split(prefix).skip(1) {
            let mut depth = 0;
            let mut starts = vec![usize::from(path.starts_with('{'))];
            for (at, c) in path.char_indices() {
                depth += i32::from(c == '{') - i32::from(c == '}');
                match (depth, c) {
                    (0, _) => break,
                    (1, ',') => starts.push(at + 1),
                    _ => {}
                }
            }
            names.extend(
                starts.into_iter().filter_map(|at| path[at..].trim_start().split(|c| !is_name(c)).next()),
            );
        }
    }
    names
}

fn sources(path: PathBuf) -> Vec<PathBuf> {
    match fs::read_dir(&path) {
        Ok(entries) => entries.flatten().flat_map(|entry| sources(entry.path())).collect(),
        Err(_) => vec![path.with_extension("rs")],
    }
}

#[test]
fn modules_of_the_agent_import_only_those_listed_before_them() {
    assert_eq!(imported("use crate::{a::{b, c},\n d}; crate::e::f(g, h)", false)[..3], ["a", "d", "e"]);
    let library = read("agent/src/lib.rs");
    let modules = library.lines().filter_map(|line| line.trim_start_matches("pub ").strip_prefix("mod "));
    let modules: Vec<&str> = modules.map(|name| name.trim_end_matches(';')).collect();
    assert!(modules.contains(&"event_loop"), "{modules:?}");
    let directory = root().join("agent/src");
    for (position, module) in modules.iter().enumerate() {
        for file in sources(directory.join(module)) {
            let is_top = file.parent() == Some(&directory) || file == directory.join(module).join("mod.rs");
            for name in imported(&read(&file), is_top) {
                assert!(
                    !modules[position + 1..].contains(&name),
                    "{} imports {name}, which is higher",
                    file.display()
                );
            }
        }
    }
}

#[test]
fn the_guides_for_developers_name_files_that_exist() {
    for guide in ["docs/internals/development.md", "docs/internals/architecture.md"] {
        let text = read(guide);
        let quoted = text.split('`').skip(1).step_by(2);
        let tops = ["agent/", "cluster-core/", "proto/", "tests/src/", "tests/tests/", "deploy/"];
        let paths = quoted.filter(|path| tops.iter().any(|top| path.starts_with(top)));
        // A name in capitals or with a star stands for several files. Its directory must exist.
        for path in paths.map(|path| path.split(['*', ' ']).next().unwrap_or(path)) {
            let is_pattern = path.contains("NAME") || path.contains("SERVICE");
            let path = if is_pattern {
                path.rsplit_once('/').map_or(path, |(directory, _)| directory)
            } else {
                path
            };
            assert!(root().join(path).exists(), "{guide} names {path}");
        }
    }
}
