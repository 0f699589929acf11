//! Whether this node is in the cluster that its settings ask for. The agent checks that all the time.

use crate::{Finding, NodeProbe, ProbeContext};
use futures::{FutureExt as _, future::BoxFuture};
use std::{sync::Arc, time::Duration};

const NAME: &str = "seeds";

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: Duration::from_secs(1),
    hangs: "The agent is overloaded. Look at its log.",
    run,
};

fn run(context: Arc<ProbeContext>) -> BoxFuture<'static, Vec<Finding>> {
    async move { context.live.borrow().mismatches.iter().map(|sentence| finding(sentence)).collect() }.boxed()
}

/// The advice follows the last colon of the sentence.
fn finding(sentence: &str) -> Finding {
    let (found, advice) = sentence.rsplit_once(": ").unwrap_or((sentence, "check join.seeds."));
    let (first, rest) = advice.split_at_checked(1).unwrap_or_default();
    Finding::failed(NAME, format!("{found}."), first.to_uppercase() + rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mismatch_fails_with_its_advice() {
        let found = finding("n2 is alone (TLS: no): run `holdfast join a:1` on n2.");
        assert_eq!(found, Finding::failed(NAME, "n2 is alone (TLS: no).", "Run `holdfast join a:1` on n2."));
    }
}
