//! Makes a group of the examined services: which one has which directory, which one leads, and their order.

use super::{Directory, Member, Reason, unit::Unit};
use std::{collections::BTreeSet, path::Path};

/// Whether one of these users owns files in the directory.
pub type Ownership<'a> = &'a dyn Fn(&Path, &BTreeSet<u32>) -> bool;

/// A directory goes into the volume of the service that writes it, because an adoption stops only that service. What
/// nobody writes goes into the volume of the leader, which is mounted before any member starts.
pub fn members(units: &[Unit], has_files_of: Ownership<'_>) -> Vec<Member> {
    let mut members: Vec<Member> = units.iter().map(member_without_data).collect();
    let mut unwritten = Vec::new();
    for directory in outermost_directories(units) {
        match writer_of(&directory, units, has_files_of) {
            Some(writer) => members[writer].directories.push(directory),
            None => unwritten.push(directory),
        }
    }
    let rank = |member: &Member| {
        member.directories.first().map_or(2, |best| u8::from(best.reason != Reason::Database))
    };
    let leader =
        (0..members.len()).min_by_key(|position| rank(&members[*position])).expect("there is a unit");
    for directory in unwritten {
        let is_owner = |member: &Member| {
            directory.reason == Reason::ConfigurationOf(member.unit.clone()) && !member.directories.is_empty()
        };
        let owner = members.iter().position(is_owner).unwrap_or(leader);
        members[owner].directories.push(directory);
    }
    let pairs = || {
        let followers = (0..units.len()).filter(|later| *later != leader);
        followers.flat_map(|later| (0..units.len()).map(move |earlier| (later, earlier)))
    };
    let mut orders: Vec<_> =
        pairs().filter(|(later, earlier)| needs(&units[*later], &units[*earlier])).collect();
    orders.extend(
        pairs().filter(|(later, earlier)| {
            *earlier != leader && uses_files_of(&units[*later], &members[*earlier])
        }),
    );
    for (later, earlier) in orders {
        if !waits_for(&members, earlier, later) {
            members[later].after.insert(units[earlier].name.clone());
        }
    }
    members[..=leader].rotate_right(1);
    members
}

fn member_without_data(unit: &Unit) -> Member {
    Member {
        unit: unit.name.clone(),
        scratch: unit.scratch.clone(),
        tcp: unit.usage.tcp.clone(),
        udp: unit.usage.udp.clone(),
        check: unit.check.clone(),
        ..Member::default()
    }
}

/// Each has the strongest reason of the directories in it. Those with stronger reasons come first.
fn outermost_directories(units: &[Unit]) -> Vec<Directory> {
    let all: BTreeSet<&Directory> = units.iter().flat_map(|unit| &unit.directories).collect();
    let mut chosen: Vec<Directory> = Vec::new();
    for directory in &all {
        let around = all.iter().map(|other| &other.path).filter(|other| directory.path.starts_with(other));
        let path = around.min().unwrap_or(&directory.path);
        if chosen.iter().all(|known| known.path != *path) {
            chosen.push(Directory { reason: directory.reason.clone(), path: path.clone() });
        }
    }
    chosen
}

fn writer_of(directory: &Directory, units: &[Unit], has_files_of: Ownership<'_>) -> Option<usize> {
    if directory.reason.is_configuration() {
        return None;
    }
    let reason_of = |unit: &Unit| {
        let found = unit.directories.iter().find(|own| own.path.starts_with(&directory.path))?;
        Some(found.reason.clone())
    };
    let first = |is_writer: &dyn Fn(&Unit) -> bool| {
        let candidates = units.iter().enumerate().filter(|(_, unit)| is_writer(unit));
        candidates.min_by_key(|(_, unit)| (unit.is_web_server, reason_of(unit).is_none())).map(|(at, _)| at)
    };
    first(&|unit| {
        reason_of(unit).is_some_and(|reason| reason == directory.reason && reason <= Reason::OfUnit)
    })
    .or_else(|| first(&|unit| has_files_of(&directory.path, &unit.usage.users)))
    .or_else(|| first(&|unit| reason_of(unit).is_some() && !unit.is_web_server))
}

