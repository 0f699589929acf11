//! Asks an agent in every way, as a user without a role and as a viewer. Each place that takes a credential has a marker,
//! and so has a service's output.

use super::Host;
use clap::Command as Syntax;
use futures::StreamExt as _;
use holdfast_access::methods;
use holdfast_proto::unary::BytesCodec;
use rustix::process::Uid;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    os::unix::process::CommandExt as _,
    process::{Command, Stdio},
    time::Duration,
};
use tonic::{Request, client::Grpc, transport::Endpoint};

const CREDENTIAL: &str = "plum4711";
const OUTPUT: &str = "pear0815";
const NOBODY: u32 = 65_534;
/// How long a stream is read.
const STREAM: Duration = Duration::from_millis(500);

/// `@` is the credential, and `DIR` the host's directory. Nothing listens on port 1.
const WORKLOADS: &str = r#"
[workload.app]
exec.command = ["/bin/sh", "-c", "cat DIR/output; while [ -d DIR ]; do sleep 0.2; done", "-p@"]
exec.env = { URL = "@", STORED = { secret = "stored" } }
hooks.pre_start.command = ["/bin/true", "@"]
hooks.post_stop.command = ["/bin/true", "@"]
files."DIR/app.conf".text = "@"
reload = { command = ["/bin/true", "@"], check = ["/bin/true", "@"] }
ports.metrics = 1
metrics.url = "http://127.0.0.1:1/metrics?token=@"
check = [
  { exec = ["/bin/false", "-a", "@"], on_failure = "alert", failures = 1, start_period = "0s" },
  { http = "http://127.0.0.1:1/up?key=@", on_failure = "alert", failures = 1, start_period = "0s" },
]

[workload.sick]
exec.command = ["/bin/sh", "-c", "cat DIR/output; exec sleep 5", "@"]
check = [{ exec = ["/bin/sh", "-c", "cat DIR/output; exit 1", "@"], failures = 1, start_period = "0s" }]

[workload.crash]
exec.command = ["/bin/sh", "-c", "cat DIR/output; exit 1", "@"]
recovery.restart.attempts = 0

[workload.stored]
exec.command = ["/bin/sleep", "1"]
data.path = "DIR/stored"
data.backup = { to = "rest:http://anna:@%40127.0.0.1:1/", password = "none", before.command = ["/bin/true", "@"] }
"#;
const ALERTS: &str = r#"
[channel.hook]
type = "webhook"
url = "http://127.0.0.1:1/@?token=@"
headers = { X-Key = "@" }

[[route]]
channels = ["hook"]
"#;
/// Where a walk begins. It follows the links of the pages.
const ROUTES: [&str; 9] = [
    "/",
    "/healthz",
    "/readyz",
    "/metrics",
    "/v1/targets",
    "/v1/discovery/traefik",
    "/v1/discovery/prometheus",
    "/v1/healthy/app",
    "/api/v2/status",
];
/// These run until they are stopped, or ask no agent.
const NOT_WALKED: [&str; 8] = ["agent", "analyze", "ca", "completions", "demo", "help", "join", "top"];

/// By what was asked.
type Answers = BTreeMap<String, String>;

fn with_markers(host: &Host, text: &str) -> String {
    text.replace('@', CREDENTIAL).replace("%40", "@").replace("DIR", host.dir.path().to_str().unwrap())
}

fn as_root(host: &Host, arguments: &[&str], input: &str) {
    fs::write(host.path("input"), input).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    command
        .args(["--addr", &host.address()])
        .args(arguments)
        .stdin(fs::File::open(host.path("input")).unwrap());
    let output = command.output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
}

fn plant_markers(host: &mut Host) {
    fs::write(host.path("output"), format!("{OUTPUT}\n")).unwrap();
    as_root(host, &["secret", "set", "stored"], CREDENTIAL);
    fs::write(host.path("alerts.toml"), with_markers(host, ALERTS)).unwrap();
    as_root(host, &["alert", "apply", host.path("alerts.toml").to_str().unwrap()], "");
    as_root(host, &["workload", "apply", "-"], &with_markers(host, WORKLOADS));
    let store = with_markers(host, "rest:http://anna:@%40127.0.0.1:1/");
    as_root(host, &["raft", "snapshot", "schedule", "--to", &store, "--no-password"], "");
    host.until("failures that quote the output, and a failed notification", |host| {
        let (failures, alerts) =
            (host.ask(&["--json", "failure", "list"]), host.ask(&["--json", "alert", "list"]));
        failures.contains(OUTPUT)
            && failures.contains("\"sick\"")
            && alerts.contains("CheckFailing")
            && alerts.contains("refused")
    });
}

