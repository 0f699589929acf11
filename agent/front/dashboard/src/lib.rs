//! The pages of the dashboard: converts messages of the public API to HTML. No I/O.
//!
//! `agent/front/http/src/dashboard` fetches the messages and serves the pages. The templates are in `templates/`, and a page
//! works without JavaScript: `assets/live.js` only keeps it current, and `assets/times.js` shows local times.

mod chart;
mod condition;
mod format;
pub mod pages;
mod phrases;
mod sentence;
mod template;
mod unusual;

pub use holdfast_language::Language;

use minijinja::{Value, context};
use pages::Notice;

/// What every page shows beside its content.
#[derive(Clone, Debug)]
pub struct Frame<'a> {
    pub language: Language,
    /// Path and query of the request.
    pub path: &'a str,
    pub cluster: &'a str,
    /// The agent that answers.
    pub node: &'a str,
    pub now_ms: u64,
    /// `None`: nobody has logged in.
    pub visitor: Option<Visitor<'a>>,
    /// The result of the visitor's last action.
    pub notice: Option<&'a Notice>,
    /// Whether the agent knows a leader. Without one, leases end, and what the ledger calls running is stopped.
    pub has_leader: bool,
    /// Whether the page keeps itself current.
    pub is_live: bool,
}

/// Somebody who has logged in.
#[derive(Clone, Copy, Debug)]
pub struct Visitor<'a> {
    pub name: &'a str,
    pub role: &'a str,
    /// Whether the role permits actions.
    pub may_act: bool,
    /// Forms send it back, which proves that they are forms of this page.
    pub secret: &'a str,
}

/// A file that pages load.
pub struct Asset {
    pub kind: &'static str,
    pub content: &'static str,
}

/// The file with this name.
#[must_use]
pub fn asset(name: &str) -> Option<Asset> {
    let (kind, content) = match name {
        "style.css" => ("text/css; charset=utf-8", include_str!("../assets/style.css")),
        "times.js" => ("text/javascript; charset=utf-8", include_str!("../assets/times.js")),
        "live.js" => ("text/javascript; charset=utf-8", include_str!("../assets/live.js")),
        "icon.svg" => ("image/svg+xml", include_str!("../assets/icon.svg")),
        _ => return None,
    };
    Some(Asset { kind, content })
}

impl Frame<'_> {
    /// `content` has the variables of the template `name`.
    fn render(&self, name: &str, content: Value) -> String {
        let visitor = self.visitor.map(|visitor| {
            let Visitor { name, role, may_act, secret } = visitor;
            context! { name, role, may_act, secret }
        });
        let frame = context! {
            lang => self.language.tag(),
            path => self.path,
            section => self.path.split(['/', '?']).nth(1).unwrap_or_default(),
            cluster => self.cluster,
            node => self.node,
            now_ms => self.now_ms,
            version => env!("CARGO_PKG_VERSION"),
            now => format::of_milliseconds(self.now_ms),
            visitor,
            may_act => self.visitor.is_some_and(|visitor| visitor.may_act),
            notice => self.notice.map(|notice| context! { text => &notice.text, is_warning => notice.is_warning }),
            has_leader => self.has_leader,
            is_live => self.is_live,

        };
        template::render(name, context! { ..frame, ..content })
    }
}
