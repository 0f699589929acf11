//! `holdfast volume-server`: the child of a guard. It carries out the ledger's orders for one copy, and reports to the agent.
//!
//! `cluster_core::volume::role` decides, and `platform` acts. `store` has the image with its I/O process.

mod affected_files;
mod capacity_limit;
mod catch_up_progress;
mod contacts;
mod io_process;
mod job;
mod memory_limit;
mod platform;
mod store;

use crate::{
    error::{Context as _, Error},
    say,
    settings::{self, RunDirectory, Settings},
};
use cluster_core::{
    ledger::{ServerReport, ServerSpec},
    volume::role::{Assignment, Role},
};
use holdfast_database::link::Link;
use platform::LocalCopy;
use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};
use std::{
    fs, io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener},
    os::unix::{fs::DirBuilderExt as _, net::UnixListener},
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};
use store::Store;

/// Clients may wait while a role changes, so the server then checks its work more often.
const CHANGING_EVERY: Duration = Duration::from_millis(10);
const CHANGING_FOR: Duration = Duration::from_secs(2);
const SETTLED_EVERY: Duration = Duration::from_millis(100);

static IS_TO_STOP: AtomicBool = AtomicBool::new(false);

extern "C" fn ask_to_stop(_signal: libc::c_int) {
    IS_TO_STOP.store(true, Ordering::Relaxed);
}

pub fn run() -> Result<(), Error> {
    let settings: Settings = settings::from_environment()?;
    // SAFETY: the handler only stores a flag.
    unsafe { libc::signal(libc::SIGTERM, ask_to_stop as *const () as libc::sighandler_t) };
    // The death of this process would kill the service, and free little memory.
    let _not_permitted = fs::write("/proc/self/oom_score_adj", "-1000");
    #[cfg(target_env = "gnu")]
    release_large_buffers();
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    let run = RunDirectory::of(settings.node, &settings.service);
    fs::DirBuilder::new().recursive(true).mode(0o700).create(run.path()).at("create", run.path())?;
    let listener = listen(settings.port).to("listen on the volume's port")?;
    let link = Link::start(UnixListener::bind(&settings.socket).at("listen at", &settings.socket)?);
    serve(LocalCopy::new(Store::new(settings, run, listener)), &link);
    Ok(())
}

/// Without a fixed threshold, the allocator would keep the buffers of an adoption for as long as the server runs.
#[cfg(target_env = "gnu")]
fn release_large_buffers() {
    // SAFETY: numbers only.
    unsafe { libc::mallopt(libc::M_MMAP_THRESHOLD, 128 << 10) };
}

fn serve(mut copy: LocalCopy, link: &Link<ServerSpec>) {
    let mut role = Role::default();
    let mut assignment = None;
    let mut last = ServerReport::default();
    let mut changed_at = Instant::now();
    loop {
        let pause = if changed_at.elapsed() < CHANGING_FOR { CHANGING_EVERY } else { SETTLED_EVERY };
        if let Some(message) = link.receive(pause).filter(|message| !role.is_outdated(&message.orders.duty)) {
            assignment = Assignment::of(message.orders);
            changed_at = Instant::now();
        }
        if IS_TO_STOP.load(Ordering::Relaxed) {
            role.ask_to_stop();
        }
        if role.may_exit(&copy) {
            return;
        }
        let Some(assignment) = &assignment else { continue };
        let state = role.step(assignment, &mut copy);
        let report = copy.report(&role, assignment, state);
        if report != last {
            if report.trouble != last.trouble && !report.trouble.is_empty() {
                say(&report.trouble);
            }
            link.send(&report);
            last = report;
            changed_at = Instant::now();
        }
    }
}

/// On all addresses, because that of the node may change.
fn listen(port: u16) -> io::Result<TcpListener> {
    let dual_stack = || -> io::Result<TcpListener> {
        let socket =
            rustix::net::socket_with(AddressFamily::INET6, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
        sockopt::set_ipv6_v6only(&socket, false)?;
        sockopt::set_socket_reuseaddr(&socket, true)?;
        rustix::net::bind(&socket, &SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)))?;
        rustix::net::listen(&socket, 32)?;
        Ok(socket.into())
    };
    dual_stack().or_else(|_| TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)))
}
