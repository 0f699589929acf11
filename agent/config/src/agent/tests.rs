//! Tests valid configurations of an agent, and the error for each mistake.

use super::*;
use std::io::Write as _;

fn with(file: &str, variables: &[(&str, &str)], flags: &[(&'static str, &'static str, &str)]) -> Given {
    let mut on_disk = tempfile::NamedTempFile::new().unwrap();
    on_disk.write_all(file.as_bytes()).unwrap();
    let context = Context {
        file: Some(on_disk.path().into()),
        dev: false,
        flags: flags
            .iter()
            .map(|(key, flag, text)| FlagValue { key, flag, text: (*text).to_owned() })
            .collect(),
        variables: variables.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect(),
        host_name: "web-1".into(),
    };
    Given { file: on_disk, context }
}

struct Given {
    file: tempfile::NamedTempFile,
    context: Context,
}

impl Given {
    fn config(&self) -> AgentConfig {
        load_from(&self.context).unwrap()
    }

    /// The error, with the file's path replaced by `F`.
    fn error_text(&self) -> String {
        let message = load_from(&self.context).unwrap_err().to_string();
        assert!(!message.contains('\n'), "{message}");
        message.replace(&self.file.path().display().to_string(), "F")
    }
}

fn error_text(file: &str) -> String {
    with(file, &[], &[]).error_text()
}

#[test]
fn dns_has_a_port_or_an_address_or_is_off() {
    let load = |value: &str| {
        let context = Context { host_name: "web-1".into(), ..Context::default() };
        load_text(Path::new("agent.toml"), &format!("listen.dns = {value}"), &context)
    };
    let local = |value| load(value).unwrap().listen.dns.map(|dns| dns.local().to_string());
    assert_eq!(with("", &[], &[]).config().listen.dns, Some(DnsListen { ip: None, port: 7453 }));
    assert_eq!([local("false"), local("'off'")], [None, None]);
    for value in ["53", "'53'", "'10.0.0.1:53'", "'[::]:53'"] {
        assert_eq!(local(value).unwrap(), "127.0.0.1:53");
    }
    assert_eq!(local("'127.0.0.2'").unwrap(), "127.0.0.2:7453");
    for wrong in ["0", "70000", "'no'", "'web-1:53'", "[]"] {
        assert!(load(wrong).unwrap_err().to_string().contains("dns"), "{wrong}");
    }
}

#[test]
fn the_default_is_a_cluster_of_one_on_loopback() {
    let config = with("", &[], &[]).config();
    assert_eq!(config.name, "web-1");
    assert_eq!(config.cluster, "default");
    assert_eq!(config.data_dir, PathBuf::from("/var/lib/holdfast"));
    assert_eq!(config.listen.grpc.to_string(), "127.0.0.1:7400");
    assert_eq!(config.listen.advertise, "127.0.0.1:7400");
    assert_eq!(config.listen.http.to_string(), "127.0.0.1:7401");
    assert!(!config.listen.alerts);
    assert_eq!(config.join, Join { seeds: vec![], expect: Some(1), names_expect: false, token: None });
    assert_eq!(config.profile.name, "lan");
    assert_eq!((config.agent_timeout_ms, config.drain_when_sick), (60_000, false));
    assert!(!config.insecure && config.tls.is_none() && !config.dev);
}

