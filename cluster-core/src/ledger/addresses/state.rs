//! Addresses that follow a workload: what its file asks for, and what the hosts report about them.

use crate::{
    ids::NodeId,
    ledger::{Arrival, CloudSpec, Hook, is_default},
    text::{
        Text,
        catalogue::{addresses, alerts},
    },
};
use core::{fmt, net::IpAddr};
use serde::{Deserialize, Serialize};

/// The APIs of some clouds take a minute to move an address.
pub const DEFAULT_MOVE_TIMEOUT_MS: u64 = 120_000;

/// An address of a workload. From feature level 3 on, as everything in this file that names no other level.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressSpec {
    pub ip: IpAddr,
    /// `None`: the interface whose subnet contains the address.
    #[serde(default, skip_serializing_if = "is_default")]
    pub interface: Option<String>,
    /// Runs on the new owner, and tells a cloud or a router about it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub command: Option<Hook>,
    /// A TCP port that only the owner answers.
    #[serde(default, skip_serializing_if = "is_default")]
    pub port: Option<u16>,
    /// Whether hosts ask the network which device has the address. `None`: unless the address is routed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub probe: Option<bool>,
    /// The new owner moves the address through this cloud's API. From feature level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cloud: Option<CloudSpec>,
}

impl AddressSpec {
    #[must_use]
    pub const fn new(ip: IpAddr) -> Self {
        Self { ip, interface: None, command: None, port: None, probe: None, cloud: None }
    }

    /// Whether a cloud or a router brings the packets to the owner. The address needs no subnet of the host then.
    #[must_use]
    pub const fn is_routed(&self) -> bool {
        self.is_called() || self.port.is_some()
    }

    /// Whether a new owner makes a call to move the address: it runs the command, or asks the cloud.
    #[must_use]
    pub const fn is_called(&self) -> bool {
        self.command.is_some() || self.cloud.is_some()
    }

    /// The time limit of the call, or what a balancer or a router gets to notice a move.
    #[must_use]
    pub fn moves_within_ms(&self) -> u64 {
        let of_command = self.command.as_ref().map(|hook| hook.timeout_ms);
        let of_cloud = self.cloud.as_ref().map(|cloud| cloud.timeout_ms);
        of_command.or(of_cloud).unwrap_or(DEFAULT_MOVE_TIMEOUT_MS)
    }

    /// Whether an old owner keeps the address until clients arrive at the new one. With probes, ARP settles that.
    #[must_use]
    pub fn is_handed_over(&self) -> bool {
        self.is_routed() && !self.is_probed()
    }

    #[must_use]
    pub fn is_probed(&self) -> bool {
        self.probe.unwrap_or(!self.is_routed())
    }

    /// Whether a host can have this address, and be reached at it.
    #[must_use]
    pub const fn is_unicast(ip: IpAddr) -> bool {
        let is_special = match ip {
            IpAddr::V4(ip) => ip.is_link_local() || ip.octets()[0] == 0 || ip.octets()[0] >= 240,
            IpAddr::V6(ip) => ip.is_unicast_link_local() || ip.to_ipv4_mapped().is_some(),
        };
        !(is_special || ip.is_unspecified() || ip.is_loopback() || ip.is_multicast())
    }

    /// Whether Linux allows this name for an interface.
    #[must_use]
    pub fn is_interface_name(name: &str) -> bool {
        let is_allowed = |byte: u8| byte.is_ascii_graphic() && !matches!(byte, b'/' | b':');
        (1..=15).contains(&name.len()) && name.bytes().all(is_allowed)
    }
}

/// The hardware address of an Ethernet interface.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Hardware(pub [u8; 6]);

impl fmt::Display for Hardware {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [first, rest @ ..] = self.0;
        write!(out, "{first:02x}")?;
        rest.iter().try_for_each(|byte| write!(out, ":{byte:02x}"))
    }
}

