//! Records which image each service runs, so that a failover never changes a version.

use super::invalid;
use crate::{error::CliError, text::clean};
use cluster_core::ledger::{PinnedImage, Pull};
use holdfast_compose::{
    config::{Config, Request},
    mask::Mask,
    program::{self, Program},
    project::Project,
    translate::Translation,
};
use holdfast_config::convert::FromWire as _;
use holdfast_proto::v1::ExamineProjectResponse;
use std::{collections::BTreeSet, time::Duration};

const BUILD_WITHIN: Duration = Duration::from_hours(6);
/// The variables of the shell that choose the engine and the builder.
const BUILD_VARIABLES: [&str; 4] = ["DOCKER_HOST", "DOCKER_BUILDKIT", "BUILDX_BUILDER", "SSH_AUTH_SOCK"];

/// An image of the project, once for all services that have it.
struct Wanted<'p> {
    image: PinnedImage,
    recorded: Option<&'p PinnedImage>,
    wants_newest: bool,
}

fn wanted<'p>(translation: &Translation, earlier: Option<&'p Project>, pull: bool) -> Vec<Wanted<'p>> {
    let services = &translation.project.services;
    let images: BTreeSet<&PinnedImage> = services.values().map(|service| &service.image).collect();
    let wanted = |image: &PinnedImage| {
        let mut known =
            earlier.into_iter().flat_map(|earlier| earlier.services.values()).map(|service| &service.image);
        Wanted {
            image: image.clone(),
            recorded: known.find(|known| {
                known.name == image.name && known.platform == image.platform && known.is_pinned()
            }),
            wants_newest: pull || translation.always_pulled.iter().any(|name| services[name].image == *image),
        }
    };
    images.into_iter().map(wanted).collect()
}

/// What the engine is asked for. The pull policy says whether it may ask the registry.
pub fn questions(translation: &Translation, earlier: Option<&Project>, pull: bool) -> Vec<PinnedImage> {
    let question = |Wanted { image, recorded, wants_newest }| match image.pull {
        Pull::Missing if wants_newest => PinnedImage { pull: Pull::Always, ..image },
        Pull::Missing if recorded.is_some() => PinnedImage { pull: Pull::Never, ..image },
        _ => image,
    };
    wanted(translation, earlier, pull).into_iter().map(question).collect()
}

/// The services whose images `docker compose up` would build, because nobody has them. `found` answers `questions`.
pub fn unbuilt(
    config: &Config,
    translation: &Translation,
    earlier: Option<&Project>,
    found: &ExamineProjectResponse,
) -> Vec<String> {
    let mut services = Vec::new();
    for (wanted, answer) in wanted(translation, earlier, false).into_iter().zip(&found.images) {
        let is_offered =
            answer.image.as_ref().is_some_and(|image| image.id.is_some() || image.digest.is_some());
        if translation.project.as_compose && wanted.recorded.is_none() && !is_offered {
            let builder = translation.project.services.iter().find(|(name, service)| {
                service.image == wanted.image && !config.resolved["services"][name]["build"].is_null()
            });
            services.extend(builder.map(|(name, _)| name.clone()));
        }
    }
    services
}

