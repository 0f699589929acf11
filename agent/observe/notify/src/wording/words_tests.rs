//! Tests of the texts in both languages, of their length limits, and of escaping.

use super::*;
use crate::{
    message::tests::{message, notice, resolved},
    text::{cut_chars, cut_title, fit, fit_pairs, unmention},
};
use cluster_core::{ledger::Severity, time::WallTime};

fn words(notices: Vec<Notice>, style: &Style, room: usize) -> Words {
    render(&message(notices), style, room)
}

fn of(template: &str) -> Style {
    Style { template: Some(template.to_owned()), ..Style::default() }
}

#[test]
fn english() {
    let firing = words(vec![notice(1)], &Style::default(), 5_000);
    assert_eq!(firing.title, "[FIRING] NodeDead: n1 is dead: checkout moved to n2 (shop)");
    let expected = concat!(
        "[FIRING] NodeDead: n1 is dead: checkout moved to n2 (shop)\n",
        "n was last seen 1.13 s before it was declared.\n",
        "by n1 <n2> & n3\n",
        "since 2023-11-14 22:13:20 UTC, failure 12",
    );
    assert_eq!(firing.text, expected);
    let ended = words(vec![resolved(1)], &Style::default(), 5_000);
    assert_eq!(ended.title, "[RESOLVED] NodeDead: n1 is back (shop)");
    assert!(
        ended
            .text
            .ends_with("since 2023-11-14 22:13:20 UTC, until 2023-11-14 22:13:29 UTC (8.87 s), failure 12")
    );
}

#[test]
fn chinese() {
    let style = Style { language: Language::Chinese, ..Style::default() };
    let firing = words(vec![notice(1)], &style, 5_000);
    assert_eq!(firing.title, "[告警] 主机失联 NodeDead: n1 is dead: checkout moved to n2 (shop)");
    assert!(firing.text.contains("开始于 2023-11-14 22:13:20 UTC"), "{}", firing.text);
    let group = words((1..=200).map(notice).collect(), &style, 4_096);
    let first = [1, 2, 3].map(|node| notice(node).summary).join("; ");
    assert_eq!(group.title, format!("[告警:200] 主机失联 NodeDead: {first}; … (shop)"));
    let named = group.text.matches("严重 主机失联 NodeDead: n").count();
    assert!(named > 40 && group.text.ends_with(&format!("另有 {} 条", 200 - named)), "{}", group.text);
}

#[test]
fn large_group_fits_and_counts_the_alerts_left_out() {
    let group: Vec<Notice> = (1..=200).map(notice).collect();
    let roomy = words(group.clone(), &Style::default(), 100_000);
    for text in [&roomy.text, &roomy.markdown, &roomy.html] {
        let (_, below_title) = text.split_once("shop").unwrap();
        assert!(below_title.matches("is dead: checkout").count() == 200 && !text.contains(" more"), "{text}");
    }
    for room in [0, 1, 2, 3, 10, 100, 500, 640, 2_048, 4_096] {
        let words = words(group.clone(), &Style::default(), room);
        for text in [&words.text, &words.markdown, &words.html] {
            assert!(text.len() <= room, "{} bytes in a room of {room}", text.len());
        }
    }
    let some = words(group, &Style::default(), 1_500);
    let named = some.text.matches("Critical NodeDead: n").count();
    assert!(named > 15 && some.text.ends_with(&format!("and {} more", 200 - named)), "{}", some.text);
}

#[test]
fn title_has_each_alert_name_once() {
    let named = |alert: &str| Notice { alert: alert.into(), ..notice(1) };
    let names = ["NodeDead", "NodeDead", "CrashLoop", "LeaseLost", "AgentDown", "QuorumAtRisk"];
    let group = words(names.map(named).to_vec(), &Style::default(), 5_000);
    assert_eq!(
        group.title,
        "[FIRING:6] NodeDead, CrashLoop, LeaseLost, …: n1 is dead: checkout moved to n2; n1 (shop)"
    );
}

