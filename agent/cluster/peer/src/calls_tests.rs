//! Tests calls to an address that belongs to another node by now. Its answers must not count as those of the node that
//! was asked.

use super::*;
use crate::{
    disaster_recovery::{FollowerState, RecoveryStep},
    drills::{DrillAction, FaultOrder},
    enrolment::{EnrolRequest, Signed},
    following::{FollowItem, open_follow_stream},
    gossip::GossipListener,
    read_index::ReadIndexAnswer,
    refused::Refused,
    sender::Sender,
    server::{PeerHandler, service},
    streams,
};
use cluster_core::{
    ids::{BootId, LeaseEpoch, LogId},
    lease::{Renewal, RenewalAnswer, RenewalVerdict},
};
use futures::{StreamExt as _, stream::BoxStream};
use holdfast_guard::keeper::secret::Introduction;
use holdfast_transport::client::Peers;
use std::sync::Arc;
use tokio::{net::TcpListener, sync::mpsc};
use tokio_stream::wrappers::TcpListenerStream;

const CLUSTER: ClusterId = ClusterId(9);
const WITHIN: Duration = Duration::from_secs(5);
const AT: LogId = LogId { term: 1, index: 2 };

/// The agent of node `me`.
struct Answers {
    me: NodeId,
}

#[tonic::async_trait]
impl PeerHandler for Answers {
    fn check_sender(&self, _: &Sender, _: NodeId) -> Result<(), Refused> {
        Ok(())
    }
    async fn enrol(&self, _: Sender, _: EnrolRequest) -> Result<Signed, Refused> {
        unreachable!("no test calls this")
    }
    fn setups(&self, _: ClusterId) -> Result<&crate::setups::Setups, Refused> {
        unreachable!("no test calls this")
    }
    async fn image(
        &self,
        _: ClusterId,
        _: crate::images::WantedImage,
    ) -> Result<crate::images::Archive, Refused> {
        unreachable!("no test calls this")
    }
    fn secret_keys(&self, _: ClusterId, _: NodeId) -> Result<String, Refused> {
        unreachable!()
    }

    fn authority_key(&self, _: ClusterId, _: NodeId) -> Result<String, Refused> {
        unreachable!("no test calls this")
    }
    fn check_recipient(&self, to: NodeId) -> Result<(), Refused> {
        if to != self.me { Err(Refused::No(format!("this isn't {to}").into())) } else { Ok(()) }
    }
    async fn meet(&self, _: DiscoveryMessage) -> Result<DiscoveryMessage, Refused> {
        unreachable!("no test calls this")
    }
    async fn pledge(&self, _: String, _: PledgeMessage) -> Result<PledgeAnswer, Refused> {
        unreachable!("no test calls this")
    }
    fn gossip_listener(&self) -> Arc<dyn GossipListener> {
        unreachable!("no test calls this")
    }
    fn share_connections(&self, _: ClusterId, _: crate::connections::ConnectionList) -> Result<(), Refused> {
        unreachable!("no test calls this")
    }
    async fn test_address(
        &self,
        _: ClusterId,
        _: crate::address_test::AddressTest,
    ) -> Result<crate::address_test::PacketsSent, Refused> {
        unreachable!("no test calls this")
    }
    fn recording(&self, _: ClusterId, _: NodeId) -> Result<Vec<Frame>, Refused> {
        Ok(Vec::new())
    }
    async fn observe(&self, _: ClusterId, _: NodeId, _: Observation) -> Result<(), Refused> {
        Ok(())
    }
    fn ping(&self, _: ClusterId) -> Result<(NodeId, Option<WallTime>), Refused> {
        Ok((self.me, Some(WallTime(1))))
    }
    async fn help(&self, _: ClusterId, _: NodeId, _: NodeId) -> Result<Opinion, Refused> {
        Ok(Opinion { keeper: None, dial: None, hears: true })
    }
    async fn report(
        &self,
        _: ClusterId,
        _: NodeId,
        _: Option<SentReport>,
        _: Option<Account>,
    ) -> Result<(), Refused> {
        Ok(())
    }
    async fn poll(&self, _: ClusterId, _: NodeId, _: NodeId) -> Result<bool, Refused> {
        Ok(false)
    }
    fn renew(&self, _: ClusterId, renewal: &Renewal) -> Result<RenewalAnswer, Refused> {
        let Renewal { session, nonce, .. } = *renewal;
        Ok(RenewalAnswer { voter: self.me, session, nonce, verdict: RenewalVerdict::Acked })
    }
    fn promise(
        &self,
        _: ClusterId,
        _: LeaseEpoch,
        _: LogId,
        _: LogId,
    ) -> Result<(NodeId, Option<Duration>), Refused> {
        Ok((self.me, Some(Duration::ZERO)))
    }
    async fn raft(&self, _: ClusterId, _: NodeId, _: NodeId, _: u32, _: Vec<u8>) -> Result<Vec<u8>, Refused> {
        unreachable!("no test calls this")
    }
    fn raft_stream_ended(&self) {}
    async fn propose(
        &self,
        _: Sender,
        _: ClusterId,
        _: Vec<u8>,
        _: u32,
    ) -> Result<(LogId, Vec<u8>), Refused> {
        unreachable!("no test calls this")
    }
    async fn read_index(&self, _: ClusterId, _: u64) -> Result<ReadIndexAnswer, Refused> {
        unreachable!("no test calls this")
    }
    fn follow(&self, _: ClusterId) -> Result<BoxStream<'static, FollowItem>, Refused> {
        Ok(futures::stream::empty().boxed())
    }
    fn introduce(&self, _: ClusterId, _: NodeId, _: NodeId) -> Result<Introduction, Refused> {
        unreachable!("no test calls this")
    }
    async fn probe(&self, _: ClusterId, _: String, _: Duration) -> Result<Result<Duration, String>, Refused> {
        unreachable!("no test calls this")
    }
    fn confirm_drill(&self, _: ClusterId, _: u64, _: DrillAction) -> Result<bool, Refused> {
        unreachable!("no test calls this")
    }
    fn begin_fault(&self, _: ClusterId, _: FaultOrder) -> Result<(), Refused> {
        unreachable!("no test calls this")
    }
    async fn follow_recovery(
        &self,
        _: ClusterId,
        _: NodeId,
        _: NodeId,
        _: RecoveryStep,
    ) -> Result<FollowerState, Refused> {
        unreachable!("no test calls this")
    }
    async fn leave(&self, _: Sender, _: bool) -> Result<Vec<String>, Refused> {
        unreachable!("no test calls this")
    }
}

