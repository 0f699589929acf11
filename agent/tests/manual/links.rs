//! Every link leads to a file of the repository, and to a heading of that file.

use crate::pages::{self, Page, path_of};
use pulldown_cmark::{Event, Tag, TagEnd};
use std::collections::{BTreeMap, BTreeSet};

/// The anchors that GitHub gives to the headings. A repeated heading gets a number.
fn anchors(page: &Page) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    let mut heading = String::new();
    for event in page.events() {
        match event {
            Event::Start(Tag::Heading { .. }) => heading.clear(),
            Event::Text(text) | Event::Code(text) => heading.push_str(&text),
            Event::End(TagEnd::Heading(_)) => {
                let mut base = heading.to_lowercase().replace(' ', "-");
                base.retain(|sign| sign.is_alphanumeric() || "-_".contains(sign));
                let mut anchor = base.clone();
                let mut repeats = 0;
                while !anchors.insert(anchor) {
                    repeats += 1;
                    anchor = format!("{base}-{repeats}");
                }
            }
            _ => {}
        }
    }
    anchors
}

fn local_links(page: &Page) -> Vec<String> {
    let targets = page.events().into_iter().filter_map(|event| match event {
        Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => Some(dest_url.to_string()),
        _ => None,
    });
    targets.filter(|target| !target.contains("://")).collect()
}

#[test]
fn no_link_or_anchor_is_broken() {
    let pages = pages::all();
    let anchors: BTreeMap<_, _> =
        pages.iter().map(|page| (path_of(&page.name).canonicalize().unwrap(), anchors(page))).collect();
    let leads_somewhere = |page: &Page, link: &str| {
        let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
        let own = path_of(&page.name);
        let target = if file.is_empty() { own } else { own.with_file_name(file) };
        let Ok(target) = target.canonicalize() else { return false };
        anchor.is_empty() || anchors.get(&target).is_some_and(|known| known.contains(anchor))
    };
    let mut broken = Vec::new();
    for page in &pages {
        let links = local_links(page).into_iter().filter(|link| !leads_somewhere(page, link));
        broken.extend(links.map(|link| format!("{}: {link}", page.name)));
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn headings_and_links_are_found_outside_of_code() {
    let text = "# The `lose` key, again\n[a](b.md#c)\n```\n# comment [d](e)\n```\n## Files\n## Files\n";
    let page = Page { name: String::new(), text: text.into() };
    assert_eq!(Vec::from_iter(anchors(&page)), ["files", "files-1", "the-lose-key-again"]);
    assert_eq!(local_links(&page), ["b.md#c"]);
}

#[test]
fn the_pages_of_released_packages_lead_to_their_successors() {
    let list = Page::read("deploy/debian/moved-pages").text;
    for successor in list.lines().flat_map(|line| line.split(' ').skip(1)) {
        assert!(path_of("docs").join(successor).is_file(), "{successor}");
    }
}
