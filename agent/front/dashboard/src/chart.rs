//! Charts of one time series each, as SVG. The stylesheet colours them.

use minijinja::{HtmlEscape, Value};
use std::fmt::Write as _;

const WIDTH: f64 = 600.0;
const HEIGHT: f64 = 100.0;

/// A value at a time in milliseconds since 1970. It holds until the next point.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Point {
    pub at_ms: u64,
    pub value: f64,
}

pub struct Chart<'a> {
    /// What the chart shows, for people who can't see it.
    pub label: &'a str,
    pub points: &'a [Point],
    /// The end of the time axis. It begins with the first point.
    pub until_ms: u64,
    /// The lowest and the highest normal value.
    pub normal: Option<(f64, f64)>,
    /// Values go up to 100.
    pub is_percent: bool,
    /// The time of a failure.
    pub mark_ms: Option<u64>,
}

impl Chart<'_> {
    /// `None` without points.
    pub fn svg(&self) -> Option<Value> {
        let from = self.points.first()?.at_ms;
        let until = self.until_ms.max(from + 1);
        let (low, high) = self.range();
        let x = |at: u64| at.clamp(from, until).saturating_sub(from) as f64 / (until - from) as f64 * WIDTH;
        let y = |value: f64| HEIGHT - (value - low) / (high - low) * HEIGHT;
        let mut svg = format!(
            "<svg class=\"chart\" viewBox=\"0 0 {WIDTH} {HEIGHT}\" preserveAspectRatio=\"none\" role=\"img\" \
             aria-label=\"{}\">",
            HtmlEscape(self.label)
        );
        if let Some((bottom, top)) = self.normal {
            let (top, bottom) = (y(top.min(high)), y(bottom.max(low)));
            write(
                &mut svg,
                format_args!(
                    "<rect class=\"normal\" x=\"0\" y=\"{top:.1}\" width=\"{WIDTH}\" height=\"{:.1}\"/>",
                    (bottom - top).max(1.0)
                ),
            );
        }
        svg.push_str("<path class=\"line\" d=\"");
        for (i, point) in self.points.iter().enumerate() {
            let (x, y) = (x(point.at_ms), y(point.value));
            match i {
                0 => write(&mut svg, format_args!("M{x:.1} {y:.1}")),
                _ => write(&mut svg, format_args!("H{x:.1}V{y:.1}")),
            }
        }
        write(&mut svg, format_args!("H{WIDTH}\"/>"));
        if let Some(mark) = self.mark_ms {
            let x = x(mark);
            write(&mut svg, format_args!("<path class=\"mark\" d=\"M{x:.1} 0V{HEIGHT}\"/>"));
        }
        svg.push_str("</svg>");
        Some(Value::from_safe_string(svg))
    }

    /// From 0, unless values are negative, to a bit more than the highest value, or to 100 %.
    fn range(&self) -> (f64, f64) {
        let values = || self.points.iter().map(|point| point.value);
        let low = values().fold(0.0, f64::min);
        let high = values().fold(0.0, f64::max);
        if self.is_percent && high <= 100.0 {
            return (low, 100.0);
        }
        (low, if high > low { high + (high - low) * 0.05 } else { low + 1.0 })
    }
}

fn write(out: &mut String, text: std::fmt::Arguments<'_>) {
    out.write_fmt(text).expect("writing to a string can't fail");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chart_has_its_line_the_normal_range_and_the_failure() {
        let points = [Point { at_ms: 0, value: 0.0 }, Point { at_ms: 50, value: 100.0 }];
        let chart = Chart {
            label: "a \"b\" <c>",
            points: &points,
            until_ms: 100,
            normal: Some((0.0, 20.0)),
            is_percent: false,
            mark_ms: Some(50),
        };
        let svg = chart.svg().unwrap().to_string();
        assert!(svg.contains("M0.0 100.0H300.0V4.8H600"), "{svg}");
        assert!(svg.contains("M300.0 0V100") && svg.contains("class=\"normal\""), "{svg}");
        assert!(!svg.contains("<c>") && !svg.contains("\"b\""), "{svg}");
        assert!(Chart { points: &[], ..chart }.svg().is_none());
    }

    #[test]
    fn equal_values_have_a_range() {
        let points = [Point { at_ms: 5, value: 0.0 }];
        let chart =
            Chart { label: "", points: &points, until_ms: 5, normal: None, is_percent: false, mark_ms: None };
        assert!(!chart.svg().unwrap().to_string().contains("NaN"));
    }
}
