use super::*;

#[test]
fn built_in_rules_match_their_examples() {
    let mut definitions = Vec::new();
    for (name, text) in FILES {
        let file = file::read(text).unwrap_or_else(|error| panic!("rules/{name}.toml: {error}"));
        assert!(file.iter().all(|rule| !rule.examples.is_empty()), "{name}: a rule has no examples");
        definitions.extend(file);
    }
    file::check(&definitions).unwrap();
    let rules = Rules::built_in();
    let errors: Vec<_> = definitions.iter().filter_map(|rule| rule.check_examples(&rules).err()).collect();
    let errors: Vec<_> = errors.iter().map(ToString::to_string).collect();
    assert!(errors.is_empty(), "{} errors:\n{}", errors.len(), errors.join("\n"));
}

const RULE: &str = r#"
[[rule]]
id = "lamp"
contains = ["lamp"]
pattern = 'lamp (?<name>\w+) is (?<state>on|off)'
cause = "other"
severity = "info"
summary = "{name} is {state}."
"#;

#[test]
fn errors_name_the_rule_and_the_remedy() {
    for (old, new, expected) in [
        (
            "[\"lamp\"]",
            "[]",
            "rule \"lamp\": `contains` is empty: name a text that every matching message has",
        ),
        (
            "[\"lamp\"]",
            "[\"lam\"]",
            "rule \"lamp\": the text \"lam\" in `contains` is too short: use 4 characters or more",
        ),
        (
            "{state}",
            "{mood}",
            "rule \"lamp\": `summary` uses {mood}, but `pattern` has no group (?<mood>…): add it",
        ),
        (
            "(?<name>",
            "(",
            "rule \"lamp\": `summary` uses {name}, but `pattern` has no group (?<name>…): add it",
        ),
        (
            "summary = ",
            "examples = [[\"lamp a is on\", \"b\"]]\nsummary = ",
            "rule \"lamp\": the summary of \"lamp a is on\" is \"a is on.\": correct `summary` or the example",
        ),
        (
            "summary = ",
            "examples = [[\"a\", \"b\"]]\nsummary = ",
            "rule \"lamp\": it doesn't match its example \"a\": correct `contains`, `pattern` or the example",
        ),
        (
            "summary = ",
            "others = [\"lamp a is on\"]\nsummary = ",
            "rule \"lamp\": it matches \"lamp a is on\", which is in `others`: make `pattern` stricter",
        ),
    ] {
        let text = RULE.replace(old, new);
        assert_eq!(Rules::parse(&text).err().map(|error| error.to_string()).as_deref(), Some(expected));
    }
    let twice = format!("{RULE}{RULE}");
    assert!(matches!(Rules::parse(&twice), Err(Error::Duplicate(id)) if id == "lamp"));
    let invalid = RULE.replace("on|off)", "on|off");
    assert!(
        Rules::parse(&invalid).err().unwrap().to_string().starts_with("rule \"lamp\": correct `pattern`: ")
    );
    assert!(
        Rules::parse("[[rule]]\nid = 1").err().unwrap().to_string().starts_with("the file isn't valid: ")
    );
}

#[test]
fn rules_of_users_come_first() {
    let own = RULE
        .replace("lamp", "disk-full")
        .replace("disk-full (?<name>\\w+) is (?<state>on|off)", "(?<name>no) space (?<state>left)");
    let own = own.replace("[\"disk-full\"]", "[\"space left\"]");
    let built_in = Rules::built_in();
    let count = built_in.len();
    let rules = Rules::parse(&own).unwrap().followed_by(built_in).unwrap();
    assert_eq!(rules.len(), count, "the rule replaces the one with its id");
    assert_eq!(rules.find("no space left on device").unwrap().summary, "no is left.");
    assert_eq!(rules.find("Connection refused").unwrap().rule, "connection-refused");
}

#[test]
fn ordinary_messages_match_nothing() {
    let rules = Rules::built_in();
    for message in [
        "GET /items/7 took 12 ms",
        "Accepted publickey for root from 10.0.0.1 port 22 ssh2",
        "listening on 0.0.0.0:8080",
        "Started Session 12 of User root.",
        "checkpoint complete: wrote 17 buffers (0.1%)",
        "0 errors, 0 warnings",
        "retrying without a connection pool",
        "customer chose unknown option 'gift wrap' for order 5",
        "myapp: unknown option '--colour'",
        "invalid value for parameter \"page\": \"abc\"",
        "invalid configuration: unknown option 'colour' in /etc/shop.conf",
        "Failed to start the payment of order 7",
        "Dependency failed for module shop-ui",
        "web/1: Watchdog timeout",
        "room 7 has too many connections",
        "column \"price\" does not exist in prices.csv",
        "max number of clients reached for this trainer",
        "the email address already in use belongs to customer 7",
        "the shop is out of memory cards",
        "delivery deadline exceeded for order 7",
        "",
    ] {
        assert_eq!(rules.find(message), None);
    }
}

#[test]
fn rules_for_one_program_need_its_name() {
    let rules = Rules::built_in();
    for (line, rule) in [
        ("Jan  2 03:04:05 web1 systemd[1]: Failed to start Shop.", Some("systemd-start-failed")),
        ("Jan  2 03:04:05 web1 shop[7]: Failed to start Shop.", None),
        ("2024-01-02T03:04:05Z 0 [ERROR] [MY-000067] [Server] unknown variable 'a=1'", Some("mysql-setting")),
        ("2024-01-02 3:04:05 0 [ERROR] /usr/sbin/mariadbd: unknown option '--a'", Some("mysql-setting")),
        ("2024-01-02 03:04:05 ERROR unknown variable 'a=1'", None),
        ("2024-01-02 03:04:05.678 UTC [17] ERROR:  column \"a\" does not exist", Some("postgresql-schema")),
        ("2024-01-02 03:04:05 ERROR column \"a\" does not exist", None),
        ("1:S 02 Jan 2024 03:04:05.678 # Connection with master lost.", Some("redis-master-down")),
        ("2024-01-02 03:04:05 ERROR Connection with master lost.", None),
    ] {
        let found = rules.find_in(&Line::parse(line), line).map(|found| found.rule);
        assert_eq!(found, rule, "{line}");
    }
}
