//! The commands `holdfast ca`: the authority that signs the cluster's certificates.

use crate::{
    error::{CliError, failure},
    session::{Session, print},
};
use clap::{Args, Subcommand};
use cluster_core::any_error::Context as _;
use holdfast_certificates::{authority::Authority, credentials};
use holdfast_common::{StorageError, clock, files, lock::DirLock};
use holdfast_config::{duration::milliseconds, local_agent, names::check_name, passphrase_in};
use holdfast_proto::v1::{GetAccessRequest, ReplaceAuthorityRequest, ReplaceAuthorityResponse};
use std::path::{Path, PathBuf};

pub use holdfast_config::DEFAULT_DATA_DIR;

#[derive(Clone, Debug, Subcommand, PartialEq, Eq)]
pub enum CaCommand {
    /// Make the authority of a new cluster, on its first host; the agent doesn't run yet
    Init(InitArgs),
    /// Print the certificates of the authorities, for programs that connect to the cluster
    Show,
    /// Have a new authority sign certificates; all nodes get new ones at once
    Replace(ReplaceArgs),
}

#[derive(Clone, Debug, Default, Args, PartialEq, Eq)]
pub struct InitArgs {
    /// The agent's configuration (default: /etc/holdfast/agent.toml, if there is one)
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// The agent's data directory, if it isn't in the configuration
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// The cluster's name, if it isn't in the configuration
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
}

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct ReplaceArgs {
    /// How long certificates of the old authority still count: at least until people have new ones
    #[arg(long, value_name = "TIME", default_value = "30d")]
    pub overlap: String,
}

pub async fn run(session: &Session, command: CaCommand) -> Result<u8, CliError> {
    match command {
        CaCommand::Init(args) => init(session, &args)?,
        CaCommand::Show => {
            let access = session.connect().await?.get_access(GetAccessRequest {}).await?;
            if access.authorities.is_empty() {
                return Err(failure!(
                    NotSetUp,
                    "this cluster has no authority of its own; its certificates are made elsewhere"
                ));
            }
            print(&access.authorities.iter().map(|a| a.certificate.as_str()).collect::<String>())?;
        }
        CaCommand::Replace(args) => {
            let overlap_ms =
                milliseconds(&args.overlap).map_err(|why| CliError::Usage(format!("--overlap: {why}")))?;
            let request = ReplaceAuthorityRequest { overlap_ms };
            let answer = session.connect().await?.replace_authority(request).await?;
            session.answer(&answer, |answer| replaced(answer, &args.overlap))?;
        }
    }
    Ok(0)
}

fn replaced(answer: &ReplaceAuthorityResponse, overlap: &str) -> String {
    let id = answer.authority.as_ref().map(|authority| authority.id.clone()).unwrap_or_default();
    format!(
        "Authority {id} signs certificates now. The nodes get theirs within seconds.\n\
         Certificates of the old authority and tokens from before count for {overlap} more. People renew theirs with `holdfast cert renew`, and \
         programs need the file that `holdfast ca show` prints.\n"
    )
}

