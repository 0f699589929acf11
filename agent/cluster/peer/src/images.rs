//! A host gets a container image that no registry has from another agent, as a stream of the parts of its archive.

use crate::{
    calls::{PeerError, client, within},
    refused::Refused,
};
use cluster_core::{
    ids::{ClusterId, NodeId},
    time::span_of,
};
use futures::{
    Stream, StreamExt as _,
    stream::{self, BoxStream},
};
use holdfast_proto::internal::{GetImageRequest, GetImageResponse};
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Status, Streaming, transport::Channel};

const PART_BYTES: usize = 256 << 10;
/// The sender may wait for its turn, and its engine writes the whole archive to disk before it sends the first part.
const BEGINS_WITHIN: Duration = Duration::from_mins(30);
const NEXT_PART_WITHIN: Duration = Duration::from_secs(60);

/// What the sender reads from its engine.
pub type Archive = BoxStream<'static, Result<Vec<u8>, Refused>>;

/// The image with this id, of a version of this workload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WantedImage {
    pub workload: String,
    pub id: String,
}

pub(crate) fn to_wire(archive: Archive) -> impl Stream<Item = Result<GetImageResponse, Status>> {
    archive.flat_map(|read| {
        stream::iter(match read {
            Ok(bytes) => {
                bytes.chunks(PART_BYTES).map(|part| Ok(GetImageResponse { part: part.to_vec() })).collect()
            }
            Err(refused) => vec![Err(refused.into())],
        })
    })
}

/// The stream ends after an error. It holds no more of the archive than the connection's window.
pub async fn fetch(
    channel: Channel,
    cluster: ClusterId,
    from: NodeId,
    to: NodeId,
    WantedImage { workload, id }: WantedImage,
) -> Result<BoxStream<'static, Result<Vec<u8>, PeerError>>, PeerError> {
    let request = GetImageRequest { cluster_id: cluster.0, from: from.0, to: to.0, workload, id };
    let answers = within(BEGINS_WITHIN, client(channel).get_image(request)).await?;
    Ok(stream::try_unfold((answers, BEGINS_WITHIN), next_part).boxed())
}

/// The answers, and how long the next one may take.
type Receiving = (Streaming<GetImageResponse>, Duration);

async fn next_part((mut answers, limit): Receiving) -> Result<Option<(Vec<u8>, Receiving)>, PeerError> {
    let stalled = |_| PeerError::Unreachable(format!("timed out after {}", span_of(limit)).into());
    let answer = timeout(limit, answers.message()).await.map_err(stalled)??;
    Ok(answer.map(|answer| (answer.part, (answers, NEXT_PART_WITHIN))))
}