pub async fn build(
    request: &Request,
    program: &Program,
    project: &Project,
    services: &[String],
) -> Result<(), CliError> {
    eprintln!("building {}", clean(&services.join(", ")));
    let mut command = request.command(program);
    command.envs(BUILD_VARIABLES.iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
    command.args(["build", "--quiet", "--"]).args(services);
    let built = program::run(command, "build", b"", BUILD_WITHIN).await;
    built.map(drop).map_err(|error| invalid(Mask::new(&project.hidden).text(&error.to_string())))
}

/// `found` answers `questions`.
pub fn pin(
    translation: &mut Translation,
    earlier: Option<&Project>,
    pull: bool,
    found: &ExamineProjectResponse,
) {
    let mut chosen = Vec::new();
    for (wanted, answer) in wanted(translation, earlier, pull).into_iter().zip(&found.images) {
        let offered =
            answer.image.as_ref().and_then(|image| PinnedImage::from_wire(image).ok()).unwrap_or_default();
        let (pin, note) = choose(&wanted, &offered, answer.problem.as_deref(), &found.node);
        let is_copied = translation.project.as_compose && may_be_in_no_registry(pin, wanted.image.pull);
        let origin = is_copied.then(|| pin.origin.clone().unwrap_or_else(|| found.node.clone()));
        if wanted.recorded != Some(pin) && pin.id.is_some() && pin.digest.is_none() {
            translation.notes.push(note_of_local_image(&pin.name, &found.node, is_copied));
        }
        chosen.push((
            PinnedImage {
                digest: pin.digest.clone(),
                id: pin.id.clone(),
                content: pin.content.clone(),
                origin,
                ..wanted.image.clone()
            },
            wanted.image.clone(),
        ));
        translation.notes.extend(note);
    }
    for service in translation.project.services.values_mut() {
        if let Some((pinned, _)) = chosen.iter().find(|(_, image)| *image == service.image) {
            service.image = pinned.clone();
        }
    }
}

/// The containerd image store gives each image its id as a digest, also one that was built there.
fn may_be_in_no_registry(image: &PinnedImage, pull: Pull) -> bool {
    image.id.is_some()
        && image.content.is_some()
        && (image.digest.is_none() || image.digest == image.id || pull == Pull::Never)
}

fn note_of_local_image(name: &str, node: &str, is_copied: bool) -> String {
    if is_copied {
        format!("image {name} is from no registry, and is copied from {node} to the other hosts")
    } else {
        format!(
            "warning: {name} is from no registry, so each host needs the same image as {node}: `docker save {name} | ssh HOST docker load`"
        )
    }
}

/// `problem`: why the registry gave no digest.
fn choose<'i>(
    wanted: &'i Wanted<'_>,
    offered: &'i PinnedImage,
    problem: Option<&str>,
    node: &str,
) -> (&'i PinnedImage, Option<String>) {
    let name = &wanted.image.name;
    if let Some(recorded) = wanted.recorded {
        // As with Compose, a new build takes effect. That of another host may be an older one.
        if recorded.origin.as_deref() == Some(node) && offered.id.is_some() && offered.id != recorded.id {
            return (offered, None);
        }
        let is_same = |one: &Option<String>, other: &Option<String>| one.is_some() && one == other;
        if is_same(&recorded.digest, &offered.digest)
            || is_same(&recorded.id, &offered.id)
            || is_same(&recorded.content, &offered.content)
        {
            return (recorded, None);
        }
        // The host's own image may be older than the recorded one.
        if let Some(problem) = problem.filter(|_| recorded.digest.is_some() || !offered.is_pinned()) {
            return (
                recorded,
                Some(format!(
                    "warning: {name} stays as it was recorded, because its registry fails: {problem}"
                )),
            );
        }
        if !wanted.wants_newest || !offered.is_pinned() {
            let note = format!(
                "warning: {name} stays as it was recorded, although {node} has another one; --pull updates it"
            );
            return (recorded, offered.is_pinned().then_some(note));
        }
    }
    let note = (!offered.is_pinned()).then(|| match wanted.image.pull {
        Pull::Never => format!(
            "warning: {node} doesn't have {name}, and it isn't pulled; it must be built or loaded there"
        ),
        Pull::Missing | Pull::Always => format!(
            "warning: the version of {name} isn't recorded until its first start: {}",
            problem.unwrap_or("this host doesn't have it")
        ),
    });
    (offered, note)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image(digest: Option<&str>, id: Option<&str>) -> PinnedImage {
        PinnedImage {
            name: "db".into(),
            digest: digest.map(Into::into),
            id: id.map(Into::into),
            ..PinnedImage::default()
        }
    }

    #[test]
    fn a_recorded_image_changes_only_when_that_is_asked_for() {
        let (pulled, built) = (image(Some("d1"), Some("i1")), image(None, Some("i1")));
        let (newer, rebuilt, nothing) = (image(Some("d2"), None), image(None, Some("i2")), image(None, None));
        let built_on = |node: &str| PinnedImage { origin: Some(node.to_owned()), ..built.clone() };
        let (built_here, built_elsewhere) = (built_on("n1"), built_on("n2"));
        for (recorded, wants_newest, offered, problem, expected) in [
            (&pulled, false, &newer, None, &pulled),
            (&pulled, true, &newer, None, &newer),
            (&pulled, true, &image(Some("d1"), None), None, &pulled),
            (&pulled, true, &rebuilt, Some("no route"), &pulled),
            (&built, false, &rebuilt, None, &built),
            (&built, true, &rebuilt, Some("not found"), &rebuilt),
            (&built_here, false, &rebuilt, None, &rebuilt),
            (&built_here, false, &nothing, None, &built_here),
            (&built_elsewhere, false, &rebuilt, None, &built_elsewhere),
            (&built_elsewhere, true, &rebuilt, None, &rebuilt),
            (&built, true, &nothing, Some("not found"), &built),
        ] {
            let wanted = Wanted { image: nothing.clone(), recorded: Some(recorded), wants_newest };
            assert_eq!(choose(&wanted, offered, problem, "n1").0, expected, "{recorded:?}, {offered:?}");
        }
    }
}
