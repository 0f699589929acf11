//! The limits of the ledger, and what happens at each. Times of the protocols are in `timing`.

use crate::text::Text;

/// Events kept; at the limit the oldest is forgotten.
pub const EVENTS_MAX: usize = 10_000;

/// Exports whose position is kept; at the limit the one that is furthest behind is forgotten, and would start anew.
pub const EXPORTS_MAX: usize = 64;

/// Failures kept; at the limit the oldest recovered one is folded into its subject's totals. Those that are not
/// recovered are always kept: there is at most one for each node, and two for each slot.
pub const FAILURES_MAX: usize = 10_000;
/// Subjects with totals of folded failures; at the limit one that is no longer listed is forgotten, otherwise the
/// first.
pub const FOLDED_MAX: usize = 20_000;
/// Evidence of one failure, all lines together; the rest is cut off.
pub const EVIDENCE_BYTES: usize = 4_096;
/// Lines of evidence of one failure; the rest is dropped.
pub const EVIDENCE_LINES: usize = 64;
/// What changed before a failure; later changes are dropped.
pub const STORY_MAX: usize = 12;
/// Lines of output that are kept of an instance that failed; older ones are dropped.
pub const LAST_LINES_MAX: usize = 10;
/// Steps of one failure; at the limit the second is dropped, so that the first and the latest stay.
pub const STEPS_MAX: usize = 32;
/// Alerts that one failure names; more are raised but not linked.
pub const FAILURE_ALERTS_MAX: usize = 16;

/// A repeated request gets the first one's reply until this many other requests were written after it.
pub const REQUEST_MEMORY_COUNT: usize = 50_000;
/// The size of all replies that are kept for repeated requests. At the limit the oldest are forgotten. The reply to an
/// apply of a thousand workloads has about 50 KB.
pub const REQUEST_MEMORY_BYTES: usize = 16 * 1024 * 1024;
/// The same limits before feature level 3: by the ledger's clock, and by number.
pub const REQUEST_MEMORY_MS: u64 = 10 * 60 * 1_000;
pub const REQUESTS_MAX: usize = 10_000;

/// Nodes listed, dead ones too; at the limit a new one is refused.
pub const NODES_MAX: usize = 16_384;
/// Agent processes whose node was removed while they ran; at the limit the oldest is forgotten, and could join again.
pub const REMOVED_MAX: usize = 1_000;
/// How long a node that died or left stays listed. Then the leader removes it.
pub const NODE_GONE_LISTED_MS: u64 = 24 * 60 * 60 * 1_000;
/// The most uses of `raft recover` in the life of a cluster: generations have 12 bits for them. More are rejected.
pub const RECOVERIES_MAX: u64 = 4_000;
/// Uses of `raft recover` that nodes from before can be told of; at the limit the oldest is forgotten.
pub const PAST_RECOVERIES_MAX: usize = 16;
/// Ended epochs that are remembered; at the limit nothing is placed until older ones are safe.
pub const REVOCATIONS_MAX: usize = 16_384;
/// Deaths of one node whose times are kept; at the limit the oldest is forgotten.
pub const DEATHS_MAX: usize = 8;
/// Promises kept with a revocation, one a voter; the rest is dropped.
pub const PROMISES_MAX: usize = 16;

/// Workloads, those that are being deleted too; at the limit a new one is refused.
pub const WORKLOADS_MAX: usize = 10_000;
/// Replicas of one workload; more are refused.
pub const REPLICAS_MAX: u32 = 1_000;
/// Slots of all workloads together; an apply that would exceed it is refused.
pub const SLOTS_MAX: usize = 50_000;
/// Planned stops that are remembered for a workload; at the limit the oldest is forgotten and counts as up-time.
pub const PAUSES_MAX: usize = 64;
/// Waits for a start that are remembered for a workload; of older ones only the total is kept.
pub const START_WAITS_MAX: usize = 16;
/// Named ports of one workload; more are refused.
pub const PORTS_MAX: usize = 32;
/// Addresses of one workload; more are rejected.
pub const ADDRESSES_MAX: usize = 16;
/// The route tables of one address; more are rejected.
pub const ROUTE_TABLES_MAX: usize = 16;
/// The hosts of which the ledger remembers that they can test an address; further ones aren't remembered.
pub const ADDRESS_TESTERS_MAX: usize = 16;
/// The longest `drain_wait`; a longer one is rejected. A shutdown of the host waits for it.
pub const DRAIN_WAIT_MAX_MS: u64 = 5 * 60_000;
/// Ports that are assigned where a workload asks for port 0: below those that Linux gives to clients.
pub const ASSIGNED_PORTS: core::ops::RangeInclusive<u16> = 20_000..=32_000;
/// Specifications of one workload that are kept, with the current one; at the limit the oldest is forgotten.
pub const VERSIONS_MAX: usize = 10;

