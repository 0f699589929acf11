//! The standbys of a Compose project lack what it needs.

use super::{
    super::{super::HEALS, HOSTS, Step, claims, desk::Desk, project},
    EXAMINED_WITHIN, Need, await_all_standbys, spoil_standbys,
};
use crate::lab::{LabError, command::tool, engine::IMAGE, wait::wait_until};
use std::fs;

pub const ALL: &[(&str, Step)] = &[
    ("add a subnet and a device", add_needs),
    ("take the subnet on standbys", |desk| spoil_standbys(desk, set_subnet)),
    ("remove the device on standbys", |desk| spoil_standbys(desk, set_device)),
    ("remove the image on standbys", remove_images),
];

const SUBNET: &str = "172.31.7.0/24";
/// Its name on the disk of each host.
const DEVICE: &str = "device";

fn add_needs(desk: &mut Desk<'_>) -> Result<(), LabError> {
    (0..HOSTS).try_for_each(|host| set_device(desk, host, Need::Met))?;
    desk.copies = HOSTS;
    let ending = format!(
        "    devices: ['{}:/dev/needed']
networks:
  default:
    ipam: {{ config: [{{ subnet: {SUBNET} }}] }}
",
        desk.lab.disk().join(DEVICE).display()
    );
    project::update(desk, &ending)
}

fn set_subnet(desk: &mut Desk<'_>, host: usize, need: Need) -> Result<(), LabError> {
    let words: &[&str] = match need {
        Need::Met => &["network", "rm", "other"],
        Need::Unmet => &["network", "create", "--subnet", SUBNET, "other"],
    };
    desk.engines[host].docker(words).map(drop)
}

fn set_device(desk: &mut Desk<'_>, host: usize, need: Need) -> Result<(), LabError> {
    let path = desk.lab.disk_of(host).join(DEVICE);
    match need {
        // These are the numbers of /dev/null.
        Need::Met => tool(&["mknod", &path.to_string_lossy(), "c", "1", "3"], None).map(drop),
        Need::Unmet => fs::remove_file(path).map_err(LabError::io("remove the device")),
    }
}

/// Each standby gets the recorded image from the running host again, and one of them takes over with it.
fn remove_images(desk: &mut Desk<'_>) -> Result<(), LabError> {
    await_all_standbys(desk)?;
    let running = desk.service_host()?;
    for host in (0..HOSTS).filter(|host| *host != running) {
        desk.note(&format!("docker system prune --all  # on {}", desk.lab.hosts[host].name));
        let engine = &desk.engines[host];
        let remove = "docker ps --all --quiet --filter label=holdfast.kept.tag | xargs -r docker rm; \
                      docker images --quiet | sort -u | xargs -r docker rmi --force";
        wait_until("the images to be removed", EXAMINED_WITHIN, || {
            engine.run(&["sh", "-c", remove]).map_err(|error| error.to_string())
        })?;
        let copy = wait_until("a new copy of the image", HEALS, || {
            let copies = engine
                .docker(&["images", "--quiet", "holdfast-kept/*"])
                .map_err(|error| error.to_string())?;
            copies.lines().next().map(str::to_owned).ok_or_else(|| "the engine has none".to_owned())
        })?;
        // Later steps run the project with Compose.
        engine.docker(&["tag", &copy, IMAGE])?;
    }
    await_all_standbys(desk)?;
    claims::expect_failover(desk, running)
}
