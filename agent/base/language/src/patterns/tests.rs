//! Typical sentences, and a search of the sources for those without a pattern.

use super::*;
use cluster_core::metrics::Metric;
use std::{fs, path::Path};

#[test]
fn names_stay_and_parts_are_translated() {
    for (english, chinese) in [
        (
            "Node n2 is dead: restart its host or its agent, or remove it with `holdfast node remove n2`.",
            "节点 n2 已失联：请重启它的主机或代理，或用 `holdfast node remove n2` 移除它。",
        ),
        (
            "No instance of workload web is running: index 0 is lost on n2 (waiting until the lease of n2 has expired, \
             so that it never runs twice), index 1 is pending (waiting for a node); see `holdfast workload show web`.",
            "工作负载 web 没有正在运行的实例：实例 0 失联（在 n2 上：等待 n2 的租约到期，以免重复运行），实例 1 等待中（等待分配\
             节点）；参见 `holdfast workload show web`。",
        ),
        (
            "Only 2 of 3 voters are online, and if one more is lost, all singletons stop: start the agent of n3 again; or \
             add a node that can vote instead.",
            "3 个投票节点中只有 2 个在线，再失去一个，所有单实例服务都会停止：请重新启动 n3 的代理；或增加一个可以投票的节点。",
        ),
        (
            "n2 is dead (vanished without a warning): counter moved to n1, web/1 runs again on n3",
            "n2 已失联（突然失联，没有任何征兆）：counter 已迁移到 n1，web/1 已在 n3 上恢复运行",
        ),
        (
            "crashed: killed by signal 9 (SIGKILL): can't reach x, which is stopped",
            "被信号 9（SIGKILL）终止：can't reach x, which is stopped",
        ),
        (
            "Node n2 has no [last_resort], so it can't page anybody if the cluster loses its majority: set \
             last_resort.command in its agent.toml.",
            "节点 n2 没有设置 [last_resort]，集群失去多数时它无法通知任何人：请在其 agent.toml 中设置 last_resort.command。",
        ),
        (
            "Away: n3. Start their agents again.\n3 apples fell.",
            "不在线：n3。请重新启动它们的代理。\n3 apples fell.",
        ),
        (
            "Correct the settings, and apply them again. If it only needs longer to start, raise `start_period`.",
            "请更正设置并重新应用。如果它只是启动较慢，请增大 `start_period`。",
        ),
    ] {
        assert_eq!(translate(english).as_deref(), Some(chinese));
    }
    for text in ["", "an apple on a tree", "a, b; c", "It works."] {
        assert_eq!(translate(text), None, "{text}");
    }
    for metric in Metric::ALL {
        assert!(translate(metric.meaning()).is_some_and(|text| text.ends_with('。')), "{}", metric.meaning());
        assert!(translate(metric.name()).is_some(), "{}", metric.name());
    }
}

/// The words that are still English, without commands and short names.
fn english_words(chinese: &str) -> Vec<&str> {
    let shown = chinese.split('`').step_by(2).flat_map(|text| text.split(|c: char| !c.is_ascii_alphabetic()));
    shown.filter(|word| word.len() > 3).collect()
}

