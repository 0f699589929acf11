//! Translates the summaries and descriptions of notices into a channel's language. Every channel type gets them so,
//! also those that send JSON to programs.

use crate::message::Language;
use cluster_core::{
    alerting::Notice,
    limits::{DESCRIPTION_BYTES, SENTENCE_BYTES, clip},
};

/// The translations have the same limits as the stored texts.
pub fn translate(notices: &mut [Notice], language: Language) {
    if language == Language::English {
        return;
    }
    for notice in notices {
        let Some(texts) = &notice.texts else { continue };
        notice.summary = clip(&language.text(&texts.summary), SENTENCE_BYTES);
        notice.description = clip(&language.text(&texts.description), DESCRIPTION_BYTES);
    }
}
