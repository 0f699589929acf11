//! Sends requests to agents, by gRPC or by the command line.

use super::request::{Answered, Request};
use crate::lab::{
    Lab, LabError,
    certificates::Files,
    command::{self, Output},
};
use holdfast_cli::client::{CliClient, ClientError};
use holdfast_json as json;
use holdfast_proto::v1;
use holdfast_transport::tls::Tls;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};
use tokio::runtime::Runtime;

/// A client doesn't wait longer for an answer.
const ANSWERED_WITHIN: Duration = Duration::from_secs(5);

/// Where the agents are, and how clients reach them.
#[derive(Clone)]
pub struct Target {
    binary: PathBuf,
    pub addresses: Vec<String>,
    tls: Files,
    hub: Option<PathBuf>,
    directory: PathBuf,
}

impl Target {
    #[must_use]
    pub fn of(lab: &Lab, tls: Files) -> Self {
        Self {
            binary: lab.binary().to_owned(),
            addresses: lab.hosts.iter().map(|host| host.address.clone()).collect(),
            tls,
            hub: lab.network.as_ref().map(|network| network.hub()),
            directory: lab.directory().to_owned(),
        }
    }
}

/// What came of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Answered(Answered),
    /// It may or may not take effect, now or later.
    Unknown(String),
}

pub enum Connection {
    Grpc { target: Target, tls: Tls, runtime: Runtime, clients: BTreeMap<usize, CliClient> },
    CommandLine { target: Target, file: PathBuf },
}

impl Connection {
    /// Must be called, and used, by a thread of its own, which this moves into the network of the lab.
    pub fn grpc(target: Target) -> Result<Self, LabError> {
        target.hub.as_deref().map_or(Ok(()), command::move_thread)?;
        let tls = target.tls.load()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(LabError::io("create a runtime"))?;
        Ok(Self::Grpc { target, tls, runtime, clients: BTreeMap::new() })
    }

    /// `number` tells apart the clients.
    #[must_use]
    pub fn command_line(target: Target, number: usize) -> Self {
        let file = target.directory.join(format!("client-{number}.toml"));
        Self::CommandLine { target, file }
    }

    pub fn send(&mut self, host: usize, request: &Request, id: &str) -> Outcome {
        let result = match self {
            Self::Grpc { target, tls, runtime, clients } => {
                let client = clients.get(&host).cloned();
                let call = async {
                    let client = match client {
                        Some(client) => client,
                        None => CliClient::connect(&target.addresses[host], Some(tls), None).await?,
                    };
                    clients.insert(host, client.clone());
                    call(&client, request, id).await
                };
                let answer = runtime.block_on(async { tokio::time::timeout(ANSWERED_WITHIN, call).await });
                match answer {
                    Ok(Ok(text)) => Ok(text),
                    Ok(Err(error)) => Err(error.to_string()),
                    Err(_) => Err("no answer in time".to_owned()),
                }
            }
            Self::CommandLine { target, file } => match run(target, file, host, request) {
                Ok(Output { stdout, .. }) if is_answer(&stdout) => Ok(stdout),
                Ok(Output { stderr, .. }) => Err(stderr.trim().to_owned()),
                Err(error) => Err(error.to_string()),
            },
        };
        if result.is_err()
            && let Self::Grpc { clients, .. } = self
        {
            clients.remove(&host);
        }
        match result {
            Ok(text) => match serde_json::from_str(&text).ok().and_then(|json| request.read(&json)) {
                Some(answer) => Outcome::Answered(answer),
                None => Outcome::Unknown(format!("unreadable answer: {text}")),
            },
            Err(text) => match request.read_refusal(&text) {
                Some(answer) => Outcome::Answered(Answered { answer, may_be_old: false }),
                None => Outcome::Unknown(text),
            },
        }
    }
}

/// Whether a command has printed an answer, and not an error.
fn is_answer(stdout: &str) -> bool {
    let is_error =
        serde_json::from_str::<serde_json::Value>(stdout).is_ok_and(|json| json["error"].is_object());
    !is_error && !stdout.trim().is_empty()
}

