//! Writes the commented workload file.

use super::cluster::Cluster;
use cluster_core::limits::{NAME_BYTES, PORTS_MAX};
use holdfast_standby::survey::{Directory, Member, Reason, Survey, Tie, Timer};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::Path,
};

const COMMENT_WIDTH: usize = 110;
/// The data directory of a leader that has only configuration.
const EMPTY_DATA_BELOW: &str = "/srv/holdfast";

struct File<'a> {
    text: String,
    /// The names of the workloads, by their units.
    names: BTreeMap<&'a str, String>,
    leader: &'a str,
    cluster: Option<&'a Cluster>,
}

pub fn text(survey: &Survey, cluster: Option<&Cluster>, address: Option<IpAddr>, notes: &[String]) -> String {
    let services = survey.members.iter().map(|member| member.unit.as_str());
    let names = names_of(services.chain(survey.timers.iter().map(|timer| timer.unit.as_str())));
    let mut file = File { text: String::new(), names, leader: &survey.members[0].unit, cluster };
    file.comment("", "These workloads run on one host, and move together. Apply them with `holdfast workload apply --wait FILE`.");
    file.comment(
        "",
        "The directories are what the services use now. Add any that they use only at other times.",
    );
    if !notes.is_empty() {
        file.line("#\n# Check this:");
        notes.iter().for_each(|note| file.comment("- ", note));
    }
    for member in &survey.members {
        file.member(member, address);
    }
    for timer in &survey.timers {
        file.timer(timer, &survey.members[1..]);
    }
    file.text
}

impl File<'_> {
    fn line(&mut self, line: &str) {
        self.text.push_str(line);
        self.text.push('\n');
    }

    fn comment(&mut self, bullet: &str, text: &str) {
        let mut line = format!("# {bullet}");
        let indent = line.len();
        for word in printable(text).split_whitespace() {
            if line.len() > indent && line.len() + word.len() > COMMENT_WIDTH {
                self.line(line.trim_end());
                line = format!("{:indent$}", "#");
            }
            line = line + word + " ";
        }
        self.line(line.trim_end());
    }

    fn begin(&mut self, unit: &str) {
        self.line(&format!("\n[workload.{}]\nsystemd.unit = {}", self.names[unit], quoted(unit)));
        if unit != self.leader {
            self.line(&format!("placement.with = {}", quoted(&self.names[self.leader])));
        }
    }

    fn member(&mut self, member: &Member, address: Option<IpAddr>) {
        self.begin(&member.unit);
        let is_leader = member.unit == self.leader;
        if let Some(ip) = address.filter(|_| is_leader) {
            self.line(&format!("address = \"{ip}\""));
        }
        if !member.after.is_empty() {
            let earlier = list(member.after.iter().map(|unit| self.names[unit.as_str()].as_str()));
            self.line(&format!("after = {earlier}"));
        }
        let ports = ports(member);
        if !ports.is_empty() {
            self.line(&format!("ports = {{ {} }}", ports.join(", ")));
        }
        if let Some(command) = &member.check {
            self.line(&format!("check = [{{ exec = {} }}]", list(command.iter().map(String::as_str))));
        } else if let Some(address) = member.tcp.iter().find_map(local_address) {
            self.line(&format!("check = [{{ tcp = \"{address}\" }}]"));
        }
        if is_leader || !member.directories.is_empty() {
            self.data(member);
        }
    }

    fn data(&mut self, member: &Member) {
        let name = self.names[member.unit.as_str()].clone();
        self.line(&format!("\n[workload.{name}.data]"));
        let main = member.directories.first().filter(|directory| !directory.reason.is_configuration());
        match main {
            Some(main) => self.line(&format!("path = {}  # {}", quoted_path(&main.path), reason(main))),
            None => self.line(&format!(
                "path = \"{EMPTY_DATA_BELOW}/{name}\"  # no data was found, so it stays empty"
            )),
        }
        let further = &member.directories[usize::from(main.is_some())..];
        if !further.is_empty() {
            self.line("also = [");
            for directory in further {
                self.line(&format!("  {},  # {}", quoted_path(&directory.path), reason(directory)));
            }
            self.line("]");
        }
        if !member.scratch.is_empty() {
            let scratch = list(member.scratch.iter().filter_map(|path| path.to_str()));
            self.line(&format!("ignore = {scratch}  # temporary files"));
        }
        let has_two_hosts = self.cluster.is_some_and(|cluster| cluster.others.len() == 1);
        self.line(if has_two_hosts { "copies = 2" } else { "copies = 3" });
        if let Some(cluster) = self.cluster {
            self.line(&format!(
                "from = {}  # the host whose files the volume begins with",
                quoted(&cluster.this_node)
            ));
        }
    }

    /// A script may use any directory, so it runs only while all volumes are mounted.
    fn timer(&mut self, timer: &Timer, followers: &[Member]) {
        self.begin(&timer.unit);
        let with_volumes = followers.iter().filter(|member| !member.directories.is_empty());
        let earlier: Vec<&str> =
            with_volumes.map(|member| self.names[member.unit.as_str()].as_str()).collect();
        if !earlier.is_empty() {
            self.line(&format!("after = {}", list(earlier.into_iter())));
        }
        let tie = match &timer.tie {
            Tie::Requested => String::new(),
            Tie::Uses(directory) => format!(" It uses {}.", directory.display()),
            Tie::RunsAs(user) => format!(" It runs as {user}, like one of the services."),
            Tie::UsesDatabase => " It runs the client of a database.".to_owned(),
        };
        self.comment("", &format!("Its service runs only on the group's host.{tie}"));
    }
}

