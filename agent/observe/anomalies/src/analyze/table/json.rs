//! Turns JSON into rows: an array or lines of objects or of arrays, or the answer of Prometheus' `query_range`.

use super::{InputError, grid::Grid};
use serde_json::{Deserializer, Value};
use std::collections::BTreeSet;

/// Objects with more different keys aren't the rows of a table.
const MAX_KEYS: usize = 64;

pub(super) fn is_json(text: &str) -> bool {
    let mut signs = text.chars().filter(|c| !c.is_whitespace());
    matches!((signs.next(), signs.next()), (Some('{'), Some('"')) | (Some('['), Some('{' | '[')))
}

/// The line of each row is its number.
pub(super) fn read(text: &str) -> Result<Grid, InputError> {
    let values: Result<Vec<Value>, _> = Deserializer::from_str(text).into_iter().collect();
    let values = values.map_err(|error| InputError::Table(format!("the JSON is damaged: {error}")))?;
    let mut grid = Grid::default();
    grid.separator = b',';
    let records = match values.as_slice() {
        [Value::Array(records)] => records,
        [answer] if answer["data"]["result"].is_array() => {
            push_prometheus(&mut grid, &answer["data"]["result"]);
            return Ok(grid);
        }
        [Value::Object(wrapper)] => wrapper.values().find_map(Value::as_array).unwrap_or(&values),
        _ => &values,
    };
    let keys: BTreeSet<&str> = records
        .iter()
        .filter_map(Value::as_object)
        .flat_map(|object| object.keys().map(String::as_str))
        .collect();
    if keys.len() > MAX_KEYS {
        return Err(InputError::Table(format!(
            "the objects have over {MAX_KEYS} keys: keep the time and the values"
        )));
    }
    grid.push(1, keys.iter().copied());
    for (line, record) in (1..).zip(records) {
        let cells: Vec<String> = match record {
            Value::Array(cells) => cells.iter().map(cell).collect(),
            _ => keys.iter().map(|key| cell(&record[key])).collect(),
        };
        grid.push(line, cells.iter().map(String::as_str));
    }
    Ok(grid)
}

fn push_prometheus(grid: &mut Grid, result: &Value) {
    /// A series' name is repeated in each of its rows.
    const MAX_NAME_CHARS: usize = 200;
    grid.push(1, ["time", "value", "series"].into_iter());
    let mut line = 0;
    for (number, series) in (1..).zip(result.as_array().into_iter().flatten()) {
        let labels = series["metric"].as_object().into_iter().flatten();
        let mut name =
            labels.map(|(key, value)| format!("{key}={}", cell(value))).collect::<Vec<_>>().join(" ");
        if let Some((end, _)) = name.char_indices().nth(MAX_NAME_CHARS) {
            name = format!("{}… #{number}", &name[..end]);
        }
        for sample in series["values"].as_array().into_iter().flatten() {
            line += 1;
            grid.push(line, [cell(&sample[0]).as_str(), &cell(&sample[1]), &name].into_iter());
        }
    }
}

fn cell(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        other => other.to_string(),
    }
}
