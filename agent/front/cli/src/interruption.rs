//! Ctrl-C stops a command, but not what the cluster does for it. The operator must learn that.

use std::{
    io::Write as _,
    sync::{Mutex, PoisonError},
};
use tokio::signal::unix::{SignalKind, signal};

static NOTICE: Mutex<Option<String>> = Mutex::new(None);

/// From now on, Ctrl-C prints this text before it stops the command.
pub fn announce(text: String) {
    let notice = || NOTICE.lock().unwrap_or_else(PoisonError::into_inner);
    if notice().replace(text).is_some() {
        return;
    }
    let Ok(mut interrupts) = signal(SignalKind::interrupt()) else { return };
    tokio::spawn(async move {
        interrupts.recv().await;
        let _closed = writeln!(std::io::stderr(), "\n{}", notice().take().unwrap_or_default());
        // A shell stops its script only if the signal has killed the command.
        // SAFETY: numbers only.
        unsafe {
            libc::signal(libc::SIGINT, libc::SIG_DFL);
            libc::raise(libc::SIGINT);
        }
    });
}