fn names_of<'a>(units: impl Iterator<Item = &'a str>) -> BTreeMap<&'a str, String> {
    let mut names = BTreeMap::new();
    for unit in units {
        let stem = unit.trim_end_matches(".service").to_ascii_lowercase();
        let mut stem = stem.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
        // A number and the suffix of the volume's servers may follow.
        stem.truncate(NAME_BYTES - 8);
        let stem = stem.trim_matches('-');
        let mut candidates =
            [stem.to_owned()].into_iter().chain((2..).map(|number| format!("{stem}-{number}")));
        let name = candidates.find(|name| names.values().all(|taken| taken != name));
        names.insert(unit, name.expect("there are more numbers than units"));
    }
    names
}

fn ports(member: &Member) -> Vec<String> {
    let numbers =
        |sockets: &BTreeSet<SocketAddr>| -> BTreeSet<u16> { sockets.iter().map(SocketAddr::port).collect() };
    let (tcp, udp) = (numbers(&member.tcp), numbers(&member.udp));
    let entry = |port: &u16| match (tcp.contains(port), udp.contains(port)) {
        (true, true) => format!("port-{port} = \"{port}/tcp+udp\""),
        (true, false) => format!("tcp-{port} = {port}"),
        (false, _) => format!("udp-{port} = \"{port}/udp\""),
    };
    tcp.union(&udp).take(PORTS_MAX).map(entry).collect()
}

/// Where each host reaches this listener.
fn local_address(listener: &SocketAddr) -> Option<SocketAddr> {
    let ip = match listener.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    ip.is_loopback().then(|| SocketAddr::new(ip, listener.port()))
}

fn reason(directory: &Directory) -> String {
    printable(&match &directory.reason {
        Reason::Database => "has an open database".to_owned(),
        Reason::Written => "has a file that is open for writing".to_owned(),
        Reason::OfUnit => "a working or state directory of the unit".to_owned(),
        Reason::OfPackage => "the data directory of a package".to_owned(),
        Reason::NamedIn(file) => format!("named in {}", file.display()),
        Reason::Sessions => "the sessions of PHP".to_owned(),
        Reason::ConfigurationOf(unit) => format!("configuration, found through {unit}"),
    })
}

/// A line break in the name of a file must not end a comment.
fn printable(text: &str) -> String {
    text.replace(char::is_control, "?")
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", printable(text).replace('\\', "\\\\").replace('"', "\\\""))
}

fn quoted_path(path: &Path) -> String {
    quoted(&path.to_string_lossy())
}

fn list<'a>(texts: impl Iterator<Item = &'a str>) -> String {
    format!("[{}]", texts.map(quoted).collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(unit: &str, directories: &[(&str, Reason)]) -> Member {
        let directory =
            |(path, reason): &(&str, Reason)| Directory { reason: reason.clone(), path: path.into() };
        Member {
            unit: unit.to_owned(),
            directories: directories.iter().map(directory).collect(),
            ..Member::default()
        }
    }

    #[test]
    fn the_file_is_valid_whatever_the_names_of_units_and_files_are() {
        let odd = Reason::NamedIn("/etc/a\n[workload.injected]".into());
        let mut php =
            member("php8.2-fpm.service", &[("/srv/a \"b\" \\c", odd), ("/srv/d", Reason::Sessions)]);
        php.after.insert("PHP8@2-fpm.service".to_owned());
        php.tcp.insert("0.0.0.0:9000".parse().unwrap());
        php.udp.extend(["0.0.0.0:9000", "[::]:53"].map(|address| address.parse::<SocketAddr>().unwrap()));
        let leader = member("PHP8@2-fpm.service", &[("/etc/web", Reason::ConfigurationOf("web".to_owned()))]);
        let timers = vec![Timer { unit: "certbot.timer".to_owned(), tie: Tie::Requested }];
        let survey = Survey { members: vec![leader, php], timers, ..Survey::default() };
        let cluster = Cluster { this_node: "n1".to_owned(), others: BTreeMap::new() };
        let text = text(&survey, Some(&cluster), "10.0.0.100".parse().ok(), &["a\nb ".repeat(99)]);

        let specs = holdfast_config::workload::parse("server.toml", &text).unwrap();
        assert_eq!(specs.len(), 3, "{text}");
        let spec = |name: &str| specs.iter().find(|spec| spec.name == name).unwrap();
        let data = |name: &str| spec(name).data.clone().unwrap();
        assert_eq!(spec("php8-2-fpm").addresses[0].ip, "10.0.0.100");
        assert_eq!(data("php8-2-fpm").path, "/srv/holdfast/php8-2-fpm");
        assert_eq!(data("php8-2-fpm").also, ["/etc/web"]);
        assert_eq!(data("php8-2-fpm-2").path, "/srv/a \"b\" \\c");
        assert_eq!(data("php8-2-fpm-2").from.as_deref(), Some("n1"));
        assert_eq!(spec("php8-2-fpm-2").after, ["php8-2-fpm"]);
        assert_eq!(spec("certbot-timer").after, ["php8-2-fpm-2"]);
        assert_eq!(spec("certbot-timer").placement.as_ref().unwrap().with.as_deref(), Some("php8-2-fpm"));
    }
}
