//! `DiagnosticsService`: probes, simulations and drills. No method needs the leader.

mod faults;

use crate::{
    alert::rule_check,
    errors,
    request::{
        call::{Call, MAX_HOPS},
        leader::{Api, client},
    },
    view::forecasts,
    workload::plan,
};
use cluster_core::{
    recovery::{
        Heard,
        what_if::{self, Forecast, Situation, Step},
    },
    text::catalogue::requests,
    time::span_of,
};
use holdfast_common::clock;
use holdfast_drill::{USUAL_DURATION, start::StartError};
use holdfast_peer::drills::DrillAction;
use holdfast_probes::Outcome;
use holdfast_proto::v1::{
    self, diagnostics_service_client::DiagnosticsServiceClient,
    diagnostics_service_server::DiagnosticsService,
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{sync::Semaphore, time::timeout};
use tonic::{Code, Request, Response, Status, transport::Channel};

/// Simulations that this agent plays at the same time; more are refused. Each keeps a processor busy.
const SIMULATIONS: usize = 2;
const PACKAGES_MAX: usize = 256;

static PLACES: Semaphore = Semaphore::const_new(SIMULATIONS);

pub struct Diagnostics(pub Api);

#[tonic::async_trait]
impl DiagnosticsService for Diagnostics {
    async fn examine_node(
        &self,
        request: Request<v1::ExamineNodeRequest>,
    ) -> Result<Response<v1::ExamineNodeResponse>, Status> {
        let call = Call::of(&request, &self.0.backend);
        let message = request.into_inner();
        let me = self.0.backend.identity.node;
        let node = match message.node.as_str() {
            "" => me,
            name => {
                let found = self.0.with_view(|view| view.find_node(name));
                found.ok_or_else(|| errors::node_not_found(name))?
            }
        };
        if node == me {
            if message.only_outdated {
                return self.examine_outdated().await.map(Response::new);
            }
            if let Some(search) = &message.only_packages {
                return self.search_packages(search).await.map(Response::new);
            }
            return Ok(Response::new(self.examine(&call).await));
        }
        let name = self.0.with_view(|view| view.name(node));
        let unreachable = |cause: &str| {
            let text = format!("{name} doesn't answer: {cause}; run `holdfast doctor` on its host");
            errors::status(Code::Unavailable, "NODE_UNREACHABLE", text)
        };
        let address = self.0.live().address_of(node, &self.0.backend.ledger);
        let address =
            address.filter(|_| call.hops < MAX_HOPS).ok_or_else(|| unreachable("no address is known"))?;
        let mut service = client!(DiagnosticsServiceClient<Channel>, self.0.channel(&address)?);
        // By id: the answering agent may know the node by another name.
        let message = v1::ExamineNodeRequest { node: node.to_string(), ..message };
        match timeout(call.remaining(), service.examine_node(call.forward_request(message))).await {
            Ok(Ok(answer)) => Ok(Response::new(answer.into_inner())),
            Ok(Err(status)) => Err(unreachable(status.message())),
            Err(_) => Err(unreachable(&format!("no answer within {}", span_of(call.remaining())))),
        }
    }

    async fn simulate(
        &self,
        request: Request<v1::SimulateRequest>,
    ) -> Result<Response<v1::SimulateResponse>, Status> {
        let respond = self.0.catch_up(&Call::of(&request, &self.0.backend)).await;
        let forecast = self.predict(self.steps(&request.into_inner().faults)?).await?;
        let answer = self.0.with_view(|view| forecasts::forecast(&forecast, view));
        Ok(respond(answer))
    }

    async fn start_drill(
        &self,
        request: Request<v1::StartDrillRequest>,
    ) -> Result<Response<v1::StartDrillResponse>, Status> {
        let call = Call::of(&request, &self.0.backend);
        let message = request.into_inner();
        let duration = match message.duration_ms {
            0 => USUAL_DURATION,
            ms => Duration::from_millis(ms),
        };
        let mut steps = self.steps(&message.faults)?;
        let forecast = self.predict(steps.clone()).await?;
        let backend = &self.0.backend;
        let name = |node| backend.read(|ledger| ledger.node_name(node));
        let faults = holdfast_drill::start::node_faults(&steps, duration, name).map_err(refusal)?;
        let nodes: BTreeSet<&str> = message.faults.iter().map(|fault| fault.node.as_str()).collect();
        let nodes = Vec::from_iter(nodes).join(", ");
        // The report compares with a prediction in which the nodes return at the end.
        steps.extend(holdfast_drill::start::returns(&faults));
        let whole = self.predict(steps).await?;
        let begun = holdfast_drill::start::start(
            backend,
            &backend.drills,
            faults,
            &forecast,
            whole.interruptions,
            message.force,
        );
        let begun = begun.await.map_err(refusal)?;
        tracing::warn!(actor = %call.sender.name, seconds = duration.as_secs(), "a drill has begun");
        let summary = requests::DRILL_BEGUN.with(&[&duration, &nodes]);
        self.0.record(&call, "drill", summary).await;
        Ok(Response::new(v1::StartDrillResponse { drill: Some(self.report(&begun, true)) }))
    }

    async fn get_drill(
        &self,
        request: Request<v1::GetDrillRequest>,
    ) -> Result<Response<v1::GetDrillResponse>, Status> {
        let id = request.into_inner().id;
        let found = u64::from_str_radix(&id, 16).ok().and_then(|id| self.0.backend.drills.find(id));
        let begun = found.ok_or_else(|| {
            let text = format!("this agent didn't begin drill \"{id}\", or began another one since");
            errors::status(Code::NotFound, "DRILL_NOT_FOUND", text)
        })?;
        let confirmed = holdfast_drill::start::ask(&self.0.backend, begun.id, DrillAction::Confirm).await;
        let running = clock::wall() < begun.ends_at && confirmed.unwrap_or(true);
        Ok(Response::new(v1::GetDrillResponse { drill: Some(self.report(&begun, running)) }))
    }

    async fn end_drill(
        &self,
        request: Request<v1::EndDrillRequest>,
    ) -> Result<Response<v1::EndDrillResponse>, Status> {
        let call = Call::of(&request, &self.0.backend);
        let ended =
            holdfast_drill::start::ask(&self.0.backend, 0, DrillAction::End).await.map_err(refusal)?;
        tracing::warn!(actor = %call.sender.name, ended, "the drill was ended");
        if ended {
            self.0.record(&call, "drill", requests::DRILL_STOPPED.text()).await;
        }
        Ok(Response::new(v1::EndDrillResponse { ended }))
    }
}

fn refusal(error: StartError) -> Status {
    let code = match error {
        StartError::Invalid(_) => Code::InvalidArgument,
        StartError::Voters(_) => Code::Unavailable,
        _ => Code::FailedPrecondition,
    };
    errors::status(code, error.reason(), error.to_string())
}

impl Diagnostics {
    async fn examine(&self, call: &Call) -> v1::ExamineNodeResponse {
        let backend = &self.0.backend;
        let (mut found, of_rules) =
            tokio::join!(holdfast_probes::run_all(&backend.probes), rule_check::findings(&self.0, call));
        found.extend(of_rules);
        found.sort_by_key(|finding| finding.outcome);
        self.answer_with(found)
    }

    async fn examine_outdated(&self) -> Result<v1::ExamineNodeResponse, Status> {
        let backend = &self.0.backend;
        let found = holdfast_probes::outdated::refresh(&backend.probes).await.map_err(|error| {
            let text = cluster_core::text::catalogue::requests::PROCESSES_UNKNOWN
                .with(&[&backend.identity.name, &error.to_string()]);
            errors::status(Code::Unavailable, "NODE_UNREACHABLE", text)
        })?;
        Ok(self.answer_with(found))
    }

    async fn search_packages(&self, search: &v1::PackageSearch) -> Result<v1::ExamineNodeResponse, Status> {
        if search.names.len() > PACKAGES_MAX {
            return Err(errors::invalid("INVALID", format!("name at most {PACKAGES_MAX} packages")));
        }
        let names = holdfast_standby::missing_packages(&search.names).await.ok_or_else(|| {
            errors::status(Code::Unavailable, "HOST_NOT_EXAMINED", "the package manager doesn't answer")
        })?;
        let node = self.0.with_view(|view| view.name(self.0.backend.identity.node));
        Ok(v1::ExamineNodeResponse {
            node,
            missing_packages: Some(v1::PackageSearch { names }),
            ..Default::default()
        })
    }

    fn answer_with(&self, found: Vec<holdfast_probes::Finding>) -> v1::ExamineNodeResponse {
        let node = self.0.backend.identity.name.clone();
        let summary = holdfast_probes::summary(&node, &found);
        let probe = |finding: holdfast_probes::Finding| v1::NodeProbe {
            name: finding.name,
            result: match finding.outcome {
                Outcome::Ok => v1::ProbeResult::Ok,
                Outcome::Warning => v1::ProbeResult::Warning,
                Outcome::Failed => v1::ProbeResult::Failed,
            }
            .into(),
            found: finding.found,
            advice: finding.advice,
        };
        v1::ExamineNodeResponse {
            node,
            summary,
            probes: found.into_iter().map(probe).collect(),
            missing_packages: None,
        }
    }

    fn steps(&self, faults: &[v1::Fault]) -> Result<Vec<Step>, Status> {
        self.0.backend.read(|ledger| faults::steps(faults, ledger))
    }

    /// Plays the faults on a copy of this agent's state, in a thread of its own: a large cluster takes a while.
    async fn predict(&self, steps: Vec<Step>) -> Result<Forecast, Status> {
        let backend = &self.0.backend;
        let Ok(place) = PLACES.try_acquire() else {
            let text = format!("{SIMULATIONS} simulations are under way already; try again in a moment");
            return Err(errors::status(Code::ResourceExhausted, "BUSY", text));
        };
        let live = self.0.live();
        let mut heard = plan::heard(&live);
        heard.heard.insert(backend.identity.node, Heard::Alive);
        let (ledger, timing) = (Arc::clone(&backend.ledger), backend.timing);
        let forecast = tokio::task::spawn_blocking(move || {
            let _place = place;
            let (ledger, detection) =
                ledger.read(|ledger| (what_if::copy(ledger), what_if::detection(ledger, &timing)));
            let voters = live.voters.keys().copied().collect();
            let situation = Situation { ledger, live: heard, voters, timing, now: clock::wall() };
            what_if::forecast(situation, detection, &steps)
        });
        let failed = |_| {
            errors::status(Code::Internal, "SIMULATION_FAILED", "the simulation failed; see the agent's log")
        };
        forecast.await.map_err(failed)
    }

    fn report(&self, begun: &holdfast_drill::Begun, running: bool) -> v1::Drill {
        let live = self.0.live();
        self.0.backend.read(|ledger| holdfast_drill::report(begun, running, ledger, &live))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Agents as _;
    use holdfast_node::testing::{SharedLedger, TestCluster};
    use holdfast_transport::client::endpoint;
    use tonic_types::StatusExt as _;

    async fn client(stage: &TestCluster) -> DiagnosticsServiceClient<Channel> {
        let address = SharedLedger::of(stage).agent(1, stage.live.clone()).serve().await;
        DiagnosticsServiceClient::new(endpoint(&address, None).unwrap().connect().await.unwrap())
    }

    fn lost(nodes: &[&str]) -> Vec<v1::Fault> {
        let kind = v1::FaultKind::Lost.into();
        nodes.iter().map(|node| v1::Fault { node: (*node).into(), kind, ..Default::default() }).collect()
    }

    #[tokio::test]
    async fn a_simulation_says_where_the_work_of_a_lost_node_goes() {
        let stage = TestCluster::healthy();
        let mut client = client(&stage).await;
        let answer =
            client.simulate(v1::SimulateRequest { faults: lost(&["n2"]) }).await.unwrap().into_inner();
        assert_eq!((answer.voters, answer.voters_left, answer.majority), (3, 2, true));
        let [moved] = answer.interruptions.as_slice() else { panic!("{answer:?}") };
        assert_eq!((moved.workload.as_str(), moved.from.as_str(), moved.outage), ("counter", "n2", false));
        assert!(moved.to.as_deref().is_some_and(|to| to != "n2") && moved.away_ms > Some(answer.lease_ms));
    }

    #[tokio::test]
    async fn a_drill_that_costs_the_majority_is_refused_even_with_force() {
        let stage = TestCluster::healthy();
        let mut client = client(&stage).await;
        let request =
            |nodes: &[&str]| v1::StartDrillRequest { faults: lost(nodes), duration_ms: 0, force: true };
        for (nodes, reason) in [(&["n2", "n3"][..], "MAJORITY_LOST"), (&["n1"], "NODE_UNFIT")] {
            let refused = client.start_drill(request(nodes)).await.unwrap_err();
            assert_eq!(refused.get_details_error_info().unwrap().reason, reason, "{refused}");
        }
        // The voters of this test don't answer, so nothing can begin.
        let refused = client.start_drill(request(&["n2"])).await.unwrap_err();
        assert_eq!(refused.code(), Code::Unavailable, "{refused}");
    }
}
