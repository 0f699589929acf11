//! The rules for logins: reads the administrator's, and adds those of the workload.

use super::{
    choice::Choice,
    parse::{Fault, Reader},
};
use crate::{postgresql::host::USER, protocol::Orders};
use cluster_core::ledger::{ClientTls, DatabaseSpec, REPLICATION_USER};
use std::{
    net::{IpAddr, SocketAddr},
    path::Path,
};

/// Stands for rules that can't be used, if no earlier ones are known.
pub const REJECT_ALL: &str = "host all all all reject\n";
/// Replaces invalid rules in `logins`. Unlike `REJECT_ALL`, it leaves the rules for `allow` in effect.
pub const NO_RULES: &str = "# The rules in `logins` aren't used.\n";

pub fn of_workload(spec: &DatabaseSpec) -> String {
    spec.logins.iter().flat_map(|rule| [rule, "\n"]).collect()
}

/// The rules of `pg_hba.conf` or `pg_ident.conf`, one in each line, without comments and references to other files.
pub fn read(reader: &mut Reader, file: &Path) -> String {
    expand(reader, file, 0).iter().map(|fields| fields.join(" ") + "\n").collect()
}

/// PostgreSQL refuses a `pg_hba.conf` without rules. The rules that Holdfast adds would hide that.
pub fn read_required(reader: &mut Reader, file: &Path) -> String {
    let text = read(reader, file);
    if text.is_empty() {
        reader.faults.push(Fault::NoRules(file.to_owned()));
    }
    text
}

/// PostgreSQL starts in spite of a mistake in `pg_ident.conf`, but then it has no maps at all. The file is optional.
pub fn read_user_maps(reader: &mut Reader, file: &Path) -> String {
    if !file.exists() {
        return String::new();
    }
    let text = read(reader, file);
    let is_valid =
        |line: &str| fields(line).get(..3).is_some_and(|fields| fields.iter().all(|items| items.len() == 1));
    if let Some(line) = text.lines().find(|line| !is_valid(line)) {
        reader.faults.push(Fault::UserMap(file.to_owned(), line.to_owned()));
    }
    text
}

/// The regular expressions in the text of `read_user_maps`.
pub fn patterns(user_maps: &str) -> Vec<String> {
    let users = user_maps.lines().flat_map(|line| fields(line).into_iter().skip(1).take(2).flatten());
    users.filter_map(|user| user.replace('"', "").strip_prefix('/').map(str::to_owned)).collect()
}

fn expand(reader: &mut Reader, file: &Path, depth: usize) -> Vec<Vec<String>> {
    let text = reader.text(file, depth).replace("\r\n", "\n").replace("\\\n", "");
    let mut rules = Vec::new();
    for fields in text.lines().map(fields).filter(|fields| !fields.is_empty()) {
        if let [word, target] = &fields[..]
            && let Some(files) = reader.included(file, &word[0], target[0].trim_matches('"'))
        {
            rules.extend(files.iter().flat_map(|file| expand(reader, file, depth + 1)));
            continue;
        }
        let mut names_of = |item: String| match item.strip_prefix('@') {
            Some(list) => expand(reader, &file.with_file_name("").join(list), depth + 1).concat(),
            None => vec![item],
        };
        let mut join =
            |items: Vec<String>| items.into_iter().flat_map(&mut names_of).collect::<Vec<_>>().join(",");
        rules.push(fields.into_iter().map(&mut join).collect());
    }
    rules
}

/// The fields of a line, each with the items of its list. Quotes stay.
fn fields(line: &str) -> Vec<Vec<String>> {
    let mut fields = Vec::new();
    let mut items = Vec::new();
    let mut item = String::new();
    let mut is_quoted = false;
    for c in line.chars() {
        is_quoted ^= c == '"';
        match c {
            _ if is_quoted => item.push(c),
            '#' => break,
            ',' | ' ' | '\t' | '\r' if item.is_empty() => {}
            ',' => items.push(std::mem::take(&mut item)),
            ' ' | '\t' | '\r' => {
                items.push(std::mem::take(&mut item));
                fields.push(std::mem::take(&mut items));
            }
            _ => item.push(c),
        }
    }
    items.extend(Some(item).filter(|item| !item.is_empty()));
    fields.extend(Some(items).filter(|items| !items.is_empty()));
    fields
}

struct Rule {
    kind: String,
    databases: Vec<String>,
    users: Vec<String>,
    /// The address unless it is local, the method, and its options.
    rest: Vec<String>,
}

impl Rule {
    fn parse(line: &str) -> Option<Self> {
        let mut fields = fields(line).into_iter();
        Some(Self {
            kind: fields.next()?.concat(),
            databases: fields.next()?,
            users: fields.next()?,
            rest: fields.map(|items| items.join(",")).collect(),
        })
    }

    fn admits_other_hosts(&self) -> bool {
        let address = self.rest.first().map_or("", |address| address.split('/').next().unwrap_or_default());
        let is_own = ["localhost", "samehost"].contains(&address)
            || address.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        self.kind != "local" && !is_own && self.rest.iter().all(|field| field != "reject")
    }
}

