//! Finds and parses the Markdown pages.

use pulldown_cmark::{CodeBlockKind, Event, Options, Parser, Tag, TextMergeStream};
use std::{
    fs,
    path::{Path, PathBuf},
};

pub struct Page {
    /// The path from the root of the repository.
    pub name: String,
    pub text: String,
}

pub struct CodeBlock {
    /// What follows the opening fence, such as `toml workload`.
    pub kind: String,
    pub text: String,
}

pub fn path_of(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(name)
}

pub fn all() -> Vec<Page> {
    let mut names =
        ["README.md", "README.zh-CN.md", "CHANGELOG.md", "docs", "deploy"].map(String::from).to_vec();
    let mut pages = Vec::new();
    while let Some(name) = names.pop() {
        let path = path_of(&name);
        if path.is_dir() {
            let entries = fs::read_dir(path).unwrap();
            names.extend(entries.map(|entry| format!("{name}/{}", entry.unwrap().file_name().display())));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            pages.push(Page::read(&name));
        }
    }
    pages
}

impl Page {
    pub fn read(name: &str) -> Self {
        Self { name: name.to_owned(), text: fs::read_to_string(path_of(name)).unwrap() }
    }

    pub fn events(&self) -> Vec<Event<'_>> {
        TextMergeStream::new(Parser::new_ext(&self.text, Options::ENABLE_TABLES)).collect()
    }

    pub fn code_blocks(&self) -> Vec<CodeBlock> {
        let block = |pair: &[Event<'_>]| match pair {
            [Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(kind))), Event::Text(text)] => {
                Some(CodeBlock { kind: kind.to_string(), text: text.to_string() })
            }
            _ => None,
        };
        self.events().windows(2).filter_map(block).collect()
    }
}