/// Sentences are made of parts. None may stay English, and no pattern of a part may take the whole sentence.
#[test]
fn composed_sentences_have_no_english_parts() {
    let causes = [
        "vanished without a warning",
        "vanished. Shortly before, this was noticed: 98 % of the memory was in use",
        "ran out of memory: 98 % of the memory was in use",
        "has a failing disk: sda became read-only",
        "fell silent together with n3, n4: most likely their network is cut",
        "was lost with n2, which lost its agent, while its host ran on",
        "had to stop: no lease was renewed until the agent of n1, n3 was started again",
        "lost its lease: no lease was renewed until the host of n1 had started anew",
        "lost its agent: its host answered, but the agent was gone for 60 s",
    ];
    let outcomes =
        ["nothing had to be moved", "db waits to be moved", "db moved to n1, web/1 runs again on n3"];
    let mut sentences: Vec<String> = causes.map(str::to_owned).to_vec();
    sentences.extend(causes.iter().map(|cause| format!("n2 {cause}")));
    for outcome in outcomes {
        sentences.push(format!("n2 is dead: {outcome}"));
        sentences.extend(causes.iter().map(|cause| format!("n2 is dead ({cause}): {outcome}")));
    }
    sentences.extend(causes.iter().map(|cause| format!("db has been down since it failed on n2 ({cause})")));
    sentences.extend(
        [
            "no node can run it: n1 is quarantined, n2 is dead",
            "Another device, 02:00:00:00:00:09, answers for the address 10.0.0.9 of web: free the address, or choose another one.",
            "Node n1 isn't quarantined although it was lost 3 times within 10 min, because no other node can run db; check \
             its host and its network.",
            "The agent of n2 was stopped, and its host answers and its workloads keep running while its lease is renewed; \
             start the agent there (`systemctl start holdfast`), or move its work with `holdfast node drain n2`.",
            "Workload web runs 1 of 3 instances: index 0 is starting on n2, index 2 is pending (no node can run it: 1 \
             dead or left, 2 whose port 80 is taken); see `holdfast workload show web`.",
            "exited with code 1 on n2, restarts used up",
            "exited with code 1, restarts in 2 s",
            "db moved to n1: declared after 0.52 s, safe to start elsewhere after 1.89 s, started after 1.95 s, serving \
             after 2.10 s.",
            "Port 80 of web 0 isn't open on this node: x (1) (4 times within 48 s)",
            "web/0: no node can run it: 3 whose port 80 is taken",
            "n1, n3: no heartbeat, no answer to 3 probes and to a new connection, for 1.05 s",
            "n1, n3: its host answers, but its agent doesn't; last heard 12.00 s ago",
            "2 at once: db has no suitable node for 1 of 1 instances; web has no suitable node for 1 of 2 instances",
            "Only 1 of 3 voters are online, and if one more is lost, all singletons stop: start the agents of n2, n3 again; \
             otherwise another node soon votes instead.",
            "n1 can't reach n2 at 10.0.0.2:7400: connection refused; no agent listens there, or a firewall rejects it.",
            "n1 can't reach n2 at 10.0.0.2:7400: TLS: its certificate isn't signed by the CA that is configured here; use \
             the same CA on all hosts. After `holdfast ca replace`, a host that was off needs a new token.",
            "No leader is known yet: the agent of n1 has just started and looks for its cluster; ask again in a few \
             seconds.",
            "There is no leader: n1 hears 1 of 3 voters and 2 are needed; nothing is moved or changed meanwhile; n1 \
             can't reach n2 at 10.0.0.2:7400: TLS: its certificate has expired; renew it there.",
            "This node isn't a living member: the name n1 belongs to node 4: give node 5 another name, or, if 4 is gone for \
             good, run `holdfast node remove n1`",
            "Two clusters run side by side, and this is the older one: the cluster was recovered on n1 at 12:00, without \
             n2: run `holdfast rejoin` on n2 to have it join the recovered cluster.",
            "n2 is heard again: it was disconnected, and counts as alive in 2.5 s.",
            "The certificate or key of n1 can't be renewed: no node has the authority's key.",
            "exited with code 1 on n2; nothing is known since then, as the agent of n2 is down",
            "waits for n1, which has its newest data; if that doesn't return, it starts elsewhere at 2026-12-23 20:45:33 \
             UTC, without the writes from 2026-12-23 20:39:47 to 20:40:33 UTC",
            "db doesn't run: it waits for n1, which has its newest data, and there is no snapshot of it; `holdfast \
             workload start db --accept-loss` starts it without any data",
            "db went on with older data: writes from 2026-12-23 20:39:47 to 20:40:33 UTC are missing; they are on n1 in \
             /srv/db. n1 saves them as soon as its agent runs. `holdfast backup restore db --snapshot left-7` brings them \
             back, in the place of what was written since; `holdfast backup discard db left-7` gives them up.",
            "it stays where its data is, since that can't be saved: can't reach the backup repository /mnt/b: \
             Connection refused (os error 111); check the address, the network and that the store is mounted",
        ]
        .map(str::to_owned),
    );
    for english in sentences {
        let chinese = translate(&english).unwrap_or_default();
        assert!(!chinese.is_empty() && english_words(&chinese).is_empty(), "{english}: {chinese}");
    }
    let output = "exited with code 1 on n2, restarts used up: upstream was removed";
    assert!(translate(output).is_some_and(|text| text.ends_with("upstream was removed")));
    let output = "exited with code 3: can't write on disk: it is full on m3";
    assert_eq!(
        translate(output).as_deref(),
        Some("在 m3 上以退出码 3 退出：can't write on disk: it is full")
    );
}

