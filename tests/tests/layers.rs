//! Checks that no layer of the agent imports a higher one, and that the guide for developers names files that exist.
//!
//! Cargo refuses circles between crates. These tests also refuse an import that points upwards without closing a circle.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// The layers above the libraries, from the bottom. `subsystems` stands for each crate in it.
const LAYERS: [&str; 6] =
    ["agent/peer", "agent/node", "agent/subsystems", "agent/api", "agent/http", "agent"];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("this crate is in the workspace")
}

fn read(path: impl AsRef<Path>) -> String {
    let path = root().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// `None` for libraries, which are below all layers.
fn layer(directory: &str) -> Option<usize> {
    let group = if directory.starts_with("agent/subsystems/") { "agent/subsystems" } else { directory };
    LAYERS.iter().position(|layer| *layer == group)
}

#[test]
fn no_crate_depends_on_a_higher_layer() {
    let workspace = read("Cargo.toml");
    let crates = workspace.lines().filter_map(|line| line.split_once(" = { path = \""));
    let crates: Vec<(&str, &str)> =
        crates.filter_map(|(name, rest)| Some((name, rest.split_once('"')?.0))).collect();
    for (wanted, name) in LAYERS.iter().enumerate() {
        assert!(crates.iter().any(|(_, directory)| layer(directory) == Some(wanted)), "{name} has no crate");
    }
    for (name, directory) in &crates {
        let manifest = read(format!("{directory}/Cargo.toml"));
        let used: Vec<&str> = manifest.lines().filter_map(|line| line.split(['.', ' ']).next()).collect();
        for (other, there) in crates.iter().filter(|(other, _)| used.contains(other)) {
            assert!(
                layer(there) <= layer(directory),
                "{name} depends on {other}, which is in a higher layer"
            );
        }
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
    for guide in ["docs/DEVELOPMENT.md", "docs/ARCHITECTURE.md"] {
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