/// The value of one secret. A larger one is refused.
pub const SECRET_BYTES: usize = 64 << 10;
/// The number of secrets, and their encrypted size together. Further ones are refused.
pub const SECRETS_MAX: usize = 1_000;
pub const SECRETS_BYTES: usize = 32 << 20;
/// The same size before feature level 5.
pub const SECRETS_BYTES_OF_LEVEL_4: usize = 4 << 20;
/// The names of the secrets with the versions of Compose projects begin with this.
pub const PROJECT_SECRET_PREFIX: &str = "compose.";
/// An interpreted Compose project, and its secret, which is compressed and must fit into one entry. A larger one is refused.
/// Before feature level 5, `SECRET_BYTES` applies.
pub const PROJECT_BYTES: usize = 8 << 20;
pub const PROJECT_SECRET_BYTES: usize = 960 << 10;
/// The earlier values of one secret that are kept for services. Beyond that, the oldest one is dropped with an event.
pub const EARLIER_VALUES_MAX: usize = 6;
/// How long an instance must serve after its start with a new value of a secret, before the earlier value is dropped.
pub const SECRET_PROBATION_MS: u64 = 60_000;

/// One file whose content is in the ledger. A larger one is refused.
pub const FILE_BYTES: usize = 256 << 10;
/// The number of a workload's files, and their contents together. More are refused.
pub const FILES_MAX: usize = 100;
pub const FILES_BYTES: usize = 512 << 10;

/// The workloads that `after` or `placement.apart` names. More are refused.
pub const RELATIONS_MAX: usize = 32;
/// The entries of `data.ignore`.
pub const IGNORED_PATHS_MAX: usize = 64;

/// The workloads that one host reports as unable to start. Further ones are tried there.
pub const OBSTACLES_MAX: usize = 256;
/// What one host reports about workloads besides that. The most serious observations are kept.
pub const OBSERVATIONS_MAX: usize = 64;
/// The outdated parts that one host reports, the files that it names for each, and the length of a file's name.
pub const OUTDATED_MAX: usize = 512;
pub const OUTDATED_FILES_MAX: usize = 4;
pub const OUTDATED_NAME_BYTES: usize = 48;

/// The longest maintenance. A longer one is refused.
pub const MAINTENANCE_MAX_DAYS: u64 = 30;
/// Volumes of a container; more are refused.
pub const VOLUMES_MAX: usize = 64;
/// The containers of a Compose project.
pub const SERVICES_MAX: usize = 100;
/// Sets of data that moves left behind, for one instance. With more of them, a person must discard some first.
pub const LEFT_MAX: usize = 16;
/// Symbolic links out of one data directory that are reported.
pub const DATA_LINKS_MAX: usize = 3;
/// The images, the directories and the lineages that one host reports, each. A host with more reports that as a problem.
pub const INVENTORY_MAX: usize = 1_024;
/// Removed instances whose data is remembered. Beyond that the oldest is forgotten; its data stays where it is.
pub const RETIRED_MAX: usize = 256;
/// Times without a leader that are remembered. Beyond that the oldest is forgotten.
pub const LEADERLESS_SPANS_MAX: usize = 256;
/// Earlier ids of the cluster, under which its snapshots may be written.
pub const FORMER_IDS_MAX: usize = 32;
/// Health checks of one workload; more are refused.
pub const CHECKS_MAX: usize = 16;
/// The output of a health check; the rest is cut off.
pub const CHECK_OUTPUT_BYTES: usize = 256;
/// The command line, and the environment, of one workload; more is refused.
pub const COMMAND_BYTES: usize = 65_536;
pub const ENVIRONMENT_BYTES: usize = 65_536;
/// The specifications of all workloads together; an apply that would exceed this is refused. Every agent keeps them in
/// memory, and every snapshot holds them.
pub const SPECS_BYTES: usize = 64 << 20;