/// The same for texts whose parts are written in several places.
#[test]
fn events_and_refusals_have_no_english_parts() {
    let events = [
        "n2 is quarantined: it was lost 3 times within 10 min",
        "n2's agent is gone, but its host answers: its workloads run on while its keeper renews its lease",
        "n2's agent says nothing, but its host answers: its workloads run on",
        "n2 isn't listed any more: it died a day ago",
        "web goes back to version 9, as version 12 failed: instance 0 keeps failing: exited with code 1 on n2, restarts \
         used up",
        "web is moved to another node",
        "the address fd00::9 of web is on n2",
        "n2 can't set the address 10.0.0.9 of web: x",
        "web on n2, generation 7",
        "web on n2: generation 7 ended, confirmed by its node",
        "web on n2: completed",
        "web on n2: killed by signal 9",
        "web on n2: exited with code 1, restarts in 2 s",
        "web on n2: couldn't be started on n2, restarts used up",
        "web missed a run: nobody could start it then",
        "web recovered (serving) after 3.20 s",
        "the failure of web is closed (its node was lost)",
        "n4 joined the voters instead of n2: n2 hasn't been heard for 5 min",
        "n4 joined the voters instead of n2: n2 has left the cluster",
        "n4 joined the voters instead of n2: fewer voters are in its zone",
        "n4 joined the voters instead of n2: it is a witness",
        "n4, n5 joined the voters: the cluster has enough nodes for 5 voters",
        "n2 left the voters: the cluster shall have no more than 3 voters",
        "n2 left the voters: n2 is being drained",
        "a certificate for Bo Li was issued: operator, for 30 d",
        "a certificate for Bo Li was issued: admin, until it is revoked",
        "token a1 (ci) was created: it lets 5 nodes join, for 1 h",
        "token a1 (ci) was created: it has the role viewer, for 1 h",
        "bo (operator, n1) called X: done",
        "bo (operator, n1) called X: web goes back to version 9",
        "bo (operator, n1) called X: rejected: web is stopped: start it first",
        "Bo Li (admin, 10.0.0.7) called X: web was deleted",
        "it was over before it could be told",
        "the channel keeps failing; sms is told instead",
    ];
    let refusals = [
        "The form is of another page or session: open the page again.",
        "Bo Li may not do this: it needs the role operator",
        "there is no leader now: none is elected, or none is reachable; try again, and see `holdfast status`",
        "the leader n1 at 10.0.0.1:7400 can't be reached: no answer within 2 s; try again, or ask it directly",
        "web can't run on n3: port 80 is taken by api 0",
        "no other node can run web: n1: it is drained; n3: it is a witness, which runs nothing",
        "instance 0 of web runs on n1 already",
        "workload web: 10.0.0.9 is the address of the workload db; choose another one",
        "web=1x: character 6: the brace that was opened isn't closed; add } at the end",
        "\"2x\" isn't a duration; write one like \"500ms\", \"10s\", \"5m\", \"2h\" or \"30d\"",
    ];
    let events = events.iter().map(|text| ("events", *text));
    for (section, english) in events.chain(refusals.iter().map(|text| ("refusals", *text))) {
        let chinese = translate_of(section, english).unwrap_or_default();
        assert!(!chinese.is_empty() && english_words(&chinese).is_empty(), "{english}: {chinese}");
    }
}