#[test]
fn every_documented_key_is_read() {
    let dir = tempfile::tempdir().unwrap();
    let pem = dir.path().join("x.pem");
    std::fs::write(&pem, "x").unwrap();
    let pem = pem.display();
    let config = with(
        &format!(
            r#"
            name = "web-1"
            cluster = "shop"
            data_dir = "/srv/holdfast"
            zone = "rack-a"
            role = "witness"
            labels = {{ disk = "ssd" }}
            profile = "wan"
            agent_timeout = "5m"
            drain_when_sick = true
            insecure = false
            [listen]
            grpc = "10.0.0.1:7400"
            advertise = "web-1.example:7400"
            http = "127.0.0.1:7501"
            alerts = true
            [join]
            seeds = ["10.0.0.1:7400", "web-2.example:7400"]
            expect = 3
            [tls]
            ca = "{pem}"
            cert = "{pem}"
            key = "{pem}"
            [last_resort]
            command = ["ring", "--loud"]
            file = "/var/log/holdfast-cut-off.jsonl"
            "#
        ),
        &[],
        &[],
    )
    .config();
    assert_eq!(config.role, Role::Witness);
    assert_eq!(config.labels["disk"], "ssd");
    assert_eq!(config.profile.name, "wan");
    assert_eq!((config.agent_timeout_ms, config.drain_when_sick), (300_000, true));
    assert_eq!(config.listen.advertise, "web-1.example:7400");
    assert!(config.listen.alerts);
    let command = vec!["ring".to_owned(), "--loud".to_owned()];
    let file = Some("/var/log/holdfast-cut-off.jsonl".to_owned());
    assert_eq!(config.last_resort, LastResort { command, file });
    assert_eq!(config.join.seeds.len(), 2);
    assert_eq!(config.join.expect, Some(3));
    assert!(config.tls.is_some());
}

#[test]
fn flags_override_variables_and_variables_the_file() {
    let given = with(
        "name = \"f\"\nzone = \"f\"\ncluster = \"f\"",
        &[("HOLDFAST_NAME", "v"), ("HOLDFAST_ZONE", "v"), ("HOLDFAST_JOIN_SEEDS", "a:1, b:2")],
        &[("name", "--name", "g")],
    );
    let config = given.config();
    assert_eq!((&*config.name, &*config.zone, &*config.cluster), ("g", "v", "f"));
    assert_eq!(
        config.join,
        Join { seeds: vec!["a:1".into(), "b:2".into()], expect: None, names_expect: false, token: None }
    );
}

#[test]
fn every_mistake_in_the_file_has_an_error() {
    for (file, sentence) in [
        ("nmae = \"a\"", "F:1: unknown key nmae; did you mean name?"),
        ("\n[listen]\ngrcp = \"a\"", "F:3: unknown key listen.grcp; did you mean listen.grpc?"),
        ("name = 3", "F:1: name: found integer; write a text in quotes"),
        (
            "name = \"a b\"",
            "F:1: name: \"a b\" can't be a name; use letters, digits, \"-\", \"_\" and \".\", a letter or digit first",
        ),
        ("cluster = \"\"", "F:1: cluster: a name can't be empty"),
        ("data_dir = \"x/y\"", "F:1: data_dir: \"x/y\" is relative; give a path that begins with \"/\""),
        ("role = \"witnes\"", "F:1: role: \"witnes\" isn't known; did you mean \"witness\"?"),
        (
            "agent_timeout = \"1m30\"",
            "F:1: agent_timeout: \"1m30\" isn't a duration; write one like \"500ms\", \"10s\", \"5m\", \"2h\" or \"30d\"",
        ),
        (
            "agent_timeout = \"2s\"",
            "F:1: agent_timeout: \"2s\" is out of range; an agent takes some seconds to restart, and AgentDown is sent after \
             ten: give 10s to 1d",
        ),
        ("profile = \"moon\"", "F:1: profile: \"moon\" isn't known; use one of local, lan, wan"),
        (
            "listen.grpc = \"web-1:7400\"",
            "F:1: listen.grpc: \"web-1:7400\" isn't IP:PORT; write one like 127.0.0.1:7400",
        ),
        (
            "listen.http = \"127.0.0.1:0\"",
            "F:1: listen.http: 127.0.0.1:0 has port 0; give the port that clients connect to",
        ),
        (
            "listen.grpc = \"10.0.0.1:7400\"",
            "F:1: listen.grpc: 10.0.0.1:7400 can be reached from other hosts, and there is no [tls]: run \
             `holdfast ca init` on the first host of a new cluster, join an existing one with `holdfast join`, or set tls.ca, \
             tls.cert and tls.key; insecure = true does without",
        ),
        (
            "insecure = true\nlisten.grpc = \"0.0.0.0:7400\"",
            "F:2: listen.grpc: 0.0.0.0:7400 stands for all addresses of this host; set listen.advertise to the one that others reach",
        ),
        (
            "join.seeds = [\"web 2\"]",
            "F:1: join.seeds: \"web 2:7400\" has no usable host; write it as HOST:PORT",
        ),
        (
            "join.expect = 0",
            "F:1: join.expect: 0 is out of range; say how many agents found the cluster, 1 to 10000",
        ),
        ("tls.ca = \"/x\"", "F:1: tls.ca: tls.cert is missing; tls.ca, tls.cert and tls.key go together"),
        (
            "tls.ca = \"/none\"\ntls.cert = \"/none\"\ntls.key = \"/none\"",
            "F:1: tls.ca: \"/none\" can't be read (No such file or directory (os error 2)); give the path of a readable PEM file",
        ),
        ("web.cert = \"/dev/null\"", "F:1: web.cert: web.key is missing; both go together"),
        (
            "web.url = \"ops.example.com\"",
            "F:1: web.url: \"ops.example.com\" can't be used; write the scheme and the host only, like \
             https://holdfast.example.com",
        ),
        (
            "labels = { \"a b\" = \"c\" }",
            "F:1: labels: \"a b\" can't be a name; use letters, digits, \"-\", \"_\" and \".\", a letter or digit first",
        ),
        (
            "listen.http = \"127.0.0.1:7400\"",
            "F:1: listen.http: 127.0.0.1:7400 is also listen.grpc; choose another port",
        ),
    ] {
        assert_eq!(error_text(file), sentence);
    }
}

