//! Whether the host was renamed. Its node keeps the name of its first start.

use crate::{Finding, NodeProbe, ProbeContext};
use futures::{FutureExt as _, future::BoxFuture};
use std::{sync::Arc, time::Duration};

const NAME: &str = "host name";

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: Duration::from_secs(1),
    hangs: "The agent is overloaded. Look at its log.",
    run,
};

fn run(context: Arc<ProbeContext>) -> BoxFuture<'static, Vec<Finding>> {
    let found = difference(&context.identity.name).filter(|_| !context.names_node);
    let found = found.map(|(found, advice)| Finding::warning(NAME, found, advice));
    std::future::ready(found.into_iter().collect()).boxed()
}

/// The name that this host has now.
#[must_use]
pub fn current() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// A sentence and advice if this host has another name than its node.
#[must_use]
pub fn difference(node: &str) -> Option<(String, String)> {
    let host = current();
    (host != node).then(|| {
        (
            format!("This host is named {host}, but its node keeps the name {node}."),
            format!(
                "To keep it so, write name = \"{node}\" at the top of agent.toml, and restart the agent. To take the new \
                 name, run `holdfast join HOST --token TOKEN --name NAME` (guide/install.md, \
                 \"Renaming a host\")."
            ),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_name_is_reported() {
        assert_eq!(difference(&current()), None);
        let (found, advice) = difference("earlier-name").unwrap();
        assert!(found.contains(&current()) && advice.contains("name = \"earlier-name\""), "{found} {advice}");
    }
}
