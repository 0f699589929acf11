//! Runs the command that tells a cloud or a router about the new owner of an address.
//!
//! The last call wins there. So only a host that is certain to be the owner calls. It calls once more when a call of the
//! owner before it can't be under way any longer.

use cluster_core::{ledger::Hook, limits::clip, text::ToText};
use holdfast_guard::address::protocol::{Held, Order};
use holdfast_process::Kill;
use std::{collections::BTreeMap, net::IpAddr, process::Command, time::Duration};
use tokio::{
    task::{AbortHandle, JoinSet},
    time::{Instant, timeout},
};

/// The pause after a failure doubles from the first to the second.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(30);
const ERROR_BYTES: usize = 200;

/// The calls for one address, since this host has it.
struct Calls {
    hook: Hook,
    running: Option<AbortHandle>,
    /// `None`: no further call is needed.
    due: Option<Instant>,
    /// When the call is repeated that has succeeded first.
    repeat_at: Option<Instant>,
    pause: Duration,
    error: Option<String>,
}

impl Drop for Calls {
    fn drop(&mut self) {
        self.running.iter().for_each(AbortHandle::abort);
    }
}

pub struct Commands {
    node: String,
    calls: BTreeMap<IpAddr, Calls>,
    tasks: JoinSet<(IpAddr, Result<(), String>)>,
}

impl Commands {
    pub fn new(node: String) -> Self {
        Self { node, calls: BTreeMap::new(), tasks: JoinSet::new() }
    }

    /// Starts the calls that are due, and kills those for addresses that this host has lost.
    pub fn update(&mut self, orders: &[Order], held: &[Held]) {
        let (now, mut before) = (Instant::now(), core::mem::take(&mut self.calls));
        for order in orders.iter().filter(|order| order.role.owns()) {
            let ip = order.address.ip;
            let held = held.iter().find(|held| held.status.ip == ip && held.status.is_held);
            let Some((hook, held)) = order.address.command.as_ref().zip(held) else { continue };
            let mut calls = before.remove(&ip).filter(|calls| calls.hook == *hook).unwrap_or_else(|| Calls {
                hook: hook.clone(),
                running: None,
                due: Some(now),
                repeat_at: Some(now + Duration::from_millis(hook.timeout_ms)),
                pause: RETRY_MIN,
                error: None,
            });
            if order.role.is_rightful() && calls.due.take_if(|due| now >= *due).is_some() {
                let (command, limit) =
                    (self.command(hook, order, held), Duration::from_millis(hook.timeout_ms));
                calls.running = Some(self.tasks.spawn(async move { (ip, call(command, limit).await) }));
            }
            self.calls.insert(ip, calls);
        }
    }

    fn command(&self, hook: &Hook, order: &Order, held: &Held) -> Command {
        let mut command = Command::new(hook.command.first().map_or("", String::as_str));
        command.args(hook.command.iter().skip(1)).current_dir("/").envs([
            ("HOLDFAST_ADDRESS", order.address.ip.to_string()),
            ("HOLDFAST_INTERFACE", held.interface.clone().unwrap_or_default()),
            ("HOLDFAST_WORKLOAD", order.workload.clone()),
            ("HOLDFAST_GENERATION", order.generation.to_string()),
            ("HOLDFAST_NODE", self.node.clone()),
        ]);
        command
    }

    /// Waits until a call has ended. May be cancelled.
    pub async fn next_end(&mut self) {
        let Some(ended) = self.tasks.join_next_with_id().await else { return std::future::pending().await };
        let Ok((id, (ip, result))) = ended else { return };
        let Some(calls) = self.calls.get_mut(&ip) else { return };
        if calls.running.take_if(|running| running.id() == id).is_none() {
            return;
        }
        calls.error = result.err();
        if calls.error.is_some() {
            calls.due = Some(Instant::now() + calls.pause);
            calls.pause = (calls.pause * 2).min(RETRY_MAX);
        } else {
            calls.due = calls.repeat_at.take();
        }
    }

    /// How the last call has failed.
    pub fn error(&self, ip: IpAddr) -> Option<String> {
        self.calls.get(&ip)?.error.clone()
    }
}

async fn call(command: Command, limit: Duration) -> Result<(), String> {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let words: Vec<String> = words.map(|word| word.to_string_lossy().into_owned()).collect();
    let output = match timeout(limit, holdfast_process::output(command, Kill::Group)).await {
        Ok(Ok(output)) if output.status.success() => return Ok(()),
        Ok(Ok(output)) => output,
        Ok(Err(error)) => {
            let path = std::env::var("PATH").unwrap_or_default();
            let why = holdfast_command_check::explain(&words, std::path::Path::new("/"), &path, &error);
            return Err(clip(&why.unwrap_or_else(|| error.to_text()), ERROR_BYTES));
        }
        Err(_) => return Err(format!("it didn't end within {limit:?}")),
    };
    let said =
        String::from_utf8_lossy(if output.stderr.is_empty() { &output.stdout } else { &output.stderr });
    let error = match said.lines().map(str::trim).rfind(|line| !line.is_empty()) {
        Some(line) => format!("{}: {}", output.status, holdfast_logs::secrets::mask(line)),
        None => output.status.to_string(),
    };
    Err(clip(&error.replace(char::is_control, " "), ERROR_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::{
        address::{Role, Standing},
        ids::{Generation, LeaseEpoch},
        ledger::{AddressSpec, AddressStatus},
    };

    #[tokio::test]
    async fn only_a_confirmed_owner_calls_until_it_succeeds_and_once_more() {
        let dir = tempfile::tempdir().unwrap();
        let (log, ip) = (dir.path().join("calls"), IpAddr::from([192, 0, 2, 9]));
        let script = r#"echo $HOLDFAST_ADDRESS $HOLDFAST_GENERATION >>"$0"; [ $(wc -l <"$0") != 1 ] || { echo busy >&2; exit 3; }"#;
        let command = ["/bin/sh", "-c", script, log.to_str().unwrap()].map(String::from).into();
        let mut orders = [Order {
            workload: "web".to_owned(),
            address: AddressSpec {
                command: Some(Hook { command, timeout_ms: 60_000 }),
                ..AddressSpec::new(ip)
            },
            role: Role {
                standing: Standing::Owner,
                is_confirmed: false,
                is_probed: false,
                predecessors: [].into(),
            },
            generation: Generation(7),
            epoch: LeaseEpoch::NONE,
            guard: None,
        }];
        let status = AddressStatus { ip, is_held: true, hardware: None, problem: None };
        let held = [Held { workload: "web".to_owned(), interface: None, status }];
        let mut commands = Commands::new("n1".to_owned());
        commands.update(&orders, &held);
        assert!(commands.tasks.is_empty());

        orders[0].role.is_confirmed = true;
        for error in [Some("exit status: 3: busy"), None, None] {
            commands
                .calls
                .get_mut(&ip)
                .unwrap()
                .due
                .as_mut()
                .map(|due| *due = Instant::now())
                .expect("a call is due");
            commands.update(&orders, &held);
            commands.next_end().await;
            assert_eq!(commands.error(ip).as_deref(), error);
        }
        assert_eq!(commands.calls[&ip].due, None);
        assert_eq!(std::fs::read_to_string(log).unwrap(), "192.0.2.9 7\n".repeat(3));
    }
}