#[test]
fn errors_name_the_variable_or_flag() {
    let variable = with("", &[("HOLDFAST_JOIN_EXPECT", "many")], &[]);
    assert_eq!(
        variable.error_text(),
        "HOLDFAST_JOIN_EXPECT: \"many\" isn't a whole number; write digits alone"
    );
    let slip = with("", &[("HOLDFAST_LISTEN_GRCP", "x")], &[]);
    assert_eq!(
        slip.error_text(),
        "HOLDFAST_LISTEN_GRCP: unknown variable; did you mean HOLDFAST_LISTEN_GRPC?"
    );
    let flag = with("", &[], &[("labels", "--label", "disk")]);
    assert_eq!(flag.error_text(), "--label: \"disk\" isn't a label; write key=value");
    assert!(load_from(&flag.context).unwrap_err().is_usage());
    assert!(!load_from(&variable.context).unwrap_err().is_usage());
}

#[test]
fn variables_of_other_programs_are_ignored() {
    with("", &[("HOLDFAST_NODE", "n"), ("HOLDFAST_PORT_7400_TCP", "x"), ("HOME", "/")], &[]).config();
}

#[test]
fn a_given_file_must_exist() {
    let context =
        Context { file: Some("/none/agent.toml".into()), host_name: "a".into(), ..Context::default() };
    assert_eq!(
        load_from(&context).unwrap_err().to_string(),
        "/none/agent.toml: there is no such file; give the path of a readable file"
    );
}

#[test]
fn an_invalid_host_name_requires_a_configured_name() {
    let mut given = with("", &[], &[]);
    given.context.host_name = "my host".into();
    assert!(given.error_text().ends_with("or set name"), "{}", given.error_text());
}

#[test]
fn dev_ignores_seeds_and_uses_a_temporary_directory() {
    let mut given = with("[join]\nseeds = [\"a:1\"]", &[], &[]);
    given.context.dev = true;
    let config = given.config();
    assert_eq!(config.join, Join { seeds: vec![], expect: Some(1), names_expect: true, token: None });
    assert_eq!(config.profile.name, "local");
    assert!(config.data_dir.is_absolute() && config.in_memory);
    assert!(config.unused[0].contains("join.seeds: not used"), "{:?}", config.unused);
}

