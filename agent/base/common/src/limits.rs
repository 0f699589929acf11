//! The limits of the agent, and what happens at each. The limits of the state machines are in `cluster_core::limits`.

use std::time::Duration;

/// A gRPC message larger than this is refused by either side (`RESOURCE_EXHAUSTED`).
pub const MESSAGE_BYTES: usize = 4 * 1024 * 1024;
/// Connections to one port of this agent. At the limit a silent or idle connection is closed for a new one; if there is
/// none, the new one is refused. A lower limit of open files lowers this one.
pub const CONNECTIONS_MAX: usize = 32 * 1024;
/// Connections beyond that limit, for other agents and for clients on this host.
pub const CONNECTIONS_RESERVED: usize = 32;
/// The share of the process's file descriptors that a port's connections may use: half for gRPC, an eighth for HTTP.
pub const GRPC_DESCRIPTORS_SHARE: usize = 2;
pub const HTTP_DESCRIPTORS_SHARE: usize = 8;
/// A connection is closed if its first request, TLS handshake included, hasn't arrived by then.
pub const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// What a gRPC connection may send before its first request is complete. A longer request is taken for a client's.
pub const FIRST_REQUEST_BYTES: usize = 16 * 1024;
/// A client's connection without a request for this long may be closed for a new one.
pub const IDLE_CONNECTION_AFTER: Duration = Duration::from_secs(30);
/// Closed and refused connections are logged at most this often, with their number.
pub const REFUSALS_LOGGED_EVERY: Duration = Duration::from_secs(60);
/// Concurrent calls on one connection; more wait in HTTP/2.
pub const STREAMS_PER_CONNECTION: u32 = 256;
/// Channels kept to other agents. At the limit the least recently used one is dropped, and closes when its last stream
/// ends.
pub const PEER_CHANNELS: usize = 64;
/// The time limit of an attempt to connect; the next call tries again. A call that gives up sooner leaves the attempt
/// to the next call, so that a handshake that is slow under load isn't started anew.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A peer that answers no HTTP/2 ping for this long is disconnected. This is only a backstop: heartbeats find dead
/// peers, and the kernel drops a connection that acknowledges nothing.
pub const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(10);
pub const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(60);
/// The kernel drops a connection whose peer acknowledges no data for this long. With a longer time a healed network is
/// noticed later, because retransmissions back off. With a shorter time packet loss alone breaks connections.
pub const TCP_USER_TIMEOUT: Duration = Duration::from_secs(6);
/// Bytes that a sender may have in flight before the receiver has read them: in one stream, and in one connection.
pub const STREAM_WINDOW_BYTES: u32 = 256 * 1024;
pub const CONNECTION_WINDOW_BYTES: u32 = 1024 * 1024;
/// Concurrent new connections by which this agent checks peers, for itself and for agents that ask for help; more
/// aren't made.
pub const DIALS_IN_FLIGHT: usize = 128;
/// Questions of other agents, for help or whether a node is heard, that wait for an answer; more are refused.
pub const QUESTIONS_IN_FLIGHT: usize = 128;
/// The time limit of a client's request on its way through an agent, forwarding included.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The most objects in one answer, and the default; the rest is paged.
pub const PAGE_SIZE: usize = 500;
/// The most bytes of the objects in one answer, so that it fits into a message with everything around them; the rest is
/// paged.
pub const PAGE_BYTES: usize = MESSAGE_BYTES - 1024 * 1024;
/// Commands of one agent that may wait for the leader; more are refused (`RESOURCE_EXHAUSTED`).
pub const PROPOSALS_IN_FLIGHT: usize = 1_024;
/// Inputs that wait for the event loop; at the limit their senders wait.
pub const LOOP_QUEUE: usize = 4_096;
/// Entries that followers and event watchers may be behind; beyond that they must start again.
pub const FEED_ENTRIES: usize = 4_096;
/// How long a request without a leader waits for one before it is refused: the time of an election.
pub const LEADER_WAIT: Duration = Duration::from_millis(2_000);
/// Events that are read from the ledger at once for an answer.
pub const EVENTS_AT_ONCE: usize = 256;
/// How often a followed log is checked for new output.
pub const LOG_POLL: Duration = Duration::from_millis(250);
/// How much of a log's end is returned by default, and the most that may be asked for.
pub const LOG_TAIL_BYTES: u64 = 64 * 1024;
pub const LOG_TAIL_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// The most bytes in one piece of a log on the wire.
pub const LOG_CHUNK_BYTES: usize = 256 * 1024;
/// How long a node keeps the output of a workload that was deleted.
pub const DELETED_LOGS_KEPT: Duration = Duration::from_secs(24 * 60 * 60);
/// How often a node looks for such output.
pub const DELETED_LOGS_EVERY: Duration = Duration::from_secs(5 * 60);
/// A workload file's specifications in one apply; more are refused.
pub const SPECS_PER_APPLY: usize = 1_000;
/// Concurrent requests to the HTTP address, of each kind; more of that kind are refused (503). Probes, scrapes and
/// posts each have their own limit, so that slow senders of alerts don't make an agent look dead.
pub const HTTP_PROBES: usize = 64;
pub const HTTP_SCRAPES: usize = 64;
pub const HTTP_POSTS: usize = 64;
pub const HTTP_PAGES: usize = 32;
/// Pages of the dashboard that one agent keeps current, each with an open connection.
pub const WEB_STREAMS: usize = 64;
/// The time limit of a request over HTTP.
pub const HTTP_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// A client that hasn't read its answer by then is disconnected. It is the time-out of Prometheus's scrapes, too.
pub const HTTP_ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Long answers that are being sent over HTTP. At the limit, the client that has been reading for longest is
/// disconnected.
pub const HTTP_ANSWERS_SENT: usize = 256;
/// The most time for which clients get the same page of `/metrics`.
pub const METRICS_AGE_MAX: Duration = Duration::from_secs(5);
/// A larger body is refused. Only posted alerts have a body that is read, and a limit of their own.
pub const HTTP_BODY_BYTES: usize = 64 * 1024;
/// A larger list of posted alerts is refused (413).
pub const ALERT_BODY_BYTES: usize = 1024 * 1024;
/// Alerts of one post; more are refused (400). Prometheus posts up to 256 at once.
pub const ALERTS_PER_POST: usize = cluster_core::limits::POSTED_AT_ONCE_MAX;
/// The most bytes of a posted alert's label; the rest is cut off.
pub const ALERT_LABEL_BYTES: usize = 1_024;
/// How long a posted alert lasts that has no end. Its sender posts it again before.
pub const ALERT_LASTS: Duration = Duration::from_secs(5 * 60);
/// Entries of one post that are written concurrently.
pub const ALERT_ENTRIES_IN_FLIGHT: usize = 32;
/// An acknowledgement by link, or an action of the dashboard, that isn't written by then is reported as unconfirmed, before
/// the request itself times out.
pub const LINK_WRITE_TIMEOUT: Duration = Duration::from_secs(4);
/// How long the page waits for the acknowledgement to be applied on this node. After that it lacks the person's name.
pub const LINK_APPLY_TIMEOUT: Duration = Duration::from_millis(500);
/// `/healthz` fails when the agent's event loop hasn't run for this long.
pub const LOOP_STALLED_AFTER: Duration = Duration::from_secs(3);
/// `/readyz` fails when this agent's ledger is this many committed entries behind.
pub const LEDGER_BEHIND: u64 = 1_000;
/// A leader that is silent for longer, or that no majority has answered for longer, isn't shown as leader any more.
pub const LEADER_SILENT_FOR: Duration = Duration::from_millis(2_500);
