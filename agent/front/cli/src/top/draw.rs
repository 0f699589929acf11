//! Draws the overview: the cluster's health and what to do, then as much of each list as there is room for.

use super::{
    canvas::Canvas,
    lists::List,
    screen::{Page, Screen},
    words::{cut, width, wrap},
};
use crate::{
    status::{consensus, health_word},
    text::{Tone, clean, count, span},
};
use holdfast_proto::v1::{GetStatusResponse, NodeState};
use ratatui::{Frame, layout::Rect, style::Modifier};

/// Between two columns.
const GAP: usize = 2;
/// Columns are made narrower down to this width. Then the last ones are left out.
const NARROWEST: usize = 8;
/// The lines of a list that is shown beside others: its title and two rows.
const LEAST_LINES: usize = 3;
/// How much faster the selected list grows than the others.
const SELECTED_GROWS: usize = 3;
/// Data of less than this age is called live.
const LIVE_SECONDS: u64 = 3;

const HELP: &[&str] = &[
    "Up Down k j       scroll by a row",
    "PgUp PgDn Space   scroll by a page",
    "Home End g G      to the first or last row",
    "Tab Left Right    the next or previous list",
    "/                 show only rows with a text",
    "r                 everything about the health",
    "Esc               back; in the overview: quit",
    "Ctrl-L            draw everything again",
    "q Ctrl-C          quit",
    "",
    "Each list begins with what needs attention. holdfast status prints the same once.",
];

pub fn draw(frame: &mut Frame<'_>, screen: &mut Screen) {
    let area = frame.area();
    let footer = u16::from(area.height > 4);
    let lists = Rect { height: area.height - footer, ..area };
    let mut canvas = Canvas::new(frame.buffer_mut(), lists, screen.color);
    draw_health(&mut canvas, screen);
    match screen.page {
        Some(page) => draw_page(&mut canvas, page, screen),
        None => draw_lists(&mut canvas, screen),
    }
    let last = Rect { y: area.bottom() - footer, height: footer, ..area };
    draw_footer(&mut Canvas::new(frame.buffer_mut(), last, screen.color), screen);
}

/// The cluster, how old the data is, and a sentence on what to do.
fn draw_health(canvas: &mut Canvas<'_>, screen: &Screen) {
    let Some(snapshot) = &screen.snapshot else {
        let why = screen.problem.as_deref().unwrap_or("Waiting for the agent's answer.");
        return wrap(&clean(why), canvas.columns())
            .iter()
            .for_each(|line| canvas.line(&[(line, Tone::Plain)]));
    };
    let status = &snapshot.status;
    let seconds = screen.received_at.elapsed().as_secs();
    let age = if seconds < LIVE_SECONDS { "live".into() } else { format!("{} old", age(seconds)) };
    let room = canvas.columns().saturating_sub(width(&age) + GAP);
    canvas.sides(&[(&cut(&consensus(status), room), Tone::Heading)], &age);

    let (word, tone, mut texts) = match &screen.problem {
        Some(why) => ("NO ANSWER", Tone::Bad, vec![format!("{why}; the data is {} old", self::age(seconds))]),
        None => {
            let (word, tone) = health_word(status);
            (word, tone, if status.reasons.is_empty() { vec![calm(status)] } else { status.reasons.clone() })
        }
    };
    // A third of a small screen, less of a large one.
    let most = (canvas.lines() / 8).clamp(1, 8) + 1;
    texts[0] = format!("{word}: {}", texts[0]);
    let mut shown = 0;
    for (at, text) in texts.iter().enumerate() {
        let mut lines = wrap(&clean(text), canvas.columns());
        let is_last = at + 1 == texts.len();
        if at > 0 && shown + lines.len() + usize::from(!is_last) > most {
            let more = count(u64::try_from(texts.len() - at).unwrap_or(u64::MAX), "more reason");
            return canvas.line(&[(&format!("… and {more}: press r"), Tone::Plain)]);
        }
        if lines.len() > most {
            lines.truncate(most);
            lines[most - 1] = cut(&format!("{} …", lines[most - 1]), canvas.columns());
        }
        for line in &lines {
            match line.strip_prefix(word).filter(|_| shown == 0) {
                Some(rest) => canvas.line(&[(word, tone), (rest, Tone::Plain)]),
                None => canvas.line(&[(line, Tone::Plain)]),
            }
            shown += 1;
        }
    }
}

fn age(seconds: u64) -> String {
    span(seconds * 1_000)
}

/// What to say about a cluster that needs nothing.
fn calm(status: &GetStatusResponse) -> String {
    let alive = status.nodes.iter().filter(|node| node.state() == NodeState::Alive).count();
    let running: u64 = status.workloads.iter().map(|workload| u64::from(workload.running)).sum();
    let alive = count(u64::try_from(alive).unwrap_or(u64::MAX), "node");
    match running {
        0 => format!("{alive} alive. Nothing needs attention."),
        running => format!("{alive} alive, {} running. Nothing needs attention.", count(running, "instance")),
    }
}

fn draw_page(canvas: &mut Canvas<'_>, page: Page, screen: &mut Screen) {
    let texts: Vec<String> = match (page, &screen.snapshot) {
        (Page::Help, _) => HELP.iter().map(|line| (*line).to_owned()).collect(),
        (Page::Reasons, Some(snapshot)) if snapshot.status.reasons.is_empty() => vec![calm(&snapshot.status)],
        (Page::Reasons, Some(snapshot)) => snapshot.status.reasons.clone(),
        (Page::Reasons, None) => Vec::new(),
    };
    canvas.line(&[]);
    let columns = canvas.columns();
    let lines: Vec<String> = texts
        .iter()
        .flat_map(|text| match width(text) <= columns {
            // Keeps the columns of the help.
            true => vec![clean(text).into_owned()],
            false => wrap(&clean(text), columns),
        })
        .collect();
    let first = screen.page_scrolled.0.min(lines.len().saturating_sub(canvas.lines()));
    screen.page_scrolled = (first, canvas.lines());
    lines[first..].iter().for_each(|line| canvas.line(&[(line, Tone::Plain)]));
}

