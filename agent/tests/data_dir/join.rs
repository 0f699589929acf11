//! Hosts that were set up in a wrong order: what `status` says, and that `holdfast join` leads out of it.

use super::{Host, runs};
use std::{
    fs,
    process::{Command, Stdio},
};

/// What the package's service sets.
const AS_SERVICE: [(&str, &str); 1] = [("HOLDFAST_WAIT_FOR_SETTINGS", "true")];

/// The exit code, standard output, and standard error after it.
fn holdfast(arguments: &[&str]) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    let output = command.args(arguments).stdin(Stdio::null()).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

impl Host {
    fn file(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }

    /// Runs a command at this host's agent, with its certificate if it has one.
    fn command(&self, arguments: &[&str]) -> (i32, String) {
        let (address, [ca, node]) =
            (self.address(), ["ca", "node"].map(|name| self.file(&format!("data/certificate/{name}.pem"))));
        let tls = ["--ca", &ca, "--cert", &node, "--key", &node];
        let tls = if self.path("data/certificate/node.pem").exists() { &tls[..] } else { &[] };
        holdfast(&[&["--addr", &address], tls, arguments].concat())
    }

    fn until_status_says(&mut self, code: i32, text: &str) {
        self.until(
            text,
            |host| matches!(host.command(&["status"]), (now, said) if now == code && said.contains(text)),
        );
    }

    fn join(&self, seed: &Self, more: &[&str]) -> (i32, String) {
        holdfast(&[&["join", &seed.address(), "--config", &self.file("agent.toml")], more].concat())
    }

    /// The first host of cluster shop, whose service ran before `ca init`, and a token for one node.
    fn with_authority() -> (Self, String) {
        let mut first = Self::new();
        first.configure("name = 'n1'");
        first.run(&AS_SERVICE);
        first.until_status_says(3, "belongs to no cluster yet");
        assert!(!first.path("data/node.json").exists());
        assert_eq!(
            holdfast(&["ca", "init", "--cluster", "shop", "--config", &first.file("agent.toml")]).0,
            0
        );
        first.until_status_says(0, "cluster shop");
        let token = first.command(&["token", "create", "--role", "node", "--uses", "1"]).1;
        let token = token.lines().next().unwrap().to_owned();
        (first, token)
    }
}

#[test]
fn a_cluster_of_its_own_is_reported_and_given_up_only_with_consent() {
    let (first, mut second) = (Host::first(""), Host::new());
    second.start("name = 'n2'");
    second.until_healthy();
    let singleton = second.apply_singleton();
    second.kill_agent();
    second.start(&format!("name = 'n2' # ours\njoin.seeds = [{:?}]", first.address()));
    second.until_status_says(1, &format!("run `holdfast join {}` on n2", first.address()));
    assert!(second.command(&["doctor"]).1.contains("isn't in the cluster that its join.seeds name"));

    let (code, said) = second.join(&first, &[]);
    assert!(code == 64 && said.contains("workloads one. They stop") && said.contains("--yes"), "{said}");
    assert!(second.command(&["workload", "list"]).1.contains("one"));

    let (code, said) = second.join(&first, &["--yes"]);
    assert!(code == 0 && said.starts_with("n2 is a member of cluster default.\nIts former"), "{said}");
    assert!(!runs(singleton));
    assert!(first.ask(&["node", "list"]).contains("n2") && second.read("agent.toml").contains("# ours"));
    let former = fs::read_dir(second.path("data/former")).unwrap().next().unwrap().unwrap().path();
    assert!(former.join("raft/log.redb").exists() && former.join("agent.toml").exists());
    let (code, said) = second.join(&first, &[]);
    assert!(code == 0 && said.contains("already"), "{said}");
}

#[test]
fn a_singleton_that_is_killed_at_the_end_of_its_lease_does_not_hold_up_the_join() {
    let (first, mut second) = (Host::first(""), Host::new());
    second.start("name = 'n2'");
    second.until_healthy();
    let singleton = second.apply_singleton_after("trap '' TERM; ");
    let (code, said) = second.join(&first, &["--yes"]);
    assert!(code == 0 && said.starts_with("n2 is a member of cluster default."), "{said}");
    assert!(!runs(singleton));
}

