//! Requests that change something. Each has an id, so that it can be sent again when the leader changes.

use super::call::Call;
use crate::errors;
use cluster_core::ids::RequestId;
use holdfast_proto::v1;
use prost::Message;
use tonic::Status;

/// A message that changes the ledger.
pub trait ChangeRequest: Message + Clone {
    const NAME: &'static str;

    /// The field for the id that the client chooses. `None`: the message has none, and the metadata has the id.
    fn request_id(&mut self) -> Option<&mut String>;

    /// What the fingerprint in the ledger is made of.
    fn fingerprinted(&self) -> Vec<u8> {
        self.encode_to_vec()
    }
}

macro_rules! changes {
    (with a field: $($identified:ident)* ; without: $($other:ident)* ;) => {
        #[cfg(test)]
        pub const NAMES: &[&str] = &[$(stringify!($identified),)* $(stringify!($other),)* v1::SetSecretRequest::NAME];

        $(impl ChangeRequest for v1::$identified {
            const NAME: &'static str = stringify!($identified);

            fn request_id(&mut self) -> Option<&mut String> {
                Some(&mut self.request_id)
            }
        })*
        $(impl ChangeRequest for v1::$other {
            const NAME: &'static str = stringify!($other);

            fn request_id(&mut self) -> Option<&mut String> {
                None
            }
        })*
    };
}

changes! {
    with a field:
        ApplyAlertingRequest AddSilenceRequest ApplyWorkloadsRequest CancelLedgerRestoreRequest CreateTokenRequest
        DeleteTokenRequest EnforceAccessRequest GrantRoleRequest IssueCertificateRequest RevokeCertificatesRequest
        SetLedgerBackupRequest SetVotersRequest;
    without:
        AcknowledgeFailureRequest BackupWorkloadRequest ConfirmNodeOffRequest DeleteWorkloadRequest
        DiscardDataRequest DrainNodeRequest EndSilenceRequest MigrateWorkloadRequest RemoveNodeRequest
        ReplaceAuthorityRequest RestartWorkloadRequest RestoreWorkloadRequest RollbackWorkloadRequest
        StartWorkloadRequest StopWorkloadRequest TakeOverSnapshotsRequest UnacknowledgeFailureRequest
        UndrainNodeRequest SwitchPrimaryRequest RebuildStandbyRequest PromoteStandbyRequest MaintainDatabaseRequest VerifyDataRequest
        ChooseDataRequest ReloadWorkloadRequest SetMaintenanceRequest DeleteSecretRequest StopClusterRequest
        StartClusterRequest SetProfileRequest RehearseWorkloadRequest;
}

impl ChangeRequest for v1::SetSecretRequest {
    const NAME: &'static str = "SetSecretRequest";

    fn request_id(&mut self) -> Option<&mut String> {
        None
    }

    /// With a hash of the value, a saved ledger would let people guess it.
    fn fingerprinted(&self) -> Vec<u8> {
        Self { value: Vec::new(), ..self.clone() }.encode_to_vec()
    }
}

/// Moves the message's id, if it has one, into the call, and notes what the message asks for.
pub fn identify<Q: ChangeRequest>(call: &mut Call, message: &mut Q) -> Result<(), Status> {
    let given = message.request_id().map(core::mem::take).unwrap_or_default();
    call.content = content_of(message);
    if !given.is_empty() {
        let wrong = |error| errors::invalid("BAD_REQUEST_ID", format!("request_id: {error}"));
        let id = given.parse().map_err(wrong)?;
        // The ledger doesn't remember zero.
        if id != RequestId(0) {
            call.request = id;
        }
    }
    Ok(())
}

/// A fingerprint of the message (FNV-1a). All builds must get the same one, as it is in the ledger.
fn content_of<Q: ChangeRequest>(message: &Q) -> u64 {
    let encoded = message.fingerprinted();
    let hash = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
    Q::NAME.as_bytes().iter().chain(&encoded).fold(0xcbf2_9ce4_8422_2325, hash).max(1)
}

/// A new random id.
#[must_use]
pub fn new_request() -> RequestId {
    RequestId(rand::random_range(1..=u64::MAX))
}

/// The id of one of several entries that a request writes. A repeated request has the same ones.
#[must_use]
pub fn part_of(request: RequestId, part: u64) -> RequestId {
    // SplitMix64: different parts have different ids, and these have nothing to do with other requests.
    let mut id = request.0.wrapping_add((part + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    id = (id ^ (id >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    id = (id ^ (id >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    RequestId((id ^ (id >> 31)).max(1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn each_part_of_a_request_has_an_id_of_its_own() {
        let ids = |request| (0..10_000).map(move |part| part_of(RequestId(request), part));
        let all: BTreeSet<RequestId> = ids(1).chain(ids(2)).chain([RequestId(1), RequestId(2)]).collect();
        assert_eq!(all.len(), 20_002);
        assert!(ids(1).eq(ids(1)) && !all.contains(&RequestId(0)));
    }
}