#[test]
fn words_of_users_and_programs_stay() {
    for (english, chinese) in [
        ("silence 5 added: n2 is dead; web was stopped", "已添加静默 5：n2 is dead; web was stopped"),
        (
            "web on n2: exited with code 1: login failed, restarts in 2 s",
            "web（在 n2 上）：以退出码 1 退出，2 秒后重启：login failed",
        ),
        ("DiskFull: the disk of shop-1 failed", "DiskFull：the disk of shop-1 failed"),
    ] {
        assert_eq!(translate_of("events", english).as_deref(), Some(chinese));
    }
    for output in ["login failed", "web was stopped", "there is no workload web", "done", "a: b"] {
        assert_eq!(translate(output), None);
    }
}

/// What agents report as a reason, in the sentences that pages show.
#[test]
fn reasons_are_translated_and_the_words_of_programs_stay() {
    for (english, chinese) in [
        ("web failed: a program can't listen, as another one does", "web 失败：端口已被其他程序占用"),
        (
            "web keeps failing on n1 (failed: a program can't listen on [::]:80, as another one does): its restarts there \
             are used up",
            "web 反复失败（在 n1 上：监听地址 [::]:80 已被其他程序占用），重启次数已用完",
        ),
        (
            "web fails since version 7 was applied: http http://127.0.0.1:80/ failed: 503 Service Unavailable: no, not now \
             (on n2)",
            "web 更新到版本 7 后一直失败：检查 http://127.0.0.1:80/ 失败：503 Service Unavailable: no, not now（在 n2 上）",
        ),
        ("tcp 127.0.0.1:80 failed: Connection refused (os error 111)", "检查 127.0.0.1:80 失败：连接被拒绝"),
        ("killed by signal 9: its guard was killed on n1", "在 n1 上被信号 9 终止：它的看护进程被终止"),
        ("killed by signal 9: the node's lease ran out on n1", "在 n1 上被信号 9 终止：节点的租约已到期"),
        (
            "n0 had no lease from a majority of the voters for 2.08 s, though it holds work",
            "n0 有工作负载，但 2.08 秒没有获得多数投票节点的租约",
        ),
        (
            "hooks.example.org:443 can't be reached: Connection refused (os error 111)",
            "连不上 hooks.example.org:443：连接被拒绝",
        ),
        ("cpu_percent is 95 %, usually 20 %", "处理器 95%，通常 20%"),
        (
            "couldn't be started: workload.web.exec.command: \"/srv/web\" isn't on this node: install it or correct the \
             path on n1",
            "在 n1 上无法启动：workload.web.exec.command：此节点上没有 /srv/web：请安装它或更正路径",
        ),
        (
            "n1 n2: its host answers, but its agent doesn't; last heard 60.08 s ago",
            "n1、n2：主机有响应，但代理没有响应；最后一次联系在 60.08 秒前",
        ),
        (
            "web was lost with n2, which lost its agent: its host answered, but the agent didn't answer for 1 min 5 s",
            "web 因 n2 故障而中断：代理已 1 分 5 秒没有响应，但主机仍有响应",
        ),
    ] {
        assert_eq!(translate(english).as_deref(), Some(chinese));
    }
}

