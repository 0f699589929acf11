//! Kernel features that are newer than Linux 4.18, each with its fallback.
//!
//! Distributions backport single features, and seccomp profiles of containers refuse unknown system calls with `EPERM`.
//! So each feature is tried, and no version number is compared. docs/internals/architecture.md lists all fallbacks.

pub mod descriptors;
mod features;
mod process_handle;
mod sync_tree;

pub use features::{CloneArgs, Features};
pub use process_handle::ProcessHandle;
pub use sync_tree::sync_tree;