#[test]
fn dev_keeps_its_state_in_a_data_dir_that_is_given() {
    let mut given = with("data_dir = \"/srv/dev\"", &[], &[]);
    given.context.dev = true;
    let config = given.config();
    assert_eq!((config.data_dir.to_str(), config.in_memory), (Some("/srv/dev"), false));
}

#[test]
fn an_invalid_last_resort_is_an_error() {
    assert_eq!(with("", &[], &[]).config().last_resort, LastResort::default());
    assert_eq!(
        error_text("[last_resort]\ncommand = []"),
        "F:2: last_resort.command: the program is missing; write one like [\"/usr/local/bin/ring\"]"
    );
    assert_eq!(
        error_text("[last_resort]\nfile = \"said.jsonl\""),
        "F:2: last_resort.file: \"said.jsonl\" is relative; give a path that begins with \"/\""
    );
}

#[test]
fn a_token_names_the_cluster_and_lets_the_agent_listen_to_others() {
    let token = Token::generate("shop", Some("00112233445566778899aabbccddeeff"));
    let text = token.to_text();
    let file = format!("[join]\nseeds = [\"127.0.0.1\"]\ntoken = \"{text}\"");
    let config = with(&file, &[], &[]).config();
    assert_eq!((config.cluster.as_str(), config.names_cluster), ("shop", true));
    assert_eq!(config.join.seeds, ["127.0.0.1:7400"]);
    assert_eq!(config.join.token, Some(token));
    assert_eq!(config.listen.grpc, holdfast_common::listening::everywhere(7400));
    assert_eq!(config.listen.advertise, "127.0.0.1:7400", "it is reached where the seed reaches it");
    let other = error_text(&format!("cluster = \"bank\"\n{file}"));
    assert!(other.contains("the token is for cluster shop, not for bank"), "{other}");
    let cut = error_text(&format!("[join]\ntoken = \"{}\"", &text[..20]));
    assert!(cut.contains("isn't complete"), "{cut}");
}

#[test]
fn ipv6_addresses_need_no_brackets_and_no_port() {
    let file = "insecure = true\n[listen]\ngrpc = \"[::]:7500\"\nhttp = \"::1\"\nadvertise = \"fd00::1\"\n\
                names = [\"fd00::2\", \"[fd00::3]\"]\n[join]\nseeds = [\"fd00::4\", \"fe80::1%eth0\"]";
    let config = with(file, &[], &[]).config();
    assert_eq!(config.listen.advertise, "[fd00::1]:7500");
    assert_eq!(config.listen.http.to_string(), "[::1]:7401");
    assert_eq!(config.listen.names, ["fd00::2", "fd00::3"]);
    assert_eq!(config.join.seeds, ["[fd00::4]:7400", "[fe80::1%eth0]:7400"]);
    for key in ["grpc", "advertise"] {
        let error = error_text(&format!("[listen]\n{key} = \"fe80::1%eth0\""));
        assert!(error.contains("is link-local"), "{error}");
    }
}

#[test]
fn a_passphrase_is_the_first_line_of_its_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("passphrase");
    for (bytes, expected) in [
        (&b"correct horse\n"[..], Some("correct horse")),
        (b"\xef\xbb\xbfcorrect horse\r\nsecond line\r\n", Some("correct horse")),
        (b"\n", None),
    ] {
        std::fs::write(&path, bytes).unwrap();
        assert_eq!(passphrase_in(&path).ok().as_deref(), expected);
    }
    let relative = error_text("access.passphrase_file = \"passphrase\"");
    assert!(relative.contains("is relative"), "{relative}");
    let wrong = error_text("access.local = \"viewr\"");
    assert!(wrong.contains("did you mean \"viewer\""), "{wrong}");
}
