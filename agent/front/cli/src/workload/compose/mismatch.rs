//! Compares a container with the service that would replace it. The container may come from a further Compose file, from
//! variables of a shell, or from an earlier state of the file.

use holdfast_compose::{
    checksum,
    project::{Loan, MountKind, Service, Source, is_within, place_of},
    translate::Translation,
};
use holdfast_proto::v1::ExaminedContainer;
use std::path::Path;

/// The length of the names that the engine gives to anonymous volumes.
const ANONYMOUS_NAME_BYTES: usize = 64;

/// Why the container can't be adopted.
pub fn find(translation: &Translation, container: &ExaminedContainer) -> Option<String> {
    let name = &container.service;
    let Some(service) = translation.project.services.get(name) else {
        return container.running.then(|| {
            format!(
                "service {name} runs, but isn't in these files; name its file or its --profile, or stop it"
            )
        });
    };
    if container.unhealthy {
        return Some(format!(
            "service {name} fails its health check, so the project would never be ready; correct the check, or disable it"
        ));
    }
    let difference = other_mount(translation, service, container)
        .or_else(|| container.running.then(|| other_setting(service, container)).flatten())?;
    Some(format!(
        "the container of service {name} has {difference}; name all of its Compose files, and put variables of the shell \
         into .env; if you have edited the files, first run `docker compose up -d`"
    ))
}

fn other_mount(
    translation: &Translation,
    service: &Service,
    container: &ExaminedContainer,
) -> Option<String> {
    let volumes = container.volumes.iter().map(|(target, name)| (target, Source::Volume(name.clone())));
    let binds = container.binds.iter().map(|(target, path)| (target, Source::Path(path.clone())));
    let (target, source) = volumes
        .chain(binds)
        .find(|(target, source)| !is_expected(translation, service, Path::new(target), source))?;
    Some(format!("{source} at {target}, which these files don't mount there"))
}

fn is_expected(translation: &Translation, service: &Service, target: &Path, source: &Source) -> bool {
    let is_anonymous = matches!(source, Source::Volume(name) if name.len() == ANONYMOUS_NAME_BYTES);
    if let Some((_, mount)) = service.mounts.iter().find(|(known, _)| Path::new(known) == target) {
        let is_here = |(path, known): (&String, &Source)| {
            let real =
                if let Source::Path(known) = known { Source::Path(real(known)) } else { known.clone() };
            place_of(&[(path.clone(), real)].into(), source).is_some_and(|place| place == mount.path)
        };
        return mount.kind == MountKind::ReadOnlyFiles
            || translation.sources.iter().any(is_here)
            || (is_within(&mount.path, "anonymous") && matches!(source, Source::Volume(_)));
    }
    let is_lent = |loan: &Loan| match &loan.source {
        Source::Path(path) => real(path) == source.name(),
        Source::Volume(name) => name == source.name(),
    };
    if service.has_mount_at(&target.to_string_lossy()) && translation.project.loans.values().any(is_lent) {
        return true;
    }
    let passed = service
        .list("volumes")
        .find(|mount| mount["target"].as_str().is_some_and(|at| Path::new(at) == target));
    match (passed, source) {
        (Some(mount), Source::Path(path)) => {
            mount["source"].as_str().is_some_and(|known| real(known) == *path)
        }
        (Some(mount), Source::Volume(_)) => mount["type"] != "bind",
        (None, _) => is_anonymous || service.definition.contains_key("volumes_from"),
    }
}

/// Without symbolic links, if this host has it.
fn real(path: &str) -> String {
    Path::new(path).canonicalize().map_or_else(|_| path.to_owned(), |real| real.display().to_string())
}

fn other_setting(service: &Service, container: &ExaminedContainer) -> Option<String> {
    let short = |image: &'_ str| {
        image
            .trim_start_matches("docker.io/")
            .trim_start_matches("library/")
            .trim_end_matches(":latest")
            .to_owned()
    };
    if short(&container.image) != short(&service.image.name) && !container.image.starts_with("sha256:") {
        return Some(format!("the image {} instead of {}", container.image, service.image.name));
    }
    let is_published = |port: &&u32| service.list("ports").any(|known| known["target"] == **port);
    let has_own_network = !service.definition.contains_key("network_mode");
    if let Some(port) = container.published_ports.iter().find(|port| has_own_network && !is_published(port)) {
        return Some(format!("its port {port} published, which these files don't publish"));
    }
    let mut variables = service.definition.get("environment")?.as_object()?.iter();
    let (name, _) = variables.find(|(name, value)| {
        value.as_str().is_some_and(|value| {
            !container.variables.contains(&checksum(format!("{name}={value}").as_bytes()))
        })
    })?;
    Some(format!("another value of {name} than these files"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_compose::{
        config::Config,
        translate::{Options, translate},
    };
    use serde_json::json;

    #[test]
    fn a_container_that_differs_from_its_service_is_not_adopted() {
        let project = |directory: &str| {
            let mounts = json!([
                { "type": "volume", "source": "db", "target": "/db/" },
                { "type": "bind", "source": directory, "target": "/files" },
            ]);
            let db = json!({ "image": "db", "volumes": mounts, "environment": { "PASSWORD": "sesame", "UNSET": null } });
            json!({ "services": { "db": db }, "volumes": { "db": { "name": "shop_db" } } })
        };
        let (resolved, unresolved) = (project("/no/shop/files"), project("./files"));
        let config = Config { directory: "/no/shop".into(), resolved, unresolved, ..Config::default() };
        let translation = translate(&config, &Options::default());
        let same = ExaminedContainer {
            service: "db".into(),
            running: true,
            volumes: [("/db".into(), "shop_db".into()), ("/of-image".into(), "a".repeat(64))].into(),
            binds: [("/files".into(), "/no/shop/files".into())].into(),
            image: "docker.io/library/db:latest".into(),
            variables: vec![checksum(b"PASSWORD=sesame")],
            ..Default::default()
        };
        assert_eq!(find(&translation, &same), None);
        let one = |target: &str, source: &str| [(target.to_owned(), source.to_owned())].into();
        for (container, expected) in [
            (
                ExaminedContainer { binds: one("/files", "/mnt/files"), ..same.clone() },
                "/mnt/files at /files",
            ),
            (ExaminedContainer { volumes: one("/more", "shop_more"), ..same.clone() }, "shop_more at /more"),
            (ExaminedContainer { volumes: one("/db", &"a".repeat(64)), ..same.clone() }, "at /db"),
            (ExaminedContainer { image: "db:15".into(), ..same.clone() }, "the image db:15"),
            (ExaminedContainer { variables: Vec::new(), ..same.clone() }, "another value of PASSWORD"),
            (ExaminedContainer { published_ports: vec![80], ..same.clone() }, "port 80"),
            (ExaminedContainer { service: "mail".into(), ..same.clone() }, "--profile"),
        ] {
            let refusal = find(&translation, &container).unwrap_or_default();
            assert!(refusal.contains(expected), "{expected}: {refusal}");
        }
    }
}
