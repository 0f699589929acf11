//! `holdfast data verify`: compares the copies of a volume, and replaces those that the majority shows to be damaged.

use crate::{
    client::CliClient,
    error::{CliError, failure},
    session::Session,
    text::or_dash,
    workload::database,
};
use holdfast_proto::v1::{
    Database, DatabaseServer, RebuildStandbyRequest, ServerRole, VerifyDataRequest, Volume, Workload,
};
use std::time::Duration;

const POLL: Duration = Duration::from_millis(200);
const BLOCK_KIB: u64 = 4;

pub async fn run(session: &Session, client: &CliClient, name: &str, repairs: bool) -> Result<u8, CliError> {
    let known = client.follow_workload(name).await?.volume.unwrap_or_default();
    if repairs && is_repairable(&known) {
        await_intact_primary(client, name, &known.damaged_nodes).await?;
    } else if known.copies.is_some_and(|copies| copies.switching_to.is_some()) {
        database::wait(client, name, |copies| copies.switching_to.is_none()).await?;
    }
    let mut workload = compare(client, name).await?;
    let found = workload.volume.clone().unwrap_or_default();
    if repairs && is_repairable(&found) {
        eprint!("{}", findings(&found));
        for node in &found.damaged_nodes {
            replace(client, name, node, &found.damaged_nodes).await?;
        }
        workload = compare(client, name).await?;
    }
    let volume = workload.volume.clone().unwrap_or_default();
    session.answer(&workload, |_| findings(&volume) + &advice(&or_dash(name), &volume))?;
    Ok(u8::from(!are_equal(&volume)))
}

async fn compare(client: &CliClient, name: &str) -> Result<Workload, CliError> {
    client.verify_data(VerifyDataRequest { name: name.to_owned() }).await?;
    loop {
        let workload = client.follow_workload(name).await?;
        let volume = workload.volume.clone().unwrap_or_default();
        let has_primary = volume.copies.as_ref().is_some_and(|copies| copies.primary.is_some());
        match volume.verification.filter(|_| has_primary) {
            Some(verification) if verification.percent < 100 => tokio::time::sleep(POLL).await,
            // A primary that turns out to be damaged gives up its role at once.
            None if volume.damaged_nodes.is_empty() => {
                return Err(failure!(
                    Superseded,
                    "the primary has changed during the comparison; run it again"
                ));
            }
            Some(_) | None => return Ok(workload),
        }
    }
}

/// Waits until a damaged primary has handed over, and the other copies follow its successor.
async fn await_intact_primary(client: &CliClient, name: &str, damaged: &[String]) -> Result<(), CliError> {
    let is_settled = |server: &DatabaseServer| {
        server.has_trouble
            || matches!(server.role(), ServerRole::Primary | ServerRole::Standby | ServerRole::Absent)
    };
    let is_ready = |copies: &Database| {
        let is_intact = copies.primary.as_ref().is_some_and(|primary| !damaged.contains(primary));
        is_intact && copies.switching_to.is_none() && copies.servers.iter().all(is_settled)
    };
    database::wait(client, name, is_ready).await.map(drop)
}

async fn replace(client: &CliClient, name: &str, node: &str, damaged: &[String]) -> Result<(), CliError> {
    await_intact_primary(client, name, damaged).await?;
    client.rebuild_standby(RebuildStandbyRequest { name: name.to_owned(), node: node.to_owned() }).await?;
    database::await_rebuild(client, name, node).await?;
    eprintln!("The copy on {} was replaced. `holdfast data list` shows its former image.", or_dash(node));
    Ok(())
}

fn nodes(volume: &Volume) -> impl Iterator<Item = &String> {
    volume.copies.iter().flat_map(|copies| &copies.servers).map(|server| &server.node)
}

fn primary(volume: &Volume) -> Option<&String> {
    volume.copies.as_ref()?.primary.as_ref()
}

/// From the primary's. `None`: this copy wasn't compared.
fn differing_blocks(volume: &Volume, node: &str) -> Option<u64> {
    volume.verification.as_ref()?.differing_blocks.get(node).copied()
}

