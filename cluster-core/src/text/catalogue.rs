//! The English template of each id. `{0}` and `{1}` stand for its values.
//!
//! Ids are stored in the ledger. So an id keeps its meaning and its values, and is never used again. `stored.txt` lists
//! the ids and the wordings that ledgers may contain. The crate `holdfast-language` has the translations.

use super::Template;

/// Defines a static for each template, and the list `ALL`.
macro_rules! templates {
    ($($id:literal $name:ident $english:literal)*) => {
        use crate::text::Template;

        $(pub static $name: Template = Template { id: $id, english: $english };)*

        pub(super) static ALL: &[&Template] = &[$(&$name),*];
    };
}

pub mod advice;
pub mod alerts;
pub mod causes;
pub mod ends;
pub mod general;

/// All templates, ordered by id.
pub fn all() -> impl Iterator<Item = &'static Template> {
    [general::ALL, alerts::ALL, ends::ALL, causes::ALL, advice::ALL].into_iter().flatten().copied()
}
