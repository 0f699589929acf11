//! `holdfast top`: the cluster's overview, live, on a terminal.
//!
//! `feed` asks the agent again and again. `lists` makes tables of an answer, `screen` keeps what the user has chosen,
//! and `draw` shows both.

mod canvas;
mod draw;
mod feed;
mod lists;
mod screen;
mod terminal;
#[cfg(test)]
mod tests;
mod words;

use super::{commands::NoArgs, error::CliError, session::Session};
use ratatui::crossterm::event::{self, Event};
use screen::{Reaction, Screen};
use std::{io::IsTerminal as _, time::Duration};
use terminal::Terminal;
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::mpsc,
};

/// How often the screen is drawn without news, so that the age of the data is correct.
const REDRAW: Duration = Duration::from_secs(1);
/// The number of pressed keys that wait for the screen.
const KEYS: usize = 64;

pub async fn run(session: &Session, _: NoArgs) -> Result<u8, CliError> {
    if session.json() {
        let what = "holdfast top draws on a terminal and prints no JSON; use `holdfast status --json`";
        return Err(CliError::Usage(what.into()));
    }
    if !std::io::stdout().is_terminal() || std::env::var_os("TERM").is_some_and(|name| name == "dumb") {
        let what = "holdfast top needs a terminal that can move its cursor; use `holdfast status`";
        return Err(CliError::Usage(what.into()));
    }
    // Before the screen changes, so that a wrong address is an error like that of other commands.
    let client = session.connect().await?;
    let mut screen = Screen::new(session.view.color);
    let mut ends =
        [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup(), SignalKind::quit()]
            .map(signal)
            .into_iter()
            .collect::<Result<Vec<_>, _>>()?;
    let mut terminal = Terminal::open()?;
    let mut keys = read_keys();
    let (news, mut answers) = mpsc::channel(1);
    let feed = feed::follow(session, client, news);
    tokio::pin!(feed);
    loop {
        terminal.draw(|frame| draw::draw(frame, &mut screen))?;
        let pressed = tokio::select! {
            () = &mut feed => None,
            Some(answer) = answers.recv() => {
                if screen.receive(answer) {
                    // Connecting may have printed a warning.
                    terminal.clear()?;
                }
                None
            }
            event = keys.recv() => match event {
                Some(event) => Some(event),
                // The terminal is gone.
                None => return Ok(0),
            },
            () = any(&mut ends) => return Ok(0),
            () = tokio::time::sleep(REDRAW) => None,
        };
        let Some(Event::Key(key)) = pressed else { continue };
        match screen.press(key) {
            Reaction::Draw => {}
            Reaction::Clear => terminal.clear()?,
            Reaction::Suspend => terminal.suspend()?,
            Reaction::Quit => return Ok(0),
        }
    }
}

/// Reads keys on a thread of its own, which ends with the process.
fn read_keys() -> mpsc::Receiver<Event> {
    let (sender, receiver) = mpsc::channel(KEYS);
    std::thread::spawn(move || {
        while let Ok(event) = event::read() {
            if sender.blocking_send(event).is_err() {
                return;
            }
        }
    });
    receiver
}

/// Waits for one of these signals.
async fn any(signals: &mut [tokio::signal::unix::Signal]) {
    let waiting = signals.iter_mut().map(|signal| Box::pin(signal.recv()));
    futures::future::select_all(waiting).await;
}
