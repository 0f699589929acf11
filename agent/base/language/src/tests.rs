use super::*;
use cluster_core::{
    metrics::{Metric, Scope},
    text::{
        Template, Text, ToText,
        catalogue::{self, alerts, causes, events, general, signs},
        value_count,
    },
};
use holdfast_proto::v1;
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

#[test]
fn the_browsers_preference_counts() {
    use Language::{Chinese, English};
    for (header, language) in [
        ("zh-CN,zh;q=0.9,en;q=0.8", Some(Chinese)),
        ("en-US,en;q=0.9,zh;q=0.8", Some(English)),
        ("de, zh;q=0.5, en;q=0.7", Some(English)),
        ("fr, ZH-hant ; q=1", Some(Chinese)),
        ("de", None),
        ("zh;q=0", None),
        ("", None),
    ] {
        assert_eq!(Language::preferred(header), language, "{header}");
    }
}

#[test]
fn placeholders_are_replaced_once() {
    let say = |text: &str, values: &[&str]| {
        Language::English.say(text, &values.iter().map(|v| (*v).to_owned()).collect::<Vec<_>>())
    };
    assert_eq!(say("{1} of {0}", &["{1}", "b"]), "b of {1}");
    assert_eq!(say("a {b} {", &[]), "a {b} {");
}

/// The texts in `_("…")`, `_n(n, "…", "…")`, `say("…"` and `count(n, "…", "…")`.
fn used() -> BTreeSet<String> {
    let here = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../front/dashboard");
    let folders = ["templates", "src", "src/pages"].map(|folder| fs::read_dir(here.join(folder)).unwrap());
    let files = folders.into_iter().flatten().map(|entry| entry.unwrap().path());
    let is_source = |file: &PathBuf| file.extension().is_some();
    let mut texts = BTreeSet::new();
    for file in files.filter(is_source) {
        let text = fs::read_to_string(&file).unwrap();
        let text = text.split("#[cfg(test)]").next().unwrap();
        for start in [" _(", "(_(", " _n(", "(_n(", ".say(", ".count("] {
            texts.extend(text.match_indices(start).flat_map(|(at, _)| literals(&text[at + start.len()..])));
        }
    }
    texts
}

/// The string literals among the arguments of a call.
fn literals(mut arguments: &str) -> Vec<String> {
    let mut found = Vec::new();
    while let Some(open) = arguments.find(['"', ')', '&']).filter(|at| arguments[*at..].starts_with('"')) {
        let (text, rest) = arguments[open + 1..].split_once('"').expect("a literal ends");
        found.push(text.to_owned());
        arguments = rest;
    }
    found
}

#[test]
fn every_phrase_of_the_dashboard_has_a_translation_and_every_translation_a_use() {
    let used = used();
    assert!(used.len() > 100, "{used:?}");
    let texts = &chinese::read(include_str!("../zh/pages.toml"));
    let missing: Vec<&String> = used.iter().filter(|text| !texts.contains_key(*text)).collect();
    assert!(missing.is_empty(), "add to zh/pages.toml: {missing:#?}");
    let unused: Vec<&String> = texts.keys().filter(|text| !used.contains(*text)).collect();
    assert!(unused.is_empty(), "remove from zh/pages.toml: {unused:#?}");
    for (english, chinese) in texts {
        let numbers = |text: &str| (0..3).filter(|n| text.contains(&format!("{{{n}}}"))).collect::<Vec<_>>();
        assert_eq!(numbers(english), numbers(chinese), "{english}");
    }
}

#[test]
fn every_state_has_a_translation() {
    macro_rules! words {
            ($($name:ident $prefix:literal)*) => {
                vec![$((1..40).filter_map(|n| v1::$name::try_from(n).ok()).map(|value| {
                    value.as_str_name().trim_start_matches($prefix).to_lowercase().replace('_', " ")
                }).collect::<Vec<String>>()),*]
            };
        }
    let words = words! {
        NodeState "NODE_STATE_" Scheduling "SCHEDULING_" Role "ROLE_" WorkloadKind "WORKLOAD_KIND_"
        InstanceState "INSTANCE_STATE_" CheckState "CHECK_STATE_" VersionState "VERSION_STATE_"
        FailureState "FAILURE_STATE_" DetectionMethod "DETECTION_METHOD_" StepAction "STEP_ACTION_"
        Severity "SEVERITY_" AlertStatus "ALERT_STATUS_" NotificationState "NOTIFICATION_STATE_"
        SilenceState "SILENCE_STATE_" EventType "EVENT_TYPE_" AccessRole "ACCESS_ROLE_" Health "HEALTH_"
    Condition "CONDITION_"
    };
    let missing: Vec<String> =
        words.into_iter().flatten().filter(|word| !chinese::WORDS.contains_key(word)).collect();
    assert!(missing.is_empty(), "add to zh/words.toml: {missing:#?}");
}

