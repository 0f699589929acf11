//! Kernel features that are newer than Linux 4.18, each with its fallback.
//!
//! Distributions backport single features, and seccomp profiles of containers refuse unknown system calls with `EPERM`.
//! So each feature is tried, and no version number is compared. docs/reference/agent.md lists all fallbacks.

pub mod descriptors;
mod features;
mod process_handle;
mod sync_tree;

pub use features::{CloneArgs, Features, open_fanotify_with_names};
pub use process_handle::ProcessHandle;
pub use sync_tree::{sync_tree, write_back};

/// Converts the result of a system call that returns -1 for an error.
pub fn checked<T: Into<i64> + Copy>(result: T) -> std::io::Result<T> {
    if result.into() < 0 { Err(std::io::Error::last_os_error()) } else { Ok(result) }
}
