//! The `holdfast` binary: passes the command line to `cli`, with the entry points of the processes that only the binary
//! starts.

use cluster_core::any_error::AnyError;
use holdfast::{
    demo, join,
    run::{self, AgentError, End},
    start_pause, telemetry,
};
use holdfast_cli::Entry;
use holdfast_common::{
    inherited, priority,
    start_note::{self, Note},
};
use holdfast_config::AgentConfig;
use holdfast_database::protocol as database;
use holdfast_drill::freezer;
use holdfast_node::threads::{LAST_CALLS, Threads};
use std::{
    ffi::OsString,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
    time::{Duration, Instant},
};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::task::AbortOnDropHandle;

/// The exit code after which the unit doesn't start the agent again.
const EXIT_FOR_GOOD: u8 = 78;

fn main() -> ExitCode {
    let arguments: Vec<OsString> = std::env::args_os().collect();
    // The workload of the demo's cluster; no command for users.
    if arguments.get(1).is_some_and(|word| word == "demo-service") {
        return demo::service::main(&arguments[2..]);
    }
    // Client processes that the guard, the agent or systemd starts.
    let word = |at: usize| arguments.get(at).and_then(|word| word.to_str()).unwrap_or_default();
    match word(1) {
        "docker-client" => return holdfast_docker::run(),
        "docker-prepare" => return holdfast_docker::prepare(),
        holdfast_docker::project::CLIENT_COMMAND => return holdfast_docker::project::run(),
        holdfast_docker::project::PREPARE_COMMAND => return holdfast_docker::project::prepare(),
        // `holdfast data verify` is for users. The steps around an instance get their settings by this variable.
        "data" if std::env::var_os(holdfast_backup::VARIABLE).is_some() => {
            return holdfast_backup::main(word(2), holdfast_volume::open_view);
        }
        database::COMMAND | database::ADOPTION_COMMAND | database::STREAM_COMMAND => {
            return holdfast_database::main(word(1));
        }
        holdfast_guard::guard::check::COMMAND => return holdfast_guard::guard::check::main(),
        holdfast_volume::SERVER_COMMAND | holdfast_volume::IO_COMMAND | holdfast_volume::VIEW_COMMAND => {
            return holdfast_volume::main(word(1));
        }
        holdfast_rehearsal::COMMAND
        | holdfast_rehearsal::INIT_COMMAND
        | holdfast_rehearsal::INSIDE_COMMAND => {
            return holdfast_rehearsal::main(word(1));
        }
        freezer::COMMAND => return freezer::main(word(2)),
        holdfast_guard::address::protocol::COMMAND => {
            return holdfast_guard::address::main(arguments.get(2).map_or(Path::new(""), Path::new));
        }
        holdfast_systemd::CLIENT_COMMAND => return holdfast_systemd::run(),
        holdfast_systemd::MAY_START_COMMAND => {
            return holdfast_systemd::may_start(word(2), arguments.get(3).and_then(|code| code.to_str()));
        }
        holdfast_systemd::SHUTDOWN_COMMAND => return holdfast_systemd::stop_for_shutdown(word(2)),
        holdfast_names::resolved::REMOVE_COMMAND => return holdfast_names::resolved::remove_main(),
        _ => {}
    }
    // SAFETY: no thread has been started.
    unsafe {
        holdfast_cli::main(
            arguments,
            Entry { guard, keeper, agent, check, pause, demo: demo::main, join: join::main },
        )
    }
}

/// Must run before anything starts a thread, because a guard forks.
fn guard(arguments: Vec<OsString>) -> ExitCode {
    holdfast_guard::guard::main(Path::new(&arguments.into_iter().next().unwrap_or_default()))
}

fn keeper(arguments: Vec<OsString>) -> ExitCode {
    holdfast_guard::keeper::main(&arguments)
}

fn check(config: AgentConfig) -> Result<AgentConfig, AnyError> {
    exit_beside_older_processes(&config);
    run::check(config).map_err(AnyError::from)
}

/// Must come before anything is changed, so that those processes and their workloads keep running.
fn exit_beside_older_processes(config: &AgentConfig) {
    if let Err(older) = run::refuse_older_processes(&config.data_dir) {
        eprintln!("holdfast: {older}");
        std::process::exit(EXIT_FOR_GOOD.into());
    }
}

/// For settings that this host can't fulfil yet.
fn pause() {
    std::thread::sleep(start_pause::after(Duration::ZERO, start_pause::UNREADY_PAUSE_MAX));
}

fn agent(config: AgentConfig) -> ExitCode {
    exit_beside_older_processes(&config);
    telemetry::start();
    if let Err(error) = inherited::close_on_exec() {
        tracing::warn!(%error, "inherited file descriptors stay open in the keeper and the guards");
    }
    // Orphans of a killed guard become children of this process, which can then confirm their end at once.
    if let Err(error) = rustix::process::set_child_subreaper(Some(rustix::process::getpid())) {
        tracing::debug!(%error, "can't become a subreaper");
    }
    let began = Instant::now();
    // One thread: two would pass each message between them, and even a pool with one worker wakes itself through the
    // kernel at each timer.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let (runtime, threads) = match runtime.and_then(|runtime| Ok((runtime, Threads::start()?))) {
        Ok(started) => started,
        Err(error) => {
            return failed(&format!("can't start the runtime: {error}; raise the limit of threads"));
        }
    };
    let runtimes = threads.runtimes();
    // Spawned as a task, so that a panic is returned as an error.
    let program = std::env::current_exe();
    let ended = runtime.block_on(async {
        // Before the agent takes its lock, by which `holdfast join` knows that it may send the signal.
        let asked = signal(SignalKind::from_raw(join::START_ANEW.as_raw()));
        let agent = AbortOnDropHandle::new(tokio::spawn(run::agent(config, runtimes)));
        let Ok(mut asked) = asked else { return agent.await };
        tokio::select! {
            ended = agent => ended,
            _ = asked.recv() => Ok(Ok(End::Restart)),
        }
    });
    if let Ok(Err(error)) = &ended {
        _ = failed(&error.to_string());
        start_note::set(Note::Failed(error.to_string()));
        if !matches!(error, AgentError::Copied(_)) {
            runtime.block_on(start_pause::wait(start_pause::after(began.elapsed(), start_pause::PAUSE_MAX)));
        }
    }
    drop(threads);
    runtime.shutdown_timeout(LAST_CALLS);
    match ended {
        Ok(Ok(End::Stopped)) => ExitCode::SUCCESS,
        Ok(Ok(End::Restart)) => restart(program),
        Ok(Err(AgentError::Copied(_))) => ExitCode::from(EXIT_FOR_GOOD),
        Ok(Err(_)) => ExitCode::FAILURE,
        Err(panic) => {
            failed(&format!("the agent's main loop ended by a panic: {panic}; start the agent again"))
        }
    }
}

/// Replaces this process by a new agent with the same arguments. The process id stays, so a service manager doesn't
/// notice, and the guards keep their parent.
fn restart(program: std::io::Result<PathBuf>) -> ExitCode {
    // The next agent takes its priority at the start for that of workloads.
    priority::raise(false);
    let error = match program {
        // The sockets that systemd has passed are closed by now.
        Ok(program) => {
            Command::new(program).args(std::env::args_os().skip(1)).env_remove("LISTEN_PID").exec()
        }
        Err(error) => error,
    };
    failed(&format!("the agent can't start itself anew: {error}; start it again"))
}

fn failed(why: &str) -> ExitCode {
    eprintln!("holdfast: {why}");
    ExitCode::FAILURE
}