fn placeholders(template: &str) -> Vec<usize> {
    (0..10).filter(|number| template.contains(&format!("{{{number}}}"))).collect()
}

#[test]
fn every_code_has_a_translation_with_the_same_values() {
    for (code, declared) in catalogue::all() {
        let (subject, name) = code.split_once('.').unwrap();
        let Some(chinese) = chinese::CODES.get(&code) else {
            panic!("add a line `{name} = \"…\"` to agent/base/language/zh/codes/{subject}.toml");
        };
        assert_eq!(
            placeholders(declared.english),
            Vec::from_iter(0..value_count(declared.english)),
            "{code}"
        );
        assert_eq!(placeholders(chinese), placeholders(declared.english), "{code}");
    }
    let unused: Vec<&String> = chinese::CODES.keys().filter(|code| catalogue::find(code).is_none()).collect();
    assert!(unused.is_empty(), "remove from zh/codes: {unused:?}");
}

#[test]
fn every_log_rule_has_a_translation_with_the_same_values() {
    let mut count = 0;
    for file in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../observe/logs/rules")).unwrap()
    {
        let file: toml::Table = toml::from_str(&fs::read_to_string(file.unwrap().path()).unwrap()).unwrap();
        for rule in file["rule"].as_array().unwrap() {
            let id = rule["id"].as_str().unwrap();
            let chinese =
                chinese::LOG_RULES.get(id).unwrap_or_else(|| panic!("add {id} to zh/log-rules.toml"));
            let values = rule["summary"].as_str().unwrap().matches('{').count();
            assert_eq!(placeholders(chinese), Vec::from_iter(0..values), "{id}");
            count += 1;
        }
    }
    assert_eq!(count, chinese::LOG_RULES.len());
}

#[test]
fn every_metric_has_a_translation() {
    for metric in Metric::ALL {
        assert!(!Language::Chinese.word(metric.name()).is_ascii(), "{metric:?}");
        let is_explained = metric.scope() == Scope::Host;
        assert!(!is_explained || chinese::PAGES.contains_key(metric.meaning()), "{metric:?}");
    }
}

#[test]
fn values_of_all_kinds_are_translated_also_after_a_trip_through_the_api() {
    let cause = causes::AGENT_GONE_FOR.with(&[&Text::duration(65_000)]);
    let outcomes = [alerts::MOVED.with(&[&"db", &"n1"]), alerts::WAITS_FOR_MOVE.with(&[&"web/1"])];
    let rule = |seconds| Text::of_log_rule("the clock jumped".into(), "clock-stepped", &[seconds]);
    for (text, chinese) in [
        (
            alerts::NODE_DEAD_OF.with(&[&"n2", &cause, &general::CLAUSES.join(&outcomes)]),
            "n2 已失联（代理已停止 1 分 5 秒，但主机仍有响应）：db 已迁移到 n1，web/1 等待迁移",
        ),
        (events::LEADER_ELECTED.with(&[&"n1", &7]), "n1 成为主节点（任期 7）"),
        (events::ROLE_GRANTED.with(&[&"admin", &Text::word("admin")]), "admin 的角色为管理员"),
        (events::NODE_JOINED.with(&[&Text::names(&[""; 0])]), " 加入集群"),
        (signs::KNOWN_LINE.with(&[&"web", &rule("3")]), "web 的日志：本机时钟跳变 3 秒"),
        (rule(""), "本机时钟跳变"),
        (Text::word("completed"), "已完成"),
        (std::io::Error::from_raw_os_error(28).to_text(), "磁盘空间已满"),
    ] {
        assert_eq!(Language::Chinese.text(&text), chinese);
        assert_eq!(Language::Chinese.text(&facts::text(&text, facts::of(&text).as_ref())), chinese);
        assert_eq!(Language::English.text(&text), text.as_str());
    }
}

#[test]
fn words_of_users_and_texts_of_other_releases_stay() {
    let later = Template::<1> { id: u16::MAX, english: "fell into {0} river" }.with(&[&"the"]);
    let more_values =
        Template::<2> { id: alerts::RECOVERED.id, english: "{0} got over {1}" }.with(&[&"db", &"it"]);
    assert_eq!(facts::of(&later), None);
    for text in [Text::literal("n2 is back"), Text::from("n2 is back"), later, more_values] {
        assert_eq!(Language::Chinese.text(&text), text.as_str());
    }
    assert_eq!(Language::Chinese.text(&alerts::RECOVERED.with(&[&"5 s"])), "5 s 已恢复");
}
