//! Runs other programs to their end, in a network namespace and with a time limit.

use super::error::LabError;
use std::{
    fs::File,
    io::{Read as _, Write as _},
    os::{
        fd::{AsRawFd as _, OwnedFd},
        unix::process::CommandExt as _,
    },
    path::Path,
    process::{Child, Command, Stdio},
    sync::{LazyLock, mpsc},
    time::Duration,
};

/// The result of a program.
#[derive(Clone, Debug)]
pub struct Output {
    /// `None` if a signal ended the program.
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

/// Makes the command start in a network namespace. `namespace` is its file in `/run/netns`.
pub fn enter(command: &mut Command, namespace: &Path) -> Result<(), LabError> {
    let file = OwnedFd::from(File::open(namespace).map_err(LabError::io(format!("open {namespace:?}")))?);
    // SAFETY: between fork and exec only setns is called, which is async-signal-safe, on a descriptor that the
    // closure owns.
    unsafe {
        command.pre_exec(move || match libc::setns(file.as_raw_fd(), libc::CLONE_NEWNET) {
            0 => Ok(()),
            _ => Err(std::io::Error::last_os_error()),
        });
    }
    Ok(())
}

/// Gives a program a session of its own, as a service manager does. It is killed when the thread that starts it ends.
///
/// The kernel may share CPU time between sessions first (autogroups). Servers in one session would together get no more
/// than a single busy workload, which has its own.
pub fn give_own_session(command: &mut Command) {
    // SAFETY: between fork and exec only setsid and prctl are called, which are async-signal-safe.
    unsafe {
        command.pre_exec(|| {
            if libc::setsid() < 0 || libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) < 0 {
                return Err(std::io::Error::last_os_error());
            }
            Ok(())
        });
    }
}

/// Starts a program in a session of its own. It is killed when this process ends.
pub fn spawn_in_own_session(mut command: Command) -> std::io::Result<Child> {
    type Request = (Command, mpsc::Sender<std::io::Result<Child>>);
    // The kernel sends the signal when the parent's thread ends, so the parent is a thread that never does.
    static PARENT: LazyLock<mpsc::Sender<Request>> = LazyLock::new(|| {
        let (sender, requests) = mpsc::channel::<Request>();
        std::thread::spawn(move || {
            for (mut command, answer) in requests {
                drop(answer.send(command.spawn()));
            }
        });
        sender
    });
    give_own_session(&mut command);
    let (answer, answered) = mpsc::channel();
    PARENT.send((command, answer)).expect("the parent thread never ends");
    answered.recv().expect("the parent thread answers each request")
}

/// Moves the calling thread, and what it starts from now on, into a network namespace.
pub fn move_thread(namespace: &Path) -> Result<(), LabError> {
    let file = File::open(namespace).map_err(LabError::io(format!("open {namespace:?}")))?;
    // SAFETY: setns changes the calling thread's network alone; the descriptor lives until after the call.
    match unsafe { libc::setns(file.as_raw_fd(), libc::CLONE_NEWNET) } {
        0 => Ok(()),
        _ => Err(LabError::io(format!("enter {namespace:?}"))(std::io::Error::last_os_error())),
    }
}

/// Runs a command to its end, or kills it after `within`.
pub fn output(mut command: Command, input: Option<&str>, within: Duration) -> Result<Output, LabError> {
    let shown = command_line(&command);
    let failed = |why: String| LabError::Command { command: shown.clone(), why };
    let stdin = if input.is_some() { Stdio::piped() } else { Stdio::null() };
    let mut child = command
        .stdin(stdin)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|e| failed(e.to_string()))?;
    if let (Some(text), Some(mut pipe)) = (input, child.stdin.take()) {
        pipe.write_all(text.as_bytes()).map_err(|e| failed(e.to_string()))?;
    }
    let (stdout, stderr) = (read_in_background(child.stdout.take()), read_in_background(child.stderr.take()));
    let text = |from: mpsc::Receiver<String>| from.recv_timeout(within);
    match (text(stdout), text(stderr)) {
        (Ok(stdout), Ok(stderr)) => {
            let code = child.wait().map_err(|e| failed(e.to_string()))?.code();
            Ok(Output { code, stdout, stderr })
        }
        _ => {
            end(&mut child);
            Err(failed(format!("no end within {} ms", within.as_millis())))
        }
    }
}

/// Runs one of the system's tools, which must succeed.
pub fn tool(command: &[&str], input: Option<&str>) -> Result<String, LabError> {
    const LIMIT: Duration = Duration::from_secs(20);
    let (program, arguments) = command.split_first().expect("a command names a program");
    let mut run = Command::new(program);
    run.args(arguments);
    let done = output(run, input, LIMIT)?;
    if done.code == Some(0) {
        return Ok(done.stdout);
    }
    Err(LabError::Command { command: command.join(" "), why: done.stderr.trim().to_owned() })
}

/// Kills a child process and reaps it.
pub fn end(child: &mut Child) {
    // If it has already ended, it only needs to be reaped.
    let _gone = child.kill();
    let _status = child.wait();
}

fn read_in_background(pipe: Option<impl std::io::Read + Send + 'static>) -> mpsc::Receiver<String> {
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        if let Some(mut pipe) = pipe {
            let _cut_short = pipe.by_ref().take(16 << 20).read_to_end(&mut bytes);
        }
        // The receiver is gone after a timeout.
        let _late = sender.send(String::from_utf8_lossy(&bytes).into_owned());
    });
    receiver
}

fn command_line(command: &Command) -> String {
    let mut words = vec![command.get_program().to_string_lossy().into_owned()];
    words.extend(command.get_args().map(|a| a.to_string_lossy().into_owned()));
    words.join(" ")
}
