//! Builds the agents that the lab runs: this checkout's, and those of older commits.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// Builds the agent beside this program, in its profile, unless `HOLDFAST_BIN` names another binary.
pub fn agent() -> Result<(), String> {
    if std::env::var_os("HOLDFAST_BIN").is_some() {
        return Ok(());
    }
    eprintln!("lab: building the agent first, which may take minutes");
    run(&mut build_in(Path::new(env!("CARGO_MANIFEST_DIR"))))
}

/// The agent of an older commit, built once below `target/lab`. `from` can also be the path of an existing binary.
pub fn older(from: &str) -> Result<PathBuf, String> {
    if Path::new(from).is_file() {
        return Ok(from.into());
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let commit = git(&root, &["rev-parse", "--verify", "--quiet", &format!("{from}^{{commit}}")])
        .map_err(|_| format!("\"{from}\" is neither a commit nor a file"))?;
    let lab = root.join("target/lab");
    let profile = if cfg!(debug_assertions) { "debug" } else { "release" };
    let programs = lab.join(format!("{commit}-{profile}"));
    let binary = programs.join("holdfast");
    if binary.is_file() {
        return Ok(binary);
    }
    eprintln!("lab: building the agent of {from}, which may take many minutes");
    let (tree, target) = (lab.join("tree"), lab.join("target"));
    let path = tree.to_string_lossy().into_owned();
    // An interrupted build may have left a worktree.
    let _none = git(&root, &["worktree", "remove", "--force", &path]);
    git(&root, &["worktree", "add", "--force", "--detach", &path, &commit])?;
    // A newer compiler may have lints that the commit denies and violates.
    let without_lints = ["--config", "build.rustflags=['--cap-lints=allow']"];
    let built = run(build_in(&tree).args(without_lints).env("CARGO_TARGET_DIR", &target));
    git(&root, &["worktree", "remove", "--force", &path])?;
    built?;
    // Early releases have no `holdfast-guard`. The agent comes last, because it marks the directory as complete.
    for name in ["holdfast-guard", "holdfast"] {
        let built = target.join(profile).join(name);
        if built.exists() {
            let moved = fs::create_dir_all(&programs).and_then(|()| fs::rename(&built, programs.join(name)));
            moved.map_err(|error| format!("can't move {}: {error}", built.display()))?;
        }
    }
    Ok(binary)
}

fn build_in(directory: &Path) -> Command {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["build", "-q", "-p", "holdfast"]).current_dir(directory);
    if !cfg!(debug_assertions) {
        cargo.arg("--release");
    }
    cargo
}

fn run(cargo: &mut Command) -> Result<(), String> {
    match cargo.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("building holdfast failed: {status}")),
        Err(error) => Err(format!("can't run cargo: {error}; set HOLDFAST_BIN to a built holdfast")),
    }
}

fn git(directory: &Path, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new("git").arg("-C").arg(directory).args(arguments).output();
    let output = output.map_err(|e| format!("can't run git: {e}"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned());
    }
    let why = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(format!("git {}: {why}", arguments.join(" ")))
}
