//! The arguments of `holdfast join`, and the agent's settings before and after it.

use super::{agent::HostAgent, failed, refused};
use holdfast_certificates::token::Token;
use holdfast_cli::{CliError, Reason};
use holdfast_common::files;
use holdfast_config::{
    AgentConfig, Context, FlagValue, join_settings::JoinSettings, names::check_seed, with_port,
};
use std::{
    fs,
    os::unix::fs::{MetadataExt as _, chown},
    path::{Path, PathBuf},
};

/// The token of `--token` or of `HOLDFAST_TOKEN`. One of a cluster without an authority is of no use here.
pub fn token(flag: Option<String>) -> Result<Option<Token>, CliError> {
    let source = if flag.is_some() { "--token" } else { "the variable HOLDFAST_TOKEN" };
    let text = flag.or_else(|| std::env::var("HOLDFAST_TOKEN").ok().filter(|text| !text.is_empty()));
    let token = text.map(|text| Token::parse(&text)).transpose().map_err(|why| {
        CliError::Usage(format!(
            "{source}: {why}; `holdfast token create --role node` prints one on a host of the cluster"
        ))
    })?;
    Ok(token.filter(|token| token.authority.is_some()))
}

pub fn seeds(hosts: &[String]) -> Result<Vec<String>, CliError> {
    let checked = |host: &String| match host.trim() {
        "HOST" => Err(CliError::Usage("HOST stands for the address or name of a host of the cluster".into())),
        host => check_seed(&with_port(host))
            .map(|()| host.to_owned())
            .map_err(|why| CliError::Usage(why.to_string())),
    };
    hosts.iter().map(checked).collect()
}

pub struct Settings {
    file: PathBuf,
    old_text: String,
    /// The flags and variables of the running agent.
    context: Context,
    pub token: Option<Token>,
}

impl Settings {
    pub fn read(agent: &HostAgent, token: Option<Token>) -> Result<Self, CliError> {
        let file = agent.file.clone();
        let old_text = match fs::File::open(&file).map_err(|error| error.kind()) {
            Err(std::io::ErrorKind::NotFound) if agent.has_usual_file() => String::new(),
            Err(std::io::ErrorKind::PermissionDenied) => {
                return Err(refused(
                    Reason::WrongHost,
                    format!("this user can't read {}; run this as root", file.display()),
                ));
            }
            _ => holdfast_config::read(&file)?,
        };
        Ok(Self { file, old_text, context: agent.context.clone(), token })
    }

    pub fn old_text(&self) -> &str {
        &self.old_text
    }

    /// The file's text after the change.
    pub fn text(&self, wanted: &JoinSettings) -> Result<String, CliError> {
        wanted.apply(&self.old_text).map_err(|error| {
            // The usual reader names line and cause.
            let usual = holdfast_config::load_text(&self.file, &self.old_text, &self.context).err();
            usual.map_or_else(
                || failed(format!("{}: {}", self.file.display(), error.message())),
                CliError::Config,
            )
        })
    }

    /// The settings after the change, with the token. `data_dir` replaces theirs.
    pub fn load(&self, wanted: &JoinSettings, data_dir: Option<&Path>) -> Result<AgentConfig, CliError> {
        let mut context = self.context.clone();
        let token = self.token.as_ref().map(|token| ("join.token", "--token", token.to_text()));
        let data_dir = data_dir.map(|dir| ("data_dir", "--data-dir", dir.display().to_string()));
        context.flags.extend(token.into_iter().chain(data_dir).map(|(key, flag, text)| FlagValue {
            key,
            flag,
            text,
        }));
        let config = match holdfast_config::load_text(&self.file, &self.text(wanted)?, &context) {
            Err(holdfast_config::ConfigError::NoCertificate { .. }) if self.token.is_none() => {
                return Err(refused(
                    Reason::NotSetUp,
                    format!(
                        "this host needs a certificate of the cluster: run `holdfast token create --role node` there, and add \
                         --token TOKEN here. For a cluster without certificates, write insecure = true in {}",
                        self.file.display()
                    ),
                ));
            }
            loaded => loaded?,
        };
        if config.tls.is_some() && self.token.is_some() {
            return Err(refused(
                Reason::NotSetUp,
                format!(
                    "{} names certificates in [tls], and the token is of a cluster that makes its own; take [tls] out, or leave \
                     out the token",
                    self.file.display()
                ),
            ));
        }
        Ok(config)
    }

    pub fn load_saved(&self) -> Result<AgentConfig, CliError> {
        Ok(holdfast_config::load_from(&Context { file: Some(self.file.clone()), ..self.context.clone() })?)
    }

    /// Whether an agent with the file as it is joins as one with `text` does.
    pub fn has_same_effect(&self, text: &str) -> bool {
        let load = |text| holdfast_config::load_text(&self.file, text, &self.context).ok();
        load(&self.old_text).zip(load(text)).is_some_and(|(old, new)| old.join.seeds == new.join.seeds)
    }

    /// Replaces the file, or the one that it links to. Its owner and its permissions stay.
    pub fn save(&self, text: &str) -> Result<(), CliError> {
        let file = self.file.canonicalize().unwrap_or_else(|_| self.file.clone());
        let unwritable =
            |error: std::io::Error| failed(format!("{} can't be written: {error}", file.display()));
        file.parent().map_or(Ok(()), fs::create_dir_all).map_err(unwritable)?;
        let before = fs::metadata(&file).ok();
        files::replace(&file, &[text.as_bytes()]).map_err(failed)?;
        let Some(before) = before else { return Ok(()) };
        chown(&file, Some(before.uid()), Some(before.gid())).map_err(unwritable)?;
        fs::set_permissions(&file, before.permissions()).map_err(unwritable)
    }

    /// Fails if `save` would, so that nothing is stopped in vain.
    pub fn check_writable(&self) -> Result<(), CliError> {
        let file = self.file.canonicalize().unwrap_or_else(|_| self.file.clone());
        let dir = file.ancestors().skip(1).find(|dir| dir.exists()).unwrap_or(Path::new("."));
        rustix::fs::access(dir, rustix::fs::Access::WRITE_OK).map_err(|error| {
            refused(
                Reason::WrongHost,
                format!("{} can't be written: {error}; run this as root", file.display()),
            )
        })
    }
}
