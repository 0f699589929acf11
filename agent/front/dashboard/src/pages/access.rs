//! Logging in, and pages with one message.

use crate::{Frame, Language, sentence};
use cluster_core::text::Text;
use minijinja::{Value, context, filters::urlencode};
use std::collections::BTreeMap;

/// The page behind a login link. Its button logs in: programs that open links in advance would use the link up.
#[must_use]
pub fn login(frame: &Frame<'_>, name: &str, role: &str) -> String {
    frame.render("login.html", context! { name, role })
}

/// `lines` are sentences from the agent. `back`: the page with the form that was refused.
#[must_use]
pub fn message(frame: &Frame<'_>, title: Message, lines: &[Text], back: Option<&str>) -> String {
    let content = context! {
        title => title.text(frame.language),
        needs_login => matches!(title, Message::LoginNeeded | Message::SessionEnded | Message::LinkInvalid),
        lines => lines.iter().map(sentence::value).collect::<Value>(),
        back,
    };
    frame.render("message.html", content)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Message {
    LoginNeeded,
    /// A form was sent after the session had ended.
    SessionEnded,
    LinkInvalid,
    NotFound,
    Failed,
    NotServed,
}

impl Message {
    fn text(self, language: Language) -> String {
        match self {
            Self::LoginNeeded => language.say("Log in to see this page", "请登录后查看此页面", &[]),
            Self::SessionEnded => language.say("Your session has ended", "会话已结束", &[]),
            Self::LinkInvalid => language.say("This link isn't valid any more", "此链接已失效", &[]),
            Self::NotFound => language.say("There is no such page", "没有这个页面", &[]),
            Self::Failed => language.say("That didn't work", "操作失败", &[]),
            Self::NotServed => language.say("The dashboard isn't served here", "此地址不提供仪表板", &[]),
        }
    }
}

/// The address of the page that has a form. `path`: where the form is sent. `fields`: what was typed into it, which the
/// page then shows again.
#[must_use]
pub fn form_page(path: &str, fields: &BTreeMap<String, String>) -> String {
    if path != "/silences" {
        let (about, _) = path.rsplit_once('/').unwrap_or_default();
        return if about.starts_with("/silences") { "/silences" } else { about }.to_owned();
    }
    let typed = fields.iter().filter(|(name, _)| *name != "secret");
    let typed = urlencode(&Value::from_pairs(typed)).unwrap_or_default();
    format!("/silences?{typed}#add")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_typed_comes_back() {
        let none = BTreeMap::new();
        for (form, page) in [
            ("/nodes/n3/drain", "/nodes/n3"),
            ("/failures/1/acknowledge", "/failures/1"),
            ("/silences/1/end", "/silences"),
            ("/logout", ""),
        ] {
            assert_eq!(form_page(form, &none), page);
        }
        let typed = [("comment", "a & b"), ("matchers", "alert=X\nnode=n1"), ("secret", "s")];
        let typed = typed.map(|(name, text)| (name.to_owned(), text.to_owned())).into();
        let page = form_page("/silences", &typed);
        assert_eq!(page, "/silences?comment=a%20%26%20b&matchers=alert%3DX%0Anode%3Dn1#add");
    }
}
