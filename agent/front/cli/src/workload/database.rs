//! `holdfast workload switch`, `rebuild` and `promote`, and what `workload show` says of a database.

use super::transfers::Reporter;
use crate::{
    client::CliClient,
    error::{CliError, failure},
    session::Session,
    table::{Cell, Table},
    text::{NOTHING, RenderContext, Tone, absolute, ago, or_dash, span, word},
};
use clap::Args;
use holdfast_proto::v1::{
    ClientTls, Database, DatabaseLoss, Fact, GetNodeRequest, PlanAction, PostgresqlSpec,
    PromoteStandbyRequest, RebuildStandbyRequest, ServerRole, SwitchPrimaryRequest, UpgradeStage,
    VersionState, Workload,
};
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(50);
/// How long a command waits while nothing changes.
const PATIENCE: Duration = Duration::from_secs(120);
/// A standby that runs follows a new primary within this time.
const CONFIRMS_WITHIN: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct SwitchArgs {
    pub workload: String,
    /// The node of the next primary, by name or id (default: the standby that confirms commits)
    #[arg(long, value_name = "NODE")]
    pub to: Option<String>,
}

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct RebuildArgs {
    pub workload: String,
    /// The node of the standby, by name or id
    pub node: String,
    /// Don't wait until it follows again
    #[arg(long)]
    pub no_wait: bool,
}

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct PromoteArgs {
    pub workload: String,
    /// The node of the next primary, by name or id (default: the one that has most)
    #[arg(long, value_name = "NODE")]
    pub to: Option<String>,
    /// Go on without the commits that only the missing servers have
    #[arg(long, required = true)]
    pub accept_loss: bool,
}

pub async fn switch(session: &Session, client: &CliClient, args: SwitchArgs) -> Result<(), CliError> {
    let name = args.workload;
    let before = roles(&client.follow_workload(&name).await?).cloned().unwrap_or_default();
    let answer = client
        .switch_primary(SwitchPrimaryRequest { name: name.clone(), to: args.to.unwrap_or_default() })
        .await?;
    let (action, ordered) = (answer.action(), answer.workload.unwrap_or_default());
    if action == PlanAction::Unchanged {
        return session.changed(&ordered, action, has_primary);
    }
    let to = roles(&ordered).and_then(|database| database.switching_to.clone());
    let done = wait(client, &name, |now| now.primary.is_some() && now.switching_to.is_none()).await?;
    let now = roles(&done).cloned().unwrap_or_default();
    if now.generation == before.generation || to.is_some_and(|to| now.primary != Some(to)) {
        return Err(wrong_primary("the switch has failed", &done));
    }
    let reached = super::arrival::require(client, &name).await?;
    if roles(&reached).is_some_and(|later| later.primary != now.primary) {
        return Err(wrong_primary("the primary has changed again", &reached));
    }
    session.changed(&done, action, has_primary)
}

fn wrong_primary(what: &str, workload: &Workload) -> CliError {
    let primary = has_primary(workload);
    failure!(NotDone, "{what}: {}; `holdfast events` says why", primary.trim_end_matches(['.', '\n']))
}

pub async fn rebuild(session: &Session, client: &CliClient, args: RebuildArgs) -> Result<(), CliError> {
    let RebuildArgs { workload: name, node, no_wait } = args;
    let ordered =
        client.rebuild_standby(RebuildStandbyRequest { name: name.clone(), node: node.clone() }).await?;
    let node = client.get_node(GetNodeRequest { node }).await?.node.unwrap_or_default().name;
    let (workload, state) = match no_wait {
        true => (ordered.workload.unwrap_or_default(), "makes a new copy"),
        false => (await_rebuild(client, &name, &node).await?, "has a new copy, and follows"),
    };
    session.changed(&workload, PlanAction::Update, |_| {
        format!("The standby of {} on {} {state}.\n", or_dash(&name), or_dash(&node))
    })
}

pub async fn await_rebuild(client: &CliClient, name: &str, node: &str) -> Result<Workload, CliError> {
    let follows = |now: &Database| {
        now.servers
            .iter()
            .any(|server| server.node == node && !server.rebuilding && server.role() == ServerRole::Standby)
    };
    wait(client, name, follows).await
}

pub async fn promote(session: &Session, client: &CliClient, args: PromoteArgs) -> Result<(), CliError> {
    let PromoteArgs { workload: name, to, accept_loss } = args;
    client
        .promote_standby(PromoteStandbyRequest {
            name: name.clone(),
            to: to.unwrap_or_default(),
            accept_loss,
        })
        .await?;
    wait(client, &name, |now| now.primary.is_some()).await?;
    let promoted_at = Instant::now();
    let is_decided = |now: &Database| !writes_wait(now) || promoted_at.elapsed() > CONFIRMS_WITHIN;
    let done = wait(client, &name, |now| now.primary.is_some() && is_decided(now)).await?;
    let kept = match done.volume {
        Some(_) => "A host that returns with later writes keeps its image under another name.\n",
        None => "A server that returns with later commits keeps its data beside its directory.\n",
    };
    session.changed(&done, PlanAction::Update, |workload| describe_promoted(workload) + kept)
}