#[test]
fn cutting_never_splits_a_character() {
    let text = "节点 n1 已失联 🔥 abc";
    for bytes in 0..=text.len() {
        let cut = cut(text, bytes);
        assert!(cut.len() <= bytes && cut.is_char_boundary(cut.len()), "{bytes}: {cut}");
        assert!(cut.is_empty() || cut == text || cut.ends_with('…'), "{bytes}: {cut}");
    }
    assert_eq!(cut_chars(text, 2), "节点");
    assert_eq!(cut_chars("ab", 5), "ab");
    assert_eq!((cut_title(text, 5).as_str(), cut_title("ab", 2).as_str()), ("节点 n…", "ab"));
}

#[test]
fn body_fits_with_its_escapes() {
    let text = "\"quotes\"\n\u{1}".repeat(3_000);
    let body = fit(&text, 20_000, |text| serde_json::json!({"text": text}));
    assert!(body.len() <= 20_000 && body.len() > 10_000, "{}", body.len());
    serde_json::from_str::<serde_json::Value>(&body).unwrap();
    assert_eq!(fit("short", 100, |text| serde_json::json!(text)), "\"short\"");
}

#[test]
fn alerts_cannot_mention_people_or_contain_markup() {
    let odd = Notice {
        summary: "<@all> @all [x](http://evil) <script>\n# head".into(),
        description: "<font color=\"red\">".into(),
        ..notice(1)
    };
    let words = words(vec![odd], &Style::default(), 5_000);
    assert!(!words.markdown.contains(['<', '@']) && !words.markdown.contains("]("), "{}", words.markdown);
    assert!(!words.html.contains("<script>") && words.html.contains("&lt;script&gt;"), "{}", words.html);
    assert!(!words.title.contains('\n'));
}

#[test]
fn a_user_s_template_replaces_the_text_and_markdown() {
    let template = "{{ status }} {{ severity }} {{ cluster }} {{ count }}\n\
        {% for a in alerts %}\n\
        {{ a.alert }} {{ a.labels.node }}/{{ a.labels.rack }} {{ a.failure_id }} {{ a.runbook or 'none' }}\n\
        {% endfor %}";
    let mixed = vec![notice(1), resolved(2)];
    let words = words(mixed, &of(template), 5_000);
    assert_eq!(words.text, "firing critical shop 2\nNodeDead n1/ 12 none\nNodeDead n2/ 12 none");
    assert_eq!(words.markdown, words.text);
    assert!(words.title.starts_with("[FIRING:1]") && words.html.contains("n1 is dead"));
}

#[test]
fn a_bad_template_names_its_line() {
    let why = check("ok\n{{ status }}\n{{ stauts }}").unwrap_err().to_string();
    assert!(why.starts_with("line 3 of the channel's template") && why.contains("{{ stauts }}"), "{why}");
    let why = check("{% for a in alerts %}\n{{ a.sumary }}\n{% endfor %}").unwrap_err().to_string();
    assert!(why.starts_with("line 2"), "{why}");
    let why = check("a\n\n{% if %}").unwrap_err().to_string();
    assert!(why.starts_with("line 3"), "{why}");
    let why = check("{{ status | shout }}").unwrap_err().to_string();
    assert!(why.starts_with("line 1") && why.contains("shout"), "{why}");
    check("{{ alerts[0].labels.whatever }}{% if alerts[0].ends_at %}{{ alerts[0].ends_at }}{% endif %}")
        .unwrap();
}

#[test]
fn endless_and_long_templates_are_refused() {
    let endless = "{% for a in range(10000) %}{% for b in range(10000) %}x{% endfor %}{% endfor %}";
    assert!(check(endless).unwrap_err().to_string().contains("line 1"));
    assert!(check(&"x".repeat(20_000)).is_err());
    let long = words(vec![notice(1)], &of("{% for a in range(2000) %}节{% endfor %}"), 1_000);
    assert!(long.text.len() <= 1_000 && long.text.len() > 990, "{}", long.text.len());
}

#[test]
fn a_template_that_would_write_gigabytes_is_cut() {
    let template = "{% for a in range(10000) %}{{ 'and ' * (a + 100000) }}{% endfor %}";
    check(template).unwrap();
    assert_eq!(words(vec![notice(1)], &of(template), 11).text, "and and …");
    let short = variable(template, &message(vec![notice(1)]), Language::English, VARIABLE_CHARS).unwrap();
    assert!(
        short.text.starts_with("and and") && short.text.chars().count() <= VARIABLE_CHARS,
        "{}",
        short.text
    );
}

