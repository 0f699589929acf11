//! Splits lists into pages. A page token names the last key of its page, so that items that are added or removed
//! between two pages neither repeat nor hide others.

use crate::errors::invalid;
use holdfast_common::limits::{PAGE_BYTES, PAGE_SIZE};
use prost::Message;
use tonic::Status;

/// One page, and the token for the next one. The token is empty on the last page.
#[derive(Debug, PartialEq, Eq)]
pub struct Page<T> {
    pub items: Vec<T>,
    pub next: String,
}

/// Returns the page after `token`. Pages are in the order of `key`, and `items` needn't be sorted. `show` creates the
/// message for an item. A page ends at `page_size` items or `PAGE_BYTES`, whichever comes first, and has at least one
/// item.
pub fn paginate<T, M: Message>(
    items: Vec<T>,
    key: impl Fn(&T) -> String,
    page_size: u32,
    token: &str,
    show: impl Fn(&T) -> M,
) -> Result<Page<M>, Status> {
    let size = match usize::try_from(page_size) {
        Ok(0) | Err(_) => PAGE_SIZE,
        Ok(size) => size.min(PAGE_SIZE),
    };
    paginate_by_size(items, key, size, token, show)
}

/// As [`paginate`], but `size` isn't limited to `PAGE_SIZE`.
pub fn paginate_by_size<T, M: Message>(
    mut items: Vec<T>,
    key: impl Fn(&T) -> String,
    size: usize,
    token: &str,
    show: impl Fn(&T) -> M,
) -> Result<Page<M>, Status> {
    items.sort_by_cached_key(&key);
    let start = match token {
        "" => 0,
        token => {
            let last = decode(token)?;
            items.partition_point(|item| key(item) <= last)
        }
    };
    let rest = &items[start..];
    let shown = fitting(rest.iter().take(size).map(show));
    let next = match shown.len() {
        0 => String::new(),
        n if n == rest.len() => String::new(),
        n => encode(&key(&rest[n - 1])),
    };
    Ok(Page { items: shown, next })
}

/// The first messages that fit in one answer together, at least one.
pub fn fitting<M: Message>(messages: impl IntoIterator<Item = M>) -> Vec<M> {
    let (mut fit, mut bytes) = (Vec::new(), 0);
    for message in messages {
        bytes += encoded_in_list(&message);
        if bytes > PAGE_BYTES && !fit.is_empty() {
            break;
        }
        fit.push(message);
    }
    fit
}

/// Encoded size of a message as a list element: the message, its length and its field number.
#[must_use]
pub fn encoded_in_list(message: &impl Message) -> usize {
    const TAG_BYTES: usize = 2;
    let bytes = message.encoded_len();
    TAG_BYTES + prost::length_delimiter_len(bytes) + bytes
}

/// A key for "newest first" where the id grows with time.
#[must_use]
pub fn newest_first(id: u64) -> String {
    format!("{:020}", u64::MAX - id)
}

fn encode(key: &str) -> String {
    key.bytes().map(|byte| format!("{byte:02x}")).collect()
}

fn decode(token: &str) -> Result<String, Status> {
    let bytes: Option<Vec<u8>> = token
        .as_bytes()
        .chunks(2)
        .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok())
        .collect();
    let key = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
    key.ok_or_else(|| invalid("BAD_PAGE_TOKEN", "this page_token is invalid; start again without one"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all_pages(items: &[u64], size: u32) -> Vec<Vec<u64>> {
        let (mut pages, mut token) = (Vec::new(), String::new());
        loop {
            let page = paginate(items.to_vec(), |id| newest_first(*id), size, &token, |id| *id).unwrap();
            pages.push(page.items);
            token = page.next;
            if token.is_empty() || pages.len() > items.len() {
                return pages;
            }
        }
    }

    #[test]
    fn pages_have_every_item_once_newest_first() {
        assert_eq!(all_pages(&[1, 2, 3, 4, 5], 2), vec![vec![5, 4], vec![3, 2], vec![1]]);
        assert_eq!(all_pages(&[1, 2, 3, 4], 2), vec![vec![4, 3], vec![2, 1]]);
        assert_eq!(all_pages(&[], 2), vec![Vec::<u64>::new()]);
        assert_eq!(all_pages(&[7, 70, 700], 0), vec![vec![700, 70, 7]]);
    }

    #[test]
    fn next_page_is_right_after_items_have_changed() {
        let key = |name: &String| name.clone();
        let names = |list: &[&str]| list.iter().map(|n| (*n).to_owned()).collect::<Vec<_>>();
        let first = paginate(names(&["a", "b", "c", "d"]), key, 2, "", String::clone).unwrap();
        assert_eq!(first.items, names(&["a", "b"]));
        let second = paginate(names(&["a", "aa", "c", "d"]), key, 2, &first.next, String::clone).unwrap();
        assert_eq!(second, Page { items: names(&["c", "d"]), next: String::new() });
    }

    #[test]
    fn page_size_is_limited_and_invalid_tokens_are_refused() {
        let many: Vec<u64> = (0..PAGE_SIZE as u64 + 1).collect();
        let page = paginate(many, |id| newest_first(*id), u32::MAX, "", |id| *id).unwrap();
        assert_eq!(page.items.len(), PAGE_SIZE);
        for token in ["zz", "abc", "ff"] {
            let error = paginate(vec![1_u64], |id| newest_first(*id), 1, token, |id| *id).unwrap_err();
            assert_eq!(error.code(), tonic::Code::InvalidArgument, "{token}");
        }
    }

    #[test]
    fn pages_of_large_items_fit_one_message() {
        let large = |i: usize| format!("{i:03}{}", "x".repeat(PAGE_BYTES / 10));
        let all: Vec<String> = (0..35).map(large).collect();
        let key = |text: &String| text[..3].to_owned();
        let (mut seen, mut token, mut pages) = (Vec::new(), String::new(), 0);
        loop {
            let page = paginate(all.clone(), key, 0, &token, String::clone).unwrap();
            assert!(page.items.iter().map(encoded_in_list).sum::<usize>() <= PAGE_BYTES);
            seen.extend(page.items);
            (token, pages) = (page.next, pages + 1);
            if token.is_empty() {
                break;
            }
        }
        assert_eq!((seen, pages), (all, 4));
        let huge = vec!["y".repeat(PAGE_BYTES + 1); 2];
        assert_eq!(paginate(huge, String::clone, 0, "", String::clone).unwrap().items.len(), 1);
    }
}
