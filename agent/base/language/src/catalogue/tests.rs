use super::*;
use cluster_core::text::{
    Text, Value,
    catalogue::{self, alerts, causes, general},
};
use std::collections::BTreeSet;

fn numbers(mut template: &str) -> BTreeSet<usize> {
    let mut numbers = BTreeSet::new();
    while let Some((_, number, _, after)) = patterns::split_at_value(template) {
        numbers.insert(number);
        template = after;
    }
    numbers
}

fn without_ids(text: &Text) -> Text {
    Text::from(text.as_str())
}

#[test]
fn each_id_has_one_translation_with_the_same_values() {
    for template in catalogue::all() {
        let found: Vec<&Translation> = all().filter(|(of, _)| of.id == template.id).collect();
        let [(_, chinese)] = found.as_slice() else {
            panic!("{template:?} has {} translations", found.len())
        };
        assert_eq!(numbers(template.english), (0..template.value_count()).collect(), "{template:?}");
        assert_eq!(numbers(chinese), numbers(template.english), "{template:?}");
    }
}

/// Below feature level 3 only the wording is stored.
#[test]
fn a_text_has_the_same_translation_without_its_id() {
    for (template, _) in WITH_PATTERN.iter().flat_map(|(_, translations)| *translations) {
        let values: [&dyn Value; 4] = [&"v0", &"v1", &"v2", &"v3"];
        let text = template.with(&values[..template.value_count()]);
        assert_eq!(crate::translate(&without_ids(&text)), crate::translate(&text), "{text}");
    }
}

#[test]
fn nested_texts_durations_and_lists_are_translated() {
    let cause = causes::AGENT_GONE_FOR.with(&[&Text::duration(65_000)]);
    let outcomes = [alerts::MOVED.with(&[&"db", &"n1"]), alerts::WAITS_FOR_MOVE.with(&[&"web/1"])];
    let text = alerts::NODE_DEAD_OF.with(&[&"n2", &cause, &general::CLAUSES.join(&outcomes)]);
    let chinese = "n2 已失联（代理已停止 1 分 5 秒，但主机仍有响应）：db 已迁移到 n1，web/1 等待迁移";
    assert_eq!(crate::translate(&text), chinese);
    assert_eq!(crate::translate(&without_ids(&text)), chinese);
    let lines = general::LINES.join(&["confirmed by n1".into(), "3 apples fell.".into()]);
    assert_eq!(crate::translate(&lines), "由 n1 确认\n3 apples fell.");
}

#[test]
fn words_of_users_and_programs_stay() {
    assert_eq!(crate::translate(&Text::literal("n2 is back")), "n2 is back");
    assert_eq!(crate::translate(&alerts::RECOVERED.with(&[&"5 s"])), "5 s 已恢复");
    let exited = causes::EXITED_WITH_OUTPUT.with(&[&1, &Text::from("upstream was removed")]);
    assert_eq!(crate::translate(&exited), "以退出码 1 退出：upstream was removed");
}

#[test]
fn a_text_of_a_later_release_keeps_its_english_sentence() {
    let later = Template { id: u16::MAX, english: "fell into {0} river" }.with(&[&"the"]);
    assert_eq!(crate::translate(&later), "fell into the river");
    let nested = alerts::NODE_DEAD_OF.with(&[&"n2", &later, &alerts::NOTHING_MOVED.text()]);
    assert_eq!(crate::translate(&nested), "n2 已失联（fell into the river）：没有需要迁移的实例");
    let more_values =
        Template { id: alerts::RECOVERED.id, english: "{0} got over {1}" }.with(&[&"db", &"it"]);
    assert_eq!(crate::translate(&more_values), "db got over it");
}
