//! The search in lists that are too long to convert all their rows for a page.

use cluster_core::text::Text;
use holdfast_dashboard::{Language, pages::Search};

/// What a search looks at in one row of a list.
pub struct Searchable {
    pub id: u64,
    pub plain: String,
    /// Names of states, which pages translate.
    pub words: Vec<&'static str>,
    /// Sentences, which pages translate.
    pub texts: Vec<Text>,
}

impl Searchable {
    /// For a search without words.
    pub const fn only(id: u64) -> Self {
        Self { id, plain: String::new(), words: Vec::new(), texts: Vec::new() }
    }

    /// The ids of the rows that have these words, in English or as the page shows them. Translating takes too long to
    /// keep the ledger locked meanwhile.
    pub fn find(rows: &[Self], search: &str, language: Language) -> Vec<u64> {
        let wanted = Search::new(search);
        let language = if search.is_ascii() { Language::English } else { language };
        let is_wanted = |row: &&Self| {
            let words = row.words.iter().map(|word| format!("{word} {}", language.word(word)));
            let texts = row.texts.iter().map(|text| format!("{text} {}", language.text(text)));
            wanted.finds(&[&row.plain, &words.chain(texts).collect::<Vec<_>>().join(" ")])
        };
        rows.iter().filter(is_wanted).map(|row| row.id).collect()
    }
}
