//! The handover of a PID namespace's init. Its standard input is a socket to its guard.

use super::{Descriptors, Program, Record};
use crate::guard::child;
use rustix::{
    io::Errno,
    net::{RecvFlags, SendFlags, recv, send},
};
use std::{io, os::fd::OwnedFd};

/// Carries out the guard's orders. Returns when the guard has died.
pub fn serve() {
    let mut packet = [0; Program::ORDER_BYTES];
    loop {
        match recv(io::stdin(), &mut packet, RecvFlags::empty()) {
            Err(Errno::INTR) => {}
            Ok((0, _)) | Err(_) => return,
            Ok((length, _)) => {
                if let Some(program) = Program::from_order(&packet[..length]) {
                    let _keeps_its_program = program.execute(&Record::Init, Descriptors::default());
                }
                confirm();
            }
        }
    }
}

pub(super) fn resume() -> ! {
    // An init that has confirmed must not wait for a page of its program.
    let _reported = crate::guard::harden::harden("init");
    confirm();
    child::init(libc::STDIN_FILENO)
}

fn confirm() {
    let _guard_died = send(io::stdin(), b"+", SendFlags::NOSIGNAL);
}

/// For the guard: whether the init has carried out its order, or has died.
pub(super) fn has_finished(init: &OwnedFd) -> bool {
    !matches!(recv(init, &mut [0; 1], RecvFlags::DONTWAIT), Err(Errno::WOULDBLOCK | Errno::INTR))
}
