//! The cluster's names in containers.

use crate::{
    Case,
    cases::{Result, check, script},
    client::Client,
    dockerd::{Dockerd, block_on},
};
use bollard::models::NetworkCreateRequest;
use holdfast_docker::{ClusterNames, Settings};
use std::{net::UdpSocket, thread};

pub const ALL: &[Case] = &[("names", names)];

/// The question for `db.shop.internal` has this length.
const QUESTION_BYTES: usize = 34;

/// The container's first action is a lookup.
fn names(engine: &Dockerd) -> Result {
    let agent = UdpSocket::bind("127.0.0.1:0")?;
    let server = agent.local_addr()?;
    thread::spawn(move || {
        let mut buffer = [0; 512];
        while let Ok((_, sender)) = agent.recv_from(&mut buffer) {
            buffer[2..12].copy_from_slice(&[0x85, 0, 0, 1, 0, 1, 0, 0, 0, 0]);
            let record = [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 1, 0, 4, 10, 9, 8, 7];
            let _lost = agent.send_to(&[&buffer[..QUESTION_BYTES], &record].concat(), sender);
        }
    });
    let docker = engine.api()?;
    block_on(docker.create_network(NetworkCreateRequest { name: "own".into(), ..Default::default() }))?;
    for network in [None, Some("own".to_owned())] {
        let settings = Settings {
            network,
            names: Some(ClusterNames { domain: "shop.internal".into(), server, is_podman: false }),
            ..script("names", "busybox nslookup -type=a db.shop.internal")
        };
        let (_, output) = Client::start_confined(engine, &settings)?.finish()?;
        check(output.contains("10.9.8.7"), &output)?;
    }
    Ok(block_on(docker.remove_network("own"))?)
}
