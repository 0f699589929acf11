//! All routes of the HTTP server, with what each needs. The only place that adds routes, besides the dashboard's list.

use crate::{Agent, acknowledge, alerts, dashboard, discovery, healthz, metrics, readyz, targets};
use axum::{
    extract::DefaultBodyLimit,
    routing::{MethodRouter, get, post},
};
use holdfast_common::limits::{ALERT_BODY_BYTES, HTTP_PAGES, HTTP_POSTS, HTTP_PROBES, HTTP_SCRAPES};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouteNeeds {
    /// It tells nothing about the cluster but whether this agent works.
    Nothing,
    /// A place from which the port can be reached. `site` keeps pages of other sites from using it.
    Place,
    /// A session, or for reading a user of this host. The handler asks `dashboard::Visitor`.
    Login,
    /// The secret in its address.
    Link,
}

pub(super) type Route = (&'static str, RouteNeeds, MethodRouter<Agent>);

/// The routes by group, with how many requests each group serves at once.
pub(super) fn groups() -> [(usize, Vec<Route>); 4] {
    let probes = vec![
        ("/healthz", RouteNeeds::Nothing, get(healthz)),
        ("/readyz", RouteNeeds::Nothing, get(readyz)),
        ("/-/healthy", RouteNeeds::Nothing, get(healthz)),
        ("/-/ready", RouteNeeds::Nothing, get(readyz)),
        // HAProxy asks with OPTIONS unless it is told otherwise.
        ("/v1/healthy/{name}", RouteNeeds::Place, get(discovery::healthy).options(discovery::healthy)),
    ];
    let scrapes = vec![
        ("/metrics", RouteNeeds::Place, get(metrics)),
        ("/v1/targets", RouteNeeds::Place, get(targets::targets)),
        ("/v1/discovery/traefik", RouteNeeds::Place, get(discovery::traefik)),
        ("/v1/discovery/prometheus", RouteNeeds::Place, get(discovery::prometheus)),
        ("/api/v2/status", RouteNeeds::Place, get(alerts::status)),
    ];
    let posts = vec![
        (
            "/api/v2/alerts",
            RouteNeeds::Place,
            post(alerts::post).layer(DefaultBodyLimit::max(ALERT_BODY_BYTES)),
        ),
        ("/ack/{token}", RouteNeeds::Link, get(acknowledge::show).post(acknowledge::acknowledge)),
    ];
    [(HTTP_PROBES, probes), (HTTP_SCRAPES, scrapes), (HTTP_POSTS, posts), (HTTP_PAGES, dashboard::routes())]
}