/// Each method gets an empty request, and one whose first field names a workload or a node.
async fn walk_grpc(address: &str, answers: &mut Answers) {
    let channel = Endpoint::from_shared(format!("http://{address}")).unwrap().connect().await.unwrap();
    for (path, _) in methods::all() {
        for message in [&b""[..], b"\x0a\x03app", b"\x0a\x04sick", b"\x0a\x06stored", b"\x0a\x02n1"] {
            let mut said = Vec::new();
            let mut client = Grpc::new(channel.clone());
            let read = async {
                client.ready().await.unwrap();
                let request = Request::new(message.into());
                let mut stream =
                    client.server_streaming(request, path.parse().unwrap(), BytesCodec).await?.into_inner();
                while let Some(part) = stream.next().await {
                    said.extend(part?);
                }
                Ok::<(), tonic::Status>(())
            };
            if let Ok(Err(status)) = tokio::time::timeout(STREAM, read).await {
                said.extend(status.message().bytes().chain(status.details().iter().copied()));
            }
            answers.insert(
                format!("{path} {}", message.escape_ascii()),
                String::from_utf8_lossy(&said).into_owned(),
            );
        }
    }
}

fn walk_http(port: u16, answers: &mut Answers) {
    let mut paths = Vec::from(ROUTES.map(str::to_owned));
    while let Some(path) = paths.pop() {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_read_timeout(Some(super::WITHIN)).unwrap();
        write!(
            stream,
            "GET {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nAccept: text/html\r\nConnection: close\r\n\r\n"
        )
        .unwrap();
        let mut page = Vec::new();
        let _endless = stream.read_to_end(&mut page);
        let page = String::from_utf8_lossy(&page).replace("&#x2f;", "/");
        let links = page.split("href=\"").skip(1).filter_map(|rest| rest.split(['"', '#', '?']).next());
        let links: BTreeSet<String> = links.filter(|link| link.starts_with('/')).map(str::to_owned).collect();
        answers.insert(path, page);
        let new: Vec<String> =
            links.into_iter().filter(|link| !answers.contains_key(link) && !paths.contains(link)).collect();
        paths.extend(new);
    }
}

/// The words of each command, with `NAME` for its arguments.
fn commands(syntax: &Syntax, mut words: Vec<String>, found: &mut Vec<Vec<String>>) {
    for inner in syntax.get_subcommands().filter(|inner| !inner.is_hide_set() && inner.get_name() != "help") {
        if !words.is_empty() || !NOT_WALKED.contains(&inner.get_name()) {
            commands(inner, words.iter().cloned().chain([inner.get_name().to_owned()]).collect(), found);
        }
    }
    if !words.is_empty() && !syntax.has_subcommands() {
        words.extend(
            syntax.get_positionals().filter(|argument| argument.is_required_set()).map(|_| "NAME".to_owned()),
        );
        found.push(words);
    }
}

fn walk_commands(address: &str, answers: &mut Answers) {
    let mut all = Vec::new();
    commands(&holdfast_cli::help::command(), Vec::new(), &mut all);
    for words in all {
        let name = if words.contains(&"node".to_owned()) { "n1" } else { "app" };
        let words: Vec<String> = words.iter().map(|word| word.replace("NAME", name)).collect();
        let mut command = Command::new("timeout");
        command.args(["60", env!("CARGO_BIN_EXE_holdfast"), "--addr", address]).args(&words);
        let output = command
            .uid(NOBODY)
            .gid(NOBODY)
            .env_remove("HOME")
            .current_dir("/")
            .stdin(Stdio::null())
            .output()
            .unwrap();
        answers.insert(
            words.join(" "),
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
        );
    }
}

/// The kernel tells the agent which user has opened a socket, and each thread may have another user.
fn walk(host: &Host) -> Answers {
    let (address, http_port) = (host.address(), host.port + 1);
    let mut answers = Answers::new();
    walk_commands(&address, &mut answers);
    let as_nobody = move || {
        rustix::thread::set_thread_uid(Uid::from_raw(NOBODY)).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(walk_grpc(&address, &mut answers));
        walk_http(http_port, &mut answers);
        answers
    };
    std::thread::spawn(as_nobody).join().unwrap()
}

/// What was asked, and the words around the marker.
fn with(answers: &Answers, marker: &str) -> Vec<String> {
    let around = |answer: &str, at: usize| {
        answer[answer.floor_char_boundary(at.saturating_sub(80))..at + marker.len()].to_owned()
    };
    answers
        .iter()
        .filter_map(|(asked, answer)| Some(format!("{asked}: {:?}", around(answer, answer.find(marker)?))))
        .collect()
}

#[test]
#[ignore = "needs root, to ask as another user"]
fn a_user_without_a_role_sees_no_marker_and_a_viewer_only_the_output() {
    let mut host = Host::first("");
    plant_markers(&mut host);
    let without_role = walk(&host);
    assert_eq!([with(&without_role, CREDENTIAL), with(&without_role, OUTPUT)].concat(), [""; 0]);
    assert!(
        without_role["check workload app"].contains("running=1"),
        "{}",
        without_role["check workload app"]
    );
    assert!(without_role["status"].contains("crash"), "{}", without_role["status"]);

    host.kill_agent();
    host.start("name = \"n1\"\naccess.local = \"viewer\"\n");
    host.until("the agent", |host| host.ask(&["failure", "list"]).contains("crash"));
    let of_viewer = walk(&host);
    assert_eq!(with(&of_viewer, CREDENTIAL), [""; 0]);
    assert!(of_viewer["/workloads/app"].contains("/bin/false"), "{}", of_viewer["/workloads/app"]);
    assert!(of_viewer["workload logs app"].contains(OUTPUT), "{}", of_viewer["workload logs app"]);
}