fn writes_wait(database: &Database) -> bool {
    let says_so = |fact: &Fact| matches!(fact.code.as_str(), "alerts.commits_wait" | "volumes.writes_wait");
    database.problems_facts.iter().any(says_so)
}

fn describe_promoted(workload: &Workload) -> String {
    let Some(waiting) = roles(workload).filter(|database| writes_wait(database)) else {
        return has_primary(workload);
    };
    let is_strict = workload.spec.as_ref().is_some_and(|spec| {
        spec.postgresql.as_ref().is_some_and(|database| database.strict)
            || spec.data.as_ref().is_some_and(|data| data.strict == Some(true))
    });
    let advice = if is_strict { " To continue with one copy, apply its file without `strict`." } else { "" };
    format!(
        "{} has its primary on {}, but writes wait until another copy confirms them.{advice}\n",
        or_dash(&workload.name),
        or_dash(waiting.primary.as_deref().unwrap_or_default())
    )
}

/// Waits until the servers have carried out a change of the file, with their restarts.
pub async fn await_settings(client: &CliClient, name: &str, version: u64) -> Result<(), CliError> {
    let are_copied = |now: &Database| {
        now.servers.iter().all(|server| {
            server.has_trouble
                || matches!(server.role(), ServerRole::Primary | ServerRole::Standby | ServerRole::Absent)
        })
    };
    let workload =
        wait(client, name, |now| now.settled && (now.upgrade.is_none() || are_copied(now))).await?;
    let failed = workload
        .versions
        .iter()
        .find(|known| known.version == version && known.state() == VersionState::RolledBack);
    if let Some(failed) = failed {
        let why = or_dash(failed.note.as_deref().unwrap_or_default());
        return Err(failure!(NotDone, "{} wasn't upgraded, and has lost nothing: {why}", or_dash(name)));
    }
    let now = workload.database.unwrap_or_default();
    if let Some((upgrade, spec)) = now.upgrade.as_ref().zip(workload.spec.and_then(|spec| spec.postgresql)) {
        let way_back = super::database_care::describe(name, upgrade);
        eprintln!(
            "{} runs PostgreSQL {} in {}; {way_back}",
            or_dash(name),
            spec.version,
            or_dash(&spec.path)
        );
    }
    match now.servers.iter().any(|server| server.has_trouble) {
        true => Err(failure!(
            NotHealthy,
            "{} is applied, but {}",
            or_dash(name),
            or_dash(&now.problems.join("; "))
        )),
        false => Ok(()),
    }
}

/// The servers of a database, or the copies of a volume.
pub fn roles(workload: &Workload) -> Option<&Database> {
    workload.database.as_ref().or_else(|| workload.volume.as_ref()?.copies.as_ref())
}

pub fn has_primary(workload: &Workload) -> String {
    let primary = roles(workload).and_then(|database| database.primary.as_deref()).unwrap_or_default();
    format!("{} accepts writes on {}.\n", or_dash(&workload.name), or_dash(primary))
}

pub async fn wait(
    client: &CliClient,
    name: &str,
    is_done: impl Fn(&Database) -> bool,
) -> Result<Workload, CliError> {
    let (mut seen, mut since) = (Database::default(), Instant::now());
    let mut transfers = Reporter::start();
    loop {
        let workload = client.follow_workload(name).await?;
        let now = roles(&workload).cloned().unwrap_or_default();
        if is_done(&now) {
            return Ok(workload);
        }
        transfers.report(client, &workload).await;
        let downloads = now.servers.iter().any(|server| {
            Some(&server.node) == now.restoring_on.as_ref() && server.role() != ServerRole::Absent
        });
        let upgrades = now.upgrade.as_ref().is_some_and(|upgrade| {
            matches!(upgrade.stage(), UpgradeStage::Checking | UpgradeStage::Converting)
        });
        let copies =
            downloads || upgrades || now.servers.iter().any(|server| server.role() == ServerRole::Copying);
        if now.servers != seen.servers || copies {
            (seen, since) = (now, Instant::now());
        } else if since.elapsed() >= PATIENCE {
            let problems: String =
                now.problems.iter().map(|problem| format!("; {}", or_dash(problem))).collect();
            let message = format!(
                "it isn't done yet, and goes on{problems}; see `holdfast workload show {}`",
                or_dash(name)
            );
            return Err(super::progress::failed(client, name, crate::Reason::NotHealthy, message).await);
        }
        tokio::time::sleep(if copies { POLL * 10 } else { POLL }).await;
    }
}

/// The role of the server on this node, for the table of workloads.
pub fn role_on(database: &Database, node: &str) -> Option<String> {
    let server = database.servers.iter().find(|server| server.node == node)?;
    let percent = server.copied_percent.map(|percent| format!(" {percent}%")).unwrap_or_default();
    Some(word(server.role().as_str_name(), "SERVER_ROLE") + &percent)
}

