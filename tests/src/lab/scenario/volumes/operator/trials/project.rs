//! The standbys of a Compose project lack what it needs.

use super::{
    super::{HOSTS, Step, desk::Desk, project},
    Need, spoil_standbys,
};
use crate::lab::{LabError, command::tool};
use std::fs;

pub const ALL: &[(&str, Step)] = &[
    ("add a subnet and a device", add_needs),
    ("take the subnet on standbys", |desk| spoil_standbys(desk, set_subnet)),
    ("remove the device on standbys", |desk| spoil_standbys(desk, set_device)),
    ("remove the image on standbys", |desk| spoil_standbys(desk, set_image)),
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

fn set_image(desk: &mut Desk<'_>, host: usize, need: Need) -> Result<(), LabError> {
    let engine = &desk.engines[host];
    match need {
        Need::Met => engine.import_image(),
        Need::Unmet => {
            engine.run(&["sh", "-c", "docker rmi --force $(docker images --quiet | sort -u)"]).map(drop)
        }
    }
}
