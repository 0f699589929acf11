//! The servers of databases in a prediction: those that work now do their duty at once.

use crate::{
    database::{Database, Server, duty::Duty},
    ids::NodeId,
    ledger::{
        Body, DataMark, Leading, Ledger, MountState, Report, ServerReport, ServerState, Standby, VolumeReport,
    },
};

/// The reports that the ledger doesn't have yet.
pub(super) fn reports(ledger: &Ledger, is_on: impl Fn(NodeId) -> bool) -> Vec<Body> {
    let mut reports = Vec::new();
    for database in Database::all(ledger) {
        for server in
            database.servers().filter(|server| is_on(server.node) && server.placement.started_at.is_some())
        {
            let known = server.placement.server.as_deref();
            let Some(report) = next(&database, &server, &is_on).filter(|report| Some(report) != known) else {
                continue;
            };
            reports.push(Body::InstanceReported {
                node: server.node,
                workload: database.name().to_owned(),
                index: server.index,
                generation: server.placement.generation,
                instance: server.placement.instance,
                report: Report::Server(Box::new(report)),
            });
        }
    }
    reports
}

fn next(
    database: &Database<'_>,
    server: &Server<'_>,
    is_on: &impl Fn(NodeId) -> bool,
) -> Option<ServerReport> {
    let known = server.placement.server.as_deref().cloned().unwrap_or_default();
    if matches!(known.state, ServerState::Copies { .. }) {
        return None;
    }
    let present = Some(DataMark { system: database.roles.system?, generation: database.generation() });
    let (state, data) = match database.duty(server.node, server.placement.instance) {
        Duty::Wait => return None,
        Duty::Hold { after } => {
            let leading = database.roles.primary.as_ref().and_then(|primary| primary.leading.as_ref());
            let position = leading.map_or(0, |leading| leading.reached);
            (ServerState::Holds { after, position }, known.data.or(present))
        }
        Duty::StepDown { generation } => (ServerState::SteppedDown { generation, stopped_at: None }, present),
        Duty::Follow(source)
            if known.state == (ServerState::Follows { generation: source.generation, streams: false }) =>
        {
            return None;
        }
        Duty::Follow(source) => {
            (ServerState::Follows { generation: source.generation, streams: true }, present)
        }
        Duty::Lead(lead) => {
            let standby = |node| (node, Standby { streams: is_on(node), ..Standby::default() });
            let standbys = database.nodes().filter(|node| *node != server.node).map(standby).collect();
            let leading = Leading {
                round: lead.round,
                is_source: true,
                is_prepared: true,
                standbys,
                ..Leading::default()
            };
            (ServerState::Leads { generation: lead.generation, leading }, present)
        }
    };
    let mount =
        if matches!(state, ServerState::Leads { .. }) { MountState::Mounted } else { MountState::Unmounted };
    let also = database.volume().map(|volume| volume.spec.also.clone());
    let volume = known.volume.clone().map(|volume| VolumeReport { mount, also, ..volume });
    Some(ServerReport { state, data, volume, ..known })
}
