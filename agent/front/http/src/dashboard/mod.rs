//! The dashboard: pages about the cluster, and actions for people who have logged in.
//!
//! `holdfast_dashboard` makes the HTML. `data` reads what pages show from this agent's copy of the ledger, so any agent
//! serves them, also without a leader. `actions` sends requests to the API, as the command line does.

mod actions;
mod alert_list;
pub mod certificate;
pub(super) mod data;
mod failure_list;
mod live;
mod login;
mod reading;
mod search;
mod standings;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tests_of_lists;
mod visitor;

pub(super) use data::OverviewCache;
pub(super) use reading::unknown;

use crate::routes::{Route, RouteNeeds};
use axum::{
    extract::Path,
    http::{
        HeaderValue, StatusCode,
        header::{
            CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
        },
    },
    response::{IntoResponse, Response},
    routing::get,
};

const HTML: &str = "text/html; charset=utf-8";
/// Nothing is loaded from elsewhere, and nothing inside the page runs.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

pub(super) fn routes() -> Vec<Route> {
    vec![
        ("/", RouteNeeds::Login, get(reading::overview)),
        ("/failures", RouteNeeds::Login, get(reading::failures)),
        ("/failures/{id}", RouteNeeds::Login, get(reading::failure)),
        ("/nodes", RouteNeeds::Login, get(reading::nodes)),
        ("/nodes/{name}", RouteNeeds::Login, get(reading::node)),
        ("/workloads", RouteNeeds::Login, get(reading::workloads)),
        ("/workloads/{name}", RouteNeeds::Login, get(reading::workload)),
        ("/alerts", RouteNeeds::Login, get(reading::alerts)),
        ("/silences", RouteNeeds::Login, get(reading::silences).post(actions::add_silence)),
        ("/availability", RouteNeeds::Login, get(reading::availability)),
        ("/events", RouteNeeds::Login, get(reading::events)),
        ("/live", RouteNeeds::Login, get(live::stream)),
        ("/assets/{name}", RouteNeeds::Nothing, get(asset)),
        ("/login/{code}", RouteNeeds::Link, get(login::show).post(login::begin)),
        ("/logout", RouteNeeds::Login, get(actions::back).post(login::end)),
        ("/language/{tag}", RouteNeeds::Nothing, get(login::language)),
        ("/failures/{id}/acknowledge", RouteNeeds::Login, get(actions::back).post(actions::acknowledge)),
        ("/failures/{id}/unacknowledge", RouteNeeds::Login, get(actions::back).post(actions::unacknowledge)),
        ("/nodes/{name}/{action}", RouteNeeds::Login, get(actions::back).post(actions::node)),
        ("/workloads/{name}/{action}", RouteNeeds::Login, get(actions::back).post(actions::workload)),
        ("/silences/{id}/end", RouteNeeds::Login, get(actions::back).post(actions::end_silence)),
    ]
}

fn page(status: StatusCode, html: String) -> Response {
    let mut response = (status, html).into_response();
    let headers = [
        (CONTENT_TYPE, HTML),
        (CACHE_CONTROL, "no-store"),
        (REFERRER_POLICY, "same-origin"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (CONTENT_SECURITY_POLICY, POLICY),
    ];
    for (name, value) in headers {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Files are the same for everybody, and change with the version, which is part of their addresses.
async fn asset(Path(name): Path<String>) -> Response {
    match holdfast_dashboard::asset(&name) {
        Some(asset) => {
            let headers = [
                (CONTENT_TYPE, asset.kind),
                (CACHE_CONTROL, "max-age=3600"),
                (X_CONTENT_TYPE_OPTIONS, "nosniff"),
                (CONTENT_SECURITY_POLICY, POLICY),
            ];
            (headers, asset.content).into_response()
        }
        None => StatusCode::NOT_FOUND.into_response(),
    }
}