/// The rules for logs have examples of what they say.
#[test]
fn known_log_lines_are_translated() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../observe/logs/rules");
    let files = fs::read_dir(folder).unwrap().map(|file| fs::read_to_string(file.unwrap().path()).unwrap());
    let rules: Vec<toml::Table> = files.map(|text| toml::from_str(&text).unwrap()).collect();
    let rules = rules.iter().flat_map(|file| file["rule"].as_array().unwrap());
    let examples = rules.flat_map(|rule| rule["examples"].as_array().unwrap());
    let said: Vec<&str> = examples.map(|example| example[1].as_str().unwrap()).collect();
    assert!(said.len() > 100);
    let mut missing = Vec::new();
    for sentence in said {
        // As a part of a sentence, as agents use it.
        let (first, rest) = sentence.trim_end_matches('.').split_at(1);
        let is_lower = ["The ", "A ", "An ", "No "].iter().any(|word| sentence.starts_with(word));
        let clause = format!("{}{rest}", if is_lower { first.to_lowercase() } else { first.to_owned() });
        if translate_part(&clause, 0).is_none_or(|chinese| chinese.is_ascii()) {
            missing.push(clause);
        }
    }
    assert!(missing.is_empty(), "add to logs.zh.toml: {missing:#?}");
}

/// A pattern that fits the sentences of another one would give them a wrong translation.
#[test]
fn each_pattern_fits_its_own_sentences_best() {
    let is_asked = |section: &String| ASKED.contains(&section.as_str());
    let shared: Vec<&Pattern> =
        CHINESE.iter().filter(|(section, _)| !is_asked(section)).flat_map(|(_, patterns)| patterns).collect();
    for (section, patterns) in CHINESE.iter() {
        let compared: Vec<&Pattern> =
            if is_asked(section) { patterns.iter().collect() } else { shared.clone() };
        for pattern in patterns {
            let mut english = pattern.literals[0].to_owned();
            for (number, literal) in pattern.literals[1..].iter().enumerate() {
                english += &format!("v{number}{literal}");
            }
            let best = fitting(compared.iter().copied(), &english).map(|(best, _)| best.translation);
            assert_eq!(best, Some(pattern.translation), "{english}");
        }
    }
}

