//! What the screen shows, and what each key does.

use super::{
    feed::{Answer, Snapshot},
    lists::{List, lists},
};
use crate::text::RenderContext;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyEventKind, KeyModifiers};
use std::time::Instant;

/// The maximum number of characters of a filter.
const FILTER: usize = 64;

/// A text that covers the lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Page {
    Help,
    /// Everything that the agent says about the cluster's health.
    Reasons,
}

/// What a key changes outside the screen's own state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reaction {
    Draw,
    /// Draw everything again.
    Clear,
    Suspend,
    Quit,
}

pub struct Screen {
    pub color: bool,
    pub snapshot: Option<Box<Snapshot>>,
    /// When the snapshot came.
    pub received_at: Instant,
    /// Why there is no newer snapshot.
    pub problem: Option<String>,
    pub lists: Vec<List>,
    /// The list that the keys scroll.
    pub selected: usize,
    /// For each list, the number of its first visible row, and how many rows were visible.
    pub scrolled: Vec<(usize, usize)>,
    pub filter: String,
    pub is_typing: bool,
    pub page: Option<Page>,
    /// The same as in `scrolled`, for lines of the page.
    pub page_scrolled: (usize, usize),
}

impl Screen {
    pub fn new(color: bool) -> Self {
        Self {
            color,
            snapshot: None,
            received_at: Instant::now(),
            problem: None,
            lists: Vec::new(),
            selected: 0,
            scrolled: Vec::new(),
            filter: String::new(),
            is_typing: false,
            page: None,
            page_scrolled: (0, 0),
        }
    }

    /// Returns whether the whole screen must be drawn again.
    pub fn receive(&mut self, answer: Answer) -> bool {
        match answer {
            Answer::Snapshot(snapshot) => self.show(snapshot, RenderContext::of_this_terminal()),
            Answer::Connected => return true,
            Answer::Failed(why) => self.problem = Some(why),
        }
        false
    }

    pub fn show(&mut self, snapshot: Box<Snapshot>, view: RenderContext) {
        self.lists = lists(&snapshot, view);
        self.scrolled.resize(self.lists.len(), (0, 0));
        (self.snapshot, self.received_at, self.problem) = (Some(snapshot), Instant::now(), None);
        if self.lists[self.selected].is_left_out() {
            self.selected = 0;
        }
        self.filter_lists();
    }

    fn filter_lists(&mut self) {
        for list in &mut self.lists {
            list.filter(&self.filter);
        }
    }

    pub fn press(&mut self, key: KeyEvent) -> Reaction {
        if key.kind == KeyEventKind::Release {
            return Reaction::Draw;
        }
        if key.modifiers.contains(KeyModifiers::CONTROL) {
            match key.code {
                KeyCode::Char('c' | 'd') => return Reaction::Quit,
                KeyCode::Char('z') => return Reaction::Suspend,
                KeyCode::Char('l') => return Reaction::Clear,
                KeyCode::Char('u') if self.is_typing => self.set_filter(String::new()),
                KeyCode::Char('f') => self.scroll_pages(1),
                KeyCode::Char('b') => self.scroll_pages(-1),
                _ => {}
            }
            return Reaction::Draw;
        }
        match key.code {
            KeyCode::Up => self.scroll(-1),
            KeyCode::Down => self.scroll(1),
            KeyCode::PageUp => self.scroll_pages(-1),
            KeyCode::PageDown => self.scroll_pages(1),
            KeyCode::Home => self.scroll(isize::MIN),
            KeyCode::End => self.scroll(isize::MAX),
            KeyCode::Tab | KeyCode::Right => self.select(1),
            KeyCode::BackTab | KeyCode::Left => self.select(-1),
            KeyCode::F(1) => self.open(Page::Help),
            KeyCode::Esc if self.page.is_some() => self.page = None,
            KeyCode::Esc if self.is_typing || !self.filter.is_empty() => {
                self.is_typing = false;
                self.set_filter(String::new());
            }
            KeyCode::Esc => return Reaction::Quit,
            _ if self.is_typing => self.edit(key.code),
            KeyCode::Char(c) => return self.command(c),
            _ => {}
        }
        Reaction::Draw
    }

    fn command(&mut self, c: char) -> Reaction {
        match c {
            'q' if self.page.is_some() => self.page = None,
            'q' | 'Q' => return Reaction::Quit,
            'k' => self.scroll(-1),
            'j' => self.scroll(1),
            ' ' => self.scroll_pages(1),
            'g' => self.scroll(isize::MIN),
            'G' => self.scroll(isize::MAX),
            'l' => self.select(1),
            'h' => self.select(-1),
            '?' => self.open(Page::Help),
            'r' => self.open(Page::Reasons),
            '/' => (self.is_typing, self.page) = (true, None),
            _ => {}
        }
        Reaction::Draw
    }

    fn edit(&mut self, code: KeyCode) {
        match code {
            KeyCode::Enter => self.is_typing = false,
            KeyCode::Backspace => {
                let mut shorter = self.filter.clone();
                shorter.pop();
                self.set_filter(shorter);
            }
            KeyCode::Char(c) if !c.is_control() && self.filter.chars().count() < FILTER => {
                self.set_filter(format!("{}{c}", self.filter));
            }
            _ => {}
        }
    }

    fn set_filter(&mut self, filter: String) {
        self.filter = filter;
        self.filter_lists();
        self.scrolled.iter_mut().for_each(|(first, _)| *first = 0);
    }

    /// Opens the page, or closes it if it is open.
    fn open(&mut self, page: Page) {
        self.page = (self.page != Some(page)).then_some(page);
        self.page_scrolled.0 = 0;
    }

    /// Selects the next or the previous list that is shown.
    fn select(&mut self, step: isize) {
        let count = self.lists.len().cast_signed();
        let mut next = self.selected.cast_signed();
        for _ in 0..count {
            next = (next + step).rem_euclid(count);
            if !self.lists[next.cast_unsigned()].is_left_out() {
                self.selected = next.cast_unsigned();
                return;
            }
        }
    }

    fn scroll_pages(&mut self, pages: isize) {
        let visible = if self.page.is_some() { self.page_scrolled.1 } else { self.selected_scroll().1 };
        self.scroll(pages * visible.max(2).cast_signed().saturating_sub(1));
    }

    fn selected_scroll(&self) -> (usize, usize) {
        self.scrolled.get(self.selected).copied().unwrap_or_default()
    }

    /// Scrolls the page or the selected list. The next drawing corrects a place behind the end.
    fn scroll(&mut self, rows: isize) {
        let place = match self.page {
            Some(_) => Some(&mut self.page_scrolled),
            None => self.scrolled.get_mut(self.selected),
        };
        if let Some((first, _)) = place {
            *first = first.saturating_add_signed(rows);
        }
    }
}
