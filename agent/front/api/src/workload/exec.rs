//! Runs an operator's command in a container, on the node that has it.

use super::{
    at, known,
    projects::{channel_to, engine_failed},
};
use crate::{
    errors,
    request::{call::Call, leader::Api},
};
use cluster_core::{
    ids::{InstanceId, NodeId},
    ledger::{Ledger, WorkloadSpec},
    text::{Text, catalogue::compose},
};
use futures::{
    Stream, StreamExt as _, TryStreamExt as _, future,
    stream::{self, BoxStream},
};
use holdfast_common::limits::REQUEST_TIMEOUT;
use holdfast_docker::exec::{self, Command, Input, Outcome, TerminalSize};
use holdfast_proto::v1::{self, exec_command_request::Part};
use tokio::time::timeout;
use tonic::{Code, Status, Streaming};

pub type Responses = BoxStream<'static, Result<v1::ExecCommandResponse, Status>>;

struct Place {
    node: NodeId,
    instance: InstanceId,
    service: Option<String>,
}

pub async fn run(
    api: &Api,
    call: Call,
    mut requests: Streaming<v1::ExecCommandRequest>,
) -> Result<Responses, Status> {
    let first = timeout(REQUEST_TIMEOUT, requests.message()).await.unwrap_or(Ok(None))?;
    let start = match first.as_ref().and_then(|first| first.part.as_ref()) {
        Some(Part::Start(start)) if !start.command.is_empty() => start.clone(),
        _ => return Err(errors::invalid("INVALID", "the first request must have `start`, with a command")),
    };
    let Place { node, instance, service } = api.backend.read(|ledger| locate(ledger, &start))?;
    let rest = until_error(requests);
    if node != api.backend.identity.node {
        let request = call.forward_stream_request(stream::iter(first).chain(rest));
        return Ok(at(channel_to(api, &call, node)?).exec_command(request).await?.into_inner().boxed());
    }
    let container =
        service.as_ref().map_or_else(|| start.name.clone(), |service| format!("{}/{service}", start.name));
    // The arguments may have passwords, and so may a program that is a whole command line by mistake.
    let program = start.command[0].split_whitespace().next().unwrap_or_default();
    let summary = compose::COMMAND_RUN.with(&[&program, &container]);
    api.record(&call, &start.name, summary).await;
    let command = Command {
        instance: instance.to_string(),
        service,
        words: start.command,
        user: start.user,
        terminal: start.terminal.map(size),
    };
    let input = rest.filter_map(|request| future::ready(request.part.and_then(input)));
    let outcomes = exec::start(command, input.boxed()).await.map_err(|error| engine_failed(api, &error))?;
    let api = api.clone();
    let outcomes = outcomes.ok_or_else(|| not_running(&container, &start.name))?;
    Ok(outcomes.map_ok(response).map_err(move |error| engine_failed(&api, &error)).boxed())
}

fn until_error(
    requests: Streaming<v1::ExecCommandRequest>,
) -> impl Stream<Item = v1::ExecCommandRequest> + Send {
    stream::unfold(requests, |mut requests| async move { Some((requests.message().await.ok()??, requests)) })
}

fn locate(ledger: &Ledger, start: &v1::ExecStart) -> Result<Place, Status> {
    let (name, workload) = (&start.name, known(ledger, &start.name)?);
    if !workload.spec.driver.capabilities().uses_containers {
        return Err(errors::status(
            Code::FailedPrecondition,
            "NO_CONTAINER",
            compose::NO_CONTAINERS.with(&[name]),
        ));
    }
    let placement = ledger.slot(name, start.index).and_then(|slot| slot.placement.as_ref());
    let placement = placement.ok_or_else(|| not_running(name, name))?;
    let spec = workload.spec_of(placement);
    let service = match spec.driver.services() {
        None if start.service.is_empty() => None,
        Some(services) if start.service.is_empty() && services.len() == 1 => services.keys().next().cloned(),
        _ => check_service(spec, &start.service).map(|()| Some(start.service.clone()))?,
    };
    Ok(Place { node: placement.node, instance: placement.instance, service })
}

/// Fails unless the workload is a project with this service.
pub fn check_service(spec: &WorkloadSpec, service: &str) -> Result<(), Status> {
    let text = match spec.driver.services() {
        Some(services) if services.contains_key(service) => return Ok(()),
        Some(services) => {
            compose::UNKNOWN_SERVICE.with(&[&spec.name, &Text::names(&Vec::from_iter(services.keys()))])
        }
        None => compose::NO_SERVICES.with(&[&spec.name]),
    };
    Err(errors::status(Code::NotFound, "SERVICE_NOT_FOUND", text))
}

fn not_running(container: &str, workload: &str) -> Status {
    errors::status(
        Code::FailedPrecondition,
        "NO_CONTAINER",
        compose::NO_CONTAINER.with(&[&container, &workload]),
    )
}

fn size(size: v1::TerminalSize) -> TerminalSize {
    let [rows, columns] = [size.rows, size.columns].map(|count| u16::try_from(count).unwrap_or(u16::MAX));
    TerminalSize { rows, columns }
}

fn input(part: Part) -> Option<Input> {
    match part {
        Part::Input(bytes) => Some(Input::Bytes(bytes)),
        Part::Resize(to) => Some(Input::Resize(size(to))),
        Part::Start(_) => None,
    }
}

fn response(outcome: Outcome) -> v1::ExecCommandResponse {
    let empty = v1::ExecCommandResponse::default();
    match outcome {
        Outcome::Output(output) => v1::ExecCommandResponse { output, ..empty },
        Outcome::Errors(errors) => v1::ExecCommandResponse { errors, ..empty },
        Outcome::Exited(code) => v1::ExecCommandResponse { exit_code: Some(code), ..empty },
    }
}