/// Makes the authority in the agent's data directory. The agent makes its own certificate with it.
fn init(session: &Session, args: &InitArgs) -> Result<(), CliError> {
    let file = args.config.clone().unwrap_or_else(|| holdfast_config::AGENT_FILE.into());
    if args.config.is_some() && !file.exists() {
        return Err(CliError::Usage(format!("--config: there is no file {}", file.display())));
    }
    let local = local_agent(&file)?.unwrap_or_default();
    if local.tls.is_some() {
        return Err(failure!(
            NotSetUp,
            "{} names certificates of another authority in [tls]; take them out first, if this is a new cluster",
            file.display()
        ));
    }
    if local.joins {
        return Err(failure!(
            NotSetUp,
            "{} says that this host joins a cluster, so it would never found one. To join, run `holdfast join HOST --token \
             TOKEN`. If this is the first host, take [join] out of the file",
            file.display()
        ));
    }
    let data_dir = args.data_dir.clone().or(local.data_dir).unwrap_or_else(|| DEFAULT_DATA_DIR.into());
    let cluster = args.cluster.clone().or(local.cluster).or_else(|| cluster_of(&data_dir));
    let cluster = cluster.unwrap_or_else(|| "default".into());
    check_name(&cluster).map_err(|why| CliError::Usage(format!("--cluster: {why}")))?;
    let passphrase =
        local.passphrase_file.as_deref().map(passphrase_in).transpose().map_err(CliError::other)?;
    let authority = make(&data_dir, &cluster, passphrase.as_deref())?;
    let id = &authority.id;
    let text = format!(
        "Cluster {cluster} has authority {id}. Its key is in {}, and later also on the other voters.\n\
         Start this host's agent with `systemctl enable --now holdfast`, or with `holdfast agent` if it isn't a service. \
         Then let other hosts join: `holdfast token create --role node`\n\
         If this host is meant to join another cluster instead, run `holdfast join HOST --token TOKEN`.\n",
        data_dir.join(credentials::DIR).display()
    );
    session.report(&serde_json::json!({ "cluster": cluster, "authority": id }), |_| text)
}

/// The cluster that the node with this data directory has founded.
pub fn cluster_of(data_dir: &Path) -> Option<String> {
    let node: serde_json::Value =
        serde_json::from_slice(&std::fs::read(data_dir.join("node.json")).ok()?).ok()?;
    node.get("cluster_id")?.as_str()?;
    Some(node.get("cluster")?.as_str()?.to_owned())
}

fn make(data_dir: &Path, cluster: &str, passphrase: Option<&str>) -> Result<Authority, CliError> {
    let dir = data_dir.join(credentials::DIR);
    let key = dir.join(credentials::AUTHORITY);
    if key.exists() || dir.join("node.pem").exists() {
        return Err(failure!(
            Exists,
            "this host has certificates already, in {}; `holdfast token create --role node` lets other hosts join its \
             cluster, and `holdfast ca replace` makes a new authority for a running one",
            dir.display()
        ));
    }
    if data_dir.join("contacts.json").exists() {
        return Err(failure!(
            WrongState,
            "{} belongs to a cluster with several nodes, and an authority is for new clusters",
            data_dir.display()
        ));
    }
    if let Some(other) = cluster_of(data_dir).filter(|other| other != cluster) {
        return Err(failure!(
            WrongState,
            "this host's node belongs to cluster {other}, not to {cluster}. To keep it, stop the agent, and run `holdfast \
             ca init --cluster {other}`. To begin anew, stop its workloads and the agent, and first run `mv {0} {0}.old`",
            data_dir.display()
        ));
    }
    std::fs::create_dir_all(data_dir).with_context(|| format!("can't create {}", data_dir.display()))?;
    // The agent would go on without the authority.
    let _lock = DirLock::take(data_dir).map_err(|error| match error {
        StorageError::InUse { .. } => {
            failure!(WrongState, "this host's agent runs; stop it first (`systemctl stop holdfast`)")
        }
        other => CliError::other(other),
    })?;
    files::create_dir(&dir).map_err(CliError::other)?;
    let authority = Authority::generate(cluster, clock::wall()).map_err(CliError::other)?;
    files::replace(&dir.join(credentials::CLUSTER), &[cluster.as_bytes()]).map_err(CliError::other)?;
    authority.save(&key, passphrase).map_err(CliError::other)?;
    Ok(authority)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_authority_is_made_once() {
        let dir = tempfile::tempdir().unwrap();
        let made = make(dir.path(), "shop", None).unwrap();
        let saved = Authority::load(&dir.path().join("certificate/authority.pem"), None).unwrap().unwrap();
        assert_eq!(saved.id, made.id);
        assert!(make(dir.path(), "shop", None).err().unwrap().to_string().contains("certificates already"));
        let other = tempfile::tempdir().unwrap();
        std::fs::write(other.path().join("contacts.json"), "{}").unwrap();
        assert!(make(other.path(), "shop", None).err().unwrap().to_string().contains("several nodes"));
    }
}
