use super::{
    catalogue::{alerts, general},
    *,
};
use proptest::prelude::*;

/// Ledgers contain these ids, and programs know these codes.
#[test]
fn released_ids_keep_their_codes_and_their_values() {
    let line = |(code, declared): (String, &catalogue::Declaration)| {
        format!("{} {code} {}", declared.id, value_count(declared.english))
    };
    let declared: Vec<String> = catalogue::all().map(line).collect();
    for released in include_str!("catalogue/released.txt").lines() {
        assert!(declared.iter().any(|line| line == released), "changed or removed: {released}");
    }
}

#[test]
fn ids_are_unique_and_in_order() {
    for ((_, before), (code, declared)) in catalogue::all().zip(catalogue::all().skip(1)) {
        assert!(before.id < declared.id, "{code} needs an id above {}", before.id);
    }
}

#[test]
fn both_languages_show_each_value() {
    let values = |template: &str| Vec::from_iter((0..10).filter(|n| template.contains(&format!("{{{n}}}"))));
    for (code, declared) in catalogue::all() {
        let all = Vec::from_iter(0..value_count(declared.english));
        assert_eq!(values(declared.english), all, "{code}");
        assert_eq!(values(declared.chinese), all, "{code}");
    }
}

#[test]
fn a_filter_leaves_nothing_of_a_secret_in_the_values() {
    let text = alerts::RECOVERED.with(&[&"s3cret"]);
    assert!(text.clone().filtered(str::to_owned).has(alerts::RECOVERED));
    let masked = text.filtered(|text| text.replace("s3cret", "***"));
    assert_eq!((masked.as_str(), masked.encoded()), ("*** recovered", ""));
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
    assert_eq!(text.clipped(100).encoded(), text.encoded());
    let short = text.clipped(5);
    assert_eq!((short.as_str(), short.encoded()), ("db re", ""));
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

/// Builds of different versions must compute the same ledger, and they compare the other two texts that are named here.
#[test]
fn what_the_ledger_writes_keeps_its_wording() {
    use catalogue::{events, evidence, records, rejections, requests};
    let fixed = [
        general::LINES.id..=general::OF_WORKLOAD.id,
        alerts::ADDRESS_NO_SUBNET.id..=alerts::ADDRESS_PORT_FAILED.id,
        events::CERTIFICATES_REVOKED.id..=events::WORKLOAD_ROLLED_BACK.id,
        records::CHANNEL_KEEPS_FAILING.id..=records::SCALED_DOWN.id,
        rejections::TOO_MANY_CERTIFICATES.id..=rejections::SAME_VERSION.id,
        evidence::DRILL.id..=evidence::DRILL.id,
        requests::NO_LEADER.id..=requests::NO_LEADER.id,
    ];
    let templates =
        catalogue::all().filter(|(_, declared)| fixed.iter().any(|ids| ids.contains(&declared.id)));
    let bytes = templates.flat_map(|(_, declared)| declared.english.bytes());
    let checksum = bytes.fold(0_u32, |sum, byte| sum.wrapping_mul(31).wrapping_add(u32::from(byte)));
    assert_eq!(
        checksum, 3_097_898_483,
        "for another wording, declare a new text and use it from a new feature level on"
    );
}