/// The sources of what pages show.
const SOURCES: &[&str] = &[
    "agent/front/api/src/view/away.rs",
    "cluster-core/src/ledger/away/apply.rs",
    "cluster-core/src/ledger/leases/long_lease.rs",
    "cluster-core/src/alerting/delivery/outbox.rs",
    "cluster-core/src/alerting/text/mod.rs",
    "cluster-core/src/alerting/text/data.rs",
    "cluster-core/src/alerting/text/ends.rs",
    "cluster-core/src/alerting/text/nodes.rs",
    "cluster-core/src/cut_detector/verdict.rs",
    "cluster-core/src/diagnosis/candidates.rs",
    "cluster-core/src/diagnosis/instance.rs",
    "cluster-core/src/diagnosis/lease_end.rs",
    "cluster-core/src/diagnosis/node.rs",
    "cluster-core/src/diagnosis/troubles.rs",
    "cluster-core/src/diagnosis/words.rs",
    "cluster-core/src/ledger/nodes/agent_process.rs",
    "cluster-core/src/ledger/apply.rs",
    "cluster-core/src/ledger/access/apply.rs",
    "cluster-core/src/ledger/addresses/apply.rs",
    "cluster-core/src/ledger/alerts/apply.rs",
    "cluster-core/src/ledger/data/snapshots.rs",
    "cluster-core/src/ledger/leases/fencing.rs",
    "cluster-core/src/ledger/data/apply.rs",
    "cluster-core/src/ledger/data/orders.rs",
    "cluster-core/src/ledger/databases/roles.rs",
    "cluster-core/src/ledger/databases/servers.rs",
    "cluster-core/src/ledger/failures/apply.rs",
    "cluster-core/src/ledger/nodes/health.rs",
    "cluster-core/src/ledger/instances/apply.rs",
    "cluster-core/src/ledger/leases/apply.rs",
    "cluster-core/src/ledger/saved/backups.rs",
    "cluster-core/src/ledger/nodes/apply.rs",
    "cluster-core/src/ledger/instances/placement.rs",
    "cluster-core/src/ledger/voters/disaster_recovery.rs",
    "cluster-core/src/ledger/saved/restore.rs",
    "cluster-core/src/ledger/jobs/apply.rs",
    "cluster-core/src/ledger/alerts/silences.rs",
    "cluster-core/src/ledger/workloads/versions.rs",
    "cluster-core/src/ledger/voters/apply.rs",
    "cluster-core/src/ledger/workloads/apply.rs",
    "cluster-core/src/ledger/level.rs",
    "cluster-core/src/needed_nodes.rs",
    "cluster-core/src/recovery/placement.rs",
    "cluster-core/src/recovery/jobs.rs",
    "cluster-core/src/recovery/quarantine.rs",
    "cluster-core/src/recovery/rejoin.rs",
    "cluster-core/src/recovery/slot_needs.rs",
    "cluster-core/src/recovery/updates.rs",
    "cluster-core/src/recovery/waits_for_data.rs",
    "agent/run/backup/src/error.rs",
    "agent/run/docker/src/engine.rs",
    "agent/run/docker/src/error.rs",
    "agent/run/docker/src/image.rs",
    "agent/observe/export/src/counters.rs",
    "agent/observe/export/src/http.rs",
    "agent/observe/export/src/stream.rs",
    "agent/run/fencing/src/lib.rs",
    "agent/run/guard/src/cgroup/hierarchy.rs",
    "agent/run/guard/src/guard/child.rs",
    "agent/run/guard/src/guard/plan.rs",
    "agent/run/guard/src/guard/secrets.rs",
    "agent/run/guard/src/guard/steps.rs",
    "agent/observe/notify/src/channel/chat/dingtalk.rs",
    "agent/observe/notify/src/channel/chat/feishu.rs",
    "agent/observe/notify/src/network/http.rs",
    "agent/observe/notify/src/secret.rs",
    "agent/observe/notify/src/network/tcp.rs",
    "agent/subsystems/access/src/notes.rs",
    "agent/subsystems/observation/src/host_metrics/disk_check.rs",
    "agent/front/http/src/dashboard/actions.rs",
    "agent/front/http/src/dashboard/certificate.rs",
    "agent/front/http/src/dashboard/visitor.rs",
    "agent/subsystems/observation/src/clock_jumps.rs",
    "agent/subsystems/observation/src/stream.rs",
    "agent/subsystems/observation/src/unusual.rs",
    "agent/src/event_loop/fitness.rs",
    "agent/src/event_loop/odd_replicas.rs",
    "agent/src/event_loop/shortfalls.rs",
    "agent/src/cluster/seed_check.rs",
    "agent/src/event_loop/snapshot.rs",
    "agent/src/instances/reports.rs",
    "agent/src/cluster/disaster_recovery/old_cluster.rs",
    "agent/cluster/node/src/raft.rs",
    "agent/front/api/src/view/data.rs",
    "agent/front/api/src/view/events.rs",
    "agent/front/api/src/view/status.rs",
    "agent/front/api/src/view/status_of_nodes.rs",
    "agent/front/api/src/view/workloads.rs",
    "agent/front/api/src/errors.rs",
    "agent/front/api/src/web/in_process.rs",
    "agent/front/api/src/request/leader.rs",
    "agent/front/api/src/logs/local.rs",
    "agent/front/api/src/logs/mod.rs",
    "agent/front/api/src/logs/place.rs",
    "agent/front/api/src/view/jobs.rs",
    "agent/front/api/src/workload/moves.rs",
    "agent/front/api/src/alert/silence.rs",
    "agent/subsystems/workload/src/exec_check.rs",
    "agent/subsystems/workload/src/probe.rs",
    "agent/run/systemd/src/manager.rs",
    "agent/run/systemd/src/outcome.rs",
    "agent/cluster/transport/src/connect_error.rs",
];
/// What these files have beside sentences for people.
const OTHER: &[&str] = &[
    "the fields of one variant",
    "is placed there now",
    "generation",
    "a verdict needs an observer",
    "only living members are declared dead",
    "every reported node",
    "are counted in 32 bits",
    "%Y-%m-%d",
    "connection refused",
    "a slot with",
    "no node can run it",
    "dispatched by its variant",
    "found it",
    "there is one",
    "no reader or writer of the ledger panics",
    "the method is listed",
    "is no method for people",
    "a status with a thousand nodes must fit",
    "only an issued epoch can end",
    "needs feature level",
    "is founded already",
    "dedup_key is too long",
    "no more can be raised",
    "no alert is firing for",
    "that could have caused another",
    "its node was lost",
    "the ledger's backup",
    "as the epoch to replace",
    "which isn't safe yet",
    "epochs ended and aren't safe",
    "is stopped or deleted",
    "confirmed when the cluster was recovered",
    "has no schedule",
    "channels at once",
    "nothing here is untold",
    "defines channels",
    "isn't a cause",
    "returned no id",
    "a silence with a start",
    "records are lost",
    "tries this disk",
    "has a new certificate",
    "the socket's path",
    "HOLDFAST_DRIVER has",
    "no basic auth",
    "no such image",
    "it isn't a URL",
    "it has no effect without",
    "this node has no user",
    "this agent isn't root",
    "refuses zero bytes",
    "too many request",
    "freq out of limit",
    "processes of it may be left",
    "wait for the ledger; one is dropped",
    "exit code 0",
    "it is missing or has another type",
    "AddMatch",
    "read the image of",
    "passes only on the host",
    "both are pipes",
    "killed by signal 9",
    "`ExecCheck` runs commands",
];
/// Reasons of refusals that only agents get.
const OF_AGENTS: [&str; 10] = [
    "EpochMismatch",
    "Stale",
    "Duplicate",
    "NotAlive",
    "NotConfirmed",
    "NotFailed",
    "NotFenced",
    "NotHeldBack",
    "NotRevoked",
    "NodeNotEligible",
];

