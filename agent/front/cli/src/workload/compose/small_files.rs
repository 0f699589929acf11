//! Says when a new version replaces a small file that the services may write. Another checkout has the file as it was
//! committed, which looks like an edit.

use super::age::Target;
use holdfast_compose::{
    project::{Choice, Project},
    translate::Translation,
};
use std::{fs, path::Path};

/// `node` is that of this host, if the cluster has it. Returns whether a file replaces what a service has written.
pub fn check(
    translation: &mut Translation,
    target: &Target<'_>,
    node: Option<&str>,
    data_path: &str,
) -> bool {
    let Some(earlier) = target.earlier else { return false };
    let mut replaces_data = false;
    for (path, source) in &translation.sources {
        let Some((old, new)) = earlier.files.get(path).zip(translation.project.files.get(path)) else {
            continue;
        };
        if old.content.is_same_as(&new.content) || !earlier.writes(path) {
            continue;
        }
        let live = Path::new(data_path).join(path);
        let written = node.filter(|node| target.node == Some(node)).and_then(|_| fs::read(&live).ok());
        if written.as_ref().is_some_and(|written| old.content.is(written) || new.content.is(written)) {
            continue;
        }
        replaces_data = true;
        let is_other_checkout = is_other_host(earlier, node) || earlier.sources.get(path) != Some(source);
        let live = live.display();
        if written.is_some() && is_other_checkout && target.choice != Choice::Host {
            translation.refusals.push(format!(
                "{source} is from another checkout, and would replace what the services have written to {live}; copy that \
                 file here first, or accept the loss with --replace-data"
            ));
        } else {
            translation.notes.push(format!(
                "warning: {source} has changed, and replaces the live file. What the services have written to it is kept as \
                 {live}.kept-N"
            ));
        }
    }
    replaces_data
}

fn is_other_host(earlier: &Project, node: Option<&str>) -> bool {
    earlier.applied_on.as_deref().is_some_and(|first| Some(first) != node)
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_compose::{
        checksum,
        project::{Content, File, Mount, MountKind, Service, Source},
    };

    fn version(text: &str) -> Project {
        let path = "notes".to_owned();
        let mount = Mount::new(MountKind::Data, path.clone());
        let file =
            File { content: Content::Installed(checksum(text.as_bytes())), mode: 0o644, user: 0, group: 0 };
        Project {
            services: [(
                "app".into(),
                Service { mounts: [("/notes".into(), mount)].into(), ..Service::default() },
            )]
            .into(),
            files: [(path.clone(), file)].into(),
            sources: [(path, Source::Path("/srv/notes".into()))].into(),
            applied_on: Some("n1".into()),
            ..Project::default()
        }
    }

    #[test]
    fn another_checkout_does_not_replace_what_a_service_has_written() {
        let (data, earlier) = (tempfile::tempdir().unwrap(), version("old"));
        let warnings_and_refusals = |live: &str, node: &str, choice| {
            fs::write(data.path().join("notes"), live).unwrap();
            let mut translation = Translation {
                project: version("new"),
                sources: earlier.sources.clone(),
                ..Translation::default()
            };
            let target = Target { earlier: Some(&earlier), node: Some(node), choice, ..Target::default() };
            check(&mut translation, &target, Some(node), data.path().to_str().unwrap());
            [translation.notes.len(), translation.refusals.len()]
        };
        assert_eq!(warnings_and_refusals("written", "n2", Choice::Newest), [0, 1]);
        assert_eq!(warnings_and_refusals("written", "n2", Choice::Host), [1, 0]);
        assert_eq!(warnings_and_refusals("written", "n1", Choice::Newest), [1, 0]);
        assert_eq!(warnings_and_refusals("old", "n2", Choice::Newest), [0, 0]);
        assert_eq!(warnings_and_refusals("new", "n2", Choice::Newest), [0, 0]);
    }
}
