//! Has Docker Compose interpret the files of a project.

use crate::{
    Error,
    mask::{self, Mask},
    program::{self, Program},
};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

/// The files that Compose reads if it is given none.
pub const DEFAULT_FILES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
/// A larger Compose file is refused before Compose reads it.
const FILE_BYTES: u64 = 1 << 20;
const READ_WITHIN: Duration = Duration::from_secs(20);

/// All paths are absolute.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// At least one.
    pub files: Vec<PathBuf>,
    pub env_files: Vec<PathBuf>,
    pub profiles: Vec<String>,
    /// `None`: Compose chooses the project's name.
    pub name: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub struct Config {
    pub directory: PathBuf,
    /// The project, with each `$` as the containers get it.
    pub resolved: Value,
    /// The same with relative paths as they are written.
    pub unresolved: Value,
    /// The files with the values of `variables`.
    pub env_files: Vec<PathBuf>,
    pub variables: BTreeMap<String, String>,
    /// The text of the Compose files.
    pub text: String,
    pub warnings: Vec<String>,
}

impl Request {
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.files[0].parent().unwrap_or(Path::new("/"))
    }

    /// Compose, with the options that select the project.
    #[must_use]
    pub fn command(&self, program: &Program) -> Command {
        let mut command = program.command();
        command.current_dir(self.directory()).env("PWD", self.directory());
        if !self.is_default() {
            command.args(self.files.iter().flat_map(|file| ["--file".as_ref(), file.as_os_str()]));
        }
        command.args(self.env_files.iter().flat_map(|file| ["--env-file".as_ref(), file.as_os_str()]));
        command.args(self.profiles.iter().map(|profile| format!("--profile={profile}")));
        command.args(self.name.iter().map(|name| format!("--project-name={name}")));
        command
    }

    /// Whether Compose would choose the file by itself. Only then does it also read an override file.
    fn is_default(&self) -> bool {
        let defaults = DEFAULT_FILES.iter().map(|name| self.directory().join(name));
        defaults.filter(|file| file.exists()).eq(self.files.iter().cloned())
    }

    /// It is known even if a variable that a service requires is missing.
    pub async fn project_name(&self, program: &Program) -> Result<String, Error> {
        self.files.iter().try_for_each(|file| read_text(file).map(drop))?;
        let read = match self.interpret(program).await {
            Ok(read) => read,
            Err(error) => {
                config(self.command(program), &["--no-interpolate"], b"").await.map_err(|_| error)?
            }
        };
        Ok(read.0["name"].as_str().unwrap_or_default().to_owned())
    }

    pub async fn read(&self, program: &Program) -> Result<Config, Error> {
        let text = self.files.iter().map(|file| read_text(file)).collect::<Result<String, _>>()?;
        let (resolved, warnings) = self.interpret(program).await?;
        // With this, a path that begins with `${PWD}` is relative, too.
        let mut relative = self.command(program);
        relative.env("PWD", ".");
        let (unresolved, _) = config(relative, &["--no-path-resolution"], b"").await?;
        let env_files = self.effective_env_files();
        let variables = self.variables(program, &env_files).await?;
        let directory = self.directory().to_owned();
        Ok(Config { directory, resolved, unresolved, env_files, variables, text, warnings })
    }

    /// Returns the project and Compose's warnings. An error may quote an interpolated value, so passwords are masked.
    async fn interpret(&self, program: &Program) -> Result<(Value, Vec<String>), Error> {
        let result = config(self.command(program), &[], b"").await;
        let Err(Error::Program { command, why }) = result else { return result };
        // If Compose can't read the variables, it has interpolated none.
        let variables = self.variables(program, &self.effective_env_files()).await.unwrap_or_default();
        let passwords = variables.iter().flat_map(|(name, value)| mask::passwords_in(name, value));
        let mask = Mask::new(&passwords.map(str::to_owned).collect());
        Err(Error::Program { command, why: mask.text(&why) })
    }

    fn effective_env_files(&self) -> Vec<PathBuf> {
        let default = Some(self.directory().join(".env")).filter(|file| file.is_file());
        if self.env_files.is_empty() { Vec::from_iter(default) } else { self.env_files.clone() }
    }

    /// Compose reads the files as the environment of a service, so that their syntax has no second implementation.
    async fn variables(
        &self,
        program: &Program,
        files: &[PathBuf],
    ) -> Result<BTreeMap<String, String>, Error> {
        if files.is_empty() {
            return Ok(BTreeMap::new());
        }
        let files: Vec<_> = files.iter().map(|file| file.to_string_lossy()).collect();
        let project = json!({ "services": { "reader": { "image": "none", "env_file": files } } });
        let mut command = program.command();
        command.current_dir("/").args(["--project-name=reader", "--file=-"]);
        let (read, _) = config(command, &[], escaped(project).to_string().as_bytes()).await?;
        let variables = read["services"]["reader"]["environment"].as_object().into_iter().flatten();
        Ok(variables.filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned()))).collect())
    }
}

pub(crate) fn read_text(file: &Path) -> Result<String, Error> {
    let unreadable = |why: String| Error::Format { what: file.display().to_string(), why };
    let about = fs::metadata(file).map_err(|error| unreadable(error.to_string()))?;
    if !about.is_file() || about.len() > FILE_BYTES {
        return Err(unreadable(format!("it must be a regular file of at most {} MiB", FILE_BYTES >> 20)));
    }
    let bytes = fs::read(file).map_err(|error| unreadable(error.to_string()))?;
    holdfast_common::text_file::decode(bytes).map_err(|error| unreadable(error.to_string()))
}

pub(crate) async fn config(
    mut command: Command,
    options: &[&str],
    input: &[u8],
) -> Result<(Value, Vec<String>), Error> {
    command.args(["config", "--format=json"]).args(options);
    let answer = program::run(command, "config", input, READ_WITHIN).await?;
    // The output doubles each `$`, so that Compose could read it again.
    let text = String::from_utf8_lossy(&answer.output).replace("$$", "$");
    let project = serde_json::from_str(&text).map_err(|error| Error::Program {
        command: "config".to_owned(),
        why: format!("its output isn't JSON: {error}"),
    })?;
    Ok((project, answer.warnings))
}

/// The project as Compose must get it, so that it replaces no variables. It replaces none in keys.
#[must_use]
pub fn escaped(value: Value) -> Value {
    match value {
        Value::String(text) => text.replace('$', "$$").into(),
        Value::Array(items) => items.into_iter().map(escaped).collect(),
        Value::Object(fields) => fields.into_iter().map(|(key, value)| (key, escaped(value))).collect(),
        other => other,
    }
}
