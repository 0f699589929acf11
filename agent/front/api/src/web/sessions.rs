//! The logins to the dashboard of this agent. Kept in memory only: after a restart people log in again.
//!
//! `holdfast web login` makes a link that is good once and for a short time. Opening it begins a session with the name
//! and the role of the person who ran the command. The browser has the session's key in a cookie.

use cluster_core::ledger::AccessRole;
use holdfast_access::credential::Credential;
use holdfast_dashboard::pages::Notice;
use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

/// How long a login link can be used.
pub const LINK_LASTS: Duration = Duration::from_secs(10 * 60);
/// How long a session lasts.
pub const SESSION_LASTS: Duration = Duration::from_secs(12 * 3_600);
/// The most links and the most sessions. The oldest ones end if there are more.
const LINKS: usize = 256;
const SESSIONS: usize = 1_024;

/// A person that logs in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Person {
    pub name: String,
    pub role: AccessRole,
    /// What the person showed. The session ends when this doesn't count any more.
    pub credential: Credential,
}

#[derive(Clone, Debug)]
pub struct WebSession {
    pub person: Person,
    /// The forms of the dashboard send it back. Other sites don't know it.
    pub secret: String,
}

struct Timed<T> {
    item: T,
    began: Instant,
}

#[derive(Default)]
struct State {
    /// By the hash of the link's code, so that comparing takes equally long for all codes.
    links: BTreeMap<Key, Timed<Person>>,
    /// By the hash of the cookie.
    sessions: BTreeMap<Key, Timed<WebSession>>,
    /// What the next page tells, by the hash of the cookie.
    notices: BTreeMap<Key, Notice>,
}

type Key = [u8; 32];

#[derive(Default)]
pub struct WebSessions(Mutex<State>);

impl WebSessions {
    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        state.links.retain(|_, link| link.began.elapsed() < LINK_LASTS);
        state.sessions.retain(|_, session| session.began.elapsed() < SESSION_LASTS);
        state
    }

    /// Makes a link for somebody. Returns its code.
    pub fn invite(&self, person: Person) -> String {
        let code = random();
        insert(&mut self.state().links, &code, person, LINKS);
        code
    }

    /// Who a link is for, without using it up.
    pub fn invited(&self, code: &str) -> Option<Person> {
        self.state().links.get(&key(code)).map(|link| link.item.clone())
    }

    /// Uses a link up, and begins a session. Returns the value of its cookie.
    pub fn begin(&self, code: &str) -> Option<String> {
        let mut state = self.state();
        let person = state.links.remove(&key(code))?.item;
        let cookie = random();
        insert(&mut state.sessions, &cookie, WebSession { person, secret: random() }, SESSIONS);
        Some(cookie)
    }

    pub fn find(&self, cookie: &str) -> Option<WebSession> {
        self.state().sessions.get(&key(cookie)).map(|session| session.item.clone())
    }

    pub fn end(&self, cookie: &str) {
        let mut state = self.state();
        state.sessions.remove(&key(cookie));
        state.notices.remove(&key(cookie));
    }

    /// Has the next page show this.
    pub fn leave_notice(&self, cookie: &str, notice: Notice) {
        let mut state = self.state();
        let State { sessions, notices, .. } = &mut *state;
        notices.retain(|key, _| sessions.contains_key(key));
        notices.insert(key(cookie), notice);
    }

    pub fn take_notice(&self, cookie: &str) -> Option<Notice> {
        self.state().notices.remove(&key(cookie))
    }
}

fn insert<T>(items: &mut BTreeMap<Key, Timed<T>>, text: &str, item: T, most: usize) {
    if items.len() >= most
        && let Some(oldest) = items.iter().min_by_key(|(_, item)| item.began).map(|(key, _)| *key)
    {
        items.remove(&oldest);
    }
    items.insert(key(text), Timed { item, began: Instant::now() });
}

/// 256 random bits.
fn random() -> String {
    format!("{:032x}{:032x}", rand::random::<u128>(), rand::random::<u128>())
}

fn key(text: &str) -> Key {
    hmac_sha256::Hash::hash(text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn anna() -> Person {
        Person { name: "anna".into(), role: AccessRole::Operator, credential: Credential::Host }
    }

    #[test]
    fn a_link_is_good_once() {
        let sessions = WebSessions::default();
        let code = sessions.invite(anna());
        assert_eq!(sessions.invited(&code), Some(anna()), "looking doesn't use it up");
        let cookie = sessions.begin(&code).unwrap();
        assert_eq!((sessions.begin(&code), sessions.invited(&code)), (None, None));
        assert_eq!(sessions.find(&cookie).unwrap().person, anna());
        assert!(sessions.find(&code).is_none() && sessions.find("").is_none());
        let notice = Notice { text: "done".into(), is_warning: false };
        sessions.leave_notice(&cookie, notice.clone());
        assert_eq!(sessions.take_notice(&cookie), Some(notice));
        assert_eq!(sessions.take_notice(&cookie), None);
        sessions.end(&cookie);
        assert!(sessions.find(&cookie).is_none());
    }

    #[test]
    fn the_oldest_links_end_if_there_are_too_many() {
        let sessions = WebSessions::default();
        let first = sessions.invite(anna());
        let others: Vec<String> = (0..LINKS).map(|_| sessions.invite(anna())).collect();
        assert_eq!(sessions.invited(&first), None);
        assert!(others.iter().all(|code| sessions.invited(code).is_some()));
    }
}
