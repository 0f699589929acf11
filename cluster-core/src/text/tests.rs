use super::{
    catalogue::{alerts, general},
    *,
};
use proptest::prelude::*;

/// Ledgers contain these ids. Below feature level 3 they contain only the wording, by which a text is translated then.
#[test]
fn ids_and_wordings_are_those_that_ledgers_contain() {
    let stored: Vec<&str> = include_str!("catalogue/stored.txt").lines().collect();
    let escaped = |english: &str| english.replace('"', "\\\"").replace('\n', "\\n");
    for template in catalogue::all() {
        let line = format!("{} \"{}\"", template.id, escaped(template.english));
        assert!(stored.contains(&line.as_str()), "a new id needs this line in stored.txt: {line}");
    }
    let ids: Vec<u16> = catalogue::all().map(|template| template.id).collect();
    assert!(ids.is_sorted_by(|a, b| a < b), "{ids:?}");
    assert_eq!(ids.len(), stored.len(), "an id is used twice, or its template was removed");
}

#[test]
fn a_text_has_its_sentence_and_its_parts() {
    let names = general::NAMES.join(&[Text::literal("n1"), Text::from("é)"), Text::duration(1_500)]);
    let text = alerts::MOVED.with(&[&"{1}", &names]);
    assert_eq!(text, "{1} moved to n1, é), 1.50 s");
    assert_eq!(text.code, "107(3'{1}3[2'n13~é)1500t))");
    let items = vec![Part::Literal("n1"), Part::Sentence("é)"), Part::Duration(1_500)];
    assert_eq!(text.parts(), Some(Part::Template(107, vec![Part::Literal("{1}"), Part::List(3, items)])));
}

#[test]
fn a_code_that_cannot_be_read_has_no_parts() {
    let deep = format!("{}{}", "1(".repeat(100), ")".repeat(100));
    for code in ["", "5", "5x", "1(", "1()1()", "9'a", "1'é", "70000()", "1(2?ab)", &deep] {
        assert_eq!(Text { english: "a".to_owned(), code: code.to_owned() }.parts(), None, "{code}");
    }
}

#[test]
fn clipping_limits_the_sentence_and_the_code() {
    let text = alerts::RECOVERED.with(&[&"db"]);
    assert_eq!(text.clipped(100), text);
    assert_eq!(text.clipped(5), Text::from("db re"));
}

proptest! {
    #[test]
    fn any_value_is_read_as_it_was_written(name in "[0-9'~t()\\[{}é ]{0,12}", sentence in ".{0,12}") {
        let text = general::DETAIL.with(&[&name, &Text::from(sentence.as_str())]);
        prop_assert_eq!(text.as_str(), format!("{name}: {sentence}"));
        let values = vec![Part::Literal(&name), Part::Sentence(&sentence)];
        prop_assert_eq!(text.parts(), Some(Part::Template(general::DETAIL.id, values)));
    }
}