/// Groups and patterns may match any name.
fn may_match(list: &[String], name: &str) -> bool {
    let is_open =
        |item: &str| ["all", "sameuser", "samerole"].contains(&item) || item.starts_with(['+', '/']);
    list.iter().map(|item| item.trim_matches('"')).any(|item| item == name || is_open(item))
}

/// The administrator's rules.
pub struct Rules(Vec<Rule>);

impl Rules {
    pub fn parse(text: &str) -> Self {
        Self(text.lines().filter_map(Rule::parse).collect())
    }

    fn remote(&self) -> impl Iterator<Item = &Rule> {
        self.0.iter().filter(|rule| rule.admits_other_hosts())
    }

    pub fn admit_other_hosts(&self) -> bool {
        self.remote().next().is_some()
    }

    /// Whether the administrator has said from which other hosts this user may log in.
    pub fn cover(&self, user: &str) -> bool {
        self.remote().any(|rule| rule.databases != ["replication"] && may_match(&rule.users, user))
    }

    fn require_tls(&self) -> bool {
        let rejects_plain =
            |rule: &Rule| rule.kind == "hostnossl" && rule.rest.iter().any(|field| field == "reject");
        self.0.iter().any(rejects_plain)
            || (self.admit_other_hosts() && self.remote().all(|rule| rule.kind == "hostssl"))
    }

    /// Whether Holdfast's own session gets in without a rule of its own.
    pub fn admit_superuser(&self) -> bool {
        let applies = |rule: &&Rule| {
            rule.kind == "local" && may_match(&rule.databases, "postgres") && may_match(&rule.users, USER)
        };
        let is_named = |list: &[String]| list.iter().any(|item| item == "all" || item == USER);
        self.0.iter().find(applies).is_some_and(|rule| {
            is_named(&rule.databases)
                && is_named(&rule.users)
                && (rule.rest == ["peer"] || rule.rest == ["trust"])
        })
    }
}