/// Sends the request and returns the answer as `holdfast --json` prints it.
async fn call(client: &CliClient, request: &Request, id: &str) -> Result<String, ClientError> {
    // Some messages have a field for the id. For the others it is in the metadata.
    let identified = (!id.is_empty()).then(|| client.with_request_id(id));
    let (client, request_id) = (identified.as_ref().unwrap_or(client), id.to_owned());
    let name = |name: &String| name.clone();
    Ok(match request {
        Request::Apply { workload, value, if_version } => {
            let specs = vec![spec(workload, *value)];
            let request = v1::ApplyWorkloadsRequest {
                specs,
                if_version: *if_version,
                request_id,
                ..Default::default()
            };
            json::object(&client.apply_workloads(request).await?)
        }
        Request::Stop(workload) => {
            let answer = client
                .stop_workload(v1::StopWorkloadRequest { name: name(workload), accept_loss: false })
                .await?;
            json::object(&answer.workload.unwrap_or_default())
        }
        Request::Start(workload) => {
            let answer = client
                .start_workload(v1::StartWorkloadRequest { name: name(workload), accept_loss: false })
                .await?;
            json::object(&answer.workload.unwrap_or_default())
        }
        Request::RollBack(workload) => {
            let request = v1::RollbackWorkloadRequest { name: name(workload), version: None };
            json::object(&client.rollback_workload(request).await?.workload.unwrap_or_default())
        }
        Request::Show(workload) => {
            let answer = client.get_workload(v1::GetWorkloadRequest { name: name(workload) }).await?;
            json::object(&answer.workload.unwrap_or_default())
        }
        Request::Silence(comment) => {
            let matcher = v1::Matcher {
                label: "alert".to_owned(),
                op: v1::MatchOp::Equal.into(),
                value: SILENCED.to_owned(),
            };
            let request = v1::AddSilenceRequest {
                matchers: vec![matcher],
                for_ms: 10 * 86_400_000,
                comment: comment.clone(),
                request_id,
                ..v1::AddSilenceRequest::default()
            };
            json::object(&client.add_silence(request).await?)
        }
        Request::EndSilence { id, .. } => {
            let answer = client.end_silence(v1::EndSilenceRequest { id: id.clone() }).await?;
            json::object(&answer.silence.unwrap_or_default())
        }
        Request::Silences => {
            let request = v1::ListSilencesRequest { page_size: 500, page_token: String::new() };
            json::list("silences", &client.list_silences(request).await?.silences)
        }
        Request::Drain { node, drained: true } => {
            let answer =
                client.drain_node(v1::DrainNodeRequest { node: name(node), ..Default::default() }).await?;
            json::object(&answer.node.unwrap_or_default())
        }
        Request::Drain { node, drained: false } => {
            let answer = client.undrain_node(v1::UndrainNodeRequest { node: name(node) }).await?;
            json::object(&answer.node.unwrap_or_default())
        }
        Request::Node(node) => {
            let answer = client.get_node(v1::GetNodeRequest { node: name(node) }).await?;
            json::object(&answer.node.unwrap_or_default())
        }
        Request::Status => json::object(&client.get_status(v1::GetStatusRequest::default()).await?),
    })
}

/// The alert of all silences here. It never fires.
const SILENCED: &str = "HistoryOfSilences";
/// A day that rarely comes. The workload itself doesn't matter.
const SCHEDULE: &str = "0 0 29 2 *";

fn spec(workload: &str, value: u64) -> v1::WorkloadSpec {
    v1::WorkloadSpec {
        name: workload.to_owned(),
        kind: v1::WorkloadKind::Cron.into(),
        exec: Some(v1::ExecSpec {
            command: vec!["/bin/true".to_owned(), value.to_string()],
            ..v1::ExecSpec::default()
        }),
        schedule: Some(v1::ScheduleSpec { cron: SCHEDULE.to_owned(), ..v1::ScheduleSpec::default() }),
        ..v1::WorkloadSpec::default()
    }
}

fn run(target: &Target, file: &Path, host: usize, request: &Request) -> Result<Output, LabError> {
    let path = file.to_string_lossy();
    let mut words: Vec<&str> = Vec::new();
    let version;
    match request {
        Request::Apply { workload, value, if_version } => {
            let text = format!(
                "[workload.{workload}]\nkind = \"cron\"\nschedule = \"{SCHEDULE}\"\nexec.command = [\"/bin/true\", \
                 \"{value}\"]\n"
            );
            std::fs::write(file, text).map_err(LabError::io("write a workload file"))?;
            words.extend(["workload", "apply", &path]);
            if let Some(wanted) = if_version {
                version = wanted.to_string();
                words.extend(["--if-version", &version]);
            }
        }
        Request::Stop(workload) => words.extend(["workload", "stop", "--no-wait", workload]),
        Request::Start(workload) => words.extend(["workload", "start", workload]),
        Request::RollBack(workload) => words.extend(["workload", "rollback", workload]),
        Request::Show(workload) => words.extend(["workload", "show", workload]),
        Request::Silence(comment) => {
            words.extend(["alert", "silence", SILENCED, "--for", "10d", "--comment", comment]);
        }
        Request::EndSilence { id, .. } => words.extend(["alert", "unsilence", id]),
        Request::Silences => words.extend(["alert", "silences"]),
        Request::Drain { node, drained: true } => words.extend(["node", "drain", "--no-wait", node]),
        Request::Drain { node, drained: false } => words.extend(["node", "undrain", node]),
        Request::Node(node) => words.extend(["node", "show", node]),
        Request::Status => words.push("status"),
    }
    let mut command = Command::new(&target.binary);
    command.env_clear().args(words).arg("--json").args(target.tls.arguments());
    command.arg("--addr").arg(&target.addresses[host]);
    target.hub.as_ref().map_or(Ok(()), |hub| command::enter(&mut command, hub))?;
    command::output(command, None, ANSWERED_WITHIN)
}
