//! Why a node counts as lost.
//!
//! The released encoding is a list of sentences, one of which marks a drill. Only this module knows that marker, so the
//! catalogue can't change which hosts are fenced.

use crate::text::{Text, catalogue::evidence};
use serde::{Deserialize, Serialize};

const DRILL_MARKER: &str = "this is a drill: `holdfast drill` has made the node silent";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<Text>", into = "Vec<Text>")]
pub struct DeathEvidence {
    is_drill: bool,
    sentences: Vec<Text>,
}

impl DeathEvidence {
    #[must_use]
    pub fn of_drill(observations: Vec<Text>) -> Self {
        let translated = Some(evidence::DRILL.text()).filter(|text| text.as_str() == DRILL_MARKER);
        let marker = translated.unwrap_or_else(|| DRILL_MARKER.into());
        Self { is_drill: true, sentences: [marker].into_iter().chain(observations).collect() }
    }

    /// Whether a drill has made the node silent. Its host keeps running.
    #[must_use]
    pub const fn is_drill(&self) -> bool {
        self.is_drill
    }

    #[must_use]
    pub fn sentences(&self) -> &[Text] {
        &self.sentences
    }
}

impl From<Vec<Text>> for DeathEvidence {
    fn from(sentences: Vec<Text>) -> Self {
        Self { is_drill: sentences.iter().any(|sentence| sentence.as_str() == DRILL_MARKER), sentences }
    }
}

impl From<DeathEvidence> for Vec<Text> {
    fn from(evidence: DeathEvidence) -> Self {
        evidence.sentences
    }
}
