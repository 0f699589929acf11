//! Finds the variables of the caller's shell that Docker Compose would use for a project.
//!
//! Holdfast reads a project without them, so that it doesn't depend on who applies it. If they would make a difference, the
//! project is refused. Compose itself shows that, by reading the project with and without them.

use crate::{
    Error,
    config::{Config, Request, config, read_text},
    program::Program,
};
use serde_json::Value;
use std::collections::BTreeMap;

/// Holdfast passes these on, or sets them as a shell in the project's directory would.
const PASSED: [&str; 2] = ["HOME", "PWD"];
const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";

/// `read` is the result of `request.read`.
///
/// # Errors
/// [`Error::ShellVariables`] with the names of the variables that would change the project.
pub async fn check(
    request: &Request,
    program: &Program,
    read: &Config,
    mut shell: BTreeMap<String, String>,
) -> Result<(), Error> {
    shell.retain(|name, _| !PASSED.contains(&name.as_str()));
    let changes_project = async |variables: Vec<(&String, &String)>| {
        let mut command = request.command(program);
        command.envs(variables);
        config(command, &[], b"").await.ok().is_none_or(|(project, _)| project != read.resolved)
    };
    let mut used: Vec<String> = read_at_start(&read.resolved)
        .filter(|name| shell.get(*name).is_some_and(|value| read.variables.get(*name) != Some(value)))
        .chain(shell.get(PROJECT_NAME).filter(|name| read.resolved["name"] != **name).map(|_| PROJECT_NAME))
        .map(str::to_owned)
        .collect();
    if changes_project(shell.iter().collect()).await {
        // Each try starts Compose, so the variables that the project mentions come first.
        let raw = config(request.command(program), &["--no-interpolate"], b"")
            .await
            .map(|(raw, _)| raw.to_string());
        let of_files: String = read.env_files.iter().filter_map(|file| read_text(file).ok()).collect();
        let text = [read.text.as_str(), &raw.unwrap_or_default(), &of_files].concat();
        let (mentioned, others): (Vec<_>, Vec<_>) =
            shell.iter().partition(|(name, _)| name.starts_with("COMPOSE_") || text.contains(*name));
        let found_before = used.len();
        for candidates in [mentioned, others] {
            if used.len() > found_before {
                break;
            }
            for variable in candidates {
                if changes_project(vec![variable]).await {
                    used.push(variable.0.clone());
                }
            }
        }
    }
    used.sort();
    used.dedup();
    if used.is_empty() { Ok(()) } else { Err(Error::ShellVariables(used)) }
}

/// The variables that are the content of a secret or a config. `docker compose config` shows only their names.
fn read_at_start(project: &Value) -> impl Iterator<Item = &str> {
    let items =
        ["secrets", "configs"].into_iter().filter_map(|section| project[section].as_object()).flatten();
    items.filter_map(|(_, item)| item["environment"].as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    #[ignore = "It needs Docker Compose."]
    async fn variables_of_the_shell_are_never_dropped() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("compose.yaml");
        let text = "services:\n  web:\n    image: web:${TAG:-1}\n    environment: [PASSED_ON]\n    secrets: [key]\n\
                    secrets:\n  key:\n    environment: KEY\n";
        std::fs::write(&file, text).unwrap();
        std::fs::write(directory.path().join(".env"), "KEY=a\n").unwrap();
        let request = Request {
            files: vec![file],
            env_files: Vec::new(),
            profiles: Vec::new(),
            name: Some("wiki".into()),
        };
        let program = Program::find().unwrap();
        let read = request.read(&program).await.unwrap();
        let used = async |shell: &[(&str, &str)]| {
            let shell = shell.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            match check(&request, &program, &read, shell).await {
                Err(Error::ShellVariables(names)) => names,
                other => other.map(|()| Vec::new()).unwrap(),
            }
        };
        assert!(used(&[("TAG", "1"), ("KEY", "a"), ("OTHER", "x"), (PROJECT_NAME, "wiki")]).await.is_empty());
        let shell = [("TAG", "2"), ("KEY", "b"), ("OTHER", "x"), ("PASSED_ON", ""), (PROJECT_NAME, "blog")];
        assert_eq!(used(&shell).await, [PROJECT_NAME, "KEY", "PASSED_ON", "TAG"]);
    }
}