#[test]
fn default_text_replaces_a_failing_template() {
    let words = words(vec![notice(1)], &of("\n{{ alerts[7].summary }}"), 5_000);
    assert!(words.text.contains("n1 is dead") && words.text.contains("(line 2 of the channel's template"));
}

#[test]
fn a_variable_is_one_line() {
    let text = variable(
        "{{ alerts[0].labels.node }}\n\t{{ alerts[0].severity }}",
        &message(vec![notice(1)]),
        Language::English,
        VARIABLE_CHARS,
    );
    assert_eq!(text.unwrap().text, "n1 critical");
    let bad =
        variable("{{ oops }}", &message(vec![notice(1)]), Language::English, VARIABLE_CHARS).unwrap_err();
    assert!(!bad.retry && bad.reason.starts_with("line 1"), "{bad}");
}

#[test]
fn possible_repetition_and_escalation_are_mentioned() {
    let mut repeated = message(vec![notice(1)]);
    (repeated.maybe_repeated, repeated.is_escalation) = (true, true);
    let words = render(&repeated, &Style::default(), 5_000);
    for text in [words.text, words.markdown, words.html] {
        assert!(
            text.contains("You may have been told this before.") && text.contains("an escalation"),
            "{text}"
        );
    }
}

#[test]
fn acknowledge_link_comes_first_and_is_never_cut() {
    let url = "https://holdfast.example.com/ack/AQ_-";
    let linked = |node| Notice { ack_url: Some(url.to_owned()), ..notice(node) };
    let words = |notices, language, room| {
        super::render(&message(notices), &Style { language, ..Style::default() }, room)
    };
    let firing = words(vec![linked(1)], Language::English, 5_000);
    let expected = concat!(
        "[FIRING] NodeDead: n1 is dead: checkout moved to n2 (shop)\n",
        "Acknowledge: https://holdfast.example.com/ack/AQ_-\n",
        "n was last seen 1.13 s before it was declared.\n",
    );
    assert!(firing.text.starts_with(expected), "{}", firing.text);
    assert!(firing.markdown.contains(&format!("\n- [Acknowledge]({url})\n")), "{}", firing.markdown);
    let anchor = "<a href=\"https:&#x2f;&#x2f;holdfast.example.com&#x2f;ack&#x2f;AQ_-\">Acknowledge</a>";
    assert!(firing.html.contains(anchor), "{}", firing.html);

    let zh = words(vec![linked(1)], Language::Chinese, 5_000);
    assert!(zh.text.contains(&format!("\n确认告警: {url}\n")), "{}", zh.text);
    assert!(zh.markdown.contains(&format!("[确认告警]({url})")), "{}", zh.markdown);

    let base = "https://".to_owned() + &"x".repeat(cluster_core::limits::ACK_URL_BYTES);
    let long = Notice {
        ack_url: Some(format!("{base}/ack/{}", "A".repeat(150))),
        summary: "s".repeat(1_024),
        description: "d".repeat(8_000),
        ..notice(1)
    };
    let cut = words(vec![long.clone()], Language::English, 3_000);
    let url = long.ack_url.unwrap();
    assert!(
        cut.text.contains(&url) && cut.markdown.contains(&url) && cut.text.contains("d…\nsince "),
        "{}",
        cut.text
    );
    let group = words((1..=200).map(linked).collect(), Language::English, 3_000);
    let whole = |text: &str| text.lines().all(|line| !line.contains("/ack/") || line.contains("/ack/AQ_-"));
    assert!(whole(&group.text) && whole(&group.markdown) && group.text.ends_with(" more"), "{}", group.text);
}

#[test]
fn template_can_contain_the_acknowledge_link() {
    let template =
        of("{% for a in alerts %}{% if a.ack_url %}{{ a.ack_url }}{% else %}-{% endif %} {% endfor %}");
    let linked = Notice { ack_url: Some("https://x/ack/A".to_owned()), ..notice(1) };
    assert_eq!(words(vec![linked, resolved(2)], &template, 5_000).text, "https://x/ack/A -");
    check(template.template.as_deref().unwrap()).unwrap();
}