/// Alerts kept; at the limit the oldest that has ended and is settled is dropped. If there is none, a new alert is
/// refused.
pub const ALERTS_MAX: usize = 4_096;
/// Posted alerts that fire at the same time; more are refused, so that there is room for the cluster's own alerts.
pub const POSTED_ALERTS_MAX: usize = 1_024;
/// Posted alerts that one entry extends; more are refused.
pub const POSTED_AT_ONCE_MAX: usize = 512;
/// How long a posted alert may last without being extended; a longer time is shortened to this.
pub const POSTED_LASTS_MAX_MS: u64 = 24 * 60 * 60 * 1_000;
/// Channels and routes of the alerting configuration; more are refused.
pub const CHANNELS_MAX: usize = 64;
pub const ROUTES_MAX: usize = 64;
/// Settings of one channel, and texts of one of them (recipients, arguments); more are refused.
pub const SETTINGS_MAX: usize = 32;
pub const CHANNEL_TEXTS_MAX: usize = 128;
/// A channel's template; longer ones are refused.
pub const TEMPLATE_BYTES: usize = 16 * 1024;
/// The base of the links that acknowledge failures, which are part of many messages; a longer one is refused.
pub const ACK_URL_BYTES: usize = 256;
/// Inhibitions, schedules, maintenances and rules of the alerting configuration, each; more are refused.
pub const ALERTING_PARTS_MAX: usize = 64;
/// Escalations of one route; more are refused.
pub const ESCALATIONS_MAX: usize = 8;
/// Labels that one group or inhibition compares; more are refused.
pub const COMPARED_LABELS_MAX: usize = 16;
/// A condition's text; longer ones are refused.
pub const CONDITION_BYTES: usize = 2_048;
/// Waits, intervals and rates of alerting; longer ones are refused.
pub const ALERTING_WAIT_MAX_MS: u64 = 31 * 24 * 60 * 60 * 1_000;
/// The shortest interval between signs of life to a watchdog: services that get them more often begin to refuse.
/// Shorter intervals in older configurations count as this.
pub const WATCHDOG_LEAST_MS: u64 = 15_000;
/// The intervals at which a watchdog may expect a sign of life; others are refused.
pub const WATCHDOG_EVERY_MS: core::ops::RangeInclusive<u64> = 10_000..=60 * 60 * 1_000;
/// Attempts that a channel's rate limit may count; more are refused.
pub const RATE_MESSAGES_MAX: u32 = 1_000;
/// Alerts in one message; the others are in the next one.
pub const MESSAGE_ALERTS_MAX: usize = 512;
/// Messages that wait to be sent; at the limit another is refused, and queued once there is room.
pub const MESSAGES_MAX: usize = 8_192;
/// How long a provider may ask for no further message; a longer time is shortened to this.
pub const QUIET_MAX_MS: u64 = 15 * 60 * 1_000;
/// Silences, including those that have ended. At the limit the one that ended first is dropped. If none has ended, a
/// new one is refused.
pub const SILENCES_MAX: usize = 256;
/// How long a silence stays listed after its end.
pub const SILENCE_LISTED_MS: u64 = 24 * 60 * 60 * 1_000;
/// Matchers of one silence; more are refused.
pub const MATCHERS_MAX: usize = 16;
/// Attempts to send one notification; after the last it has failed.
pub const NOTIFICATION_ATTEMPTS_MAX: u32 = 24;
/// Failed attempts in a row after which a channel is only tested, and its waiting messages go to its failover.
pub const CHANNEL_FAILURES_MAX: u32 = 3;
/// How long a message waits on a channel that keeps failing before its failover gets it.
pub const FAILOVER_AFTER_MS: u64 = 5 * 60 * 1_000;
/// How far ahead an intent to send may reach; more is refused.
pub const SEND_WITHIN_MAX_MS: u64 = 60_000;