/// What the host of an instance reports about an address of the workload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressStatus {
    pub ip: IpAddr,
    pub is_held: bool,
    /// Of the interface that has the address.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hardware: Option<Hardware>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub problem: Option<AddressProblem>,
    /// Set while the host holds an address that it owns or has owned. From feature level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub arrival: Option<Arrival>,
}

/// The host that has last reported to hold an address. It is kept after the instance is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastHolder {
    pub ip: IpAddr,
    pub node: NodeId,
    pub hardware: Option<Hardware>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AddressProblem {
    /// No subnet of the host contains the address.
    NoSubnet,
    /// The host has no interface of this name.
    NoInterface(String),
    /// The interface of this name has no link.
    NoLink(String),
    /// The kernel's reason.
    Refused(String),
    /// Another device answers for the address.
    OtherDevice(Hardware),
    /// Another program has set the address on this host.
    OtherProgram,
    /// Another program has deleted the address lately, and it was set again.
    Deleted,
    /// How the command has failed.
    CommandFailed(String),
    /// Why the owner's port can't be opened.
    PortFailed(String),
    /// The test packets of other hosts don't arrive. From feature level 5 on, as what follows.
    Unreachable,
    /// The call has run for this many milliseconds, and still runs.
    CallSlow(u64),
    /// How the call of the cloud's API has failed.
    CloudFailed(String),
}

impl AddressProblem {
    /// Whether this host can't have the address, while another one may.
    #[must_use]
    pub const fn rules_out_host(&self) -> bool {
        matches!(self, Self::NoSubnet | Self::NoInterface(_) | Self::NoLink(_) | Self::Refused(_))
    }

    /// The text that the host has supplied.
    pub(super) const fn detail_mut(&mut self) -> Option<&mut String> {
        match self {
            Self::NoInterface(text)
            | Self::NoLink(text)
            | Self::Refused(text)
            | Self::CommandFailed(text)
            | Self::CloudFailed(text)
            | Self::PortFailed(text) => Some(text),
            Self::NoSubnet
            | Self::OtherDevice(_)
            | Self::OtherProgram
            | Self::Deleted
            | Self::Unreachable
            | Self::CallSlow(_) => None,
        }
    }

    /// One sentence, without its full stop.
    #[must_use]
    pub fn describe(&self, ip: IpAddr, workload: &str, node: &str) -> Text {
        let ip = ip.to_string();
        match self {
            Self::NoSubnet => alerts::ADDRESS_NO_SUBNET.with(&[&ip, &workload, &node]),
            Self::NoInterface(name) => alerts::ADDRESS_NO_INTERFACE.with(&[&ip, &workload, &node, name]),
            Self::NoLink(name) => alerts::ADDRESS_NO_LINK.with(&[&ip, &workload, &node, name]),
            Self::Refused(why) => alerts::ADDRESS_REFUSED.with(&[&ip, &workload, &node, why]),
            Self::OtherDevice(hardware) => {
                alerts::ADDRESS_OTHER_DEVICE.with(&[&ip, &workload, &hardware.to_string()])
            }
            Self::OtherProgram => alerts::ADDRESS_OTHER_PROGRAM.with(&[&ip, &workload, &node]),
            Self::Deleted => alerts::ADDRESS_RESTORED.with(&[&ip, &workload, &node]),
            Self::CommandFailed(how) => alerts::ADDRESS_COMMAND_FAILED.with(&[&ip, &workload, &node, how]),
            Self::PortFailed(why) => alerts::ADDRESS_PORT_FAILED.with(&[&ip, &workload, &node, why]),
            Self::Unreachable => addresses::UNREACHABLE.with(&[&ip, &workload, &node]),
            Self::CallSlow(ms) => addresses::CALL_SLOW.with(&[&ip, &workload, &node, &Text::duration(*ms)]),
            Self::CloudFailed(how) => addresses::CLOUD_FAILED.with(&[&ip, &workload, &node, how]),
        }
    }
}