#[test]
fn alert_values_have_no_markup_in_templates() {
    let odd = Notice { summary: "<at id=all></at> @all [x](http://evil) a@b.org".into(), ..notice(1) };
    let words =
        words(vec![odd], &of("<at id=all></at> **{{ alerts[0].summary }}** {{ alerts[0].ends_at }}"), 5_000);
    assert_eq!(
        words.markdown,
        r"<at id=all></at> **&lt;at id=all>&lt;/at> ＠all \[x\]\(http://evil) a@b.org** None"
    );
    assert_eq!(words.chat, "<at id=all></at> **<at id=all></at> ＠all [x](http://evil) a@b.org** None");
    assert_eq!(words.text, "<at id=all></at> **<at id=all></at> @all [x](http://evil) a@b.org** None");
}

#[test]
fn only_an_at_that_begins_a_name_is_replaced() {
    assert_eq!(
        unmention("@here a@here _@here_ 报警@here (@ann) a@b.org"),
        "＠here a@here _＠here_ 报警＠here (＠ann) a@b.org"
    );
}

#[test]
fn longest_values_are_cut_first() {
    let (long, short) = ("x".repeat(9_000), "y".repeat(100));
    let pairs = BTreeMap::from([("a", long.as_str()), ("b", short.as_str()), ("c", long.as_str())]);
    let fitted = fit_pairs(pairs.clone(), 8_000);
    assert_eq!((fitted["b"].len(), fitted["a"].len(), fitted["c"].len()), (100, 3_948, 3_948));
    assert_eq!(fit_pairs(pairs.clone(), 2).keys().collect::<Vec<_>>(), ["a", "b"]);
    assert_eq!(fit_pairs(pairs, 100_000)["a"], long);
}

/// An alert as Prometheus posts it. Its summary doesn't name the host.
fn posted(instance: &str, status: Phase) -> Notice {
    let labels = [("instance", instance), ("job", "node"), ("mountpoint", "/srv"), ("team", "shop")];
    let over = if status == Phase::Resolved { ": over" } else { "" };
    Notice {
        status,
        alert: "DiskFull".into(),
        severity: Severity::Warning,
        dedup_key: format!("{}{instance}", cluster_core::ledger::POSTED_PREFIX),
        labels: labels.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        summary: format!("the disk is nearly full{over}"),
        description: "3 % are left\nhttp://prometheus:9090/graph".into(),
        failure_id: None,
        ends_at: (status == Phase::Resolved).then_some(WallTime(1_700_000_135_123)),
        ..notice(1)
    }
}

#[test]
fn text_of_a_single_alert_has_subject_start_and_links() {
    let firing = words(vec![posted("web-1:9100", Phase::Firing)], &Style::default(), 5_000);
    let title = "[FIRING] DiskFull: the disk is nearly full; instance=web-1:9100, mountpoint=/srv, job=node, team=shop (shop)";
    assert_eq!(
        firing.text,
        format!("{title}\n3 % are left\nhttp://prometheus:9090/graph\nsince 2023-11-14 22:13:20 UTC")
    );
    let over = words(vec![posted("web-1:9100", Phase::Resolved)], &Style::default(), 5_000);
    let title = "[RESOLVED] DiskFull: the disk is nearly full: over; instance=web-1:9100, mountpoint=/srv, job=node, team=shop (shop)";
    assert_eq!(
        over.text,
        format!(
            "{title}\nhttp://prometheus:9090/graph\n\
             since 2023-11-14 22:13:20 UTC, until 2023-11-14 22:15:35 UTC (2 min 15 s)"
        )
    );
    for text in [&over.chat, &over.markdown, &over.html] {
        assert!(text.contains("web-1:9100") && text.contains("RESOLVED"), "{text}");
    }
}

