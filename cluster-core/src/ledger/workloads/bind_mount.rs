//! Parses an entry of `docker.volumes`. The ledger stores these entries as texts, and its rules don't interpret them.

use std::fmt;

/// `/HOST:/CONTAINER[:OPTION,…]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BindMount<'a> {
    pub host: &'a str,
    pub container: &'a str,
    pub read_only: bool,
    pub relabel: Option<Relabel>,
}

/// The SELinux label that the engine gives the host's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relabel {
    /// `z`: for all containers.
    Shared,
    /// `Z`: for this container alone.
    Private,
}

impl<'a> BindMount<'a> {
    #[must_use]
    pub fn parse(volume: &'a str) -> Option<Self> {
        let mut parts = volume.splitn(3, ':');
        let host = parts.next().filter(|path| path.starts_with('/'))?;
        let container = parts.next().filter(|path| path.starts_with('/'))?;
        let (mut read_only, mut relabel) = (None, None);
        for option in parts.flat_map(|options| options.split(',')) {
            match option {
                "ro" | "rw" if read_only.is_none() => read_only = Some(option == "ro"),
                "z" if relabel.is_none() => relabel = Some(Relabel::Shared),
                "Z" if relabel.is_none() => relabel = Some(Relabel::Private),
                _ => return None,
            }
        }
        Some(Self { host, container, read_only: read_only.unwrap_or(false), relabel })
    }
}

/// Leaves out `rw`, which is the default.
impl fmt::Display for BindMount<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let options = match (self.read_only, self.relabel) {
            (false, None) => "",
            (false, Some(Relabel::Shared)) => ":z",
            (false, Some(Relabel::Private)) => ":Z",
            (true, None) => ":ro",
            (true, Some(Relabel::Shared)) => ":ro,z",
            (true, Some(Relabel::Private)) => ":ro,Z",
        };
        write!(f, "{}:{}{options}", self.host, self.container)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_come_in_any_order_and_do_not_contradict_each_other() {
        let stored = |options| BindMount::parse(&format!("/a:/b{options}")).map(|mount| mount.to_string());
        for (written, kept) in [("", ""), (":rw", ""), (":ro", ":ro"), (":rw,z", ":z"), (":Z,ro", ":ro,Z")] {
            assert_eq!(stored(written), Some(format!("/a:/b{kept}")));
        }
        for wrong in [":", ":z,Z", ":ro,rw", ":ro:Z", ":ro,", ":U"] {
            assert_eq!(stored(wrong), None, "{wrong}");
        }
    }
}