fn draw_lists(canvas: &mut Canvas<'_>, screen: &mut Screen) {
    let wanted: Vec<usize> =
        screen.lists.iter().map(|list| if list.is_left_out() { 0 } else { 2 + list.count() }).collect();
    let lines = share(&wanted, screen.selected, canvas.lines());
    for (at, list) in screen.lists.iter().enumerate() {
        let is_selected = at == screen.selected;
        let mut part = canvas.take(lines[at]);
        let place = &mut screen.scrolled[at];
        *place = draw_list(&mut part, list, place.0, is_selected, !screen.filter.is_empty());
    }
}

/// Divides the lines of the screen among lists. The selected one gets more, or all if there is room for one only.
fn share(wanted: &[usize], selected: usize, lines: usize) -> Vec<usize> {
    let mut shares = vec![0; wanted.len()];
    if lines < LEAST_LINES * wanted.iter().filter(|wanted| **wanted > 0).count() {
        if let Some(share) = shares.get_mut(selected) {
            *share = lines;
        }
        return shares;
    }
    let mut left = lines;
    for (share, wanted) in shares.iter_mut().zip(wanted) {
        *share = LEAST_LINES.min(*wanted);
        left -= *share;
    }
    while left > 0 {
        let before = left;
        for at in 0..wanted.len() {
            let step = if at == selected { SELECTED_GROWS } else { 1 };
            let more = step.min(left).min(wanted[at] - shares[at]);
            shares[at] += more;
            left -= more;
        }
        if left == before {
            break;
        }
    }
    shares
}

/// Returns the number of the first visible row, and how many rows are visible.
fn draw_list(
    canvas: &mut Canvas<'_>,
    list: &List,
    first: usize,
    is_selected: bool,
    is_filtered: bool,
) -> (usize, usize) {
    let with_headings = canvas.lines() >= 2 + list.count().min(2);
    let visible = canvas.lines().saturating_sub(1 + usize::from(with_headings));
    let first = first.min(list.count().saturating_sub(visible));
    let last = list.count().min(first + visible);
    let place = match list.count() {
        0 => String::new(),
        all if is_filtered => format!("{}-{last} of {all} found", first + 1),
        all if all > visible => format!("{}-{last} of {all}", first + 1),
        _ => String::new(),
    };
    let room = canvas.columns().saturating_sub(width(list.name) + width(&place) + 2 * GAP);
    let summary = format!("  {}", cut(&list.summary, room));
    canvas.emphasis = if is_selected { Modifier::REVERSED } else { Modifier::empty() };
    canvas.sides(&[(list.name, Tone::Heading), (&summary, Tone::Plain)], &place);
    canvas.emphasis = Modifier::empty();
    if list.count() == 0 {
        let text = if list.is_empty() { list.if_empty } else { "None matches." };
        canvas.line(&[(text, Tone::Plain)]);
        return (first, visible);
    }
    let widths = fit(&list.widths, canvas.columns());
    if with_headings {
        canvas.cells(&widths, GAP, list.headings.iter().map(|heading| (*heading, Tone::Heading)));
    }
    for row in list.rows(first).take(visible) {
        canvas.cells(&widths, GAP, row.iter().map(|cell| (cell.text(), cell.tone())));
    }
    (first, visible)
}

/// Makes the widest columns narrower until all fit, and leaves out the last ones if that isn't enough.
fn fit(natural: &[usize], columns: usize) -> Vec<usize> {
    let mut widths: Vec<usize> = natural.iter().map(|width| (*width).min(columns)).collect();
    while widths.iter().sum::<usize>() + GAP * widths.len().saturating_sub(1) > columns {
        match widths.iter_mut().max_by_key(|width| **width) {
            Some(widest) if *widest > NARROWEST => *widest -= 1,
            _ => {
                widths.pop();
            }
        }
    }
    widths
}

fn draw_footer(canvas: &mut Canvas<'_>, screen: &Screen) {
    let filter = clean(&screen.filter);
    let text = match (screen.page, screen.is_typing, screen.filter.is_empty()) {
        (Some(_), ..) => "Esc back  q quit".to_owned(),
        (None, true, _) => format!("/{filter}_  Enter keep  Esc show all rows"),
        (None, false, false) => format!("Only rows with \"{filter}\"  / change  Esc show all rows"),
        (None, false, true) => "q quit  / find  Tab next list  r reasons  ? help".to_owned(),
    };
    canvas.line(&[(&text, Tone::Plain)]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_share_the_screen_and_the_selected_one_gets_more() {
        assert_eq!(share(&[1_002, 5_002, 0, 3], 0, 20), [12, 5, 0, 3]);
        assert_eq!(share(&[5, 4, 0, 0], 1, 20), [5, 4, 0, 0]);
        assert_eq!(share(&[1_002, 5_002, 3, 3], 1, 8), [0, 8, 0, 0]);
        assert_eq!(share(&[], 0, 8), [0; 0]);
    }

    #[test]
    fn wide_columns_shrink_first() {
        assert_eq!(fit(&[10, 5, 40], 80), [10, 5, 40]);
        assert_eq!(fit(&[10, 5, 40], 39), [10, 5, 20]);
        assert_eq!(fit(&[30, 5, 40], 39), [15, 5, 15]);
        assert_eq!(fit(&[10, 5, 40], 12), [8]);
        assert_eq!(fit(&[10, 5], 0), [0]);
    }
}
