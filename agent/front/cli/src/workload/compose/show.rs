//! The parts of `holdfast workload show` about a Compose project.

use crate::{
    table::{Cell, Table},
    text::{RenderContext, Tone, or_dash, word},
};
use holdfast_proto::v1::{PinnedImage, ProjectServiceState, Workload, WorkloadSpec};

/// As the engine abbreviates ids.
const SHOWN_DIGITS: usize = 12;

pub fn describe(spec: &WorkloadSpec, lines: &mut Vec<(&str, String)>) {
    let Some(project) = &spec.compose else { return };
    let source = project.source.clone().unwrap_or_default();
    let lists = [
        ("Compose file", &source.files),
        ("Profiles", &source.profiles),
        ("Stays on hosts", &project.host_paths),
        ("External networks", &project.external_networks),
    ];
    lines.extend(
        lists
            .into_iter()
            .filter(|(_, list)| !list.is_empty())
            .map(|(label, list)| (label, or_dash(&list.join(", ")))),
    );
}

/// The table of the services, after an empty line. It also lists them while the project doesn't run.
pub fn services(workload: &Workload, view: RenderContext) -> Option<String> {
    let images = &workload.spec.as_ref()?.compose.as_ref()?.images;
    let running: Vec<_> = workload.instances.iter().flat_map(|instance| &instance.services).collect();
    let mut table = Table::new(&["SERVICE", "STATE", "IMAGE", "VERSION", "RESTARTS", "LAST FAILURE"]);
    for service in &running {
        use ProjectServiceState::{Completed, Healthy, Running};
        let is_up = matches!(service.state(), Running | Healthy | Completed);
        let tone = if is_up && service.problem.is_none() { Tone::Good } else { Tone::Warn };
        let number = if service.number > 1 { format!(" {}", service.number) } else { String::new() };
        let recorded = images.get(&service.name).filter(|image| image.name == service.image);
        table.row([
            (or_dash(&service.name) + &number).into(),
            Cell::toned(word(service.state().as_str_name(), "PROJECT_SERVICE_STATE"), tone),
            or_dash(&service.image).into(),
            or_dash(recorded.map(version).unwrap_or_default()).into(),
            service.restarts.to_string().into(),
            or_dash(service.last_failure()).into(),
        ]);
    }
    for (name, image) in images.iter().filter(|_| running.is_empty()) {
        table.row([name, "", &image.name, version(image), "", ""].map(|text| or_dash(text).into()));
    }
    Some(format!("\n{}", table.render(0, view.color)))
}

/// The beginning of the digest, or else of the id.
fn version(image: &PinnedImage) -> &str {
    let digits =
        image.digest.as_ref().or(image.id.as_ref()).map_or("", |sum| sum.trim_start_matches("sha256:"));
    digits.get(..SHOWN_DIGITS).unwrap_or(digits)
}
