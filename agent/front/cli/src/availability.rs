//! The command `holdfast availability`.

use super::{
    error::CliError,
    session::{Session, pages},
    table::Table,
    text::{NOTHING, RenderContext, or_dash, percent, since, span},
};
use clap::{Args, ValueEnum};
use holdfast_proto::v1::{Availability, AvailabilityBy, ListAvailabilityRequest};

#[derive(Clone, Copy, Debug, ValueEnum, PartialEq, Eq)]
pub enum By {
    Node,
    Workload,
    Zone,
}

#[derive(Clone, Debug, Args, PartialEq, Eq)]
pub struct AvailabilityArgs {
    /// What to list (default: nodes and workloads)
    #[arg(long, value_name = "WHAT")]
    pub by: Option<By>,
    /// The period: 30d, 24h, or since a time
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
}

pub async fn run(session: &Session, args: AvailabilityArgs) -> Result<u8, CliError> {
    let from = args.since.map(|text| since(&text, session.view.now_ms)).transpose()?;
    let by = match args.by {
        None => AvailabilityBy::Unspecified,
        Some(By::Node) => AvailabilityBy::Node,
        Some(By::Workload) => AvailabilityBy::Workload,
        Some(By::Zone) => AvailabilityBy::Zone,
    };
    let client = session.connect().await?;
    let fetch = |page_token: String| {
        let request = ListAvailabilityRequest { by: by.into(), since: from, page_size: 0, page_token };
        async {
            client.list_availability(request).await.map(|page| (page.availability, page.next_page_token))
        }
    };
    let availability = pages(fetch).await?;
    session.answer_list("availability", &availability, |list| availability_table(list, session.view))?;
    Ok(0)
}

fn availability_table(list: &[Availability], view: RenderContext) -> String {
    if list.is_empty() {
        return "Nothing was observed yet.\n".into();
    }
    let mut table =
        Table::new(&["WHAT", "NAME", "FAILURES", "MTBF", "MTTR", "AVAILABILITY", "UP", "OBSERVED"]);
    for one in list {
        let subject = one.subject.clone().unwrap_or_default();
        let time = |ms: Option<u64>| ms.map_or_else(|| NOTHING.to_owned(), span);
        let share = |ratio| if one.observed_ms == 0 { NOTHING.to_owned() } else { percent(ratio) };
        table.row([
            or_dash(&subject.kind).into(),
            or_dash(&subject.name).into(),
            one.failures.to_string().into(),
            time(one.mtbf_ms).into(),
            time(one.mttr_ms).into(),
            share(one.availability).into(),
            share(one.uptime_ratio).into(),
            span(one.observed_ms).into(),
        ]);
    }
    table.render(0, view.color)
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::Subject;

    const VIEW: RenderContext = RenderContext { now_ms: 0, color: false };

    #[test]
    fn mean_times_are_empty_without_failures() {
        let one = Availability {
            subject: Some(Subject { kind: "node".into(), name: "n1".into() }),
            availability: 1.0,
            uptime_ratio: 1.0,
            observed_ms: 3_600_000,
            ..Availability::default()
        };
        let two = Availability {
            subject: Some(Subject { kind: "workload".into(), name: "web".into() }),
            failures: 2,
            mtbf_ms: Some(1_800_000),
            mttr_ms: Some(2_010),
            availability: 0.998_884,
            uptime_ratio: 0.998_9,
            observed_ms: 3_600_000,
        };
        assert_eq!(
            availability_table(&[one, two], VIEW),
            "\
WHAT      NAME  FAILURES  MTBF    MTTR    AVAILABILITY  UP         OBSERVED
node      n1    0         -       -       100.000 %     100.000 %  1 h
workload  web   2         30 min  2.01 s  99.888 %      99.890 %   1 h
"
        );
    }
}
