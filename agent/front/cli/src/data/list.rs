//! `holdfast data list`.

use crate::{
    client::CliClient,
    error::CliError,
    session::Session,
    table::{Cell, Table},
    text::{NOTHING, RenderContext, Tone, ago, or_dash, word},
};
use holdfast_common::size::size;
use holdfast_proto::v1::{ListDataRequest, ListDataResponse, StoredData, StoredDataState};

const MEANINGS: [(StoredDataState, &str); 4] = [
    (StoredDataState::Current, "current: the next start continues with it."),
    (StoredDataState::Outdated, "outdated: other data has succeeded it, so you may delete it."),
    (
        StoredDataState::Diverged,
        "diverged: it may have writes that no other data has. Check it before you delete it.",
    ),
    (StoredDataState::Unknown, "unknown: no successor was found, so it may be the newest data."),
];

pub async fn run(session: &Session, client: &CliClient, name: String) -> Result<(), CliError> {
    session.answer(&all(client, &name).await?, |all| describe(all, session.view))
}

/// Reads all pages.
pub async fn all(client: &CliClient, name: &str) -> Result<ListDataResponse, CliError> {
    let mut all =
        client.list_data(ListDataRequest { name: name.to_owned(), ..ListDataRequest::default() }).await?;
    while !all.next_page_token.is_empty() {
        let request =
            ListDataRequest { name: name.to_owned(), page_size: 0, page_token: all.next_page_token };
        let page = client.list_data(request).await?;
        all.data.extend(page.data);
        all.next_page_token = page.next_page_token;
    }
    Ok(all)
}

fn describe(all: &ListDataResponse, view: RenderContext) -> String {
    let mut text = if all.data.is_empty() {
        "No host has reported an image or a directory.\n".to_owned()
    } else {
        table(&all.data, view)
    };
    for (_, meaning) in
        MEANINGS.iter().filter(|(state, _)| all.data.iter().any(|data| data.state() == *state))
    {
        text += &format!("{meaning}\n");
    }
    if !all.unknown_nodes.is_empty() {
        text +=
            &format!("It is unknown what these nodes have now: {}\n", or_dash(&all.unknown_nodes.join(", ")));
    }
    text
}

fn table(all: &[StoredData], view: RenderContext) -> String {
    let mut table = Table::new(&["WORKLOAD", "NODE", "STATE", "SIZE", "WRITTEN", "PATH"]);
    for data in all {
        let tone = match data.state() {
            StoredDataState::InUse | StoredDataState::Current => Tone::Good,
            StoredDataState::Outdated => Tone::Plain,
            StoredDataState::Diverged | StoredDataState::Unknown | StoredDataState::Unspecified => Tone::Warn,
        };
        table.row([
            or_dash(&data.workload).into(),
            or_dash(&data.node).into(),
            Cell::toned(word(data.state().as_str_name(), "STORED_DATA_STATE").replace('_', " "), tone),
            data.size_bytes.map_or_else(|| NOTHING.to_owned(), size).into(),
            ago(data.written_at.as_ref(), view).into(),
            or_dash(&data.path).into(),
        ]);
    }
    table.render(0, view.color)
}