/// The string literals of a file, without its tests and comments.
fn strings(file: &str) -> Vec<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").join(file);
    let text = fs::read_to_string(path).unwrap();
    let code = text.split("#[cfg(test)]").next().unwrap().lines();
    let code: String =
        code.filter(|line| !line.trim_start().starts_with("//")).map(|line| format!("{line}\n")).collect();
    // The reason of a rejection counts as a literal, too.
    let mut parts = code.split("RejectionReason::");
    let mut code = parts.next().unwrap().to_owned();
    for part in parts {
        let (reason, after) = part.split_at(part.find(|c: char| !c.is_alphanumeric()).unwrap());
        code.extend(["\"", reason, "\"", after]);
    }
    let (mut found, mut rest) = (Vec::new(), code.as_str());
    while let Some((_, after)) = rest.split_once('"') {
        let mut escaped = false;
        let end = after.find(|c| {
            let ends = c == '"' && !escaped;
            escaped = c == '\\' && !escaped;
            ends
        });
        let (string, after) = after.split_at(end.expect("a literal ends"));
        let lines: Vec<&str> = string.split("\\\n").collect();
        let joined = lines.iter().enumerate().map(|(i, line)| if i > 0 { line.trim_start() } else { line });
        found.push(joined.collect::<String>().replace("\\\"", "\"").replace("\\n", "\n"));
        rest = &after[1..];
    }
    found
}

#[test]
fn every_sentence_has_a_translation() {
    let known: Vec<&str> =
        CHINESE.values().flatten().flat_map(|pattern| &pattern.literals).copied().collect();
    let is_known = |piece: &str| known.iter().any(|literal| literal.contains(piece));
    let mut missing = Vec::new();
    for file in SOURCES {
        let strings = strings(file);
        // The text of a refusal follows its reason.
        let before = std::iter::once("").chain(strings.iter().map(String::as_str));
        let shown = strings.iter().zip(before).filter(|(_, before)| !OF_AGENTS.contains(before));
        let shown = shown.map(|(string, _)| string);
        for string in shown.filter(|string| !OTHER.iter().any(|other| string.contains(other))) {
            for piece in literals(string).into_iter().flat_map(|piece| piece.split(['\n', '.'])) {
                let piece = piece.trim_matches([' ', '.', ':', ',', ';', '(', ')']);
                if piece.split(' ').count() > 2 && !is_known(piece) {
                    missing.push(format!("{file}: {piece}"));
                }
            }
        }
    }
    assert!(missing.is_empty(), "add to sentences.zh.toml: {missing:#?}");
}