/// Applications reach a database without naming it in a file that is known here, so a database starts before them.
fn needs(later: &Unit, earlier: &Unit) -> bool {
    let is_database = |unit: &Unit| unit.directories.iter().any(|found| found.reason == Reason::Database);
    later.after.contains(&earlier.name)
        || !later.mentions.is_disjoint(&earlier.usage.sockets)
        || (is_database(earlier) && !is_database(later))
}

/// A member gets another one's volume only if it names that member.
fn uses_files_of(unit: &Unit, owner: &Member) -> bool {
    let mut used = unit.directories.iter().map(|found| &found.path).chain(&unit.mentions);
    used.any(|path| owner.directories.iter().any(|found| path.starts_with(&found.path)))
}

/// Also through other members. Each member waits for itself.
fn waits_for(members: &[Member], waiting: usize, awaited: usize) -> bool {
    let mut direct =
        (0..members.len()).filter(|other| members[waiting].after.contains(&members[*other].unit));
    waiting == awaited || direct.any(|other| waits_for(members, other, awaited))
}

#[cfg(test)]
mod tests {
    use super::*;

    const WWW_DATA: u32 = 33;

    fn unit(name: &str, directories: &[(&str, Reason)]) -> Unit {
        let own = Directory {
            reason: Reason::ConfigurationOf(name.to_owned()),
            path: format!("/etc/{name}").into(),
        };
        let others =
            directories.iter().map(|(path, reason)| Directory { reason: reason.clone(), path: path.into() });
        Unit { name: name.to_owned(), directories: others.chain([own]).collect(), ..Unit::default() }
    }

    fn planned(units: &[Unit]) -> Vec<String> {
        let members = members(units, &|path, users| path.ends_with("shop") && users.contains(&WWW_DATA));
        let describe = |member: &Member| {
            let paths =
                Vec::from_iter(member.directories.iter().map(|found| found.path.display().to_string()));
            format!("{} after {:?}: {}", member.unit, member.after, paths.join(" "))
        };
        members.iter().map(describe).collect()
    }

    #[test]
    fn the_database_leads_and_a_site_goes_to_the_service_that_writes_it() {
        let named = || Reason::NamedIn("/etc/nginx/site".into());
        let mut nginx = unit("nginx", &[("/var/www/shop", named()), ("/var/www/static", named())]);
        let mut php = unit("php", &[]);
        nginx.is_web_server = true;
        nginx.usage.users.insert(WWW_DATA);
        php.usage.users.insert(WWW_DATA);
        assert_eq!(
            planned(&[nginx, php, unit("db", &[("/var/lib/db", Reason::Database)])]),
            [
                "db after {}: /var/lib/db /var/www/static /etc/db /etc/nginx",
                r#"nginx after {"db", "php"}: "#,
                r#"php after {"db"}: /var/www/shop /etc/php"#,
            ]
        );
    }

    #[test]
    fn a_service_starts_after_the_one_whose_socket_it_names() {
        let [db, mut nginx, mut php] =
            [unit("db", &[("/db", Reason::Written)]), unit("nginx", &[]), unit("php", &[])];
        nginx.mentions.insert("/run/php.sock".into());
        php.usage.sockets.insert("/run/php.sock".into());
        assert_eq!(planned(&[db, nginx, php])[1], r#"nginx after {"php"}: "#);
    }

    #[test]
    fn neither_directories_nor_orders_contradict_each_other() {
        let mut units = [
            unit("a", &[("/data/a", Reason::Written), ("/data", Reason::OfUnit)]),
            unit("b", &[("/data/b", Reason::OfUnit)]),
            unit("c", &[]),
        ];
        for unit in &mut units {
            unit.after = ["a", "b", "c"].map(str::to_owned).into();
        }
        assert_eq!(
            planned(&units),
            ["a after {}: /data /etc/a /etc/b /etc/c", r#"b after {"a", "c"}: "#, r#"c after {"a"}: "#]
        );
    }
}