#[test]
fn an_alerting_configuration_is_given_up_only_with_consent() {
    let (first, mut second) = (Host::first(""), Host::new());
    second.start("name = 'n2'");
    second.until_healthy();
    let alerts = "[channel.c]\ntype = 'exec'\ncommand = ['/bin/true']\n[[route]]\nchannels = ['c']\n";
    fs::write(second.path("alerts.toml"), alerts).unwrap();
    assert_eq!(second.command(&["alert", "apply", &second.file("alerts.toml")]).0, 0);
    let (code, said) = second.join(&first, &[]);
    assert!(code == 64 && said.contains("with an alerting configuration"), "{said}");
}

#[test]
fn a_host_that_listens_for_others_is_asked_for_a_token() {
    let (host, seed) = (Host::new(), Host::new());
    let settings = format!("data_dir = {:?}\nlisten.grpc = '0.0.0.0:{}'", host.file("data"), host.port);
    fs::write(host.path("agent.toml"), settings).unwrap();
    let (code, said) = host.join(&seed, &[]);
    assert!(code == 1 && said.contains("--token TOKEN") && !said.contains("ca init"), "{said}");
}

#[test]
fn a_host_that_waits_for_a_wrong_seed_says_so_and_joins_another_one() {
    let ((first, token), mut second, nobody) = (Host::with_authority(), Host::new(), Host::new());
    second.start(&format!("name = 'n1'\njoin = {{ seeds = [{:?}], token = {token:?} }}", nobody.address()));
    second.until_status_says(
        3,
        &format!("the agent runs, but it waits for an agent of cluster shop: {}", nobody.address()),
    );
    let before = second.read("agent.toml");
    for (more, cause) in [(&[][..], "add --token"), (&["--token", &token], "add --name")] {
        let (code, said) = second.join(&first, more);
        assert!(code == 1 && said.contains(cause) && second.read("agent.toml") == before, "{said}");
    }
    let (code, said) = second.join(&first, &["--token", &token, "--name", "n2"]);
    assert!(code == 0 && said.starts_with("n2 is a member of cluster shop."), "{said}");
    assert!(!second.read("agent.toml").contains("hf1_"));
}

#[test]
fn a_host_whose_agent_refuses_the_token_of_another_cluster_joins_by_the_named_command() {
    let ((mut first, token), mut second) = (Host::with_authority(), Host::new());
    second.start("name = 'n2'");
    second.until_healthy();
    second.kill_agent();
    second.start(&format!("name = 'n2'\njoin = {{ seeds = [{:?}], token = {token:?} }}", first.address()));
    second.until("the refusal", |host| host.exit_code().is_some());
    assert!(second.read("log").contains("run `holdfast join HOST --token TOKEN`"));
    let (code, said) = second.join(&first, &["--token", &token]);
    assert!(code == 0 && said.contains("when its agent starts: run `holdfast agent --config"), "{said}");
    second.run(&[]);
    first.until("the new node", |host| host.command(&["node", "list"]).1.contains("n2"));
}

#[test]
fn a_seed_that_announces_an_unreachable_address_is_named() {
    let (mut first, mut second, nobody) = (Host::new(), Host::new(), Host::new());
    first.configure("name = 'n1'");
    first.run(&[("HOLDFAST_LISTEN_ADVERTISE", &nobody.address())]);
    first.until_healthy();
    let announces = format!("n1 answers at {}, but announces {}", first.address(), nobody.address());
    second.configure("name = 'n2'");
    let (code, said) = second.join(&first, &[]);
    assert!(code == 1 && said.contains(&announces), "{said}");
    second.start(&format!("name = 'n2'\njoin.seeds = [{:?}]", first.address()));
    second.until_status_says(2, &announces);
}
