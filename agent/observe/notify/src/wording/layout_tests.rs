//! Tests that a message names every alert that fits, and divides the remaining space.

use super::*;
use crate::{
    channel::{
        chat::{dingtalk, feishu, slack, wecom},
        sms::{short_text, twilio},
    },
    message::{
        Language, Style, Words,
        tests::{message, notice, resolved},
    },
    wording::{phrases, words::render},
};
use cluster_core::ledger::{POSTED_PREFIX, Severity};

const ROOMS: [usize; 6] = [
    dingtalk::ROOM_BYTES,
    feishu::ROOM_BYTES,
    wecom::ROOM_BYTES,
    slack::TEXT_CHARS,
    twilio::ROOM_BYTES,
    short_text::ROOM_BYTES,
];

fn posted(name: &str, severity: Severity, description: &str) -> Notice {
    Notice {
        alert: name.to_owned(),
        severity,
        dedup_key: format!("{POSTED_PREFIX}{name}"),
        labels: [("instance".to_owned(), "app-1".to_owned())].into(),
        summary: format!("{name} has failed"),
        description: description.to_owned(),
        failure_id: None,
        ..notice(1)
    }
}

fn of(notices: Vec<Notice>, room: usize) -> Words {
    render(&message(notices), &Style::default(), room)
}

#[test]
fn long_description_hides_no_other_alert() {
    let long = "import of a row failed ".repeat(350);
    for severity in [Severity::Critical, Severity::Info] {
        let group = vec![
            posted("ImportFailed", severity, &long),
            posted("QueueFull", Severity::Warning, "the queue is full"),
            Notice { severity: Severity::Warning, ..notice(7) },
            Notice { severity: Severity::Warning, ..notice(8) },
        ];
        for room in ROOMS {
            let words = of(group.clone(), room);
            for text in [&words.text, &words.chat, &words.markdown] {
                let all = ["ImportFailed has failed", "QueueFull has failed", "n7 is dead", "n8 is dead"];
                assert!(all.iter().all(|one| text.contains(one)), "{severity:?} in {room}: {text}");
                assert!(text.len() <= room && text.contains('…'), "{room}: {text}");
                assert!(text.len() > room * 3 / 4, "{} bytes of {room} are used: {text}", text.len());
            }
        }
        assert!(of(group.clone(), slack::TEXT_CHARS).text.contains("the queue is full\n"));
    }
}

#[test]
fn most_severe_alerts_have_a_line_and_the_rest_is_counted() {
    let mut group: Vec<Notice> =
        (1..=60).map(|node| Notice { severity: Severity::Warning, ..notice(node) }).collect();
    group.push(posted("WorstOfAll", Severity::Critical, &"x".repeat(8_000)));
    for room in ROOMS {
        let words = of(group.clone(), room);
        for text in [&words.text, &words.markdown] {
            let named = text.lines().skip(1).filter(|line| line.contains("is dead: checkout")).count() + 1;
            let more: usize = text
                .rsplit_once("and ")
                .and_then(|(_, more)| more.strip_suffix(" more")?.parse().ok())
                .unwrap_or_default();
            assert_eq!(named + more, 61, "{room}: {text}");
            assert!(text.contains("Critical") && text.contains("WorstOfAll has failed"), "{room}: {text}");
        }
    }
}

#[test]
fn long_summaries_are_shortened() {
    let wordy = |name: &str| Notice { summary: "s".repeat(1_000), ..posted(name, Severity::Warning, "") };
    let text = of(["One", "Two", "Three"].map(wordy).into(), short_text::ROOM_BYTES).text;
    for name in ["Warning One:", "Warning Two:", "Warning Three:"] {
        assert!(text.contains(name), "{text}");
    }
}

#[test]
fn description_is_whole_if_it_fits() {
    let lines: Vec<String> = (1..=40).map(|line| format!("line {line} of the runbook")).collect();
    let group = vec![posted("One", Severity::Warning, &lines.join("\n")), notice(2)];
    let roomy = of(group.clone(), 8_000);
    for text in [&roomy.text, &roomy.chat, &roomy.markdown, &roomy.html] {
        assert!(lines.iter().all(|line| text.contains(line)) && !text.contains('…'), "{text}");
    }
    let tight = of(group, 900);
    assert!(tight.text.contains("line 3 of the runbook") && tight.text.contains('…'), "{}", tight.text);
    let alone = of(vec![posted("One", Severity::Warning, &lines.join("\n"))], 600);
    assert!(alone.text.contains("line 12") && alone.text.contains('…'), "{}", alone.text);
}

#[test]
fn a_description_keeps_its_order_and_its_links_are_whole() {
    let text = "See the panel:\nhttps://grafana/d/1\n\nThen restart it.\nhttps://a\nhttps://b\nhttps://c";
    let whole = of(vec![posted("One", Severity::Warning, text)], 2_000);
    assert!(whole.text.contains(text), "{}", whole.text);
    assert!(whole.markdown.contains("- https://grafana/d/1\n- Then restart it.\n"), "{}", whole.markdown);
    let long = format!("https://grafana/d/{}", "x".repeat(300));
    let cut = of(vec![posted("One", Severity::Warning, &format!("{long}\nlast"))], 300);
    assert!(!cut.text.contains("https://grafana") && cut.text.contains('…'), "{}", cut.text);
}

#[test]
fn length_limit_is_never_exceeded() {
    let odd = Notice { description: "<&'\"> @all ".repeat(300), ..posted("Odd", Severity::Critical, "") };
    let group = vec![odd, notice(2), resolved(3), posted("Late", Severity::Info, "节点已失联\n节点")];
    let phrases = phrases::of(Language::Chinese);
    for room in (0..4_000).step_by(53) {
        for markup in
            [Markup::Text, Markup::Chat, Markup::Tagless, Markup::Markdown(Dialect::Feishu), Markup::Html]
        {
            for notices in [group.clone(), group[..1].to_vec()] {
                let text = text(markup, &message(notices), phrases, "a title", room);
                assert!(text.len() <= room, "{markup:?}: {} bytes in {room}", text.len());
            }
        }
    }
}

#[test]
fn a_description_with_bullets_gets_no_second_ones() {
    let words =
        of(vec![posted("One", Severity::Warning, "Check:\n- disks\n  * logs\n• memory\n-5 is cold")], 2_000);
    assert!(
        words.markdown.contains("- Check:\n- disks\n- logs\n- memory\n- -5 is cold\n"),
        "{}",
        words.markdown
    );
    assert!(words.text.contains("\n- disks\n  * logs\n"), "{}", words.text);
}

#[test]
fn a_description_full_of_escapes_is_cut_and_not_dropped() {
    let words = of(vec![posted("One", Severity::Warning, &"<a".repeat(4_000))], 2_000);
    assert!(words.markdown.matches("&lt;a").count() > 300, "{}", words.markdown);
}

#[test]
fn share_gives_short_texts_all_they_need() {
    assert_eq!(share(vec![10, 500, 20, 500], 230), 100);
    assert_eq!(share(vec![10, 20], 30), usize::MAX);
    assert_eq!(share(vec![7, 7], 0), 0);
}
