//! Words what a person must check before or after applying the file.

use super::cluster::Cluster;
use crate::error::CliError;
use holdfast_standby::survey::Doubt;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

pub fn of_cluster(cluster: &Result<Cluster, CliError>, packages: &BTreeSet<String>) -> Vec<String> {
    let needed = Vec::from_iter(packages.iter().map(String::as_str)).join(" ");
    let cluster = match cluster {
        Ok(cluster) => cluster,
        Err(error) => {
            return vec![
                format!("The cluster wasn't asked: {error}. Set each data.from to the name of this node."),
                format!("The other hosts need these packages: {needed}"),
            ];
        }
    };
    if cluster.others.is_empty() {
        return vec![format!("The cluster has no other host yet. Each one needs these packages: {needed}")];
    }
    let mut hosts_by_answer: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for (host, answer) in &cluster.others {
        hosts_by_answer.entry(answer).or_default().push(host);
    }
    let note = |(answer, hosts): (&Result<Vec<String>, String>, Vec<&str>)| match answer {
        Ok(missing) if missing.is_empty() => None,
        Ok(missing) => Some(format!("Install these packages on {}: {}", hosts.join(", "), missing.join(" "))),
        Err(why) => Some(format!(
            "The packages of {} are unknown: {why}. These are needed: {needed}",
            hosts.join(", ")
        )),
    };
    hosts_by_answer.into_iter().filter_map(note).collect()
}

pub fn of_address(address: Option<IpAddr>, is_own: impl Fn(IpAddr) -> bool) -> Option<String> {
    match address {
        None => Some(
            "No address moves with the services, so clients won't find the next host. Add --address.".into(),
        ),
        Some(ip) if is_own(ip) => Some(format!(
            "This host has the address {ip} already. Unless a workload has it, choose an unused one, or remove it from \
             this host's network settings."
        )),
        Some(_) => None,
    }
}

/// `moving` is the address of the group.
pub fn of_doubt(doubt: &Doubt, moving: Option<IpAddr>) -> Option<String> {
    Some(match doubt {
        Doubt::NoData(unit) => {
            format!(
                "No data of {unit} was found. If it stores files, add their directory, or a failover loses them."
            )
        }
        Doubt::OtherService(unit) => {
            format!(
                "{unit} also accepts connections on this host. If the services use it, add it to the command."
            )
        }
        Doubt::OtherTimer(unit) => {
            format!(
                "{unit} stays on this host. If it should run where the services do, add it to the command."
            )
        }
        Doubt::UnusableTimer { unit, why } => format!("{unit} stays on this host: {why}"),
        Doubt::CronJob { file, uses } => format!(
            "The cron job in {} uses {}, but doesn't move. Make it a systemd timer, or a workload of the kind cron.",
            file.display(),
            uses.display()
        ),
        Doubt::StayingFiles(files) => {
            let files: Vec<String> = files.iter().map(|file| file.display().to_string()).collect();
            format!("These files don't move, so the other hosts need copies: {}", files.join(" "))
        }
        Doubt::Mounted { directory, point } => format!(
            "{} is left out because of the file system at {}. It doesn't move, unless all hosts mount the same files.",
            directory.display(),
            point.display()
        ),
        Doubt::BoundAddress { address, .. } if Some(address.ip()) == moving => return None,
        Doubt::BoundAddress { unit, address } => format!(
            "{unit} listens on {address}, and can't start on a host without that address. Have it listen on all \
             addresses."
        ),
        Doubt::UnknownPackages(unit) => {
            format!(
                "The package manager didn't answer, so directories and packages of {unit} may be missing here."
            )
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_that_lack_the_same_share_a_note_and_an_unknown_host_is_not_complete() {
        let lacks = || Ok(vec!["nginx".to_owned()]);
        let others =
            [("n2", lacks()), ("n3", lacks()), ("n4", Ok(Vec::new())), ("n5", Err("it is down".to_owned()))];
        let others = others.into_iter().map(|(name, answer)| (name.to_owned(), answer)).collect();
        let cluster = Ok(Cluster { this_node: "n1".to_owned(), others });
        assert_eq!(
            of_cluster(&cluster, &["nginx".to_owned(), "php".to_owned()].into()),
            [
                "Install these packages on n2, n3: nginx",
                "The packages of n5 are unknown: it is down. These are needed: nginx php"
            ]
        );
    }
}
