//! Decides whether a volume or directory of a host is newer than the data of a workload. If both were written, the operator
//! must choose.

use crate::{client::CliClient, data, error::CliError};
use cluster_core::time::{WallTime, date_and_time};
use holdfast_common::size::size;
use holdfast_compose::project::{Choice, Project, Source};
use holdfast_proto::v1::{
    ExamineProjectResponse, ExaminedSource, StoredData, StoredDataKind, StoredDataState,
};

/// The workload that gets the data.
#[derive(Default)]
pub struct Target<'t> {
    pub workload: &'t str,
    pub earlier: Option<&'t Project>,
    /// Where it has its data, if it has any.
    pub node: Option<&'t str>,
    /// What a deleted workload of this name has left.
    pub image: Option<StoredData>,
    pub choice: Choice,
    /// The sources that this update mounts in the place of a service's data.
    pub exchanged: Vec<Source>,
}

impl Target<'_> {
    /// Whether the present version has this source from its host.
    pub fn mounts_from_host(&self, source: &Source) -> bool {
        self.earlier.is_some_and(|earlier| earlier.mounts_from_host(source))
    }
}

/// How a source relates to what the workload's data may have at its path.
#[derive(Debug, PartialEq, Eq)]
pub enum Age {
    Newer,
    /// The data has no files there, although a service may have mounted that place before.
    Unrivalled,
    /// It is copied in only if the data has nothing there.
    Unknown,
    /// The same, but this workload has copied it in before.
    Older,
    /// The same, but the operator has decided against it.
    Rejected,
}

/// The image that was written last, of those with which a workload of this name could continue.
pub async fn newest_image(client: &CliClient, name: &str) -> Result<Option<StoredData>, CliError> {
    let listed = data::list::all(client, name).await?.data;
    let may_continue = |data: &StoredData| {
        data.kind() == StoredDataKind::Image
            && !matches!(data.state(), StoredDataState::Outdated | StoredDataState::Diverged)
    };
    Ok(listed.into_iter().filter(may_continue).max_by_key(|image| image.written_at.map(|at| at.seconds)))
}

/// Fails with the reason why the source can't be copied in.
pub fn age(
    source: &Source,
    existing: &ExaminedSource,
    target: &Target<'_>,
    found: &ExamineProjectResponse,
) -> Result<Age, String> {
    let name = target.workload;
    // An update that has failed may have copied it in, and the earlier version hasn't run since.
    let is_superseded = existing.copied_to.as_deref() == Some(name) && existing.new_files == 0;
    // A service that is switched on again continues with its data, also if another change needs `--replace-data`.
    let is_resumed = is_superseded
        && target.earlier.is_some()
        && !target.mounts_from_host(source)
        && !target.exchanged.contains(source);
    if is_resumed && existing.writer.is_none() {
        return Ok(Age::Older);
    }
    check_available(existing, target, &found.node)?;
    if target.choice == Choice::Host || (target.mounts_from_host(source) && !is_superseded) {
        return Ok(Age::Newer);
    }
    let runs = found.containers.iter().any(|container| container.running);
    let is_successor = existing.given_back_by.as_deref() == Some(name) && target.choice.is_open();
    let has_rival = existing.copied_to.is_some() || (target.image.is_some() && !is_successor);
    match existing.copied_to.as_deref() {
        Some(other) if other != name => Err(format!(
            "was copied into the workload {other}, which has newer data; continue with --name {other}, share the data \
             by the path that the applied {other} has for it, or use the older data with --replace-data"
        )),
        _ if target.choice == Choice::Workload && has_rival && !runs => Ok(Age::Rejected),
        _ if has_rival && (runs || existing.new_files > 0) => {
            let mut sources = found.paths.values().chain(found.volumes.values());
            let warning = match sources.any(|other| other.given_back_by.as_deref() == Some(name)) {
                true => {
                    ". The project was given back here, so --keep-data also drops all that Compose has written since"
                }
                false => "",
            };
            Err(choices(existing, target, &found.node, runs) + warning)
        }
        Some(_) => Ok(Age::Older),
        None if runs => Ok(Age::Newer),
        // The images may be gone by the start, and no snapshot knows of the give-back.
        None if is_successor && target.earlier.is_none() && !has_newer_image(existing, target) => {
            Ok(Age::Newer)
        }
        None => Ok(Age::Unknown),
    }
}

fn has_newer_image(existing: &ExaminedSource, target: &Target<'_>) -> bool {
    let written = existing.written_at.map(|at| at.seconds);
    target.image.as_ref().is_some_and(|image| image.written_at.map(|at| at.seconds) > written)
}

/// Decides an unknown age by what the data has at the source's place.
pub fn age_in_update(
    existing: &ExaminedSource,
    place: &ExaminedSource,
    target: &Target<'_>,
    node: &str,
) -> Result<Age, String> {
    match target.choice {
        _ if place.bytes == 0 => Ok(Age::Unrivalled),
        Choice::Workload => Ok(Age::Rejected),
        Choice::Host => Ok(Age::Newer),
        Choice::Newest => Err(choices(existing, target, node, false)),
    }
}

fn check_available(existing: &ExaminedSource, target: &Target<'_>, node: &str) -> Result<(), String> {
    let name = target.workload;
    if existing.remote {
        return Err("is mounted from elsewhere, so it can't be copied in; copy its files into an ordinary volume first".to_owned());
    }
    if let Some(container) = &existing.writer {
        return Err(format!(
            "may be written by the container {container}, which isn't of this project; stop it first"
        ));
    }
    target.node.filter(|other| *other != node).map_or(Ok(()), |other| {
        Err(format!(
            "is on {node}, but {name} is on {other}; first run `holdfast workload migrate {name} --to {node}`"
        ))
    })
}