/// Authorities whose certificates count at the same time; a further one ends the oldest.
pub const AUTHORITIES_MAX: usize = 8;
/// An authority's certificates in PEM; larger ones are refused.
pub const CERTIFICATE_BYTES: usize = 16 * 1024;
/// How long certificates and tokens for people and programs may last; longer is refused.
pub const CERTIFICATE_LASTS_MAX_MS: u64 = 366 * 24 * 60 * 60 * 1_000;
/// Tokens that can be used at the same time; more are refused. As many that have ended are listed.
pub const TOKENS_MAX: usize = 1_000;
/// Nodes that may join with one token; more are refused.
pub const TOKEN_USES_MAX: u32 = 10_000;
/// People and programs with a role; more are refused.
pub const GRANTS_MAX: usize = 1_000;
/// Names of people, programs and tokens; longer ones are refused.
pub const ACCESS_NAME_BYTES: usize = 128;
/// Records of the audit trail kept; at the limit, floods are thinned out first, and then the oldest are forgotten.
pub const AUDIT_MAX: usize = 10_000;
/// The same before feature level 3; at the limit the oldest is forgotten.
pub const AUDIT_MAX_AT_LEVEL_2: usize = 2_000;

/// Names of workloads, zones, channels, ports and label keys; longer ones are refused.
pub const NAME_BYTES: usize = 63;
/// The actor of a command; the rest is cut off.
pub const ACTOR_BYTES: usize = 256;
/// Names of nodes: as long as a host name may be.
pub const NODE_NAME_BYTES: usize = 64;
/// Paths, addresses and the values of labels; longer ones are refused.
pub const VALUE_BYTES: usize = 4_096;
/// Labels of a node or an alert; more are refused.
pub const LABELS_MAX: usize = 64;
/// The reason why one of several recipients refused a message; the rest is cut off.
pub const RECIPIENT_REASON_BYTES: usize = 256;
/// One sentence (summaries, reasons, details); the rest is cut off.
pub const SENTENCE_BYTES: usize = 1_024;
/// An alert's description; the rest is cut off.
pub const DESCRIPTION_BYTES: usize = 8_192;

/// The largest number that users may see: JSON readers keep integers exact below 2^53.
pub const NUMBER_MAX: u64 = (1 << 53) - 1;

/// At most `max` bytes of `text`, cut between characters.
#[must_use]
pub fn clip(text: &str, max: usize) -> String {
    let mut end = text.len().min(max);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    text[..end].to_owned()
}

/// Whether earlier lines may have been dropped to make room for the last one.
#[must_use]
pub fn is_evidence_full(lines: &[Text]) -> bool {
    let longest = lines.iter().map(|line| line.len()).max().unwrap_or(0);
    lines.len() >= EVIDENCE_LINES
        || lines.iter().map(|line| line.len()).sum::<usize>() + longest > EVIDENCE_BYTES
}

/// At most `EVIDENCE_LINES` lines of at most `EVIDENCE_BYTES` together.
#[must_use]
pub fn clip_evidence(lines: &[Text]) -> Vec<Text> {
    let mut left = EVIDENCE_BYTES;
    let mut kept = Vec::new();
    for line in lines.iter().take(EVIDENCE_LINES) {
        let line = line.clipped(left);
        left -= line.len();
        if !line.is_empty() {
            kept.push(line);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_cut_between_characters() {
        assert_eq!(clip("aé", 2), "a");
        assert_eq!(clip("aé", 3), "aé");
        let evidence = clip_evidence(&vec!["é".repeat(1_000).into(); 9]);
        assert_eq!(evidence.iter().map(|line| line.len()).sum::<usize>(), EVIDENCE_BYTES);
        assert_eq!(evidence.len(), 3);
    }
}
