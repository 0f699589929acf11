//! Encodes commands, replies and the ledger, for the log, for snapshots and for messages between agents.
//!
//! An encoding is one format byte, then MessagePack with field names. It is compact, and older readers ignore new
//! fields. An unknown format is an error.
//!
//! It is in this crate, so that the program contains the large code that decodes a ledger only once.

use cluster_core::{
    ledger::{Command, Ledger, Reply},
    text,
};
use holdfast_common::message_pack;
use serde::{Serialize, de::DeserializeOwned};

/// The format that this build writes. It reads this one and all older ones.
pub const FORMAT: u8 = 1;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    #[error("{what} is empty; its writer is broken or the data is damaged")]
    Empty { what: &'static str },
    #[error("{what} has format {found}, this build reads up to {FORMAT}; run a newer holdfast on this host")]
    TooNew { what: &'static str, found: u8 },
    #[error("{what} can't be decoded: {cause}; the data is damaged")]
    Damaged { what: &'static str, cause: String },
}

fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    let mut bytes = vec![FORMAT];
    let mut serializer = rmp_serde::Serializer::new(&mut bytes).with_struct_map();
    value.serialize(&mut serializer).expect("these types can be encoded, and writing to memory doesn't fail");
    bytes
}

fn decode<T: DeserializeOwned>(what: &'static str, bytes: &[u8]) -> Result<T, CodecError> {
    match bytes.split_first() {
        None => Err(CodecError::Empty { what }),
        Some((&format, _)) if format > FORMAT || format == 0 => {
            Err(CodecError::TooNew { what, found: format })
        }
        Some((_, rest)) => {
            message_pack::decode(rest).map_err(|e| CodecError::Damaged { what, cause: e.to_string() })
        }
    }
}

#[must_use]
pub fn encode_command(command: &Command) -> Vec<u8> {
    encode(command)
}

pub fn decode_command(bytes: &[u8]) -> Result<Command, CodecError> {
    decode("a log entry's command", bytes)
}

#[must_use]
pub fn encode_reply(reply: &Reply) -> Vec<u8> {
    encode(reply)
}

pub fn decode_reply(bytes: &[u8]) -> Result<Reply, CodecError> {
    decode("a command's reply", bytes)
}

#[must_use]
pub fn encode_ledger(ledger: &Ledger) -> Vec<u8> {
    text::for_level(ledger.level, || encode(ledger))
}

pub fn decode_ledger(bytes: &[u8]) -> Result<Ledger, CodecError> {
    decode("a ledger snapshot", bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::{
        ids::{FailureId, LeaseEpoch, LogId, NodeId, RequestId},
        ledger::{
            Answered, Body, ClientTls, DatabaseOrigin, DatabaseSpec, Death, FEATURE_LEVEL, FailureTotals,
            LinkKey, Lose, Rejection, RejectionReason, Secret, ServerSpec, Settings, Subject, VolumeSpec,
        },
        time::WallTime,
    };

    fn command() -> Command {
        Command {
            level: FEATURE_LEVEL,
            actor: "node:n1".into(),
            request: RequestId(u64::MAX),
            proposed_at: WallTime(1_700_000_000_000),
            caller: None,
            content: 0,
            body: Body::NodesDead {
                deaths: vec![Death {
                    node: NodeId(7),
                    epoch: LeaseEpoch(12),
                    incarnation: cluster_core::ids::Incarnation(1),
                    last_seen_at: WallTime(1),
                    suspected_at: WallTime(2),
                    observers: vec![NodeId(1)],
                    evidence: vec!["silent".into()],
                }],
            },
        }
    }

    #[test]
    fn encoding_round_trips() {
        assert_eq!(decode_command(&encode_command(&command())), Ok(command()));
        let mut ledger = Ledger { applied: LogId { term: 3, index: 9 }, ..Ledger::default() };
        ledger.folded.insert(
            Subject::Workload("web".into(), 2),
            FailureTotals { failures: 1, down_ms: 5, ..FailureTotals::default() },
        );
        ledger.requests.insert(RequestId(4), (WallTime(5), Reply::Epoch(LeaseEpoch(6))));
        let answered = |request, reply| Answered { request: RequestId(request), entry: 8, content: 9, reply };
        ledger.request_memory = vec![answered(9, Reply::Done), answered(7, Reply::Silence(3))].into();
        ledger.link_key = Some(LinkKey([200; 32]));
        assert_eq!(decode_ledger(&encode_ledger(&ledger)), Ok(ledger));
        let _ = FailureId(1);
    }

    #[test]
    fn a_volumes_servers_are_stored_as_a_database_of_version_0() {
        let volume = VolumeSpec { strict: true, ..VolumeSpec::new("/srv/db", 2) };
        let servers = ServerSpec::of_volume(volume, Some("n1".to_owned()));
        let released = r#"{
            "version": 0, "lose": "Nothing", "strict": true, "path": "/srv/db", "from": "n1",
            "users": {}, "databases": {}, "allow": [], "settings": {},
            "volume": {
                "path": "/srv/db", "copies": 2, "size_bytes": null, "sync": { "EveryMs": 1000 }, "strict": true,
                "from": null, "port": 0
            }
        }"#;
        assert_eq!(serde_json::to_string(&servers).unwrap(), released.replace(char::is_whitespace, ""));
        let stored: serde_json::Value = decode("servers", &encode(&servers)).unwrap();
        assert_eq!(stored, serde_json::from_str::<serde_json::Value>(released).unwrap());
        assert_eq!(decode("servers", &encode(&servers)), Ok(servers));
    }

    /// Its server reads the same bytes as a `DatabaseSpec`.
    #[test]
    fn a_database_is_stored_without_a_mark_of_its_kind() {
        let database = DatabaseSpec {
            version: 18,
            lose: Lose::Seconds,
            users: [("shop".to_owned(), Secret::Cluster("shop".to_owned()))].into(),
            tls: ClientTls::Required,
            origin: Some(DatabaseOrigin {
                workload: "old".to_owned(),
                to: "/backups".to_owned(),
                password: None,
                at: Some(WallTime(u64::MAX)),
                path: None,
            }),
            ..DatabaseSpec::default()
        };
        let servers = ServerSpec::Postgresql(Box::new(database.clone()));
        assert_eq!(encode(&servers), encode(&database));
        assert_eq!(decode("servers", &encode(&database)), Ok(servers));
    }

    /// Builds below level 4 can decode these texts only as strings.
    #[test]
    fn a_ledger_has_the_ids_of_its_texts_from_level_4_on() {
        let text = text::catalogue::evidence::AGENT_GONE.text();
        let has_ids = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).contains(text.encoded());
        for level in 1..=FEATURE_LEVEL {
            let body = Body::ActionRecorded { subject: "n1".into(), summary: text.clone() };
            let command = Command { level, body, ..command() };
            let reply =
                Reply::Rejected(Rejection { reason: RejectionReason::Invalid, message: text.clone() });
            let mut ledger = Ledger::new();
            ledger.apply(LogId { term: 1, index: 1 }, &command).unwrap();
            assert!(has_ids(encode_command(&command)) && has_ids(encode_reply(&reply)));
            let written = [encode_ledger(&ledger), crate::encode(&ledger, WallTime(1))];
            assert_eq!(written.map(has_ids), [level >= 4; 2], "level {level}");
        }
    }

    /// A setting that is missing in an older log gets the value that was built in at that time.
    #[test]
    fn missing_settings_get_their_defaults() {
        #[derive(serde::Serialize)]
        struct Before {
            profile: &'static str,
            lease_ms: u64,
            voters: u32,
        }
        let bytes = encode(&Before { profile: "wan", lease_ms: 8_000, voters: 5 });
        let settings: Settings = decode("settings", &bytes).expect("it is readable");
        assert_eq!((settings.profile.as_str(), settings.voters), ("wan", 5));
        assert_eq!((settings.agent_timeout_ms, settings.drain_when_sick), (60_000, false));
    }

    /// An alerting configuration from before acknowledgement links existed is read as one without links.
    #[test]
    fn older_alerting_configuration_has_no_links() {
        #[derive(serde::Serialize)]
        enum Before {
            AlertingApplied { config: Config },
        }
        #[derive(serde::Serialize)]
        struct Config {
            channels: std::collections::BTreeMap<String, ()>,
            routes: [(); 0],
        }
        let config = Config { channels: [].into(), routes: [] };
        let bytes = encode(&Before::AlertingApplied { config });
        let expected = Body::AlertingApplied { config: Box::default(), link_key: None };
        assert_eq!(decode::<Body>("body", &bytes), Ok(expected));
    }

    #[test]
    fn newer_format_and_damage_are_errors() {
        let mut bytes = encode_command(&command());
        bytes[0] = FORMAT + 1;
        assert_eq!(
            decode_command(&bytes),
            Err(CodecError::TooNew { what: "a log entry's command", found: 2 })
        );
        bytes[0] = FORMAT;
        bytes.truncate(bytes.len() - 3);
        assert!(matches!(decode_command(&bytes), Err(CodecError::Damaged { .. })));
        assert!(matches!(decode_command(&[]), Err(CodecError::Empty { .. })));
    }
}
