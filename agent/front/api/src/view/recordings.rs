//! The last minutes of a node, as it recorded them itself.

use super::{ApiView, timestamp};
use cluster_core::{diagnosis::Sign, ids::NodeId};
use holdfast_language::facts;
use holdfast_peer::recording::Frame;
use holdfast_proto::v1;
use holdfast_recording::summary;

impl ApiView<'_> {
    #[must_use]
    pub fn recording(
        &self,
        node: NodeId,
        frames: &[Frame],
        kept_by: &[NodeId],
    ) -> v1::GetNodeRecordingResponse {
        let sample = |frame: &Frame| v1::Sample {
            at: Some(timestamp(frame.at)),
            readings: frame
                .values
                .iter()
                .map(|value| v1::Reading {
                    metric: value.metric.name().to_owned(),
                    of: value.of.clone(),
                    value: f64::from(value.value),
                })
                .collect(),
        };
        let sign = |sign: &Sign| v1::Sign {
            at: Some(timestamp(sign.at)),
            until: sign.until.map(timestamp),
            cause: sign.cause.word().to_owned(),
            subject: sign.subject.clone(),
            text: sign.text.to_string(),
            text_fact: facts::of(&sign.text),
        };
        let logs = frames.iter().flat_map(|frame| {
            frame.logs.iter().map(|log| v1::LogCount {
                at: Some(timestamp(frame.at)),
                source: log.source.clone(),
                template: log.template.clone(),
                count: log.count,
            })
        });
        v1::GetNodeRecordingResponse {
            node: self.name(node),
            kept_by: kept_by.iter().map(|keeper| self.name(*keeper)).collect(),
            samples: frames.iter().filter(|frame| !frame.values.is_empty()).map(sample).collect(),
            signs: summary(frames).signs.iter().map(sign).collect(),
            logs: logs.collect(),
        }
    }
}
