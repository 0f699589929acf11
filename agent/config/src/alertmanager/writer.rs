//! Writes the alerting file as text: channels, routes, schedules and inhibitions.

use super::{
    conditions::Clause,
    intervals::Intervals,
    name,
    names::Names,
    reader::{Reader, Route},
    receivers::Receivers,
    routes::Listed,
    toml::{comment, list, quote},
};
use crate::duration;
use cluster_core::limits::COMPARED_LABELS_MAX;

/// The defaults that differ from Alertmanager's.
const HEADING: &str = "
# Where no group_wait and group_interval are given, Holdfast waits for 1s and 10s, not for 30s and 5m.
# A receiver has 5s to answer, unless its channel has a `timeout`.
";

pub struct Writer<'f> {
    pub reader: Reader<'f>,
    pub receivers: Receivers,
    pub intervals: Intervals,
    /// The schedules that routes use: their names, and the lines of their tables.
    pub schedules: Vec<(String, Vec<String>)>,
    /// The names of the schedules.
    pub names: Names,
}

impl Writer<'_> {
    pub fn write(&mut self, listed: &[Listed], inhibits: &[(usize, Vec<String>)]) -> String {
        let file = self.reader.file.to_owned();
        let mut out = comment(&format!("Translated from {file} by `holdfast alert import`."));
        out.push_str(HEADING);
        for (receiver, channels) in &self.receivers {
            for channel in channels {
                out.push_str(&format!("\n{}\n", comment(&format!("Receiver {receiver}."))));
                out.push_str(&format!(
                    "[channel.{}]\n{}\n",
                    quote_name(&channel.name),
                    channel.lines.join("\n")
                ));
            }
        }
        out.push_str(
            "\n# The first route that matches takes an alert; later ones are tried only after `continue`.\n",
        );
        for (i, Listed { index, condition, continues }) in listed.iter().enumerate() {
            let route = self.reader.routes[*index].clone();
            let condition = match condition {
                Clause::If { holds, .. } => Some(holds.as_str()),
                Clause::Always | Clause::Never => None,
            };
            let place = comment(&format!("{file}:{}: receiver {}", route.line, route.receiver));
            out.push_str(&format!("{}{place}\n[[route]]\n", if i > 0 { "\n" } else { "" }));
            let channels = self.receivers.get(&route.receiver).into_iter().flatten();
            let channels: Vec<String> = channels.map(|channel| channel.name.clone()).collect();
            if channels.is_empty() {
                out.push_str("# This receiver has no channels.\n");
            }
            for line in self.route_lines(&route, condition, &channels, *continues) {
                out.push_str(&format!("{line}\n"));
            }
        }
        for (name, lines) in &self.schedules {
            out.push_str(&format!("\n[schedule.{}]\n{}\n", quote_name(name), lines.join("\n")));
        }
        for (line, lines) in inhibits {
            let place = comment(&format!("{file}:{line}"));
            out.push_str(&format!("\n{place}\n[[inhibit]]\n{}\n", lines.join("\n")));
        }
        self.note_unused_intervals();
        out
    }

    fn note_unused_intervals(&mut self) {
        let routes = &self.reader.routes;
        let is_named =
            |name: &String| routes.iter().any(|r| r.mute.contains(name) || r.active.contains(name));
        let unused = self.intervals.iter().filter(|(name, _)| !is_named(name));
        for (name, parts) in unused.collect::<Vec<_>>() {
            let what = format!("time interval {} is left out: no route names it", name.escape_debug());
            let line = parts.first().map_or(1, |part| part.line);
            self.reader.notes.add(line, what, "name it in a route if that isn't meant");
        }
    }

    fn route_lines(
        &mut self,
        route: &Route,
        condition: Option<&str>,
        channels: &[String],
        continues: bool,
    ) -> Vec<String> {
        let mut lines: Vec<String> =
            condition.map(|text| format!("match = {}", quote(text))).into_iter().collect();
        lines.push(format!("channels = {}", list(channels)));
        let mut group_by = route.group_by.clone();
        if group_by.len() > COMPARED_LABELS_MAX {
            let what = format!("group_by has more than {COMPARED_LABELS_MAX} labels");
            self.reader.notes.add(route.line, what, "the first of them are imported");
            group_by.truncate(COMPARED_LABELS_MAX);
        }
        lines.push(format!("group_by = {}", list(&group_by)));
        let waits = [
            ("group_wait", route.group_wait),
            ("group_interval", route.group_interval),
            ("repeat", route.repeat.map(|ms| ms.max(1_000))),
        ];
        lines.extend(
            waits.into_iter().filter_map(|(key, ms)| Some(format!("{key} = \"{}\"", duration::to_text(ms?)))),
        );
        if continues {
            lines.push("continue = true".to_owned());
        }
        if let Some(schedule) = self.schedule(route) {
            lines.push(format!("schedule = {}", quote(&schedule)));
        }
        lines
    }

    /// The schedule that is active while one of the route's active intervals is and none of its mute intervals is.
    fn schedule(&mut self, route: &Route) -> Option<String> {
        const NAME_BYTES: usize = 60;
        let (active, mute) = (self.parts(route, &route.active), self.parts(route, &route.mute));
        match (active.as_slice(), mute.as_slice()) {
            ([], []) => return None,
            ([one], []) => return Some(one.clone()),
            _ => {}
        }
        let mut lines = Vec::new();
        if !active.is_empty() {
            lines.push(format!("any_of = {}", list(&active)));
        }
        if !mute.is_empty() {
            lines.push(format!("except = {}", list(&mute)));
        }
        if let Some((name, _)) = self.schedules.iter().find(|(_, known)| *known == lines) {
            return Some(name.clone());
        }
        let mut words = route.active.join("-or-");
        if !mute.is_empty() {
            words.push_str(&format!("-not-{}", route.mute.join("-")));
        }
        let name = self.names.take(&name(&words, NAME_BYTES));
        self.schedules.push((name.clone(), lines));
        Some(name)
    }

    /// The schedules for the parts of these intervals.
    fn parts(&mut self, route: &Route, intervals: &[String]) -> Vec<String> {
        const NAME_BYTES: usize = 55;
        let mut names = Vec::new();
        for interval in intervals {
            let Some(parts) = self.intervals.get(interval) else {
                let what = format!("there is no time interval {}", interval.escape_debug());
                self.reader.notes.add(route.line, what, "add it to time_intervals");
                continue;
            };
            let parts: Vec<Vec<String>> = parts
                .iter()
                .map(|part| {
                    let place = comment(&format!("{}:{}: {interval}", self.reader.file, part.line));
                    [vec![place], part.lines.clone()].concat()
                })
                .collect();
            let count = parts.len();
            for (i, lines) in parts.into_iter().enumerate() {
                if let Some((name, _)) = self.schedules.iter().find(|(_, known)| *known == lines) {
                    names.push(name.clone());
                    continue;
                }
                let name = name(interval, NAME_BYTES);
                let name = if count > 1 { format!("{name}-{}", i + 1) } else { name };
                let name = self.names.take(&name);
                self.schedules.push((name.clone(), lines));
                names.push(name);
            }
        }
        names
    }
}

/// A key of TOML, with quotes only where it needs them.
fn quote_name(name: &str) -> String {
    if name.contains('.') { quote(name) } else { name.to_owned() }
}
