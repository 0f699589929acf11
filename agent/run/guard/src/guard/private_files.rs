//! Sets the umask of a guard or the keeper, so that only its user can access the files that it creates. Workloads get
//! an ordinary umask (`holdfast_common::inherited`).

use rustix::{fs::Mode, process::umask};

/// Sets the umask of this process. Must be called before any thread exists.
pub fn begin() {
    let _before = umask(Mode::RWXG | Mode::RWXO);
}
