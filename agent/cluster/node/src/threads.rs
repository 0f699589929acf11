//! The agent's threads for async code. What must be on time has a thread of its own, so that nothing that people and
//! programs ask delays a heartbeat, a vote or a lease.
//!
//! | thread | what it runs |
//! | --- | --- |
//! | main | the event loop, gossip, consensus, leases, and the requests of other agents that belong to them |
//! | `requests` | the public API, HTTP with the dashboard, notifications, exports |
//! | `connections` | new connections to the gRPC port, until their first request tells which of the other two serves them |
//! | `names` | DNS, which must not wait for a large request |
//!
//! Work of the first one stays there from end to end, because each message between threads wakes the kernel. Blocking
//! work has further threads.

use holdfast_common::priority;
use std::{io, thread, time::Duration};
use tokio::{
    runtime::{Builder, Handle, Runtime},
    sync::oneshot,
};

/// How long the process waits at its end for tasks that still block on the disk. What must be on disk was waited for
/// before, and the next agent has one lease time to come back.
pub const LAST_CALLS: Duration = Duration::from_millis(300);

/// The runtimes beside that of the main thread.
#[derive(Clone, Debug)]
pub struct Runtimes {
    pub requests: Handle,
    pub connections: Handle,
    pub names: Handle,
}

/// The threads of [`Runtimes`]. They end when this is dropped.
pub struct Threads {
    requests: RuntimeThread,
    connections: RuntimeThread,
    names: RuntimeThread,
}

impl Threads {
    pub fn start() -> io::Result<Self> {
        Ok(Self {
            requests: RuntimeThread::start("requests")?,
            connections: RuntimeThread::start("connections")?,
            names: RuntimeThread::start("names")?,
        })
    }

    #[must_use]
    pub fn runtimes(&self) -> Runtimes {
        Runtimes {
            requests: self.requests.runtime.clone(),
            connections: self.connections.runtime.clone(),
            names: self.names.runtime.clone(),
        }
    }
}

impl Drop for Threads {
    /// All end at the same time.
    fn drop(&mut self) {
        self.requests.end.take();
        self.connections.end.take();
        self.names.end.take();
    }
}

struct RuntimeThread {
    runtime: Handle,
    /// Dropped to end the thread.
    end: Option<oneshot::Sender<()>>,
    thread: Option<thread::JoinHandle<()>>,
}

impl RuntimeThread {
    fn start(name: &str) -> io::Result<Self> {
        let runtime = runtime(Builder::new_current_thread().thread_name(name))?;
        let handle = runtime.handle().clone();
        let (end, ended) = oneshot::channel::<()>();
        let run = move || {
            priority::make_ordinary();
            let _dropped = runtime.block_on(ended);
            runtime.shutdown_timeout(LAST_CALLS);
            priority::end_ordinary();
        };
        let thread = thread::Builder::new().name(name.to_owned()).spawn(run)?;
        Ok(Self { runtime: handle, end: Some(end), thread: Some(thread) })
    }
}

/// Its blocking threads have the original priority, too.
fn runtime(builder: &mut Builder) -> io::Result<Runtime> {
    builder
        .enable_all()
        .on_thread_start(priority::make_ordinary)
        .on_thread_stop(priority::end_ordinary)
        .build()
}

impl Drop for RuntimeThread {
    fn drop(&mut self) {
        drop(self.end.take());
        let _panicked = self.thread.take().map(thread::JoinHandle::join);
    }
}
