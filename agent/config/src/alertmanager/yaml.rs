//! Parses a YAML file into a tree in which every value has its line.
//!
//! Anchors and aliases are resolved. The size of the expanded file is limited.

use crate::FileError;
use cluster_core::any_error::{AnyError, bail};
use saphyr_parser::{Event, Parser, ScalarStyle};
use std::{collections::HashMap, rc::Rc};

const DEPTH_MAX: usize = 64;
/// The maximum number of values in a file. Those behind an alias are counted each time.
const VALUES_MAX: usize = 200_000;
/// The plain scalars that stand for no value.
const NULLS: [&str; 5] = ["", "~", "null", "Null", "NULL"];
/// The maximum number of keys in a map.
const KEYS_MAX: usize = 1_000;
const MERGE: &str = "<<";

#[derive(Debug)]
pub struct Node {
    pub line: usize,
    pub value: Value,
    /// The number of values in this one, including itself.
    size: usize,
}

#[derive(Debug)]
pub enum Value {
    Null,
    Text(String),
    List(Vec<Rc<Node>>),
    Map(Vec<Entry>),
}

#[derive(Clone, Debug)]
pub struct Entry {
    pub key: String,
    pub line: usize,
    pub value: Rc<Node>,
    /// Whether the entry was merged with `<<`.
    is_merged: bool,
}

impl Node {
    #[must_use]
    pub fn entries(&self) -> &[Entry] {
        match &self.value {
            Value::Map(entries) => entries,
            _ => &[],
        }
    }

    /// `None` if the key is missing or has no value.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Node> {
        let found = self.entries().iter().find(|entry| entry.key == key);
        found.map(|entry| &*entry.value).filter(|value| !matches!(value.value, Value::Null))
    }

    /// The kind of the value, for error messages.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self.value {
            Value::Null => "nothing",
            Value::Text(_) => "a text",
            Value::List(_) => "a list",
            Value::Map(_) => "a map",
        }
    }
}

/// Reads the only document of `text`.
///
/// # Errors
/// It isn't YAML, or it is too deep or too large.
pub fn parse(file: &str, text: &str) -> Result<Node, FileError> {
    let wrong = |line: usize, what: String| FileError::At { file: file.to_owned(), line, what };
    let mut builder = Builder::default();
    for event in Parser::new_from_str(text) {
        let (event, span) = event.map_err(|error| {
            let what = format!("{}; the file must be YAML", error.info());
            wrong(error.marker().line().max(1), what)
        })?;
        let line = span.start.line().max(1);
        builder.handle_event(event, line).map_err(|what| wrong(line, what.to_string()))?;
    }
    builder.document.ok_or_else(|| {
        wrong(1, "the file is empty; give the alertmanager.yml of a Prometheus Alertmanager".to_owned())
    })
}

/// A list or map whose end wasn't read yet.
struct Open {
    anchor: usize,
    node: Node,
    /// In a map, the key whose value comes next, and its line.
    key: Option<(String, usize)>,
}

#[derive(Default)]
struct Builder {
    open: Vec<Open>,
    anchors: HashMap<usize, Rc<Node>>,
    values: usize,
    document: Option<Node>,
}

impl Builder {
    fn handle_event(&mut self, event: Event<'_>, line: usize) -> Result<(), AnyError> {
        let node = |value| Node { line, value, size: 1 };
        match event {
            Event::Scalar(text, style, anchor, _) => {
                let is_null = style == ScalarStyle::Plain && NULLS.contains(&&*text);
                // The key of a map is always a text, even if it looks like no value.
                let is_key = self
                    .open
                    .last()
                    .is_some_and(|open| matches!(open.node.value, Value::Map(_)) && open.key.is_none());
                let value = if is_null && !is_key { Value::Null } else { Value::Text(text.into_owned()) };
                self.add(node(value), anchor)
            }
            Event::SequenceStart(anchor, _) => self.begin(anchor, node(Value::List(Vec::new()))),
            Event::MappingStart(anchor, _) => self.begin(anchor, node(Value::Map(Vec::new()))),
            Event::SequenceEnd | Event::MappingEnd => {
                let Some(Open { anchor, node, .. }) = self.open.pop() else { return Ok(()) };
                self.add(node, anchor)
            }
            Event::Alias(anchor) => {
                let Some(node) = self.anchors.get(&anchor).cloned() else {
                    bail!("an alias stands within its own anchor; write the values out");
                };
                self.attach(node)
            }
            Event::Nothing
            | Event::StreamStart
            | Event::StreamEnd
            | Event::DocumentStart(_)
            | Event::DocumentEnd => Ok(()),
        }
    }

    fn begin(&mut self, anchor: usize, node: Node) -> Result<(), AnyError> {
        if self.open.len() >= DEPTH_MAX {
            bail!("values are nested more than {DEPTH_MAX} deep; write the file flatter");
        }
        self.open.push(Open { anchor, node, key: None });
        Ok(())
    }

    fn add(&mut self, node: Node, anchor: usize) -> Result<(), AnyError> {
        if self.open.is_empty() {
            if self.document.replace(node).is_some() {
                bail!("a second document begins; split the file");
            }
            return Ok(());
        }
        let node = Rc::new(node);
        // 0 means that there is no anchor.
        if anchor > 0 {
            self.anchors.insert(anchor, node.clone());
        }
        self.attach(node)
    }