fn choices(existing: &ExaminedSource, target: &Target<'_>, node: &str, runs: bool) -> String {
    let name = target.workload;
    let describe = |node: &str, bytes: u64, seconds: Option<i64>| {
        let time =
            seconds.map(|seconds| date_and_time(WallTime(seconds.unsigned_abs().saturating_mul(1_000))));
        let written = time.map(|time| format!(", last written {time}")).unwrap_or_default();
        format!("on {node} ({}{written})", size(bytes))
    };
    let here = describe(node, existing.bytes, existing.written_at.map(|at| at.seconds));
    let image = target.image.as_ref().map(|image| {
        format!(
            " in an image {}",
            describe(&image.node, image.size_bytes(), image.written_at.map(|at| at.seconds))
        )
    });
    let stop = if runs { "run `docker compose stop` and " } else { "" };
    format!(
        "{here} was used without Holdfast, and {name} has data of its own{}. To continue with the data of {name}, {stop}add \
         --keep-data; to continue with all sources on {node}, add --replace-data. The other data is kept",
        image.unwrap_or_default()
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::ExaminedContainer;

    fn age_of(existing: &ExaminedSource, running: bool, target: &Target<'_>) -> Result<Age, String> {
        let containers = vec![ExaminedContainer { running, ..Default::default() }];
        let found = ExamineProjectResponse { node: "n1".into(), containers, ..Default::default() };
        age(&Source::Volume("shop_db".into()), existing, target, &found)
    }

    fn copied_to(workload: &str) -> ExaminedSource {
        ExaminedSource { copied_to: Some(workload.into()), ..Default::default() }
    }

    fn shop(choice: Choice) -> Target<'static> {
        Target { workload: "shop", choice, ..Target::default() }
    }

    #[test]
    fn only_a_source_that_is_known_to_be_newer_replaces_data() {
        let (unmarked, newest) = (ExaminedSource::default(), shop(Choice::Newest));
        assert_eq!(age_of(&unmarked, true, &newest), Ok(Age::Newer));
        assert_eq!(age_of(&unmarked, false, &newest), Ok(Age::Unknown));
        assert_eq!(age_of(&copied_to("shop"), false, &newest), Ok(Age::Older));
        assert!(age_of(&copied_to("shop"), true, &newest).unwrap_err().contains("docker compose stop"));
        assert!(age_of(&copied_to("prod"), false, &newest).unwrap_err().contains("--name prod"));
        assert_eq!(age_of(&copied_to("prod"), true, &shop(Choice::Host)), Ok(Age::Newer));
    }

    #[test]
    fn the_operator_chooses_if_a_deleted_workload_and_a_source_were_both_written() {
        let deleted = |choice| Target {
            image: Some(StoredData { node: "n2".into(), ..Default::default() }),
            ..shop(choice)
        };
        for marked in [copied_to("shop"), ExaminedSource::default()] {
            let written = ExaminedSource { new_files: 1, ..marked };
            let refusal = age_of(&written, false, &deleted(Choice::Newest)).unwrap_err();
            for expected in ["on n1", "on n2", "--keep-data", "--replace-data"] {
                assert!(refusal.contains(expected), "{refusal}");
            }
            assert_eq!(age_of(&written, false, &deleted(Choice::Workload)), Ok(Age::Rejected));
            assert!(age_of(&written, true, &deleted(Choice::Workload)).is_err());
            assert_eq!(age_of(&written, true, &deleted(Choice::Host)), Ok(Age::Newer));
        }
        let given_back =
            ExaminedSource { new_files: 1, given_back_by: Some("shop".into()), ..Default::default() };
        assert_eq!(age_of(&given_back, true, &deleted(Choice::Newest)), Ok(Age::Newer));
        assert_eq!(age_of(&given_back, false, &shop(Choice::Newest)), Ok(Age::Newer));
    }

    #[test]
    fn an_update_takes_an_unchanged_original_only_for_a_mount_that_it_exchanges() {
        let earlier = Project::default();
        let mut update = Target { earlier: Some(&earlier), ..shop(Choice::Host) };
        assert_eq!(age_of(&copied_to("shop"), false, &update), Ok(Age::Older));
        let edited = ExaminedSource { new_files: 1, ..copied_to("shop") };
        assert_eq!(age_of(&edited, false, &update), Ok(Age::Newer));
        update.exchanged.push(Source::Volume("shop_db".into()));
        assert_eq!(age_of(&copied_to("shop"), false, &update), Ok(Age::Newer));
    }

    #[test]
    fn an_update_copies_a_new_source_in_unless_its_place_has_files() {
        let age_with = |bytes, choice| {
            let place = ExaminedSource { bytes, ..Default::default() };
            age_in_update(&ExaminedSource::default(), &place, &shop(choice), "n1")
        };
        assert_eq!(age_with(0, Choice::Newest), Ok(Age::Unrivalled));
        assert_eq!(age_with(4_096, Choice::Workload), Ok(Age::Rejected));
        assert!(age_with(4_096, Choice::Newest).unwrap_err().contains("--replace-data"));
    }

    #[test]
    fn a_source_with_another_writer_or_on_another_node_is_refused() {
        for (writer, node, expected) in
            [(Some("task"), None, "container task"), (None, Some("n2"), "--to n1")]
        {
            let existing = ExaminedSource { writer: writer.map(Into::into), ..Default::default() };
            let refusal = age_of(&existing, false, &Target { node, ..shop(Choice::Host) }).unwrap_err();
            assert!(refusal.contains(expected), "{refusal}");
        }
    }
}
