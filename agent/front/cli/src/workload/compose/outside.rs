//! Examines the absolute paths and external volumes of a project. Their files are on the host that runs the project, wherever
//! the command is given.

use super::{age::Target, sources};
use crate::{client::CliClient, error::CliError};
use holdfast_compose::{
    listing,
    project::{Foreign, Project, Source, place_of},
    translate::{Nature, Options, Translation},
};
use holdfast_proto::v1::{ExamineProjectRequest, ExamineProjectResponse, SurveyedKind, SurveyedSource};
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Outside {
    /// By their names.
    pub sources: BTreeMap<String, Source>,
    /// What the node that runs the project has of the new ones.
    pub on_data_node: Option<ExamineProjectResponse>,
}

impl Outside {
    pub fn has(&self, source: &Source) -> bool {
        self.sources.contains_key(source.name())
    }

    /// Asks the first of these nodes that answers, so that a project whose host is lost can still be changed.
    pub async fn survey(
        &self,
        client: &CliClient,
        nodes: &[&str],
        earlier: Option<&Project>,
    ) -> Result<BTreeMap<String, Nature>, CliError> {
        let known = earlier.iter().flat_map(|earlier| earlier.foreign.clone());
        let mut natures: BTreeMap<_, _> =
            known.map(|(name, foreign)| (name, Nature::Foreign(foreign))).collect();
        let is_unknown = |source: &&Source| {
            !natures.contains_key(source.name()) && !earlier.is_some_and(|earlier| earlier.replicates(source))
        };
        let surveyed: Vec<String> =
            self.sources.values().filter(is_unknown).map(|source| source.name().to_owned()).collect();
        let mut answer = Ok(ExamineProjectResponse::default());
        for node in nodes.iter().filter(|_| !surveyed.is_empty()) {
            let question = ExamineProjectRequest {
                node: (*node).to_owned(),
                surveyed: surveyed.clone(),
                ..Default::default()
            };
            answer = client.examine_project(question).await;
            if answer.is_ok() {
                break;
            }
        }
        natures.extend(answer?.surveyed.into_iter().filter_map(|(name, found)| Some((name, nature(found)?))));
        Ok(natures)
    }

    /// The sources that this version is the first to replicate.
    fn new_sources(&self, translation: &Translation, earlier: Option<&Project>) -> Vec<Source> {
        sources::added(translation, earlier).into_values().filter(|source| self.has(source)).collect()
    }

    pub async fn examine_data_node(
        &mut self,
        client: &CliClient,
        translation: &Translation,
        target: &Target<'_>,
    ) -> Result<(), CliError> {
        let sources = self.new_sources(translation, target.earlier);
        let Some(node) = target.node.filter(|_| !sources.is_empty()) else { return Ok(()) };
        let question = ExamineProjectRequest {
            workload: target.workload.to_owned(),
            ..sources::question(node, &sources)
        };
        self.on_data_node = Some(client.examine_project(question).await?);
        Ok(())
    }

    /// Refuses the new sources whose files may be somewhere else. `is_source`: as in `Site`.
    pub fn check_presence(
        &self,
        translation: &mut Translation,
        options: &Options,
        target: &Target<'_>,
        is_source: bool,
    ) {
        // The data's own record tells whether it has them.
        if target.image.is_some() {
            return;
        }
        let mut sources = self.new_sources(translation, target.earlier);
        if !sources.is_empty() && !is_source && self.on_data_node.is_none() {
            translation.refusals.push(format!(
                "it isn't known which host has the files of {}; run this command on that host, or name it with --from",
                listing::all(&Vec::from_iter(sources.iter().map(Source::to_string)))
            ));
            return;
        }
        sources.retain(|source| {
            matches!(source, Source::Volume(_))
                && options.natures.get(source.name()) == Some(&Nature::Missing)
                && place_of(&options.sources, source).is_none()
        });
        translation.refusals.extend(sources.iter().map(|source| {
            let host = target.node.unwrap_or("this host");
            format!(
                "{source} is external, and doesn't exist on {host}; create it there, or apply the project where its data is"
            )
        }));
    }
}

/// `None` for a kind of a later release.
fn nature(found: SurveyedSource) -> Option<Nature> {
    Some(match found.kind() {
        SurveyedKind::Unspecified => return None,
        SurveyedKind::Missing => Nature::Missing,
        SurveyedKind::Directory => Nature::Directory,
        SurveyedKind::File => Nature::File,
        SurveyedKind::Special => Nature::Foreign(Foreign::Special),
        SurveyedKind::NetworkPath => Nature::Foreign(Foreign::NetworkPath),
        SurveyedKind::NetworkVolume => Nature::Foreign(Foreign::NetworkVolume(found.driver_options)),
        SurveyedKind::OtherVolume => Nature::Foreign(Foreign::OtherVolume),
        SurveyedKind::NotMounted => Nature::NotMounted(found.mount_point),
        SurveyedKind::ContainsNetworkMount => Nature::ContainsNetworkMount(found.mount_point),
    })
}
