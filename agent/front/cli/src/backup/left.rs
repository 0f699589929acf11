//! `holdfast backup left` and `discard`: data that an instance went on without.

use crate::{
    client::CliClient,
    confirm,
    error::CliError,
    session::Session,
    table::Table,
    text::{NOTHING, RenderContext, absolute, or_dash},
};
use holdfast_proto::v1::{DiscardDataRequest, GetWorkloadRequest, Instance, LeftData, PlanAction, Workload};

pub async fn list(
    session: &Session,
    client: &CliClient,
    name: String,
    index: Option<u32>,
) -> Result<u8, CliError> {
    let workload = get(client, name).await?;
    let chosen = workload.instances.iter().filter(|i| index.is_none_or(|index| index == i.index));
    let left: Vec<LeftData> = chosen.flat_map(|instance| instance.left.clone()).collect();
    session.answer_list("left", &left, |left| match left {
        [] => format!("{} has no data that was left behind.\n", or_dash(&workload.name)),
        left => table(left, session.view),
    })?;
    Ok(0)
}

pub async fn discard(
    session: &Session,
    client: &CliClient,
    name: String,
    id: &str,
    yes: bool,
) -> Result<u8, CliError> {
    let workload = get(client, name).await?;
    let name = or_dash(&workload.name);
    let Some((instance, left)) = find(&workload, id) else {
        return Err(CliError::NotFound(format!(
            "{name} has left no data with the id {} behind: see holdfast backup left {name}",
            or_dash(id)
        )));
    };
    if !yes {
        match confirm::yes_or_no(&question(&name, left)).await? {
            Some(true) => {}
            Some(false) => return Err(CliError::Declined(format!("{} was not discarded", left.id))),
            None => {
                return Err(CliError::NobodyToAsk(format!(
                    "data is given up for good, and nobody can be asked here; add --yes to discard {}",
                    left.id
                )));
            }
        }
    }
    let request =
        DiscardDataRequest { name: workload.name.clone(), index: instance.index, id: left.id.clone() };
    let answer = client.discard_data(request).await?.workload.unwrap_or_default();
    session.changed(&answer, PlanAction::Delete, |_| {
        format!("{} of {name} is discarded.\n", or_dash(&left.id))
    })?;
    Ok(0)
}

async fn get(client: &CliClient, name: String) -> Result<Workload, CliError> {
    Ok(client.get_workload(GetWorkloadRequest { name }).await?.workload.unwrap_or_default())
}

/// The data with this id, or with a snapshot of this id.
fn find<'w>(workload: &'w Workload, id: &str) -> Option<(&'w Instance, &'w LeftData)> {
    let is_it = |left: &LeftData| left.id == id || left.backup.as_ref().is_some_and(|backup| backup.id == id);
    let all = workload.instances.iter().flat_map(|i| i.left.iter().map(move |left| (i, left)));
    all.into_iter().find(|(_, left)| !id.is_empty() && is_it(left))
}

fn question(name: &str, left: &LeftData) -> String {
    let until = left.until.as_ref().map_or(NOTHING.to_owned(), absolute);
    let span = match &left.from {
        Some(from) => format!("from {} to {until}", absolute(from)),
        None => format!("until {until}"),
    };
    format!("The writes of {name} {span} on {} will be lost for good. Discard them?", or_dash(&left.node))
}

/// The data that instances went on without, as a table.
pub fn table(left: &[LeftData], view: RenderContext) -> String {
    let mut table = Table::new(&["ID", "MISSING SINCE", "UNTIL", "WHERE", "SNAPSHOT"]);
    for left in left {
        let snapshot = match (&left.backup, &left.error) {
            (Some(backup), _) => or_dash(&backup.id),
            (None, Some(why)) => format!("not yet: {}", or_dash(why)),
            (None, None) => "not yet".to_owned(),
        };
        table.row([
            or_dash(&left.id).into(),
            left.from.as_ref().map_or("the beginning".to_owned(), absolute).into(),
            left.until.as_ref().map_or(NOTHING.to_owned(), absolute).into(),
            format!("{}:{}", or_dash(&left.node), or_dash(&left.path)).into(),
            snapshot.into(),
        ]);
    }
    table.render(0, view.color)
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::Backup;
    use prost_types::Timestamp;

    fn left() -> LeftData {
        let at = |seconds| Some(Timestamp { seconds, nanos: 0 });
        LeftData {
            error_fact: None,
            id: "left-7".into(),
            node: "n1".into(),
            path: "/srv/shop".into(),
            from: at(60),
            until: at(90),
            backup: None,
            error: Some("the store is full".into()),
        }
    }

    #[test]
    fn says_what_is_missing_and_where_it_is() {
        let saved = LeftData {
            id: "left-9".into(),
            from: None,
            backup: Some(Backup { id: "ab12".into(), ..Backup::default() }),
            ..left()
        };
        let shown = table(&[left(), saved], RenderContext { now_ms: 0, color: false });
        let expected = "\
ID      MISSING SINCE                UNTIL                        WHERE         SNAPSHOT
left-7  1970-01-01 00:01:00.000 UTC  1970-01-01 00:01:30.000 UTC  n1:/srv/shop  not yet: the store is full
left-9  the beginning                1970-01-01 00:01:30.000 UTC  n1:/srv/shop  ab12
";
        assert_eq!(shown, expected);
    }

    #[test]
    fn asks_before_data_is_given_up() {
        let instance = Instance { index: 2, left: vec![left()], ..Instance::default() };
        let workload = Workload { name: "shop".into(), instances: vec![instance], ..Workload::default() };
        assert!(find(&workload, "").is_none() && find(&workload, "left-8").is_none());
        let (instance, left) = find(&workload, "left-7").unwrap();
        assert_eq!(instance.index, 2);
        assert_eq!(
            question("shop", left),
            "The writes of shop from 1970-01-01 00:01:00.000 UTC to 1970-01-01 00:01:30.000 UTC on n1 will be lost for \
             good. Discard them?"
        );
    }
}
