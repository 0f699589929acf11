use super::*;
use cluster_core::{
    metrics::Metric,
    text::{
        Template, Text, ToText,
        catalogue::{alerts, causes, events, general, signs},
    },
};
use holdfast_proto::v1;
use std::{fs, path::Path};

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
        Language::English.say(text, text, &values.iter().map(|v| (*v).to_owned()).collect::<Vec<_>>())
    };
    assert_eq!(say("{1} of {0}", &["{1}", "b"]), "b of {1}");
    assert_eq!(say("a {b} {", &[]), "a {b} {");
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
