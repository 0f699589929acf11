//! Reads the state of agents over connections that stay open. A process and a TLS handshake for each poll would take
//! CPU time from the agents that the lab waits for. The answers are the JSON that `holdfast --json` prints.

use crate::lab::{
    Lab, LabError,
    certificates::Files,
    command,
    state::{Failure, Failures, Status},
};
use holdfast_cli::client::{CliClient, ClientError};
use holdfast_json as json;
use holdfast_proto::v1;
use serde::de::DeserializeOwned;
use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Mutex, MutexGuard, PoisonError, mpsc},
};
use tokio::{runtime::Handle, sync::oneshot};

#[derive(Clone, Debug)]
enum Query {
    Status,
    Failures,
    Workload(String),
}

impl Query {
    async fn send(self, client: CliClient) -> Result<String, ClientError> {
        match self {
            Self::Status => Ok(json::line(&client.get_status(v1::GetStatusRequest {}).await?)),
            Self::Workload(name) => {
                let answer = client.get_workload(v1::GetWorkloadRequest { name }).await?;
                Ok(json::line(&answer.workload.unwrap_or_default()))
            }
            Self::Failures => {
                let mut failures = Vec::new();
                let mut request = v1::ListFailuresRequest::default();
                loop {
                    let page = client.list_failures(request.clone()).await?;
                    failures.extend(page.failures);
                    if page.next_page_token.is_empty() {
                        return Ok(json::list("failures", &failures));
                    }
                    request.page_token = page.next_page_token;
                }
            }
        }
    }
}

/// One run of an agent. A host that loses power closes no connection, so its next agent needs a new one.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Agent {
    address: String,
    pid: Option<u32>,
}

pub struct Connections {
    /// Its only thread is inside the lab's network, and opens all sockets.
    runtime: Handle,
    open: Mutex<BTreeMap<Agent, CliClient>>,
    /// The thread exits when this is dropped.
    _stop: oneshot::Sender<()>,
}

impl Connections {
    /// `hub` is the network namespace that reaches all hosts, unless they are on loopback.
    pub fn new(hub: Option<PathBuf>) -> Result<Self, LabError> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(LabError::io("create a runtime"))?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        let (report, entered) = mpsc::channel();
        std::thread::spawn(move || {
            report.send(hub.as_deref().map_or(Ok(()), command::move_thread)).expect("the caller waits");
            let _dropped = runtime.block_on(stopped);
        });
        entered.recv().expect("the thread reports")?;
        Ok(Self { runtime: handle, open: Mutex::default(), _stop: stop })
    }

    pub fn close_all(&self) {
        self.open().clear();
    }

    fn open(&self) -> MutexGuard<'_, BTreeMap<Agent, CliClient>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run<T: Send + 'static>(
        &self,
        request: impl Future<Output = Result<T, ClientError>> + Send + 'static,
    ) -> Result<T, String> {
        let answer = self.runtime.block_on(self.runtime.spawn(request));
        answer.expect("a request doesn't panic").map_err(|error| error.to_string())
    }

    fn ask(&self, agent: Agent, certificate: Option<&Files>, query: &Query) -> Result<String, String> {
        let kept = self.open().get(&agent).cloned();
        if let Some(answer) = kept.and_then(|client| self.run(query.clone().send(client)).ok()) {
            return Ok(answer);
        }
        // An earlier fault may have broken the connection, so only the error of a new one says something of the agent.
        self.open().remove(&agent);
        let tls = certificate.map(Files::load).transpose().map_err(|error| error.to_string())?;
        let address = agent.address.clone();
        let client = self.run(async move { CliClient::connect(&address, tls.as_ref(), None).await })?;
        let answer = self.run(query.clone().send(client.clone()))?;
        self.open().insert(agent, client);
        Ok(answer)
    }
}

impl Lab {
    /// The status as this host's agent reports it.
    pub fn status(&self, host: usize) -> Result<Status, String> {
        self.poll(host, &Query::Status)
    }

    pub fn failures(&self, host: usize) -> Result<Vec<Failure>, String> {
        self.poll(host, &Query::Failures).map(|list: Failures| list.failures)
    }

    /// The fields of `workload show --json` that `T` has.
    pub fn workload<T: DeserializeOwned>(&self, host: usize, name: &str) -> Result<T, String> {
        self.poll(host, &Query::Workload(name.to_owned()))
    }

    fn poll<T: DeserializeOwned>(&self, host: usize, query: &Query) -> Result<T, String> {
        let host = &self.hosts[host];
        let agent = Agent { address: host.address.clone(), pid: host.pid() };
        self.connections
            .ask(agent, self.plan.tls.then_some(&self.client_files), query)
            .and_then(|text| serde_json::from_str(&text).map_err(|error| format!("{error} in {text}")))
            .map_err(|error| format!("{query:?} of {}: {error}", host.name))
    }
}