/// The file that the server uses. The administrator's rules come after those that the roles need, and before those for
/// the workload's users.
pub fn render(choice: &Choice, orders: &Orders) -> String {
    let own = Rules::parse(&choice.logins);
    // The removal of a rule must not admit more than before.
    let adopted = Rules::parse(&choice.adopted_logins);
    let still_needs_tls = !own.admit_other_hosts() && adopted.require_tls() && choice.is_on("ssl");
    let kind = if choice.is_adopted && (own.require_tls() || still_needs_tls) { "hostssl" } else { "host" };
    let rules = |access: &str, networks: &[String]| -> String {
        networks.iter().flat_map(|network| [kind, " ", access, " ", network, " scram-sha-256\n"]).collect()
    };
    let hosts: Vec<Option<SocketAddr>> = orders.hosts.iter().map(|host| host.parse().ok()).collect();
    let mut networks = vec!["samenet".to_owned()];
    networks.extend(orders.subnets.iter().map(ToString::to_string));
    networks.extend(
        hosts.iter().flatten().map(|host| format!("{}/{}", host.ip(), if host.is_ipv4() { 32 } else { 128 })),
    );
    networks.extend(choice.allowed_networks.iter().cloned());
    // The address of a host that is known by its name may change.
    let of_standbys = if hosts.contains(&None) { &["all".to_owned()] } else { &networks[..] };

    let mut text =
        "# Holdfast writes this file. Add rules to pg_hba.conf in the data directory instead.\n".to_owned();
    text += &format!("local replication {USER} peer\n");
    if !own.admit_superuser() {
        text += &format!("local postgres {USER} peer\n");
    }
    if orders.spec.tls == ClientTls::Required {
        text += "hostnossl all,replication all all reject\n";
    }
    text += &rules(&format!("replication,postgres {REPLICATION_USER}"), of_standbys);
    text += &choice.logins;
    text += &choice.workload_logins;
    if !choice.workload_logins.is_empty() {
        return text + &rules("all all", &choice.allowed_networks);
    }
    if !choice.is_adopted {
        return text + &rules("all all", &networks);
    }
    // A name with a leading slash would be a pattern.
    let needs_rule = |user: &&String| !own.cover(user) && !adopted.cover(user) && !user.starts_with('/');
    for user in orders.spec.users.keys().filter(needs_rule) {
        text += &rules(&format!("all \"{}\"", user.replace('"', "\"\"")), &networks);
    }
    text + &rules("all all", &choice.allowed_networks)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::{Secret, Subnet};
    use std::fs;

    #[test]
    fn lists_and_rules_in_other_files_are_inlined() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("hba"), "host a, \"b #c\" @admins \\\r\n all md5 # x\r\ninclude more\n")
            .unwrap();
        fs::write(dir.path().join("admins"), "one two\n# none\nthree,four").unwrap();
        fs::write(dir.path().join("more"), "local all all peer map=x").unwrap();
        let text = read(&mut Reader::default(), &dir.path().join("hba"));
        assert_eq!(text, "host a,\"b #c\" one,two,three,four all md5\nlocal all all peer map=x\n");
        assert!(!Rules::parse(&text).admit_superuser());
    }

    #[test]
    fn files_that_postgresql_would_not_load_leave_the_last_rules_in_force() {
        let data = tempfile::tempdir().unwrap();
        let read = |logins: &str, maps: &str, earlier| {
            for (name, text) in [("postgresql.conf", ""), ("pg_hba.conf", logins), ("pg_ident.conf", maps)] {
                fs::write(data.path().join(name), text).unwrap();
            }
            let (choice, faults) = Choice::read(data.path(), &DatabaseSpec::default(), earlier);
            (choice, faults.len())
        };
        let (good, faults) = read("hostssl all all all md5", "staff \"/^(a|b){1,2}$\" shop", None);
        assert_eq!((faults, patterns(&good.user_maps)), (0, vec!["^(a|b){1,2}$".to_owned()]));
        for (logins, maps) in [("", "staff root"), ("# old\rlocal all all peer\r", "staff a,b shop")] {
            assert_eq!(read(logins, maps, Some(&good)), (good.clone(), 2));
        }
        assert_eq!(read("", "", None).1, 0, "release 0.2 has run with only its own rules");
    }

    #[test]
    fn rules_of_the_workload_come_after_those_of_the_host_and_replace_the_default() {
        let rule = "hostssl shop shop 10.0.0.9/32 scram-sha-256";
        let spec = DatabaseSpec {
            tls: ClientTls::Required,
            logins: vec![rule.to_owned()],
            ..DatabaseSpec::default()
        };
        let choice = Choice {
            logins: "host all all all trust\n".to_owned(),
            workload_logins: format!("{rule}\n"),
            ..Choice::default()
        };
        let text = render(&choice, &Orders::preview(spec, 1));
        let by_tcp: Vec<&str> = text.lines().filter(|line| line.starts_with("host")).collect();
        let of_standbys = "host replication,postgres holdfast samenet scram-sha-256";
        assert_eq!(
            by_tcp,
            ["hostnossl all,replication all all reject", of_standbys, "host all all all trust", rule]
        );
    }

    #[test]
    fn the_subnets_of_other_servers_extend_only_the_default_rules() {
        let subnets = [Subnet::around("10.2.0.5".parse().unwrap(), 24).unwrap()].into();
        let orders = Orders { subnets, ..Orders::preview(DatabaseSpec::default(), 2) };
        assert!(render(&Choice::default(), &orders).ends_with("host all all 10.2.0.0/24 scram-sha-256\n"));
        let rule = "host all all samenet md5\n";
        let written = Choice { workload_logins: rule.to_owned(), ..Choice::default() };
        let adopted = Choice { logins: rule.to_owned(), is_adopted: true, ..Choice::default() };
        for choice in [written, adopted] {
            let text = render(&choice, &orders);
            assert!(text.ends_with(rule) && !text.contains("all 10.2.0.0"), "{text}");
        }
    }

    #[test]
    fn the_present_rules_stay_until_the_new_ones_have_passed_their_trial() {
        let in_use = Choice { allowed_networks: vec!["10.1.0.0/16".to_owned()], ..Choice::default() };
        let spec = DatabaseSpec { logins: vec!["host a b all md5".to_owned()], ..DatabaseSpec::default() };
        let first = Choice { workload_logins: of_workload(&spec), ..Choice::default() }.minimal();
        let orders = Orders::preview(spec, 1);
        let present = "host all all samenet scram-sha-256\nhost all all 10.1.0.0/16 scram-sha-256\n";
        assert!(render(&in_use, &orders).ends_with(present));
        assert!(render(&first, &orders).ends_with(NO_RULES), "a new server has no present rules");
    }

    #[test]
    fn an_adopted_database_admits_only_whom_its_rules_or_the_file_name() {
        let logins =
            "local all all trust\nhost all all 127.0.0.1/32 md5\nhostssl shop shop 10.0.0.9/32 md5\n";
        let choice = Choice { logins: logins.to_owned(), is_adopted: true, ..Choice::default() };
        let users =
            ["shop", "new"].map(|name| (name.to_owned(), Secret::File("/password".to_owned()))).into();
        let orders = Orders::preview(DatabaseSpec { users, ..DatabaseSpec::default() }, 1);
        let text = render(&choice, &orders);
        let (before, after) = text.split_once(logins).unwrap();
        assert!(before.ends_with(
            "replication postgres peer\nhostssl replication,postgres holdfast samenet scram-sha-256\n"
        ));
        assert_eq!(after, "hostssl all \"new\" samenet scram-sha-256\n");

        let revoked = Choice {
            files: [("ssl".to_owned(), "on".to_owned())].into(),
            logins: "local all all trust\n".to_owned(),
            adopted_logins: logins.to_owned(),
            ..choice
        };
        assert_eq!(render(&revoked, &orders), [before, &revoked.logins, after].concat());
    }
}
