//! Recognizes the few facts on which code acts, but which version 0.2 sends and stores only as sentences. Its agents are
//! peers during an upgrade, and its guards keep running afterwards. These words are a released format, and never change.

use super::{Text, catalogue::starts};

/// Whether a peer refuses this node because it was removed.
#[must_use]
pub fn is_removal_of(refusal: &str, node: &str) -> bool {
    refusal.contains(&format!("node {node} was removed from the cluster"))
}

/// Whether the evidence of a failed check has an HTTP status.
#[must_use]
pub fn has_http_status(evidence: &str) -> bool {
    let code = evidence.split_once("failed: ").and_then(|(_, answer)| answer.get(..3));
    code.is_some_and(|code| code.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Gives the text of a guard its id.
pub fn identify_guard_text(text: &mut Text) {
    const BACKGROUND: &str = "it put itself into the background, but must stay in the foreground: ";
    if let Some(limit) = text.strip_prefix("it used more than its limit of ") {
        *text = starts::EXCEEDED_MEMORY.with(&[&limit]);
    } else if let Some(advice) = text.strip_prefix(BACKGROUND) {
        *text = starts::WENT_TO_BACKGROUND.with(&[&advice]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::catalogue::requests;

    #[test]
    fn both_versions_recognize_the_others_removal() {
        let released = "node n2 was removed from the cluster, so its certificate doesn't count any more";
        assert!(is_removal_of(released, "n2") && !is_removal_of(released, "n1"));
        assert!(is_removal_of(&requests::CERTIFICATE_OF_REMOVED_NODE.with(&[&"n2"]), "n2"));
    }

    #[test]
    fn an_http_status_is_found_without_its_id() {
        assert!(has_http_status("its check failed: 503 Service Unavailable"));
        assert!(!has_http_status("its check failed: no answer within 2 s"));
    }

    #[test]
    fn texts_of_released_guards_get_their_ids() {
        let mut texts = [
            "it used more than its limit of 64 MiB",
            "it put itself into the background, but must stay in the foreground: add -f to its command",
            "listening on port 80",
        ]
        .map(Text::from);
        texts.iter_mut().for_each(identify_guard_text);
        assert!(texts[0].has(starts::EXCEEDED_MEMORY) && texts[1].has(starts::WENT_TO_BACKGROUND));
        assert!(!texts[2].has_ids());
    }
}
