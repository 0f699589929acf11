//! Whether this node could send alerts if it led: the agent reads each channel's secrets as it would for a message.

use crate::{Finding, NodeProbe, ProbeContext};
use cluster_core::ledger::{AlertingConfig, SecretRef, Setting};
use futures::FutureExt as _;
use holdfast_notify::secret::SecretValue;
use std::{sync::Arc, time::Duration};

const NAME: &str = "channels";

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: Duration::from_secs(2),
    hangs: "The disk with the secrets of channels doesn't answer: look at the kernel's log.",
    run: |context| run(context).boxed(),
};

async fn run(context: Arc<ProbeContext>) -> Vec<Finding> {
    let may_lead = context.live.borrow().voters.contains_key(&context.identity.node);
    let secrets = context.read(|ledger| secrets(&ledger.alerting));
    if may_lead { unreadable(secrets).await } else { Vec::new() }
}

/// Each secret with the name of its channel.
fn secrets(alerting: &AlertingConfig) -> Vec<(String, SecretRef)> {
    let mut secrets = Vec::new();
    for (name, channel) in &alerting.channels {
        for setting in channel.settings.values() {
            if let Setting::Secret(secret) = setting {
                secrets.push((name.clone(), secret.clone()));
            }
        }
    }
    secrets
}

async fn unreadable(secrets: Vec<(String, SecretRef)>) -> Vec<Finding> {
    let mut found = Vec::new();
    for (channel, secret) in secrets {
        if let Err(error) = SecretValue::read(&secret).await {
            found.push(Finding::warning(
                NAME,
                format!("While this node leads, channel {channel} can't send: {error}."),
                format!("Provide the secret on every voter, and run `holdfast alert test {channel}`."),
            ));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_secret_that_is_missing_here_is_named_with_its_channel() {
        let secrets = vec![
            ("chat".to_owned(), SecretRef::File("/no/such/url".into())),
            ("mail".to_owned(), SecretRef::Inline("word".into())),
        ];
        let [found] = unreadable(secrets).await.try_into().unwrap();
        assert!(found.found.contains("channel chat") && found.found.contains("/no/such/url"), "{found:?}");
    }
}
