//! Everything that the cluster can say. Each declaration has an id, a name, and a template in English and in simplified
//! Chinese. `{0}` and `{1}` stand for its values.
//!
//! The ledger stores the id, and the API shows the code: the module and the name, such as `events.node_joined`. So both
//! keep their meaning and their values, and are never used again. `released.txt` lists those of released builds.

/// One line of the catalogue.
#[derive(Debug)]
pub struct Declaration {
    pub id: u16,
    name: &'static str,
    pub english: &'static str,
    pub chinese: &'static str,
}

/// Defines a constant for each template, and the list `ALL`.
macro_rules! templates {
    ($($id:literal $name:ident $english:literal $chinese:literal)*) => {
        use crate::text::{Template, catalogue::Declaration, template::value_count};

        $(pub const $name: Template<{ value_count($english) }> = Template { id: $id, english: $english };)*

        pub(super) static ALL: &[Declaration] =
            &[$(Declaration { id: $id, name: stringify!($name), english: $english, chinese: $chinese }),*];
    };
}

macro_rules! subjects {
    ($($(#[$place:meta])? $subject:ident)*) => {
        $($(#[$place])? pub mod $subject;)*

        static SUBJECTS: &[(&str, &[Declaration])] = &[$((stringify!($subject), $subject::ALL)),*];
    };
}

// In the order of their ids.
subjects! {
    general alerts ends
    #[path = "catalogue/diagnosis/causes.rs"] causes
    #[path = "catalogue/diagnosis/advice.rs"] advice
    events records rejections delivery status
    #[path = "catalogue/diagnosis/evidence.rs"] evidence
    instances placement
    #[path = "catalogue/diagnosis/signs.rs"] signs
    system checks starts backups connections requests volumes secrets files relations maintenance
    abilities compose databases protection standbys addresses profiles rehearsals
}

impl Declaration {
    fn code(&self, subject: &str) -> String {
        format!("{subject}.{}", self.name.to_ascii_lowercase())
    }
}

/// All declarations with their codes, ordered by id.
pub fn all() -> impl Iterator<Item = (String, &'static Declaration)> {
    SUBJECTS.iter().flat_map(|(subject, all)| all.iter().map(|declared| (declared.code(subject), declared)))
}

/// `None` for an id of a later release.
#[must_use]
pub fn code_of(id: u16) -> Option<String> {
    with_subject(id).map(|(subject, declared)| declared.code(subject))
}

/// `None` for an id of a later release.
#[must_use]
pub fn declaration(id: u16) -> Option<&'static Declaration> {
    with_subject(id).map(|(_, declared)| declared)
}

fn with_subject(id: u16) -> Option<(&'static str, &'static Declaration)> {
    SUBJECTS.iter().find_map(|(subject, all)| {
        let position = all.binary_search_by_key(&id, |declared| declared.id).ok()?;
        Some((*subject, &all[position]))
    })
}

/// `None` for a code of a later release.
#[must_use]
pub fn find(code: &str) -> Option<&'static Declaration> {
    let (subject, name) = code.split_once('.')?;
    let (_, all) = SUBJECTS.iter().find(|(known, _)| *known == subject)?;
    all.iter().find(|declared| declared.name.eq_ignore_ascii_case(name))
}
