//! Asks the container engine of a node about a Compose project.

use super::at;
use crate::{
    errors,
    request::{
        call::{Call, MAX_HOPS},
        leader::{Api, too_slow},
    },
    view::timestamp,
};
use cluster_core::{
    database::volume::Volume,
    ids::NodeId,
    ledger::{Ledger, Node, NodeState, PinnedImage, Role},
    text::{
        ToText as _,
        catalogue::{general, requests},
    },
    time::WallTime,
};
use holdfast_compose::{project::Foreign, translate::Nature};
use holdfast_config::convert::{FromWire, ToWire as _};
use holdfast_docker::project::{self, EditedSource, ExistingSource, Question};
use holdfast_proto::v1;
use std::{path::PathBuf, time::Duration};
use tokio::time::timeout;
use tonic::{Code, Status, transport::Channel};

/// Large volumes take long to measure.
const ANSWER_WITHIN: Duration = Duration::from_secs(60);
/// The edited files of one original that an answer names.
const NAMED_FILES_MAX: usize = 20;

pub async fn examine(
    api: &Api,
    call: &Call,
    request: v1::ExamineProjectRequest,
) -> Result<v1::ExamineProjectResponse, Status> {
    let me = api.backend.identity.node;
    let node = match request.node.as_str() {
        "" if may_have_originals(api, &request) => me,
        "" => api.backend.read(|ledger| node_with_engine(ledger, me)),
        name => api.with_view(|view| view.find_node(name)).ok_or_else(|| errors::node_not_found(name))?,
    };
    let answer = async {
        if node == me {
            return examine_here(api, request).await;
        }
        let request =
            call.forward_stream_request(v1::ExamineProjectRequest { node: node.to_string(), ..request });
        Ok(at(channel_to(api, call, node)?).examine_project(request).await?.into_inner())
    };
    timeout(ANSWER_WITHIN, answer).await.map_err(|_| too_slow(ANSWER_WITHIN))?
}

/// Whether the project is new, and this host has had an engine. If that doesn't answer now, its volumes are unknown, and another
/// host must not say that there are none.
fn may_have_originals(api: &Api, request: &v1::ExamineProjectRequest) -> bool {
    let is_applied = |ledger: &Ledger| {
        let mut specs = Volume::all(ledger).filter_map(|volume| Some(&volume.service()?.spec));
        specs.any(|spec| {
            spec.compose().is_some_and(|known| {
                spec.name == request.project || known.source.files.contains(&request.file)
            })
        })
    };
    holdfast_docker::has_engine_data() && !api.backend.read(is_applied)
}

/// This node, unless only others have an engine.
fn node_with_engine(ledger: &Ledger, me: NodeId) -> NodeId {
    let has_engine = |node: &Node| {
        node.state == NodeState::Alive
            && node.profile.role == Role::Member
            && !node.profile.lacks.contains_key("docker")
    };
    let able = ledger.nodes.iter().filter(|(_, node)| has_engine(node)).map(|(id, _)| *id);
    able.min_by_key(|id| *id != me).unwrap_or(me)
}

pub(super) fn channel_to(api: &Api, call: &Call, node: NodeId) -> Result<Channel, Status> {
    if call.hops >= MAX_HOPS {
        return Err(errors::status(Code::Unavailable, "MOVING", requests::INSTANCE_MOVING.text()));
    }
    let address = api.live().address_of(node, &api.backend.ledger);
    api.channel(&address.ok_or_else(|| errors::node_not_found(&node.to_string()))?)
}

pub(super) fn engine_failed(api: &Api, error: &holdfast_docker::Error) -> Status {
    let text = general::DETAIL.with(&[&api.backend.identity.name, &error.to_text()]);
    errors::status(Code::FailedPrecondition, "ENGINE_FAILED", text)
}

