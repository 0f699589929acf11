//! Long lists: the search, and the division into pages. Both are in the query of the address, so they need no script and
//! outlast a refresh.

use crate::{Frame, template::address};
use minijinja::{Value, context};

/// The most rows of a table. Further ones are on the next page.
pub const ROWS: usize = 200;
/// The same for items that take several lines each, and for pages with several lists.
pub const FEW_ROWS: usize = 50;

/// Words that must all be in the texts of an item, in any order.
pub struct Search(Vec<String>);

impl Search {
    #[must_use]
    pub fn new(text: &str) -> Self {
        Self(text.to_lowercase().split_whitespace().map(str::to_owned).collect())
    }

    /// Whether it has no words, and so finds everything.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[must_use]
    pub fn finds(&self, texts: &[&str]) -> bool {
        let texts = texts.join("\n").to_lowercase();
        self.0.iter().all(|word| texts.contains(word))
    }
}

/// One page of a list.
#[derive(Clone, Debug)]
pub struct Page<T> {
    pub rows: Vec<T>,
    /// The number of rows on earlier pages.
    skipped: usize,
    /// The number of rows on all pages.
    count: usize,
    /// The addresses of the pages before and after it.
    previous: Option<String>,
    next: Option<String>,
}

impl<T> Page<T> {
    /// The page that the request asks for with `page=NUMBER`.
    #[must_use]
    pub fn new(frame: &Frame<'_>, items: Vec<T>, size: usize) -> Self {
        Self::named(frame, "page", items, size)
    }

    /// The page whose number is the request's `parameter`. A list may have become shorter: then it is the last page.
    pub(super) fn named(frame: &Frame<'_>, parameter: &str, items: Vec<T>, size: usize) -> Self {
        let (path, query) = frame.path.split_once('?').unwrap_or((frame.path, ""));
        let prefix = format!("{parameter}=");
        let (own, others): (Vec<&str>, Vec<&str>) =
            query.split('&').filter(|pair| !pair.is_empty()).partition(|pair| pair.starts_with(&prefix));
        let asked = own.last().and_then(|pair| pair[prefix.len()..].parse::<usize>().ok());
        let count = items.len();
        let last = count.div_ceil(size).max(1);
        let number = asked.unwrap_or(1).clamp(1, last);
        let link = |number: usize| {
            let own = format!("{prefix}{number}");
            format!("{path}?{}", [&others[..], &[own.as_str()]].concat().join("&"))
        };
        let skipped = (number - 1) * size;
        Self {
            rows: items.into_iter().skip(skipped).take(size).collect(),
            skipped,
            count,
            previous: (number > 1).then(|| link(number - 1)),
            next: (number < last).then(|| link(number + 1)),
        }
    }

    /// The same page with other rows. Those for which `convert` returns `None` are left out.
    #[must_use]
    pub fn filter_map<U>(self, convert: impl FnMut(T) -> Option<U>) -> Page<U> {
        let Self { rows, skipped, count, previous, next } = self;
        Page { rows: rows.into_iter().filter_map(convert).collect(), skipped, count, previous, next }
    }

    /// The variables for the macro `pages`, and the rows.
    pub(super) fn value(&self, row: impl FnMut(&T) -> Value) -> Value {
        context! {
            rows => self.rows.iter().map(row).collect::<Value>(),
            first => self.skipped + 1,
            last => self.skipped + self.rows.len(),
            count => self.count,
            previous => self.previous.as_deref().map(address),
            next => self.next.as_deref().map(address),
        }
    }
}
