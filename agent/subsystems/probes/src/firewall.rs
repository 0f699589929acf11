//! The command that opens a port in this host's firewall.

use std::{fs, path::Path};

#[derive(Clone, Copy)]
enum Firewall {
    Firewalld,
    Ufw,
}

impl Firewall {
    fn of_host() -> Option<Self> {
        // systemd keeps this link while the unit runs.
        if Path::new("/run/systemd/units/invocation:firewalld.service").is_symlink() {
            return Some(Self::Firewalld);
        }
        let settings = fs::read_to_string("/etc/ufw/ufw.conf").ok()?;
        settings.lines().any(|line| line.trim() == "ENABLED=yes").then_some(Self::Ufw)
    }

    fn advice(self, port: u16, protocols: &[&str]) -> String {
        let each =
            |prefix: &str| Vec::from_iter(protocols.iter().map(|name| format!("{prefix}{port}/{name}")));
        match self {
            Self::Firewalld => format!(
                "This host runs firewalld: `firewall-cmd {}` opens the port. Repeat it with `--permanent`.",
                each("--add-port=").join(" ")
            ),
            Self::Ufw => format!("This host runs ufw: `{}` opens the port.", each("ufw allow ").join(" && ")),
        }
    }
}

/// Appends the command to `advice`, if the host has a known firewall.
pub fn with_command(advice: &str, port: Option<u16>, protocols: &[&str]) -> String {
    match Firewall::of_host().zip(port) {
        Some((firewall, port)) => format!("{advice} {}", firewall.advice(port, protocols)),
        None => advice.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_opens_the_port_for_each_protocol() {
        let of = |firewall: Firewall| firewall.advice(7400, &["tcp", "udp"]);
        assert!(of(Firewall::Firewalld).contains("`firewall-cmd --add-port=7400/tcp --add-port=7400/udp`"));
        assert!(of(Firewall::Ufw).contains("`ufw allow 7400/tcp && ufw allow 7400/udp`"));
    }
}
