//! Finds the files and variables with secrets of channels that the leader can't read, before an alert needs them.

use crate::context::LoopContext;
use cluster_core::{
    ledger::{AlertingConfig, SecretRef},
    text::{Text, catalogue::status},
    time::Instant,
};
use futures::FutureExt as _;
use holdfast_notify::secret::SecretValue;
use std::time::Duration;
use tokio::task::JoinHandle;

const CHECK_EVERY: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct ChannelSecrets {
    checked_at: Option<Instant>,
    /// At most one check runs, even if a disk hangs.
    check: Option<JoinHandle<Vec<Text>>>,
    notes: Vec<Text>,
}

impl ChannelSecrets {
    pub fn notes(&self) -> &[Text] {
        &self.notes
    }

    pub fn tick(&mut self, now: Instant, context: &LoopContext) {
        if let Some(Ok(notes)) =
            self.check.take_if(|check| check.is_finished()).and_then(|check| check.now_or_never())
        {
            self.notes = notes;
        }
        if self.check.is_none() && self.checked_at.is_none_or(|at| now.since(at) >= CHECK_EVERY) {
            self.checked_at = Some(now);
            let secrets = context.replica.read(|ledger| local_secrets(&ledger.alerting));
            self.check = Some(tokio::spawn(unreadable(context.identity.name.clone(), secrets)));
        }
    }
}

fn local_secrets(alerting: &AlertingConfig) -> Vec<(String, SecretRef)> {
    let local =
        alerting.secrets().filter(|(_, secret)| matches!(secret, SecretRef::File(_) | SecretRef::Env(_)));
    local.map(|(user, secret)| (user, secret.clone())).collect()
}

async fn unreadable(node: String, secrets: Vec<(String, SecretRef)>) -> Vec<Text> {
    let mut notes = Vec::new();
    for (user, secret) in secrets {
        if let Err(error) = SecretValue::read(&secret).await {
            notes.push(status::SECRET_UNREADABLE.with(&[&node, &user, &error.reason]));
        }
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::{Channel, Setting};

    #[tokio::test]
    async fn only_the_channel_with_a_missing_file_is_named() {
        let mut alerting = AlertingConfig::default();
        for (name, path) in [("chat", "/no/such/url"), ("pager", "/proc/version")] {
            let mut channel = Channel::new("webhook", 5_000);
            channel.settings.insert("url".into(), Setting::Secret(SecretRef::File(path.into())));
            alerting.channels.insert(name.into(), channel);
        }
        let [note] = unreadable("n1".into(), local_secrets(&alerting)).await.try_into().unwrap();
        assert!(note.contains("channel.chat") && note.contains("/no/such/url"), "{note}");
    }
}