async fn serve(me: NodeId) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let server = tonic::transport::Server::builder().add_service(service(Arc::new(Answers { me })));
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
    address
}

#[tokio::test]
async fn promise_of_another_voter_is_refused() {
    let peers = Peers::new(None);
    let address = serve(NodeId(2)).await;
    let ask =
        |voter| promise(peers.channel(&address).unwrap(), CLUSTER, voter, LeaseEpoch(5), AT, AT, WITHIN);
    assert_eq!(ask(NodeId(2)).await, Ok(Some(Duration::ZERO)));
    let other = ask(NodeId(1)).await;
    assert!(matches!(other, Err(PeerError::Refused(_))), "{other:?}");
}

#[tokio::test]
async fn requests_for_another_node_are_refused() {
    let (peers, me) = (Peers::new(None), NodeId(7));
    let address = serve(NodeId(2)).await;
    let channel = || peers.channel(&address).unwrap();
    for (asked, answers) in [(NodeId(2), true), (NodeId(1), false)] {
        let subject = NodeId(3);
        assert_eq!(help(channel(), CLUSTER, me, asked, subject, WITHIN).await.is_ok(), answers);
        assert_eq!(poll(channel(), CLUSTER, me, asked, subject, WITHIN).await.is_ok(), answers);
        assert_eq!(report(channel(), CLUSTER, me, asked, None, None, WITHIN).await.is_ok(), answers);
        assert_eq!(open_follow_stream(channel(), CLUSTER, asked, WITHIN).await.is_ok(), answers);
    }
}

#[tokio::test]
async fn renewal_answers_of_another_node_are_ignored() {
    let peers = Arc::new(Peers::new(None));
    let address = serve(NodeId(2)).await;
    let renewal = Renewal {
        node: NodeId(7),
        epoch: LeaseEpoch(5),
        boot: BootId(1),
        session: SessionId(1),
        nonce: 1,
        voter_config: AT,
        lease_ms: 2_000,
    };
    for (voter, answers) in [(NodeId(2), true), (NodeId(1), false)] {
        let (heard, mut answered) = mpsc::channel(16);
        let stream = streams::renewals(peers.clone(), CLUSTER, voter, address.clone(), heard);
        let came = tokio::time::timeout(Duration::from_secs(2), async {
            loop {
                // Renewals are dropped until the stream is open.
                stream.send(renewal);
                if let Ok(Some(answer)) =
                    tokio::time::timeout(Duration::from_millis(50), answered.recv()).await
                {
                    return answer.voter;
                }
            }
        });
        assert_eq!(came.await.ok(), answers.then_some(voter));
    }
}