    fn attach(&mut self, node: Rc<Node>) -> Result<(), AnyError> {
        let Some(open) = self.open.last_mut() else { return Ok(()) };
        open.node.size = open.node.size.saturating_add(node.size);
        self.values = self.values.max(open.node.size);
        if self.values > VALUES_MAX {
            bail!("the file has more than {VALUES_MAX} values, with its aliases; shorten it");
        }
        match &mut open.node.value {
            Value::List(items) => items.push(node),
            Value::Map(entries) => match (open.key.take(), &node.value) {
                (Some((key, _)), _) if key == MERGE => merge(entries, &node)?,
                (Some((key, line)), _) => {
                    let known = entries.iter().position(|entry| entry.key == key);
                    match known {
                        // A key of the map itself replaces a merged one, whichever comes first.
                        Some(at) if entries[at].is_merged => drop(entries.remove(at)),
                        Some(_) => {
                            bail!("the key {} stands here twice; keep one", key.escape_debug());
                        }
                        None if entries.len() >= KEYS_MAX => {
                            bail!("a map has more than {KEYS_MAX} keys; shorten it");
                        }
                        None => {}
                    }
                    entries.push(Entry { key, line, value: node, is_merged: false });
                }
                (None, Value::Text(key)) => open.key = Some((key.clone(), node.line)),
                (None, _) => bail!("a key is {}; write a text", node.kind()),
            },
            Value::Null | Value::Text(_) => unreachable!("only lists and maps are open"),
        }
        Ok(())
    }
}

/// Merges the value of `<<`: a map, or a list of maps of which the first one wins.
fn merge(entries: &mut Vec<Entry>, node: &Node) -> Result<(), AnyError> {
    let maps: Vec<&Node> = match &node.value {
        Value::Map(_) => vec![node],
        Value::List(maps) => maps.iter().map(|map| &**map).collect(),
        _ => bail!("<< merges maps, not {}; name the anchor of one", node.kind()),
    };
    for entry in maps.into_iter().flat_map(Node::entries) {
        if !entries.iter().any(|known| known.key == entry.key) {
            entries.push(Entry { is_merged: true, ..entry.clone() });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn show(node: &Node) -> String {
        match &node.value {
            Value::Null => "null".into(),
            Value::Text(text) => format!("{text:?}"),
            Value::List(items) => {
                format!("[{}]", items.iter().map(|i| show(i)).collect::<Vec<_>>().join(", "))
            }
            Value::Map(entries) => {
                let entries = entries.iter().map(|entry| format!("{}: {}", entry.key, show(&entry.value)));
                format!("{{{}}}", entries.collect::<Vec<_>>().join(", "))
            }
        }
    }

    fn wrong(text: &str) -> String {
        parse("a.yml", text).unwrap_err().to_string()
    }

    #[test]
    fn values_have_their_lines() {
        let text = "a: 1\r\nb:\r\n  - x: null\r\n    y: 'null'\r\n  - [p, \"q\"]\r\nnull: ~\r\n";
        let root = parse("a.yml", text).unwrap();
        assert_eq!(show(&root), r#"{a: "1", b: [{x: null, y: "null"}, ["p", "q"]], null: null}"#);
        let Value::List(items) = &root.get("b").unwrap().value else { panic!() };
        assert_eq!((items[0].get("y").unwrap().line, items[1].line), (4, 5));
        assert!(root.get("null").is_none() && items[0].get("x").is_none());
    }

    #[test]
    fn aliases_and_merges_are_resolved() {
        let text = "d: &d {a: 1, b: 2}\nx: {<<: *d, b: 3}\ny: {b: 4, <<: [*d]}\nz: *d\n";
        assert_eq!(
            show(&parse("a.yml", text).unwrap()),
            r#"{d: {a: "1", b: "2"}, x: {a: "1", b: "3"}, y: {b: "4", a: "1"}, z: {a: "1", b: "2"}}"#
        );
    }

    #[test]
    fn huge_and_deeply_nested_files_are_refused() {
        let mut bomb = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
        for i in 1..30 {
            let alias = format!("*a{}", i - 1);
            bomb.push_str(&format!("a{i}: &a{i} [{}]\n", [alias.as_str(); 10].join(", ")));
        }
        assert!(wrong(&bomb).contains("with its aliases"), "{}", wrong(&bomb));
        assert!(wrong(&"[".repeat(100_000)).contains("recursion limit"));
        assert!(wrong(&"- ".repeat(100_000)).contains("nested more than"));
        assert!(wrong("a: &a [*a]").contains("alias"));
    }

    #[test]
    fn invalid_documents_are_refused_with_their_line() {
        assert!(wrong("a: 1\na: 2").starts_with("a.yml:2: the key a stands here twice"));
        assert!(wrong("a: 1\n---\nb: 2").contains("a second document"));
        assert!(wrong("a: 1\nb: \"x").starts_with("a.yml:"), "{}", wrong("a: 1\nb: \"x"));
        assert!(wrong("").contains("empty") && wrong("# nothing\n").contains("empty"));
        assert!(wrong("? [a]\n: b").contains("a key is a list"));
        assert!(!wrong("a: [1\nb: 2").contains('\n'));
    }
}
