//! A drill with a host whose kernel doesn't let the agent drop packets.

use super::Host;
use std::{
    ffi::{c_int, c_ulong},
    fs, io,
    os::unix::process::CommandExt as _,
    process::{Command, Stdio},
};

/// `struct sock_filter`: an instruction of classic BPF.
#[repr(C)]
struct Instruction {
    code: u16,
    skip_if_true: u8,
    skip_if_false: u8,
    operand: u32,
}

impl Instruction {
    /// Loads a word of `struct seccomp_data`.
    const fn load(offset: u32) -> Self {
        Self { code: 0x20, skip_if_true: 0, skip_if_false: 0, operand: offset }
    }

    const fn skip_unless(value: u32, count: u8) -> Self {
        Self { code: 0x15, skip_if_true: 0, skip_if_false: count, operand: value }
    }

    const fn answer(action: u32) -> Self {
        Self { code: 0x06, skip_if_true: 0, skip_if_false: 0, operand: action }
    }
}

/// `struct sock_fprog`.
#[repr(C)]
struct Program {
    length: u16,
    instructions: *const Instruction,
}

unsafe extern "C" {
    fn prctl(option: c_int, ...) -> c_int;
}

/// Installs a seccomp filter with which `setsockopt(SO_ATTACH_FILTER)` fails, also for root.
fn forbid_socket_filters() -> io::Result<()> {
    const PR_SET_SECCOMP: c_int = 22;
    const SECCOMP_MODE_FILTER: c_ulong = 2;
    const SYSCALL_NUMBER: u32 = 0;
    const SECOND_ARGUMENT: u32 = 24;
    const THIRD_ARGUMENT: u32 = 32;
    const SYS_SETSOCKOPT: u32 = if cfg!(target_arch = "x86_64") { 54 } else { 208 };
    const SOL_SOCKET: u32 = 1;
    const SO_ATTACH_FILTER: u32 = 26;
    const FAIL_WITH_EPERM: u32 = 0x0005_0001;
    const ALLOW: u32 = 0x7fff_0000;

    let instructions = [
        Instruction::load(SYSCALL_NUMBER),
        Instruction::skip_unless(SYS_SETSOCKOPT, 5),
        Instruction::load(SECOND_ARGUMENT),
        Instruction::skip_unless(SOL_SOCKET, 3),
        Instruction::load(THIRD_ARGUMENT),
        Instruction::skip_unless(SO_ATTACH_FILTER, 1),
        Instruction::answer(FAIL_WITH_EPERM),
        Instruction::answer(ALLOW),
    ];
    let program = Program { length: instructions.len() as u16, instructions: instructions.as_ptr() };
    rustix::thread::set_no_new_privs(true)?;
    // SAFETY: the kernel copies the program during the call.
    let result = unsafe { prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &raw const program) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[test]
fn a_drill_that_cannot_silence_a_host_says_why_and_disturbs_no_node() {
    let (mut first, mut drained, mut lost) = (Host::new(), Host::new(), Host::new());
    let join = format!("join = {{ seeds = {:?}, expect = 3 }}", [&first, &drained, &lost].map(Host::address));
    first.start(&format!("name = 'n1'\n{join}"));
    drained.start(&format!("name = 'n2'\n{join}"));
    lost.configure(&format!("name = 'n3'\n{join}"));
    let mut agent = lost.agent_command();
    // SAFETY: between fork and exec there are only system calls.
    lost.agent = Some(unsafe { agent.pre_exec(forbid_socket_filters) }.spawn().unwrap());
    first.until("all nodes to register", |host| host.ask(&["events"]).matches(" joined").count() >= 3);
    first.until_healthy();

    fs::write(first.path("drill.txt"), "node n2 drained\nnode n3 lost\n").unwrap();
    let mut drill = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    drill.args(["--addr", &first.address(), "drill", "--yes", "--for", "5s"]).arg(first.path("drill.txt"));
    let output = drill.stdin(Stdio::null()).output().unwrap();
    let errors = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{errors}");
    assert!(errors.contains("n3 can't take part") && errors.contains("SO_ATTACH_FILTER"), "{errors}");

    first.until_healthy();
    for host in [&drained, &lost] {
        assert!(!host.read("log").contains("drill"), "{}", host.read("log"));
    }
}
