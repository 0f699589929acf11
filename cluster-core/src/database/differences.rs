//! Finds the hosts of one database that have different software or login rules.

use super::Database;
use crate::{
    ids::NodeId,
    ledger::{Feature, ServerSoftware},
    text::{Text, catalogue::databases},
};

impl Database<'_> {
    /// The names of the standbys that would admit other clients than the primary does.
    #[must_use]
    pub fn standbys_with_other_logins(&self) -> Vec<String> {
        let logins = |node| self.server(node)?.report()?.software.as_ref()?.logins;
        let Some((primary, leading)) = self.leading() else { return Vec::new() };
        let differs = |node: &&NodeId| {
            logins(**node).zip(logins(primary.node)).is_some_and(|(own, theirs)| own != theirs)
        };
        leading.standbys.keys().filter(differs).map(|node| self.ledger.node_name(*node)).collect()
    }

    /// Warnings about different software. They don't lower the health, because each minor upgrade causes them for a while.
    #[must_use]
    pub fn differences(&self) -> Vec<Text> {
        let known = self.servers().filter_map(|server| {
            Some((self.ledger.node_name(server.node), server.report()?.software.as_deref()?))
        });
        let known: Vec<(String, &ServerSoftware)> = known.collect();
        let differing = |value: fn(&ServerSoftware) -> &String| {
            let values: Vec<(&String, &String)> = known
                .iter()
                .map(|(node, software)| (node, value(software)))
                .filter(|(_, value)| !value.is_empty())
                .collect();
            let listed: Vec<String> = values.iter().map(|(node, value)| format!("{node}: {value}")).collect();
            values.iter().any(|(_, value)| *value != values[0].1).then(|| listed.join(", "))
        };
        let name = self.name();
        let releases = differing(|software| &software.release)
            .map(|all| databases::RELEASES_DIFFER.with(&[&name, &all]));
        let collations = differing(|software| &software.collation)
            .map(|all| databases::COLLATIONS_DIFFER.with(&[&name, &all]));
        let lacking = known.iter().filter(|(_, software)| !software.missing_extensions.is_empty());
        let extensions = lacking.map(|(node, software)| {
            databases::EXTENSIONS_MISSING.with(&[&name, node, &software.missing_extensions])
        });
        // Servers that release 0.4 has started report no checksum of their login rules.
        let silent =
            known.iter().filter(|(_, software)| software.logins.is_none() && !software.release.is_empty());
        let silent: Vec<&String> = silent.map(|(node, _)| node).collect();
        let logins = (self.ledger.has(Feature::SafeDefaults) && known.len() > 1 && !silent.is_empty())
            .then(|| databases::LOGINS_UNKNOWN.with(&[&name, &Text::names(&silent)]));
        releases.into_iter().chain(collations).chain(extensions).chain(logins).collect()
    }
}