#[test]
fn rules_that_cannot_fire_are_translated_with_their_reasons() {
    for (reason, chinese) in [
        (
            "shop exports no metric qeue; a similar name is queue",
            "shop 没有导出指标 qeue；相近的名称是 queue",
        ),
        ("no node matches its condition", "没有节点符合它的条件"),
        ("a of shop has no label b; its labels are c, d", "shop 的 a 没有标签 b；现有的标签为 c、d"),
        (
            "no series of a of shop has b='5..'; the values are 200",
            "shop 的 a 没有符合 b='5..' 的序列；现有的值为 200",
        ),
    ] {
        let found = translate(&format!("Rule Slow can't fire now: {reason}.")).unwrap_or_default();
        assert!(found.starts_with(&format!("规则 Slow 目前无法触发：{chinese}")), "{found}");
    }
}

#[test]
fn a_failed_start_is_translated_with_and_without_its_node() {
    let why = "workload.web.exec.command: \"/bin/x\" isn't on this node: install it or correct the path";
    let chinese = "此节点上没有 /bin/x：请安装它或更正路径";
    assert_eq!(translate(why), Some(format!("workload.web.exec.command：{chinese}")));
    assert_eq!(
        translate(&format!("{why} on n1")),
        Some(format!("workload.web.exec.command（n1）：{chinese}"))
    );
}

#[test]
fn mistakes_in_commands_are_translated_and_their_advice_stays() {
    let start = |why: &str| format!("couldn't be started: workload.web.exec.command: {why} on n1");
    for (english, part) in [
        (start(r#"all of "a 1" is taken as the program's name: write the list ["a", "1"]"#), r#"列表 ["a", "1"]"#),
        (start(r#""a; b" needs a shell, and none is used: write ["/bin/sh", "-c", "a; b"]"#), r#"写成 ["/bin/sh", "-c", "a; b"]"#),
        (start(r#""/a" has Windows line ends: run `sed -i 's/\r$//' /a`"#), r"运行 `sed -i 's/\r$//' /a`"),
        (
            "exited with code 0: it put itself into the background, but must stay in the foreground: add \"-g\", \
             \"daemon off;\" to its command, restarts in 2 s"
                .to_owned(),
            r#"加上 "-g", "daemon off;""#,
        ),
    ] {
        let chinese = translate(&english).unwrap_or_default();
        assert!(chinese.contains(part), "{english}: {chinese}");
    }
}

#[test]
fn a_failed_run_is_translated_with_all_of_its_parts() {
    let text = "The last run of mig has failed: stopped on n2: n2 is drained; no attempt is left; `holdfast workload start \
                mig` runs it again";
    let chinese = "mig 的最近一次运行已失败：在 n2 上被停止：n2 已排空；已没有剩余的尝试次数；`holdfast workload start mig` 会再次运行它";
    assert_eq!(translate(text).as_deref(), Some(chinese));
}

#[test]
fn long_texts_take_no_time() {
    let began = std::time::Instant::now();
    assert_eq!(translate(&"a, b; c and (d. ".repeat(1_000)), None);
    assert_eq!(translate(&"a, b and c; ".repeat(11)), None);
    let nested = "x is dead (a; b, c and d): ".repeat(6);
    assert!(translate(&format!("fails since version 5 was applied: {nested}")).is_some());
    // Trying every division would take hours. The limit has room for a busy machine.
    assert!(began.elapsed().as_secs() < 30, "{:?}", began.elapsed());
}

#[test]
fn translations_use_values_that_exist() {
    for pattern in CHINESE.values().flatten() {
        let values = pattern.literals.len() - 1;
        for placeholder in pattern.translation.split('{').skip(1) {
            let number: usize = placeholder[..1].parse().expect("a placeholder begins with a number");
            assert!(number < values, "{}", pattern.translation);
        }
    }
}