fn are_equal(volume: &Volume) -> bool {
    let mut standbys = nodes(volume).filter(|node| Some(*node) != primary(volume));
    volume.damaged_nodes.is_empty()
        && nodes(volume).count() > 1
        && standbys.all(|node| differing_blocks(volume, node) == Some(0))
}

fn is_repairable(volume: &Volume) -> bool {
    (1..nodes(volume).count()).contains(&volume.damaged_nodes.len()) && volume.undecided_blocks == 0
}

fn findings(volume: &Volume) -> String {
    let has_damaged_primary = primary(volume).is_some_and(|primary| volume.damaged_nodes.contains(primary));
    let line = |node: &String| {
        let finding = match differing_blocks(volume, node) {
            _ if volume.damaged_nodes.contains(node) => "is damaged".to_owned(),
            _ if Some(node) == primary(volume) || volume.verification.is_none() => return None,
            None => "wasn't compared, because it is absent or catching up".to_owned(),
            Some(_) if has_damaged_primary && volume.undecided_blocks == 0 => {
                "agrees with the majority".to_owned()
            }
            Some(0) => "equals the primary's".to_owned(),
            Some(blocks) => format!("differs from the primary's in {} KiB", blocks.saturating_mul(BLOCK_KIB)),
        };
        Some(format!("The copy on {} {finding}.\n", or_dash(node)))
    };
    let files = volume.affected_files.iter().map(|file| format!("Affected: {}\n", or_dash(file)));
    nodes(volume).filter_map(line).chain(files).collect()
}

fn advice(name: &str, volume: &Volume) -> String {
    let differs = nodes(volume).any(|node| differing_blocks(volume, node).is_some_and(|blocks| blocks > 0));
    if nodes(volume).count() < 2 {
        format!("{name} has only one copy, so nothing was compared.\n")
    } else if is_repairable(volume) {
        format!(
            "Check the disk of each damaged copy. To replace these copies, run `holdfast data verify {name} --repair`.\n"
        )
    } else if volume.damaged_nodes.len() == nodes(volume).count() {
        "No copy is intact, so nothing is repaired. Restore the affected files from a backup.\n".to_owned()
    } else if differs || volume.undecided_blocks > 0 {
        format!(
            "No majority shows which copy is right, so nothing is repaired. Find the host with the intact data, and move the \
             service there with `holdfast workload migrate {name} --to NODE`. Then replace each other copy with `holdfast \
             workload rebuild {name} NODE`.\n"
        )
    } else {
        String::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::Verification;

    /// The primary is on n1.
    fn compared(standbys: &[(&str, u64)], damaged: &[&str], undecided_blocks: u64) -> Volume {
        let names = ["n1"].into_iter().chain(standbys.iter().map(|(node, _)| *node));
        let servers =
            names.map(|node| DatabaseServer { node: node.to_owned(), ..Default::default() }).collect();
        let differing_blocks = standbys.iter().map(|(node, blocks)| ((*node).to_owned(), *blocks)).collect();
        Volume {
            copies: Some(Database { primary: Some("n1".to_owned()), servers, ..Default::default() }),
            verification: Some(Verification { percent: 100, differing_blocks }),
            damaged_nodes: damaged.iter().map(|node| (*node).to_owned()).collect(),
            undecided_blocks,
            ..Default::default()
        }
    }

    #[test]
    fn a_damaged_primary_is_blamed_instead_of_the_good_copies() {
        let volume = compared(&[("n2", 1), ("n3", 1)], &["n1"], 0);
        assert!(
            findings(&volume)
                .starts_with("The copy on n1 is damaged.\nThe copy on n2 agrees with the majority.\n")
        );
        assert!(is_repairable(&volume) && !are_equal(&volume));
        assert!(are_equal(&compared(&[("n2", 0), ("n3", 0)], &[], 0)));
    }

    #[test]
    fn nothing_is_repaired_without_a_majority_or_an_intact_copy() {
        let all_damaged = compared(&[("n2", 2), ("n3", 2)], &["n1", "n2", "n3"], 0);
        for volume in
            [compared(&[("n2", 1)], &[], 1), compared(&[("n2", 2), ("n3", 1)], &["n2"], 1), all_damaged]
        {
            assert!(
                !is_repairable(&volume) && advice("db", &volume).contains("nothing is repaired"),
                "{volume:?}"
            );
        }
    }
}