#[test]
fn line_of_an_alert_in_a_group_has_its_status() {
    let mixed = vec![posted("web-1:9100", Phase::Firing), posted("web-2:9100", Phase::Resolved)];
    let words = words(mixed, &Style::default(), 5_000);
    assert!(
        words.title.starts_with("[FIRING:1] DiskFull: the disk is nearly full; instance=web-1:9100"),
        "{}",
        words.title
    );
    let (firing, over) =
        ("Warning DiskFull: the disk", "RESOLVED DiskFull: the disk is nearly full: over; instance=web-2");
    assert!(words.text.contains(firing) && words.text.contains(over), "{}", words.text);
}

#[test]
fn summary_too_long_for_the_title_is_below_it() {
    let long = "very long ".repeat(60);
    let wordy =
        Notice { summary: long.clone(), description: long.clone(), ..posted("web-1:9100", Phase::Firing) };
    let words = words(vec![wordy], &Style::default(), 5_000);
    assert!(words.title.len() <= 240 && words.title.ends_with("team=shop (shop)"), "{}", words.title);
    assert_eq!(words.text.matches(long.trim()).count(), 1, "{}", words.text);
}

#[test]
fn a_title_in_a_short_variable_names_the_subject() {
    let message = message(vec![posted("web-1:9100", Phase::Firing)]);
    let filled = |template, chars| variable(template, &message, Language::English, chars).unwrap().text;
    assert_eq!(filled("{{ title }}", VARIABLE_CHARS), "[FIRING] DiskFull: web-1:9100");
    assert_eq!(filled("{{ alerts[0].subject }}", 19), "instance=web-1:9100");
    assert!(filled("{{ title }}", 200).contains("nearly full"));
}

#[test]
fn a_variable_names_the_host_without_a_link() {
    for (instance, chars, title) in [
        ("db1.example.com:9100", 35, "[FIRING] DiskFull: db1-example-com"),
        ("10.0.0.5:9100", 35, "[FIRING] DiskFull: 10-0-0-5:9100"),
        ("db1.eu-central.internal.example.com:9100", 35, "[FIRING] DiskFull: db1"),
        ("https://shop.example.com/health", 35, "[FIRING] DiskFull: shop-example-com"),
        ("db1.example.com:9100", 12, "FIRING db1"),
    ] {
        let message = message(vec![posted(instance, Phase::Firing)]);
        assert_eq!(variable("{{ title }}", &message, Language::English, chars).unwrap().text, title);
    }
    let message = message(vec![posted("192.168.10.25:9100", Phase::Firing)]);
    assert_eq!(variable("{{ alerts[0].subject }}", &message, Language::English, 6).unwrap().text, "10-25");
}

#[test]
fn a_template_escapes_each_value_once() {
    let odd = Notice { summary: "a*b".into(), ack_url: Some("https://x/ack/_A_".into()), ..notice(1) };
    let template = "{% set s %}*{{ alerts[0].summary }}*{% endset %}{{ s }} {{ [s, 'c*'] | join(' ') }} \
                    {{ alerts | map(attribute='summary') | join('+') | replace('b', 'd') }} [ok]({{ alerts[0].ack_url }})";
    let words = words(vec![odd], &of(template), 5_000);
    assert_eq!(words.markdown, r"*a\*b* *a\*b* c\* a\*d [ok](https://x/ack/_A_)");
    assert_eq!(words.text, "*a*b* *a*b* c* a*d [ok](https://x/ack/_A_)");
    let filtered = render(&message(vec![notice(1)]), &of("{{ '*' | safe }} {{ cluster | escape }}"), 5_000);
    assert_eq!(filtered.markdown, "* shop");
}

#[test]
fn six_characters_are_enough_for_a_word() {
    let of = |template, status, language| {
        let notice = posted("web-1.example.org:9100", status);
        variable(template, &message(vec![notice]), language, 6).unwrap()
    };
    for (template, firing, over) in [
        ("{{ title }}", "FIRING", "OVER"),
        ("{{ status }}", "firing", "over"),
        ("{{ alerts[0].subject }}", "web-1", "web-1"),
        ("{{ severity }}", "warn", "warn"),
    ] {
        assert_eq!(of(template, Phase::Firing, Language::English).text, firing);
        assert_eq!(of(template, Phase::Resolved, Language::English).text, over);
    }
    assert_eq!(of("{{ title }}", Phase::Firing, Language::Chinese).text, "告警");
    let dead = variable("{{ names }}", &message(vec![notice(1)]), Language::Chinese, 6).unwrap();
    assert_eq!((dead.text.as_str(), dead.cut_from), ("主机失联", None));
    let cut = of("{{ names }}", Phase::Firing, Language::English);
    assert_eq!((cut.text.as_str(), cut.cut_from.as_deref()), ("DiskFu", Some("DiskFull")));
}

