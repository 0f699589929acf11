/// A sentence with names of captures: `{process} ran out of memory[ in {cgroup}]`. A part in brackets is left out if a
/// capture in it is missing.
#[derive(Debug)]
pub(super) struct Summary(Vec<Part>);

#[derive(Debug)]
enum Part {
    Text(String),
    Capture(String),
    Optional(Summary),
}

impl Summary {
    pub fn parse(text: &str) -> Summary {
        let mut parts = Vec::new();
        let mut rest = text;
        while !rest.is_empty() {
            let start = rest.find(['{', '[']).unwrap_or(rest.len());
            if start > 0 {
                parts.push(Part::Text(rest[..start].to_owned()));
            }
            rest = &rest[start..];
            let end = if rest.starts_with('{') { '}' } else { ']' };
            let Some((inner, after)) = rest.get(1..).and_then(|rest| rest.split_once(end)) else {
                parts.push(Part::Text(rest.to_owned()));
                break;
            };
            parts.push(match end {
                '}' => Part::Capture(inner.to_owned()),
                // Without brackets in it, so this ends.
                _ => Part::Optional(Summary::parse(&inner.replace('[', ""))),
            });
            rest = after;
        }
        Summary(parts)
    }

    /// The names of all captures.
    pub fn names(&self) -> Vec<&str> {
        let names = self.0.iter().flat_map(|part| match part {
            Part::Text(_) => Vec::new(),
            Part::Capture(name) => vec![&**name],
            Part::Optional(summary) => summary.names(),
        });
        names.collect()
    }

    pub fn fill(&self, captures: &[(&str, String)]) -> String {
        let value = |name: &str| captures.iter().find(|(other, _)| *other == name).map(|(_, value)| &**value);
        let mut text = String::new();
        for part in &self.0 {
            match part {
                Part::Text(part) => text.push_str(part),
                Part::Capture(name) => text.push_str(value(name).unwrap_or("?")),
                Part::Optional(summary) if summary.names().into_iter().all(|name| value(name).is_some()) => {
                    text.push_str(&summary.fill(captures));
                }
                Part::Optional(_) => {}
            }
        }
        text
    }
}
