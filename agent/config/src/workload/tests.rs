//! Tests valid workload files, and the error for each mistake.

use super::{message::from_wire, *};
use cluster_core::ledger::{
    MoveAfter, Probe, Pull, RecoverySpec, Restore, Secret, Spread, StopSignal, SyncMode, VolumeSpec,
};

const EXEC: &str = "exec.command = [\"/bin/true\"]\n";

fn one(body: &str) -> WorkloadSpec {
    let mut specs = read("w.toml", &format!("[workload.web]\n{body}")).unwrap();
    assert_eq!(specs.len(), 1);
    specs.remove(0)
}

/// The error about `body`, whose first line is line 2 of the file.
fn error_text(body: &str) -> String {
    let message = parse("w.toml", &format!("[workload.web]\n{body}")).unwrap_err().to_string();
    assert!(!message.contains('\n'), "{message}");
    message
}

#[test]
fn a_command_is_enough() {
    let spec = one(EXEC);
    assert_eq!(spec.name, "web");
    assert_eq!(spec, WorkloadSpec::new("web", Kind::Singleton, &["/bin/true"]));
}

#[test]
fn every_implemented_key_is_read() {
    let spec = one(r#"
        kind = "replicas"
        replicas = 3
        priority = 90
        ports = { http = 8080 }
        driver = "exec"
        [workload.web.exec]
        command = ["/usr/bin/python3", "-m", "http.server"]
        user = "www-data"
        working_dir = "/srv"
        env = { MODE = "prod" }
        [workload.web.recovery]
        restart = { attempts = 5, within = "10m", backoff = "1s..1m" }
        then = []
        on_isolation = "stop"
        stop_timeout = "30s"
        isolation_grace = "500ms"
        "#);
    assert_eq!((spec.kind, spec.replicas, spec.priority), (Kind::Replicas, 3, 90));
    assert_eq!(spec.ports["http"], 8080);
    let exec = spec.exec;
    assert_eq!((exec.user.as_deref(), exec.working_dir.as_deref()), (Some("www-data"), Some("/srv")));
    assert_eq!(exec.env["MODE"], "prod");
    assert_eq!(
        spec.recovery,
        RecoverySpec {
            restart_attempts: 5,
            restart_window_ms: 600_000,
            backoff_min_ms: 1_000,
            backoff_max_ms: 60_000,
            migrate: false,
            stop_timeout_ms: 30_000,
            isolation_grace_ms: 500,
            trust_diagnosis: true,
            keep_on_isolation: false,
            move_after: MoveAfter::Usual,
            freeze_for_ms: None,
            restore: Restore::Never,
            ..RecoverySpec::default_for(Kind::Replicas)
        }
    );
}

#[test]
fn replicas_may_run_twice_unless_told_otherwise() {
    let spec = one(&format!("kind = \"replicas\"\nreplicas = 2\n{EXEC}"));
    assert!(spec.recovery.keep_on_isolation);
}

#[test]
fn several_workloads_keep_the_files_order() {
    let text = "[workload.z]\nexec.command = [\"a\"]\n[workload.a]\nexec.command = [\"a\"]";
    let names: Vec<String> = parse("w.toml", text).unwrap().into_iter().map(|s| s.name).collect();
    assert_eq!(names, ["z", "a"]);
}

#[test]
fn every_mistake_has_an_error() {
    for (body, sentence) in [
        (
            "kind = \"singelton\"",
            "w.toml:2: workload.web.kind: \"singelton\" isn't known; did you mean \"singleton\"?",
        ),
        (
            "kind = \"cron\"\nexec.command = [\"a\"]",
            "w.toml:2: workload.web.kind: \"cron\" needs to know when; add schedule = \"*/10 * * * *\"",
        ),
        (
            "schedule = \"* * * * *\"\nexec.command = [\"a\"]",
            "w.toml:2: workload.web.schedule: only kind = \"cron\" has it; write that kind, or take it out to run without a schedule",
        ),
        ("driver = \"docker\"", "w.toml:1: [workload.web] has no image; add docker.image = \"NAME:TAG\""),
        (
            "driver = \"docker\"\nexec.command = [\"a\"]",
            "w.toml:2: workload.web.driver: the workload has a section exec; write \"exec\"",
        ),
        (
            "docker.image = \"nginx\"\ndocker.volumes = [\"data:/srv\"]",
            "w.toml:3: workload.web.docker.volumes: \"data:/srv\" isn't a volume; write \"/HOST/PATH:/CONTAINER/PATH\", with \":ro\" if it is read only, and \":z\", \":Z\" or \":ro,Z\" for SELinux",
        ),
        (
            "kind = \"replicas\"\nexec.command = [\"a\"]",
            "w.toml:2: workload.web.kind: \"replicas\" needs to know how many; add replicas = 3",
        ),
        (
            "replicas = 2\nexec.command = [\"a\"]",
            "w.toml:2: workload.web.replicas: only kind = \"replicas\" has it; write that kind, or take it out for one instance",
        ),
        (
            "priority = 101\nexec.command = [\"a\"]",
            "w.toml:2: workload.web.priority: 101 is out of range; use 0 to 100",
        ),
        (
            "ports = { a = -1 }\nexec = {}",
            "w.toml:2: workload.web.ports.a: -1 is out of range; use 0 to 65535",
        ),
        (
            "ports = { a = 1, b = 1 }\nexec = {}",
            "w.toml:2: workload.web.ports.b: 1 is also the port of a; choose another one",
        ),
        ("", "w.toml:1: [workload.web] has no command; add exec.command = [\"/path/of/program\"]"),
        (
            "exec.command = []",
            "w.toml:2: workload.web.exec.command: the program is missing; write [\"/path/of/program\", \"argument\"]",
        ),
        (
            "exec.comand = [\"a\"]",
            "w.toml:2: unknown key workload.web.exec.comand; did you mean workload.web.exec.command?",
        ),
        (
            "resources.cpu = 0\nexec.command = [\"a\"]",
            "w.toml:2: workload.web.resources.cpu: 0 is out of range; write a number of CPUs, like 0.5, up to 1024",
        ),
        (
            "resources.memory = \"256\"\nexec.command = [\"a\"]",
            "w.toml:2: workload.web.resources.memory: \"256\" isn't a size; write one like \"512MB\", \"256MiB\" or \"2GiB\"",
        ),
        (
            "placement.require = \"disk == 'ssd'\"\nexec.command = [\"a\"]",
            "w.toml:2: workload.web.placement.require: \"disk\" isn't known; there are name, zone, labels; write a condition like \"labels.disk == 'ssd'\"",
        ),
        (
            "data.path = \"/srv\"\nexec.command = [\"a\"]",
            "w.toml:2: [workload.web.data] has no backup, so its data couldn't move; add copies = 3, or backup = { every = \"10m\", to = \"/mnt/backup\" }",
        ),
        (
            "hooks.pre_start = { command = [] }\nexec.command = [\"a\"]",
            "w.toml:2: workload.web.hooks.pre_start.command: the program is missing; write [\"/path/of/program\", \"argument\"]",
        ),
        (
            "exec = { command = [\"a\"], working_dir = \"srv\" }",
            "w.toml:2: workload.web.exec.working_dir: the path is relative; begin it with \"/\"",
        ),
        (
            "exec = { command = [\"a\"], env = { HOLDFAST_NODE = \"x\" } }",
            "w.toml:2: workload.web.exec.env: \"HOLDFAST_NODE\" is reserved for the agent; choose a name that doesn't begin with HOLDFAST_",
        ),
    ] {
        assert_eq!(error_text(body), sentence);
    }
    for (recovery, sentence) in [
        (
            "then = [\"restore\", \"migrate\"]",
            "recovery.then: there is no data to restore; add [workload.NAME.data], or take \"restore\" out",
        ),
        (
            "then = [\"move\"]",
            "recovery.then: \"move\" isn't a step; write [\"migrate\"], [\"restore\", \"migrate\"] or []",
        ),
        (
            "on_isolation = \"keep\"",
            "recovery.on_isolation: an instance of kind \"singleton\" that is kept could run twice; write \"stop\", or kind = \"replicas\" above",
        ),
        (
            "stop_timeout = \"10\"",
            "recovery.stop_timeout: \"10\" isn't a duration; write one like \"500ms\", \"10s\", \"5m\", \"2h\" or \"30d\"",
        ),
        ("stop_timeout = \"2d\"", "recovery.stop_timeout: \"2d\" is out of range; use 0ms to 3600s"),
        (
            "restart.backoff = \"1s\"",
            "recovery.restart.backoff: \"1s\" isn't a range of durations; write one like \"500ms..30s\"",
        ),
        (
            "restart.backoff = \"0s..1s\"",
            "recovery.restart.backoff: the shortest wait in \"0s..1s\" is too short; wait at least 10ms",
        ),
        ("restart.attempts = -1", "recovery.restart.attempts: -1 is out of range; use 0 to 100"),
    ] {
        let message = error_text(&format!("{EXEC}[workload.web.recovery]\n{recovery}"));
        assert_eq!(message, format!("w.toml:4: workload.web.{sentence}"));
    }
    assert_eq!(
        parse("w.toml", "").unwrap_err().to_string(),
        "w.toml:1: the file has no workload; write [workload.NAME]"
    );
    assert!(parse("w.toml", "[workload.\"a b\"]").unwrap_err().to_string().contains("can't be a name"));
    assert!(parse("w.toml", "workload.a = 1").unwrap_err().to_string().contains("[workload.NAME]"));
}

#[test]
fn the_keys_for_services_are_read_and_survive_the_message() {
    let spec = one(r#"
        kind = "replicas"
        replicas = 2
        ports = { http = 8080, admin = 0 }
        docker = { image = "shop:3", pull = "never", volumes = ["/srv:/data:ro"], ports = { http = 80 }, env = { MODE = "prod", PASSWORD = { file = "/etc/secret" }, TOKEN = { env = "SHOP_TOKEN" } } }
        check = [{ exec = ["/bin/check", "-v"] }]
        resources = { cpu = 0.5, memory = "256MiB", tasks = 512, open_files = 65536 }
        placement = { require = "labels.disk == 'ssd'", spread = "zone" }
        update = { max_unavailable = 2, healthy_within = "1m", rollback = false }
        recovery = { then = ["migrate", "restore"] }
        hooks = { pre_start = { command = ["/bin/prepare"], timeout = "5s" }, post_stop = { command = ["/bin/tidy"] } }
        data = { path = "/srv/shop/", backup = { every = "10m", keep = 3, to = "s3://bucket/shop", password = { file = "/etc/restic" }, before = { command = ["/bin/freeze"] } } }
        "#);
    let Driver::Docker(docker) = &spec.driver else { panic!("{:?}", spec.driver) };
    assert_eq!((docker.image.as_str(), docker.pull, docker.ports["http"]), ("shop:3", Pull::Never, 80));
    assert_eq!(spec.ports["admin"], 0);
    assert_eq!(spec.exec.secrets["PASSWORD"], Secret::File("/etc/secret".to_owned()));
    assert_eq!(spec.exec.secrets["TOKEN"], Secret::Env("SHOP_TOKEN".to_owned()));
    assert_eq!(spec.exec.env.len(), 1);
    assert_eq!((spec.resources.cpu_millis, spec.resources.memory_bytes), (500, 256 << 20));
    assert_eq!(spec.placement.spread, Spread::Zone);
    assert_eq!((spec.recovery.migrate, spec.recovery.restore), (true, Restore::AfterMigrate));
    assert_eq!(spec.hooks.post_stop.as_ref().map(|hook| hook.timeout_ms), Some(30_000));
    assert_eq!(spec.storage.snapshots().map(|data| data.path.as_str()), Some("/srv/shop"));
    assert_eq!(from_wire(&to_wire(&spec)), Ok(spec));

    let job = one(
        "kind = \"cron\"\nschedule = \"5 4 * * *\"\ntimezone = \"Asia/Shanghai\"\nmissed = \"run\"\nexec.command = [\"a\"]",
    );
    assert!(job.schedule.as_ref().is_some_and(|schedule| schedule.run_missed));
    assert_eq!(from_wire(&to_wire(&job)), Ok(job));
    let unit = one("systemd.unit = \"postgresql@15-main\"");
    assert_eq!(unit.driver, Driver::of_unit("postgresql@15-main.service".to_owned()));
    assert_eq!(from_wire(&to_wire(&unit)), Ok(unit));
}

#[test]
fn the_keys_that_limit_the_loss_of_data_are_read_and_survive_the_message() {
    let with = |keep: &str, after: &str| {
        format!(
            "{EXEC}recovery.move_after = \"{after}\"\n[workload.web.data]\npath = \"/srv/shop\"\nmay_lose = \"20m\"\n\
             backup = {{ every = \"10m\", keep = {keep}, to = \"/mnt/backup\" }}"
        )
    };
    let spec = one(&with("{ last = 12, hourly = 24, daily = 7, weekly = 5 }", "90s"));
    let data = spec.storage.snapshots().expect("it has data");
    let longer = data.backup.keep_longer;
    assert_eq!((data.backup.keep, longer.hourly, longer.daily, longer.weekly), (12, 24, 7, 5));
    assert_eq!(data.may_lose_ms, Some(1_200_000));
    assert_eq!(spec.recovery.move_after, MoveAfter::Lost(90_000));
    assert_eq!(from_wire(&to_wire(&spec)), Ok(spec));
    let confirmed = one(&with("3", "confirmed"));
    assert_eq!(confirmed.recovery.move_after, MoveAfter::ConfirmedOff);
    assert_eq!(confirmed.storage.snapshots().map(|data| data.backup.keep), Some(3));
    assert_eq!(from_wire(&to_wire(&confirmed)), Ok(confirmed));
    let wrong = error_text(&with("{ last = 12, quarterly = 2 }", "5m"));
    assert!(wrong.contains("quarterly"), "{wrong}");
    let daemon = error_text(&format!("kind = \"daemon\"\nrecovery.move_after = \"5m\"\n{EXEC}"));
    assert!(daemon.contains("never moves"), "{daemon}");
}

#[test]
fn the_keys_for_a_cut_choose_the_lease() {
    use cluster_core::lease::LeaseKind::{Long, None, Short};
    let cases = [
        ("", Short, 60_000),
        ("recovery.freeze_for = \"0s\"", Short, 0),
        ("recovery.freeze_for = \"10m\"", Short, 600_000),
        ("recovery.isolation_grace = \"500ms\"", Short, 0),
        ("recovery.move_after = \"1m\"", Long, 60_000),
        ("recovery.move_after = \"confirmed\"", None, 60_000),
        ("kind = \"once\"", Long, 60_000),
        ("kind = \"daemon\"", None, 60_000),
        ("kind = \"daemon\"\nrecovery.on_isolation = \"stop\"", Short, 0),
    ];
    for (keys, lease, freeze_for_ms) in cases {
        let spec = one(&format!("{keys}\n{EXEC}"));
        assert_eq!((spec.lease(), spec.freeze_for_ms()), (lease, freeze_for_ms), "{keys}");
        assert_eq!(from_wire(&to_wire(&spec)), Ok(spec));
    }
    let needless = error_text(&format!("kind = \"daemon\"\nrecovery.freeze_for = \"1m\"\n{EXEC}"));
    assert!(needless.contains("never paused"), "{needless}");
    let too_short = error_text(&format!("recovery.move_after = \"59s\"\n{EXEC}"));
    assert!(too_short.contains("at least \"1m\""), "{too_short}");
}

#[test]
fn the_keys_for_stops_and_restarts_are_read_and_survive_the_message() {
    let read = |body: &str| {
        let spec = one(body);
        assert_eq!(from_wire(&to_wire(&spec)).as_ref(), Ok(&spec), "{body}");
        spec
    };
    let spec = read(&format!(
        "{EXEC}exec.group = \"shop\"\nrecovery = {{ stop_all = true, restart.on = \"failure\" }}\n\
         check = [{{ http = \"http://127.0.0.1/\", host = \"shop.example:80\" }}, {{ http = \"http://127.0.0.1/\" }}]"
    ));
    assert_eq!((spec.exec.group.as_deref(), spec.recovery.stop_all), (Some("shop"), Some(true)));
    assert!(spec.recovery.restart_on_failure_only);
    let url = "http://127.0.0.1/".to_owned();
    assert_eq!(spec.checks[0].probe, Probe::HttpHost { url: url.clone(), host: "shop.example:80".into() });
    assert_eq!(spec.checks[1].probe, Probe::Http(url));
    for name in ["SIGQUIT", "QUIT", "sigquit", " quit "] {
        let spec = read(&format!("{EXEC}recovery.stop_signal = \"{name}\""));
        assert_eq!(spec.recovery.stop_signal, Some(StopSignal::Quit));
    }
    assert_eq!(read(&format!("{EXEC}recovery.restart.on = \"always\"")), one(EXEC));
    let job = read(&format!("{EXEC}kind = \"once\"\ndeadline = \"2h\"\nrecovery.restart.on = \"failure\""));
    assert_eq!((job.deadline_ms, job.recovery.restart_on_failure_only), (Some(7_200_000), false));

    let image = |keys: &str| read(&format!("docker.image = \"shop\"\n{keys}"));
    let ignores =
        |keys: &str| matches!(image(keys).driver, Driver::Docker(docker) if docker.ignore_healthcheck);
    assert!(ignores("docker.healthcheck = false") && !ignores("docker.healthcheck = true") && !ignores(""));
    assert_eq!(image("docker.group = \"33\"").exec.group.as_deref(), Some("33"));
    assert_eq!(image("recovery.stop_all = false").recovery.own_stop_timeout_ms(), None);
    assert_eq!(image("recovery.stop_timeout = \"10s\"").recovery.own_stop_timeout_ms(), Some(10_000));
    let own = read(&format!("{EXEC}recovery.stop_timeout = \"10s\""));
    assert_eq!([own.planned_stop_ms(), one(EXEC).planned_stop_ms()], [10_000, 90_000]);
}

#[test]
fn wrong_values_for_stops_and_restarts_are_refused() {
    for (keys, sentence) in [
        (
            "recovery.stop_signal = \"SIGSTOP\"",
            "stop_signal: \"SIGSTOP\" isn't known; write one of SIGTERM, SIGINT",
        ),
        ("recovery.stop_signal = 15", "stop_signal: found integer; write a text in quotes"),
        ("recovery.stop_all = \"yes\"", "stop_all: found string; write true or false"),
        ("recovery.restart.on = \"failur\"", "restart.on: \"failur\" isn't known; did you mean \"failure\"?"),
        ("kind = \"once\"\nrecovery.restart.on = \"always\"", "restart.on: exit code 0 completes a job"),
        ("deadline = \"1h\"", "deadline: only kind = \"once\" and \"cron\" have it"),
        ("kind = \"once\"\ndeadline = \"0s\"", "deadline: \"0s\" is out of range"),
        ("kind = \"once\"\ndeadline = \"32d\"", "deadline: \"32d\" is out of range"),
        ("exec.group = \"\"", "group: it is empty; give a group's name"),
        ("check = [{ tcp = \"a:1\", host = \"a\" }]", "host: only an http check sends a Host header"),
        ("check = [{ http = \"http://a\", host = \"a\\r\\nb: c\" }]", "isn't the name of a host"),
        ("check = [{ http = \"http://a\", host = \"\" }]", "isn't the name of a host"),
    ] {
        let message = error_text(&format!("{EXEC}{keys}"));
        assert!(message.contains(sentence), "{message}");
    }
    let image = |keys: &str| error_text(&format!("docker.image = \"shop\"\n{keys}"));
    assert!(image("recovery.stop_all = true").contains("only the main process of a container"));
    assert!(image("docker.healthcheck = \"no\"").contains("write true or false"));
}

#[test]
fn a_schedule_that_never_comes_is_refused() {
    let job = |cron: &str| format!("kind = \"cron\"\nschedule = \"{cron}\"\n{EXEC}");
    for cron in ["0 0 30 2 *", "0 0 31 4,6,9,11 *", "* * 30,31 FEB *"] {
        let message = error_text(&job(cron));
        assert!(
            message.starts_with(&format!("w.toml:3: workload.web.schedule: \"{cron}\" never comes")),
            "{message}"
        );
    }
    // With a day and a weekday, either of them is enough.
    for cron in ["0 0 29 2 *", "0 0 31 * *", "0 0 30 2 1", "0 0 * 2 1#5"] {
        assert!(one(&job(cron)).schedule.is_some());
    }
}

#[test]
fn the_examples_of_volumes_are_valid() {
    for text in [
        include_str!("../../../../deploy/examples/mariadb.toml"),
        include_str!("../../../../deploy/examples/redis.toml"),
    ] {
        let [spec]: [WorkloadSpec; 1] = read("w.toml", text).unwrap().try_into().unwrap();
        assert_eq!(spec.storage.volume().unwrap().copies, 3);
    }
}

/// A workload with these keys in its `data` table.
fn with_data(keys: &str) -> String {
    format!("{EXEC}data = {{ path = \"/srv/db/\", {keys} }}\n")
}

#[test]
fn the_keys_of_a_volume_are_read_and_survive_the_message() {
    let usual = || VolumeSpec::new("/srv/db", 3);
    for (keys, expected) in [
        ("copies = 3", usual()),
        ("copies = 2, size = '64MiB'", VolumeSpec { copies: 2, size_bytes: Some(64 << 20), ..usual() }),
        ("copies = 5, size = '2TiB'", VolumeSpec { copies: 5, size_bytes: Some(2 << 40), ..usual() }),
        ("copies = 3, sync = 'always'", VolumeSpec { sync: SyncMode::Always, ..usual() }),
        ("copies = 3, sync = '100ms'", VolumeSpec { sync: SyncMode::EveryMs(100), ..usual() }),
        ("copies = 3, strict = true", VolumeSpec { strict: true, ..usual() }),
        ("copies = 3, from = 'n2'", VolumeSpec { from: Some("n2".to_owned()), ..usual() }),
        ("copies = 3, port = 7500", VolumeSpec { port: 7_500, ..usual() }),
    ] {
        let spec = one(&with_data(keys));
        assert_eq!((spec.storage.volume(), spec.storage.snapshots()), (Some(&expected), None), "{keys}");
        assert_eq!(from_wire(&to_wire(&spec)), Ok(spec), "{keys}");
    }
}

#[test]
fn further_directories_need_a_restart() {
    let spec = one(&with_data("copies = 3, also = ['/etc/nginx/', '/etc/letsencrypt']"));
    assert_eq!(spec.further_directories(), ["/etc/nginx", "/etc/letsencrypt"]);
    assert!(one(&with_data("copies = 3")).changes_process(&spec));
    assert_eq!(from_wire(&to_wire(&spec)), Ok(spec));
}

#[test]
fn rehearsals_need_a_volume_but_no_restart() {
    let every = |time: &str| format!("{}rehearse.every = '{time}'", with_data("copies = 3"));
    let spec = one(&every("1d"));
    assert_eq!(spec.rehearse_every_ms, Some(86_400_000));
    assert!(!one(&with_data("copies = 3")).needs_new_instance(&spec));
    assert_eq!(from_wire(&to_wire(&spec)), Ok(spec));
    assert!(error_text(&every("1s")).contains("rehearse.every"));
    assert!(error_text(&format!("{EXEC}rehearse.every = '1d'")).contains("needs a volume"));
}

#[test]
fn ignored_paths_need_level_5_and_no_restart() {
    for keys in ["copies = 3", "backup.to = '/mnt/backup'"] {
        let plain = one(&with_data(keys));
        let spec = one(&with_data(&format!("{keys}, ignore = ['/var/lib/nginx']")));
        assert_eq!(spec.ignored_paths, ["/var/lib/nginx"]);
        assert!(!plain.needs_new_instance(&spec) && !spec.changes_process(&plain));
        assert_eq!(from_wire(&to_wire(&spec)), Ok(spec));
    }
}

#[test]
fn a_volume_with_a_backup_keeps_the_short_lease() {
    let backup = "backup = { every = '10m', to = '/mnt/backup' }";
    let spec = one(&with_data(&format!("copies = 3, {backup}")));
    assert_eq!(spec.storage.snapshots(), one(&with_data(backup)).storage.snapshots());
    assert_eq!(spec.lease(), one(EXEC).lease());
    assert_eq!(from_wire(&to_wire(&spec)), Ok(spec));
}

#[test]
fn a_message_needs_only_the_path_and_the_copies_of_a_volume() {
    let spec = one(&with_data("copies = 3"));
    let read = |data| from_wire(&v1::WorkloadSpec { data: Some(data), ..to_wire(&spec) });
    let shortest = v1::DataSpec { path: "/srv/db".to_owned(), copies: Some(3), ..v1::DataSpec::default() };
    assert_eq!(read(shortest.clone()).as_ref(), Ok(&spec));
    read(v1::DataSpec { port: Some(65_536), ..shortest.clone() }).unwrap_err();
    read(v1::DataSpec { copies: None, ..shortest }).unwrap_err();
}

#[test]
fn each_mistake_in_a_volume_is_reported_once() {
    let valid = with_data("copies = 3");
    for (body, expected) in [
        (with_data("copies = 1"), "data.copies: "),
        (with_data("copies = 6"), "data.copies: "),
        (with_data("copies = 3, size = '63MiB'"), "data.size: write a size from"),
        (with_data("copies = 3, size = '2049GiB'"), "data.size: write a size from"),
        (with_data("copies = 3, sync = '99ms'"), "data.sync: write \"always\", or a time"),
        (with_data("copies = 3, sync = 'never'"), "data.sync: write \"always\", or a time"),
        (with_data("copies = 3, strict = 'yes'"), "data.strict"),
        (with_data("copies = 3, port = 65536"), "data.port: "),
        (with_data("copies = 3, ignore = ['cache']"), "must be an absolute path"),
        (with_data("copies = 3, ignore = ['/srv/*.idx']"), "without `*`"),
        (with_data("copies = 3, ignore = '/srv'"), "data.ignore"),
        (with_data("copies = 3, may_lose = '1m'"), "data.may_lose: a failover with copies"),
        (valid.replace("/srv/db", "/var/lib"), "data.path: this directory can't be replicated"),
        (valid.replace("/srv/db", "db"), "data.path: "),
        (format!("{valid}kind = 'replicas'\nreplicas = 2"), "kind: only a singleton"),
        (format!("{valid}recovery.move_after = '5m'"), "remove move_after"),
        (with_data("copise = 3"), "copise"),
    ] {
        let mistakes = read("w.toml", &format!("[workload.web]\n{body}")).unwrap_err();
        assert!(
            matches!(&mistakes[..], [only] if only.to_string().contains(expected)),
            "{body}: {mistakes:?}"
        );
    }
}

#[test]
fn the_other_keys_of_a_volume_need_copies() {
    for key in ["size = '1GiB'", "sync = '1s'", "strict = true", "from = 'n2'", "port = 7500"] {
        let error = error_text(&with_data(&format!("{key}, backup = {{ every = '10m', to = '/mnt' }}")));
        assert!(error.ends_with("only a replicated directory has this setting; add copies = 3"), "{error}");
    }
}

#[test]
fn a_version_in_the_name_of_a_unit_is_no_type() {
    assert_eq!(one("systemd.unit = 'php8.2-fpm'"), one("systemd.unit = 'php8.2-fpm.service'"));
    for unit in ["snap.lxd.daemon", "mysql.server", "openvpn@example.com"] {
        assert_eq!(
            one(&format!("systemd.unit = '{unit}'")),
            one(&format!("systemd.unit = '{unit}.service'"))
        );
    }
    assert!(error_text("systemd.unit = 'nginx.servce'").contains("only a service"));
    assert!(error_text("systemd.unit = 'php8.2-fpm.socket'").contains("only a service"));
}

#[test]
fn a_port_may_name_its_protocols() {
    use cluster_core::ledger::PortProtocol::{Tcp, Udp};
    let container = |port: &str| one(&format!("docker.image = \"dns\"\nports.dns = {port}"));
    let plain = container("53");
    assert_eq!(container("'53/tcp'"), plain);
    for (port, uses_tcp) in [("'53/udp'", false), ("'53/tcp+udp'", true)] {
        let spec = container(port);
        assert_eq!((spec.ports["dns"], spec.port_uses("dns", Tcp)), (53, uses_tcp));
        assert!(
            spec.port_uses("dns", Udp) && plain.needs_new_instance(&spec) && plain.changes_process(&spec)
        );
        assert_eq!(from_wire(&to_wire(&spec)), Ok(spec));
    }
    let process = |port: &str| one(&format!("{EXEC}ports.dns = {port}"));
    assert!(!process("53").changes_process(&process("'53/udp'")));
    for (keys, advice) in [
        ("ports.a = '53/sctp'", "like \"53/udp\""),
        ("ports.a = '65536/udp'", "0 to 65535"),
        ("ports = { a = 54, b = '54/udp' }", "one port as \"54/tcp+udp\""),
        ("ports.a = 53\ndocker.ports.a = '53/udp'", "ports.a = \"PORT/udp\""),
    ] {
        assert!(error_text(&format!("docker.image = \"dns\"\n{keys}")).contains(advice), "{keys}");
    }
}