async fn examine_here(
    api: &Api,
    request: v1::ExamineProjectRequest,
) -> Result<v1::ExamineProjectResponse, Status> {
    let images = Vec::<PinnedImage>::from_wire(&request.images);
    let question = Question {
        workload: request.workload,
        file: request.file,
        project: request.project,
        images: images.map_err(|why| errors::invalid("INVALID", why.to_string()))?,
        paths: request.paths,
        volumes: request.volumes,
        networks: request.networks,
        surveyed: request.surveyed,
        originals: request.originals,
    };
    let found = project::examine(question).await.map_err(|error| engine_failed(api, &error))?;
    let images = found.images.into_iter();
    let images = images.map(|(image, problem)| v1::ExaminedImage {
        image: image.to_wire(),
        problem: problem.map(String::from),
    });
    let containers = found.containers.into_iter().map(|container| v1::ExaminedContainer {
        service: container.service,
        running: container.running,
        unhealthy: container.unhealthy,
        hostname: container.hostname,
        volumes: container.volumes,
        binds: container.binds,
        image: container.image,
        variables: container.variables,
        published_ports: container.published_ports,
    });
    let source = |(name, found)| {
        let ExistingSource { bytes, writer, copied_to, remote, given_back_by, new_files, modified_s, access } =
            found;
        let written_at =
            (bytes > 0).then(|| timestamp(WallTime(modified_s.unsigned_abs().saturating_mul(1_000))));
        let mode = access.map(|access| access.mode);
        let (uid, gid) = access.map(|access| (access.user, access.group)).unwrap_or_default();
        (
            name,
            v1::ExaminedSource {
                bytes,
                writer,
                copied_to,
                remote,
                given_back_by,
                new_files,
                written_at,
                mode,
                uid,
                gid,
            },
        )
    };
    Ok(v1::ExamineProjectResponse {
        node: api.backend.identity.name.clone(),
        host: project::host_identity(),
        images: images.collect(),
        project: found.project,
        containers: containers.collect(),
        paths: found.paths.into_iter().map(source).collect(),
        volumes: found.volumes.into_iter().map(source).collect(),
        networks: found.networks,
        surveyed: found.surveyed.into_iter().map(|(name, nature)| (name, surveyed_source(nature))).collect(),
        edits: found.edits.into_iter().map(|(name, edited)| (name, original_edits(edited))).collect(),
        // The command line of release 0.4 requires this for the present rules of projects.
        knows_as_compose: true,
    })
}

fn surveyed_source(nature: Nature) -> v1::SurveyedSource {
    use v1::SurveyedKind as Kind;
    let plain = |kind: Kind| v1::SurveyedSource { kind: kind.into(), ..Default::default() };
    match nature {
        Nature::Missing => plain(Kind::Missing),
        Nature::Directory => plain(Kind::Directory),
        Nature::File => plain(Kind::File),
        Nature::Foreign(Foreign::Special) => plain(Kind::Special),
        Nature::Foreign(Foreign::NetworkPath) => plain(Kind::NetworkPath),
        Nature::Foreign(Foreign::NetworkVolume(driver_options)) => {
            v1::SurveyedSource { driver_options, ..plain(Kind::NetworkVolume) }
        }
        Nature::Foreign(Foreign::OtherVolume) => plain(Kind::OtherVolume),
        Nature::NotMounted(mount_point) => v1::SurveyedSource { mount_point, ..plain(Kind::NotMounted) },
        Nature::ContainsNetworkMount(mount_point) => {
            v1::SurveyedSource { mount_point, ..plain(Kind::ContainsNetworkMount) }
        }
    }
}

fn original_edits(edited: EditedSource) -> v1::OriginalEdits {
    let EditedSource { was_copied, was_compared, edits, may_be_carried, writer, problem } = edited;
    let names = |files: &[PathBuf]| {
        files.iter().take(NAMED_FILES_MAX).map(|file| file.display().to_string()).collect()
    };
    v1::OriginalEdits {
        was_copied,
        was_compared,
        changed: names(&edits.changed),
        changed_count: edits.changed.len() as u64,
        removed: names(&edits.removed),
        removed_count: edits.removed.len() as u64,
        may_be_carried,
        writer,
        problem,
    }
}
