//! A checkpoint that the role doesn't wait for.

use crate::{
    background::Task,
    postgresql::session::{Session, SessionError},
};
use std::{path::Path, time::Duration};

const AGAIN: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Checkpoint {
    task: Task<Result<(), SessionError>>,
    is_done: bool,
}

impl Checkpoint {
    /// The first step begins it, and later ones repeat it until it has succeeded.
    pub fn step(&mut self, socket: &Path) {
        if !self.is_done {
            let socket = socket.to_owned();
            let result = self.task.repeat(AGAIN, move || Session::for_work(&socket)?.execute("checkpoint"));
            self.is_done = matches!(result, Some(Ok(())));
        }
    }

    pub const fn is_done(&self) -> bool {
        self.is_done
    }
}
