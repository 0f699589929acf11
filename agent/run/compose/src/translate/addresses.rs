//! Keeps the engine from giving the fixed address of one service to another that starts earlier.
//!
//! Under Compose, such a project works as long as its containers happen to start in the right order.

use super::{fields, text};
use crate::project::Definition;
use serde_json::Value;
use std::net::Ipv4Addr;

/// Gives each IPv4 subnet of the network an `ip_range` without fixed addresses, if its first addresses have one.
pub(super) fn separate_dynamic(key: &str, network: &mut Definition, services: &Value) {
    let members =
        || fields(services).filter_map(|(_, service)| Some((service, service["networks"].get(key)?)));
    let address = |value: &Value| text(value).parse().ok().map(Ipv4Addr::to_bits);
    let fixed: Vec<u32> = members().filter_map(|(_, how)| address(&how["ipv4_address"])).collect();
    let replicas = |service: &Value| service["deploy"]["replicas"].as_u64().or(service["scale"].as_u64());
    let dynamic = members().filter(|(_, how)| how["ipv4_address"].is_null());
    let dynamic = dynamic.map(|(service, _)| replicas(service).unwrap_or(1)).fold(0, u64::saturating_add);
    let pools = network.get_mut("ipam").and_then(|ipam| ipam.get_mut("config")?.as_array_mut());
    for pool in pools.into_iter().flatten().filter(|pool| pool["ip_range"].is_null() && dynamic > 0) {
        let Some((first, bits)) = subnet(text(&pool["subnet"])) else { continue };
        // The network's own address and the gateway come first.
        let needed = dynamic.saturating_add(2);
        if !fixed.iter().any(|one| one.checked_sub(first).is_some_and(|at| u64::from(at) < needed)) {
            continue;
        }
        let Some((start, bits)) = free_block(first, bits, needed, &fixed) else { continue };
        pool["ip_range"] = format!("{}/{bits}", Ipv4Addr::from_bits(start)).into();
        // The engine would take it from the range.
        if pool["gateway"].is_null() {
            pool["gateway"] = Ipv4Addr::from_bits(first + 1).to_string().into();
        }
    }
}

fn subnet(text: &str) -> Option<(u32, u32)> {
    let (address, bits) = text.split_once('/')?;
    let bits = bits.parse().ok().filter(|bits| (1..=30).contains(bits))?;
    Some((address.parse::<Ipv4Addr>().ok()?.to_bits() & (u32::MAX << (32 - bits)), bits))
}

/// The largest part of the subnet that has room and none of the fixed addresses.
fn free_block(first: u32, subnet_bits: u32, needed: u64, fixed: &[u32]) -> Option<(u32, u32)> {
    (subnet_bits + 1..=30).filter(|bits| 1 << (32 - bits) >= needed).find_map(|bits| {
        let mut starts =
            (0..1 << (bits - subnet_bits)).rev().map(|number: u32| first + (number << (32 - bits)));
        starts
            .find(|start| fixed.iter().all(|one| (one ^ start) >> (32 - bits) != 0))
            .map(|start| (start, bits))
    })
}
