//! The terminal while `holdfast top` draws on it. However the command ends, the terminal gets its earlier state back.

use ratatui::{DefaultTerminal, Frame};
use rustix::process::{Signal, getpid, kill_process};
use std::io;

pub struct Terminal(DefaultTerminal);

impl Terminal {
    /// Switches to the alternate screen. A panic switches back, too.
    pub fn open() -> io::Result<Self> {
        ratatui::try_init().map(Self).inspect_err(|_| restore())
    }

    pub fn draw(&mut self, draw: impl FnOnce(&mut Frame<'_>)) -> io::Result<()> {
        self.0.draw(draw).map(drop)
    }

    /// Forgets what is on the screen, so that the next drawing is complete.
    pub fn clear(&mut self) -> io::Result<()> {
        // The library's own `clear` waits for the cursor's position, which the thread for keys would read.
        let size = self.0.size()?;
        self.0.resize(size.into())
    }

    /// Stops this process, as Ctrl-Z does with other programs, and continues with a new screen.
    pub fn suspend(&mut self) -> io::Result<()> {
        ratatui::try_restore()?;
        kill_process(getpid(), Signal::TSTP)?;
        self.0 = ratatui::try_init()?;
        self.clear()
    }
}

/// The terminal may be gone, with standard error. Then nothing is left to restore, and nobody to tell.
fn restore() {
    let _gone = ratatui::try_restore();
}

impl Drop for Terminal {
    fn drop(&mut self) {
        restore();
    }
}
