//! The actions of people who have logged in. Each is a request to the API with the person's name and role, so it is
//! checked and recorded like one of the command line.

use super::{data, login::see_other, page, visitor::Visitor};
use crate::{Agent, site::is_same_site};
use axum::{
    extract::{Form, FromRequest, Path, Request, State},
    http::{StatusCode, Uri},
    response::Response,
};
use cluster_core::text::{Text, ToText, catalogue::requests};
use holdfast_api::web::in_process::Client;
use holdfast_common::limits::LINK_WRITE_TIMEOUT;
use holdfast_config::{alerting::matchers, duration::milliseconds};
use holdfast_dashboard::pages::{self, Done, Message, SilenceForm};
use std::collections::BTreeMap;

type Fields = BTreeMap<String, String>;

/// Somebody who has logged in and sent a form of this dashboard.
pub struct Order {
    visitor: Visitor,
    client: Client,
    fields: Fields,
}

impl FromRequest<Agent> for Order {
    type Rejection = Response;

    async fn from_request(request: Request, agent: &Agent) -> Result<Self, Response> {
        let (parts, body) = request.into_parts();
        let visitor = Visitor::identify(agent, &parts);
        if let Some(refused) = visitor.refuse_connection(agent, &parts) {
            return Err(refused);
        }
        let (is_same_site, path) = (
            is_same_site(&parts.headers, agent.backend.web.settings.url.as_deref()),
            parts.uri.path().to_owned(),
        );
        let form = Form::<Fields>::from_request(Request::from_parts(parts, body), agent).await;
        let fields = form.map(|Form(fields)| fields).unwrap_or_default();
        let back = pages::form_page(&path, &fields);
        let Some(session) = visitor.session.clone() else {
            return Err(visitor.refuse(StatusCode::UNAUTHORIZED, Message::SessionEnded, &[], &back));
        };
        if !is_same_site || fields.get("secret") != Some(&session.secret) {
            let lines = [requests::FOREIGN_FORM.text()];
            return Err(visitor.refuse(StatusCode::FORBIDDEN, Message::Failed, &lines, &back));
        }
        let client = Client::person(&agent.backend, &session.person, visitor.address.as_deref());
        Ok(Self { visitor, client, fields })
    }
}

impl Order {
    fn field(&self, name: &str) -> &str {
        self.fields.get(name).map_or("", |text| text.trim())
    }

    /// Shows the page again, with what was done.
    fn done(
        &self,
        agent: &Agent,
        result: Result<(), Text>,
        done: &Done,
        subject: &str,
        back: &str,
    ) -> Response {
        match result {
            Ok(()) => {
                let notice = pages::done(self.visitor.language, done, subject);
                agent.backend.web.sessions.leave_notice(&self.visitor.cookie, notice);
                see_other(back, None)
            }
            Err(why) => self.visitor.refuse(StatusCode::CONFLICT, Message::Failed, &[why], back),
        }
    }

    fn unknown(&self) -> Response {
        self.visitor.message(StatusCode::NOT_FOUND, Message::NotFound, &[])
    }
}

/// Ends before the request does, so that people learn what has become of their action.
async fn in_time<T>(action: impl Future<Output = Result<T, Text>>) -> Result<T, Text> {
    tokio::time::timeout(LINK_WRITE_TIMEOUT, action)
        .await
        .unwrap_or_else(|_| Err(requests::UNCONFIRMED.text()))
}

/// Browsers open the address of a form again, for example with another language. What the form is about is shown.
pub async fn back(uri: Uri) -> Response {
    see_other(&pages::form_page(uri.path(), &Fields::new()), None)
}

pub async fn acknowledge(State(agent): State<Agent>, Path(id): Path<u64>, order: Order) -> Response {
    let result = in_time(order.client.acknowledge(id)).await;
    order.done(&agent, result, &Done::Acknowledged, &id.to_string(), &format!("/failures/{id}"))
}

pub async fn unacknowledge(State(agent): State<Agent>, Path(id): Path<u64>, order: Order) -> Response {
    let result = in_time(order.client.unacknowledge(id)).await;
    order.done(&agent, result, &Done::Unacknowledged, &id.to_string(), &format!("/failures/{id}"))
}

pub async fn node(
    State(agent): State<Agent>,
    Path((name, action)): Path<(String, String)>,
    order: Order,
) -> Response {
    let (result, done) = match action.as_str() {
        "drain" => {
            let stopping = data::stopped_by_drain(&agent.backend, &name);
            (in_time(order.client.drain(&name)).await, Done::Drained(stopping))
        }
        "undrain" => (in_time(order.client.undrain(&name)).await, Done::Undrained),
        _ => return order.unknown(),
    };
    order.done(&agent, result, &done, &name, &format!("/nodes/{name}"))
}

pub async fn workload(
    State(agent): State<Agent>,
    Path((name, action)): Path<(String, String)>,
    order: Order,
) -> Response {
    let client = &order.client;
    let (result, done) = match action.as_str() {
        "start" => (in_time(client.start(&name)).await, Done::Started),
        "stop" => (in_time(client.stop(&name)).await, Done::Stopped),
        "restart" => (in_time(client.restart(&name)).await, Done::Restarted),
        "move" => (in_time(client.migrate(&name, order.field("to"))).await, Done::Moved),
        "switch" => (in_time(client.switch(&name, order.field("to"))).await, Done::Switched),
        "rollback" => match order.field("version").parse() {
            Ok(version) => (in_time(client.roll_back(&name, version)).await, Done::RolledBack),
            Err(_) => return order.unknown(),
        },
        _ => return order.unknown(),
    };
    order.done(&agent, result, &done, &name, &format!("/workloads/{name}"))
}

pub async fn add_silence(State(agent): State<Agent>, order: Order) -> Response {
    let (conditions, lasts, comment) =
        (order.field("matchers"), order.field("lasts"), order.field("comment"));
    let result = match silence(conditions, lasts) {
        Ok((matchers, for_ms)) => in_time(order.client.silence(matchers, for_ms, comment)).await,
        Err(why) => Err(why),
    };
    match result {
        // Perhaps the name of a label is wrong.
        Ok(0) => {
            let conditions: Vec<&str> = conditions.split_whitespace().collect();
            order.done(&agent, Ok(()), &Done::SilencedNone, &conditions.join(" "), "/silences")
        }
        Ok(matched) => order.done(&agent, Ok(()), &Done::Silenced, &matched.to_string(), "/silences"),
        // The form is shown again with what was typed.
        Err(why) => {
            let form = SilenceForm { matchers: conditions, lasts, comment, error: Some(&why) };
            let silences = data::silences(&agent.backend);
            let frame = order.visitor.answer_frame();
            page(StatusCode::BAD_REQUEST, pages::silences(&frame, &silences, "", &form))
        }
    }
}

fn silence(conditions: &str, lasts: &str) -> Result<(Vec<cluster_core::ledger::Matcher>, u64), Text> {
    let mut found = Vec::new();
    let lines = conditions.lines().map(str::trim).filter(|line| !line.is_empty());
    for (at, word) in lines.flat_map(matchers::split_arguments).enumerate() {
        found.extend(matchers::parse_argument(word, at == 0).map_err(|why| why.to_text())?);
    }
    Ok((found, milliseconds(lasts).map_err(|why| why.to_text())?))
}

pub async fn end_silence(State(agent): State<Agent>, Path(id): Path<String>, order: Order) -> Response {
    let result = in_time(order.client.end_silence(&id)).await;
    order.done(&agent, result, &Done::SilenceEnded, "", "/silences")
}
