//! Texts within alerting files and commands that are languages of their own.

use super::{Target, texts};
use cluster_core::{
    alerting::{Condition, Matching, possible},
    ledger::Over,
};
use holdfast_config::alerting::{condition, matchers as reader};
use holdfast_notify::{
    message::{Language, Style, sample},
    wording::words,
};

pub const CONDITION: Target = Target { name: "condition", run: condition, examples: conditions };
pub const MATCHERS: Target = Target { name: "matchers", run: matchers, examples: matcher_lists };
pub const TEMPLATE: Target = Target { name: "template", run: template, examples: templates };

const ROOM_BYTES: usize = 4_096;
const VARIABLE_CHARS: usize = 35;

pub fn condition(data: &[u8]) {
    let Ok(text) = str::from_utf8(data) else { return };
    let _ = condition::check_condition(text);
    let _ = Condition::of_place(text);
    for over in [Over::Nodes, Over::Workloads] {
        let _ = condition::check_rule_condition(text, over);
        if let Ok(condition) = Condition::of_rule(text, over) {
            let _ = possible::can_hold(&condition, over);
        }
    }
}

pub fn matchers(data: &[u8]) {
    let Ok(text) = str::from_utf8(data) else { return };
    let Ok(matchers) = reader::parse(text) else { return };
    if let Ok(matching) = Matching::of(&matchers) {
        let _ = reader::check_silence(&matchers, &matching);
    }
    let shown: Vec<String> = matchers.iter().map(reader::show).collect();
    assert_eq!(reader::parse(&shown.join(",")), Ok(matchers), "what is shown can be read again");
}

pub fn template(data: &[u8]) {
    let Ok(text) = str::from_utf8(data) else { return };
    if words::check(text).is_err() {
        return;
    }
    let mut message = sample(cluster_core::ledger::Phase::Firing);
    let style = Style { language: Language::Chinese, template: Some(text.to_owned()), ..Style::default() };
    words::write(&mut message, &style, ROOM_BYTES);
    let _ = words::variable(text, &message, Language::English, VARIABLE_CHARS);
}

fn conditions() -> Vec<Vec<u8>> {
    texts(&[
        "severity >= critical && node.startsWith('web')",
        "labels.env in ['test', 'dev'] || !has(labels.team)",
        "subject.kind == 'workload' && subject.name == 'db'",
        "labels['mount point'].matches('^/srv(/.*)?$')",
        "labels.exists(name, name == 'env') ? true : zone != 'a'",
        // Twelve loops within one another, and a value that doubles forty times.
        &format!("{}true{}", "[0,0,0,0,0,0,0,0,0].all(x, ".repeat(12), ")".repeat(12)),
        &format!("[['long']]{}.size() > 1", ".map(x, x + x)".repeat(40)),
        "disk_percent > 90 && predict('disk_percent', '4h') > 100",
        "metric('queue_length') > 1e3 || restarts >= 3",
        "state == 'alive' && labels.disk == 'ssd'",
        "size(alert) + 1 * 2 - 3 / 4 % 5 < 9.5",
    ])
}

fn matcher_lists() -> Vec<Vec<u8>> {
    texts(&[
        "alertname=\"Full\"",
        "{job=~\"a|b\", \"mount point\"!=\"\"}",
        "severity!~crit.*,node=web-1",
        "a=~\"[[:alpha:]\\\\d]{2,}\\\\Qx.y\\\\E\"",
    ])
}

fn templates() -> Vec<Vec<u8>> {
    texts(&[
        "{{ title }}\n{% for alert in alerts %}{{ alert.summary | upper }}: {{ alert.labels.node }}\n{% endfor %}",
        "{% if status == 'firing' %}{{ alerts | length }}{% else %}over{% endif %}",
        "{% set x = alerts[0].summary %}{{ x[:10] ~ 'and ' * 3 }}",
        "{% macro m(a) %}{{ a }}{% endmacro %}{{ m(title) }}",
    ])
}
