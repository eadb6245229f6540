//! Line charts in SVG. The drawing stretches to its box; the labels are HTML and keep their size.

use maud::{Markup, html};

use super::time::{clock, clock_stamp};
use crate::cluster::Series;
use crate::text::known;

pub(crate) const COLLECTING: &str = "Collecting samples…";
const SPARKLINE_POINTS_MAX: usize = 30;

/// Draws a series with its latest value, or says `absent` while it has fewer than two points.
pub(crate) fn chart(title: &str, series: &Series, show: fn(f64) -> String, absent: &str) -> Markup {
    let points = [&series.past[..], &series.points[..]].concat();
    let top = ceiling(&points);
    let placed = place(&points, top);
    html! {
        figure.card.chart {
            figcaption { (title) strong { (known(series.points.last(), |(_, value)| show(*value))) } }
            @if let [(first_ms, _), .., (last_ms, _)] = points[..] {
                div.scale { span { (show(top)) } span { (show(top / 2.0)) } span { "0" } }
                svg viewBox="0 0 100 100" preserveAspectRatio="none" role="img"
                    aria-label={ (title) " over time" } {
                    path.grid d="M0 0H100M0 50H100M0 100H100" {}
                    @if !series.past.is_empty() {
                        polyline.past points=(line(&placed[..placed.len().min(series.past.len() + 1)])) {}
                    }
                    (curve(&placed[series.past.len()..]))
                    @for (pair, (time_ms, value)) in placed.windows(2).zip(&points[1..]) {
                        rect x=(format!("{:.2}", pair[0].0))
                            width=(format!("{:.2}", pair[1].0 - pair[0].0)) height="100" {
                            title data-at=(time_ms) { (show(*value)) " at " (clock(*time_ms)) " UTC" }
                        }
                    }
                }
                div.times { (clock_stamp(first_ms)) span { (clock_stamp(last_ms)) " " span.zone { "UTC" } } }
                @if !series.past.is_empty() { small { "Dashed: " (series.past_note) } }
            } @else {
                p { (absent) }
            }
        }
    }
}

/// Draws the latest points beside a figure in a table, unless all are zero.
pub(crate) fn sparkline(Series { points, .. }: &Series, figure: &str) -> Markup {
    let points = &points[points.len().saturating_sub(SPARKLINE_POINTS_MAX)..];
    html! {
        @if points.len() > 1 && points.iter().any(|(_, value)| *value > 0.0) {
            svg.sparkline viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true" {
                (curve(&place(points, ceiling(points))))
            }
        }
        span.figure { (figure) }
    }
}

fn curve(placed: &[(f64, f64)]) -> Markup {
    let line = line(placed);
    let left = placed.first().map_or(100.0, |(x, _)| *x);
    html! { polygon points=(format!("{left:.2},100 {line} 100,100")) {} polyline points=(line) {} }
}

fn line(placed: &[(f64, f64)]) -> String {
    placed
        .iter()
        .map(|(x, y)| format!("{x:.2},{y:.1}"))
        .collect::<Vec<_>>()
        .join(" ")
}

/// Returns the points in percent from the left and from the top.
fn place(points: &[(i64, f64)], top: f64) -> Vec<(f64, f64)> {
    let [(first_ms, _), .., (last_ms, _)] = *points else {
        return Vec::new();
    };
    let x = |time_ms: i64| 100.0 * (time_ms - first_ms) as f64 / (last_ms - first_ms) as f64;
    points
        .iter()
        .map(|(time_ms, value)| (x(*time_ms), 100.0 - 100.0 * value / top))
        .collect()
}

/// Returns a round number above all values whose half is round too.
fn ceiling(points: &[(i64, f64)]) -> f64 {
    let largest = points.iter().map(|(_, value)| *value).fold(1.0, f64::max);
    let step = 2.0 * 10f64.powf(largest.log10().floor());
    ((largest / step).floor() + 1.0) * step
}
