//! `holdfast join`: makes this host a member of another host's cluster, whatever state it is in.
//!
//! Nothing changes until the cluster has accepted the token, and nothing is deleted. A host that is in the cluster
//! already keeps its node. Any other one becomes a new node, so that no cluster meets a voter that has lost its log.
//! A command that was interrupted can be repeated.

mod agent;
mod directory;
mod former;
mod settings;
mod target;

pub use agent::START_ANEW;

use agent::HostAgent;
use cluster_core::any_error::format_err;
use directory::Staging;
use futures::{FutureExt as _, future::LocalBoxFuture};
use holdfast_cli::{CliError, JoinArgs, Joined, Reason, confirm, text::clean};
use holdfast_common::disaster_recovery_files;
use holdfast_config::join_settings::JoinSettings;
use settings::Settings;
use std::fmt::Write as _;
use target::{Admission, Target};

pub fn main(args: JoinArgs, token: Option<String>) -> LocalBoxFuture<'static, Result<Joined, CliError>> {
    join(args, token).boxed_local()
}

fn failed(why: impl std::fmt::Display) -> CliError {
    format_err!("{}", clean(&why.to_string())).into()
}

fn refused(reason: Reason, why: impl std::fmt::Display) -> CliError {
    CliError::Failed(reason, clean(&why.to_string()).into_owned())
}

async fn join(args: JoinArgs, token: Option<String>) -> Result<Joined, CliError> {
    let token = settings::token(token)?;
    let agent = HostAgent::find(args.config.as_deref())?;
    let mut wanted = JoinSettings {
        seeds: settings::seeds(&args.hosts)?,
        cluster: token.as_ref().map(|token| token.cluster.clone()),
        has_authority: token.is_some(),
        name: args.name.clone(),
        keeps_seeds: false,
    };
    let settings = Settings::read(&agent, token)?;
    let config = settings.load(&wanted, None)?;
    let staging = Staging::open(&config.data_dir)?;
    let target = Target::new(&settings, &wanted, &staging)?;
    let admission = match target.recognise().await? {
        Some(known) => known,
        None => {
            let admitted = target.admit().await?;
            former::ask(&agent, &config, args.yes).await?;
            admitted
        }
    };
    let Admission { name, cluster, is_new, is_left_behind, has_certificate } = admission;
    if is_left_behind {
        let question = "The cluster was recovered without this host. What still runs here is killed, and what it has \
                        written since stays only on this host.";
        ask(question, args.yes).await?;
    }
    // A node keeps its name, also if its host has another one.
    let former_name = target.former_name().filter(|_| is_new);
    wanted.name = wanted.name.or(former_name);
    (wanted.cluster, wanted.keeps_seeds) = (Some(cluster.clone()), !is_new);
    let text = settings.text(&wanted)?;
    let is_as_wanted = !is_new && !has_certificate && !is_left_behind && settings.has_same_effect(&text);
    let mut joined = Joined {
        node: name,
        cluster,
        changed: !is_as_wanted,
        member: true,
        kept_in: None,
        text: String::new(),
    };
    if is_as_wanted && agent.await_membership(&config, &joined.cluster, false).await.is_ok() {
        joined.text = format!("{} is a member of cluster {} already.\n", joined.node, joined.cluster);
        return Ok(joined);
    }
    joined.changed = true;
    let hold = staging.hold()?;
    if is_new {
        former::leave(&agent, &config).await?;
    }
    let lock = agent.stop(&config.data_dir).await?;
    if is_new {
        former::end_processes(&config.data_dir).await?;
        joined.kept_in = staging.replace_node(settings.old_text())?;
    } else if has_certificate {
        staging.replace_certificate()?;
    }
    if is_left_behind {
        disaster_recovery_files::request_rejoin(&config.data_dir).map_err(failed)?;
    }
    settings.save(&text)?;
    drop((lock, hold, staging));
    joined.member = agent.start()?;
    if joined.member {
        agent.await_membership(&settings.load_saved()?, &joined.cluster, true).await?;
    }
    joined.text = describe(&joined, &agent);
    Ok(joined)
}

/// Returns if the answer to going on is yes.
async fn ask(consequence: &str, is_agreed: bool) -> Result<(), CliError> {
    eprintln!("{}", clean(consequence));
    if is_agreed {
        return Ok(());
    }
    match confirm::yes_or_no("Join?").await? {
        Some(true) => Ok(()),
        Some(false) => Err(CliError::Declined("nothing was changed".into())),
        None => Err(CliError::NobodyToAsk(
            "nobody can be asked here, so nothing was changed; add --yes to join".into(),
        )),
    }
}

fn describe(joined: &Joined, agent: &HostAgent) -> String {
    let Joined { node, cluster, .. } = joined;
    let mut text = match joined.member {
        true => format!("{node} is a member of cluster {cluster}.\n"),
        false => format!(
            "{node} joins cluster {cluster} when its agent starts: run `{}`.\n",
            agent.start_command()
        ),
    };
    if let Some(dir) = &joined.kept_in {
        let _infallible =
            writeln!(text, "Its former identity, ledger, logs and settings are kept in {}.", dir.display());
    }
    text
}
