//! Runs `reload.check` or `reload.command` on the host, with the user and the variables of the workload.

use super::Installation;
use crate::exec_check::read_end;
use cluster_core::{
    instance::Exit,
    ledger::ExecSpec,
    text::{Text, ToText as _, catalogue::checks},
};
use holdfast_common::{
    service::{self, Limits},
    user::{DEFAULT_PATH, User, find_group},
};
use holdfast_files::Preview;
use holdfast_guard::guard::read_secret;
use holdfast_process::{Kill, Process};
use std::{
    collections::BTreeMap,
    io,
    os::unix::process::{CommandExt as _, ExitStatusExt as _},
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

/// The last line of a check often says only that it has failed.
const QUOTED_LINES: usize = 3;

pub struct HostCommand<'a> {
    pub of: &'a Installation,
    pub words: &'a [String],
    pub limit: Duration,
}

/// A command that runs, and the values of its secret variables.
pub struct Started {
    process: Process,
    hidden: Vec<String>,
}

impl HostCommand<'_> {
    pub async fn run(&self) -> Result<(), Text> {
        self.finish(self.start(None).await?).await
    }

    pub async fn start(&self, preview: Option<Preview>) -> Result<Started, Text> {
        let (words, exec, env) =
            (self.words.to_vec(), self.of.spec.exec.clone(), self.of.process.env.clone());
        let open_files = self.of.spec.resources.open_files;
        let built = tokio::task::spawn_blocking(move || build(&words, &exec, env, open_files, preview)).await;
        let (command, hidden) = built.map_err(|error| error.to_string())??;
        let started = holdfast_process::start(command, Kill::GroupAlways).await;
        Ok(Started { process: started.map_err(|error| self.explain(&error))?, hidden })
    }

    fn explain(&self, error: &io::Error) -> Text {
        let exec = &self.of.spec.exec;
        let user = exec.user.as_deref().and_then(User::find);
        let dir = Path::new(exec.working_dir.as_deref().unwrap_or("/"));
        let path = exec.env.get("PATH").map_or(DEFAULT_PATH, String::as_str);
        holdfast_command_check::explain_as(user.as_ref(), self.words, dir, path, error)
            .unwrap_or_else(|| checks::CANNOT_START.with(&[&self.words[0], error]))
    }

    pub async fn finish(&self, Started { mut process, hidden }: Started) -> Result<(), Text> {
        let (stdout, stderr) = (process.stdout.take(), process.stderr.take());
        let ended = async { tokio::join!(read_end(stdout), read_end(stderr), process.wait()) };
        let (stdout, stderr, status) = tokio::time::timeout(self.limit, ended)
            .await
            .map_err(|_| checks::NO_ANSWER.with(&[&self.limit]))?;
        let status = status.map_err(|error| error.to_text())?;
        if status.success() {
            return Ok(());
        }
        let said = self
            .of
            .values
            .mask(self.of.spec.secret_names(), &String::from_utf8_lossy(&[stdout, stderr].join(&b'\n')));
        let said = hidden
            .iter()
            .filter(|value| !value.is_empty())
            .fold(said, |said, value| said.replace(value, "***"));
        let lines: Vec<&str> = said.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        let quoted =
            lines[lines.len().saturating_sub(QUOTED_LINES)..].join("; ").replace(char::is_control, " ");
        let exit = status.code().map_or(Exit::Signal(status.signal().unwrap_or_default()), Exit::Code);
        Err(exit.to_text().with_detail(&holdfast_logs::secrets::mask(&quoted).into_owned()))
    }
}

/// Blocks on the user database and on the files of secrets.
fn build(
    words: &[String],
    exec: &ExecSpec,
    mut env: BTreeMap<String, String>,
    open_files: u32,
    preview: Option<Preview>,
) -> Result<(Command, Vec<String>), Text> {
    let [program, arguments @ ..] = words else { return Err(checks::EMPTY_COMMAND.text()) };
    let mut hidden = Vec::new();
    for (name, secret) in &exec.secrets {
        let value = read_secret(secret)?;
        hidden.push(value.clone());
        env.insert(name.clone(), value);
    }
    let find = |name: &String| User::find(name).ok_or_else(|| checks::NO_USER.with(&[name]));
    let mut user = exec.user.as_ref().map(find).transpose()?.or_else(User::current);
    if let Some(group) = exec.group.as_deref().and_then(find_group) {
        user = user.map(|user| user.with_group(group));
    }
    let mut command = Command::new(program);
    if let Some(preview) = preview {
        // SAFETY: it makes only system calls. It comes before the change of user, which gives up the right to mount.
        unsafe { command.pre_exec(move || preview.enter()) };
    }
    command.args(arguments);
    service::run_as(&mut command, user, &env, Limits::of_host().with_open_files(open_files));
    command
        .current_dir(exec.working_dir.as_deref().unwrap_or("/"))
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    Ok((command, hidden))
}