#[test]
fn default_text_replaces_a_blank_result() {
    let only_firing = "{% if status == 'firing' %}{{ title }}{% endif %}";
    let second = "{% if status == 'resolved' and cluster == 'shop' and alerts[0].labels.node == 'n1' %}{{ alerts[1].summary }}{% endif %}";
    let text = variable(second, &message(vec![resolved(1)]), Language::English, VARIABLE_CHARS);
    assert_eq!(text.unwrap().text, "[RESOLVED] NodeDead: n1", "it fails on this message alone");
    for template in [only_firing, " \n\t{{ alerts[0].labels.nothing }}\u{200b}"] {
        let own = words(vec![resolved(1)], &of(template), 5_000);
        for text in [&own.text, &own.chat, &own.markdown] {
            assert!(text.contains("[RESOLVED] NodeDead: n1 is back"), "{text}");
        }
        let text = variable(template, &message(vec![resolved(1)]), Language::English, VARIABLE_CHARS);
        assert_eq!(text.unwrap().text, "[RESOLVED] NodeDead: n1");
    }
}

#[test]
fn error_of_an_unknown_variable_lists_the_known_ones() {
    let why = check("{{ alerts[0].sumary }}").unwrap_err().to_string();
    assert!(why.contains("there is no variable sumary; did you mean summary?"), "{why}");
    for known in variables::OF_MESSAGE.iter().chain(&variables::OF_ALERT) {
        assert!(why.contains(known), "{why}");
    }
    let all = variables::OF_MESSAGE.map(|name| format!("{{{{ {name} }}}}")).concat()
        + &variables::OF_ALERT.map(|name| format!("{{{{ alerts[0].{name} }}}}")).concat();
    check(&all).unwrap();
    let manual = include_str!("../../../../../docs/reference/alerting.md");
    for name in variables::OF_MESSAGE.iter().chain(&variables::OF_ALERT) {
        assert!(manual.contains(&format!("`{name}`")), "{name} isn't documented");
    }
}

#[test]
fn title_of_a_group_begins_with_the_outage() {
    use cluster_core::{
        alerting::NoticeTexts,
        text::{Text, catalogue::alerts},
    };
    let saying = |node, summary: Text| Notice {
        summary: summary.to_string(),
        texts: Some(NoticeTexts { summary, description: Text::default() }),
        ..notice(node)
    };
    let harmless = saying(1, alerts::NODE_DEAD_UNUSED.with(&[&"n1"]));
    let outage = saying(2, alerts::NODE_DEAD.with(&[&"n2", &"db is down"]));
    let title = |notices| words(notices, &Style::default(), 5_000).title;
    assert_eq!(
        title(vec![harmless, outage.clone()]),
        "[FIRING:2] NodeDead: n2 is dead: db is down; n1 is dead, but no service is affected (shop)"
    );
    assert_eq!(title(vec![resolved(1), outage]), "[FIRING:1] NodeDead: n2 is dead: db is down (shop)");
    assert_eq!(title(vec![resolved(1), resolved(2)]), "[RESOLVED:2] NodeDead: n1 is back; n2 is back (shop)");
}

#[test]
fn the_longest_chains_dont_overflow_the_stack() {
    let longest = |start: &str, link: &str, end: &str| {
        let links = (TEMPLATE_BYTES - start.len() - end.len()) / link.len();
        check(&format!("{start}{}{end}", link.repeat(links)))
    };
    longest("{{ title", "|trim", " }}").unwrap();
    longest("{% if 0 %}", "{%elif 0%}", "{% endif %}").unwrap();
    for link in [".a", "()", "|a"] {
        let why = longest("{{ title", link, " }}").unwrap_err().to_string();
        assert!(why.starts_with("line 1 of the channel's template can't be used"), "{why}");
    }
}