pub fn describe(spec: &PostgresqlSpec, lines: &mut Vec<(&str, String)>) {
    lines.push(("Database", format!("PostgreSQL {} in {}", spec.version, or_dash(&spec.path))));
    lines.extend(spec.image.iter().map(|image| ("Image", or_dash(image))));
    lines.extend(
        spec.backup.iter().map(|backup| {
            ("Snapshots", format!("every {} to {}", span(backup.every_ms), or_dash(&backup.to)))
        }),
    );
    lines.extend(spec.archive.iter().map(|archive| {
        let (every, keep) = (span(archive.every_ms), span(archive.keep_ms));
        let encrypted = if archive.password.is_some() { "encrypted" } else { "not encrypted" };
        (
            "Archive",
            format!("in {}, {encrypted}; a base backup every {every}; kept for {keep}", or_dash(&archive.to)),
        )
    }));
    lines.extend(spec.origin.iter().map(|origin| {
        (
            "Origin",
            format!(
                "{} at {}",
                or_dash(&origin.workload),
                origin.at.as_ref().map_or("the end of its archive".to_owned(), absolute)
            ),
        )
    }));
    if spec.tls() == ClientTls::Required {
        lines.push(("TLS", "required".to_owned()));
    }
    let commits = match (spec.lose(), spec.strict) {
        (DatabaseLoss::Seconds, _) => "wait for no standby; a lost primary may lose the last seconds",
        (_, true) => "wait for a standby, also while there is none",
        (_, false) => "wait for a standby; after 5 s without one, the primary goes on alone",
    };
    lines.push(("Commits", commits.to_owned()));
    let sorted = |mut texts: Vec<String>| {
        texts.sort_unstable();
        or_dash(&texts.join(", "))
    };
    lines.push(("Users", sorted(spec.users.keys().cloned().collect())));
    lines.push(("Databases", sorted(spec.databases.keys().cloned().collect())));
    lines.push(("Settings", sorted(spec.settings.keys().cloned().collect())));
}

/// `confirms` is the note for the confirming standby.
pub fn servers(database: &Database, confirms: &str, view: RenderContext) -> String {
    let mut table = Table::new(&["NODE", "ROLE", "LAG", "NOTE"]);
    for server in &database.servers {
        let node = Some(&server.node);
        let notes = [
            (database.confirming.as_ref() == node, confirms),
            (database.switching_to.as_ref() == node, "becomes the primary"),
            (server.reserve, "in reserve"),
            (server.rebuilding, "is to make a new copy"),
            (database.restoring_on.as_ref() == node, "restores a backup"),
            (server.needs_restart, "is to restart for a new setting"),
        ];
        let kept = server.kept_path.as_ref().map(|path| format!("keeps replaced data in {}", or_dash(path)));
        let delay = server
            .delay_ms
            .map(|ms| if ms == 0 { "delay under 1 ms".to_owned() } else { format!("delay {ms} ms") });
        let usable =
            server.usable_data_at.as_ref().map(|at| format!("has usable data of {}", ago(Some(at), view)));
        let notes: Vec<&str> = notes
            .into_iter()
            .filter_map(|(holds, note)| holds.then_some(note))
            .chain(delay.as_deref())
            .chain(usable.as_deref())
            .chain(kept.as_deref())
            .collect();
        let tone = if matches!(server.role(), ServerRole::Primary | ServerRole::Standby) {
            Tone::Good
        } else {
            Tone::Warn
        };
        let lag = server
            .lag_ms
            .map_or_else(|| NOTHING.to_owned(), |ms| if ms == 0 { "under 4 s".to_owned() } else { span(ms) });
        let role = Cell::toned(role_on(database, &server.node).unwrap_or_default(), tone);
        table.row([or_dash(&server.node).into(), role, lag.into(), notes.join("; ").into()]);
    }
    let problems: String =
        database.problems.iter().map(|problem| format!("Problem: {}\n", or_dash(problem))).collect();
    let warnings: String =
        database.warnings.iter().map(|warning| format!("Warning: {}\n", or_dash(warning))).collect();
    table.render(0, view.color) + &problems + &warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_promotion_says_if_writes_wait() {
        let promoted = |problem: Option<u16>, spec| {
            let code = problem.and_then(cluster_core::text::catalogue::code_of);
            let problems_facts = code.into_iter().map(|code| Fact { code, values: Vec::new() }).collect();
            let database = Database { primary: Some("n3".into()), problems_facts, ..Database::default() };
            describe_promoted(&Workload {
                name: "db".into(),
                database: Some(database),
                spec,
                ..Workload::default()
            })
        };
        assert_eq!(promoted(None, None), "db accepts writes on n3.\n");
        // The released ids of the messages for a database and for a volume.
        for waits in [210, 4318] {
            let said = promoted(Some(waits), None);
            assert!(said.starts_with("db has its primary on n3, but writes wait"), "{said}");
            assert!(!said.contains("strict"), "{said}");
        }
        let strict =
            "[workload.db]\nexec.command = ['a']\ndata = { path = '/srv/db', copies = 2, strict = true }";
        let spec = holdfast_config::workload::parse("w.toml", strict).unwrap().pop();
        assert!(promoted(Some(4318), spec).contains("without `strict`"));
    }
}
