//! Line charts in SVG. The drawing stretches to its box; the labels are HTML and keep their size.

use std::ops::Range;

use maud::{Html, html};

use super::time::{clock, clock_stamp};
use crate::cluster::Series;
use crate::text::known;

pub(crate) const COLLECTING: &str = "Collecting samples…";
const SPARKLINE_POINTS_MAX: usize = 30;

/// Draws a series with its latest value, or says `absent` while it has fewer than two points. `span`
/// is the time from the left edge to the right one.
pub(crate) fn chart(
    title: &str,
    series: &Series,
    span: &Range<i64>,
    show: fn(f64) -> String,
    absent: &str,
) -> Html {
    let since_start = |points: &'_ [(i64, f64)]| {
        points[points.partition_point(|(time_ms, _)| *time_ms < span.start)..].to_vec()
    };
    // The points of `past` were computed, not sampled, and lie before all others.
    let past = since_start(&series.past);
    let points = [past.clone(), since_start(&series.points)].concat();
    let top = ceiling(&points);
    let placed = place(&points, span, top);
    let is_partial = series.partial_at_ms >= Some(span.start);
    html! {
        figure.card.chart {
            figcaption { (title) strong { (known(series.points.last(), |(_, value)| show(*value))) } }
            @if points.len() > 1 {
                div.scale { span { (show(top)) } span { (show(top / 2.0)) } span { "0" } }
                svg viewBox="0 0 100 100" preserveAspectRatio="none" role="img"
                    aria-label={ (title) " over time" } {
                    path.grid d="M0 0H100M0 50H100M0 100H100" {}
                    @if !past.is_empty() {
                        // The dashed line includes the first sampled point, so that the two lines meet.
                        polyline.past points=(line(&placed[..placed.len().min(past.len() + 1)])) {}
                    }
                    (curve(&placed[past.len()..]))
                    // The strip from one point's x to the next one's carries the tooltip of the later point.
                    @for (pair, (time_ms, value)) in placed.windows(2).zip(&points[1..]) {
                        rect x=(format!("{:.2}", pair[0].0))
                            width=(format!("{:.2}", pair[1].0 - pair[0].0)) height="100" {
                            title data-at=(time_ms) { (show(*value)) " at " (clock(*time_ms)) " UTC" }
                        }
                    }
                }
                div.times { (clock_stamp(span.start)) span { (clock_stamp(span.end)) " " span.zone { "UTC" } } }
                @if !past.is_empty() { small { "Dashed: derived from the timestamps of stored records" } }
                @if is_partial { small { "Some points are missing data for some partitions, and may be too low." } }
            } @else {
                p { (absent) }
            }
        }
    }
}

/// Draws the latest points beside a figure in a table, unless all are zero.
pub(crate) fn sparkline(Series { points, .. }: &Series, figure: &str) -> Html {
    let points = &points[points.len().saturating_sub(SPARKLINE_POINTS_MAX)..];
    let span = points.first().map_or(0, |(first_ms, _)| *first_ms)
        ..points.last().map_or(0, |(last_ms, _)| *last_ms);
    html! {
        @if points.len() > 1 && points.iter().any(|(_, value)| *value > 0.0) {
            svg.sparkline viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true" {
                (curve(&place(points, &span, ceiling(points))))
            }
        }
        span.figure { (figure) }
    }
}

fn curve(placed: &[(f64, f64)]) -> Html {
    let line = line(placed);
    let left = placed.first().map_or(100.0, |(x, _)| *x);
    let right = placed.last().map_or(100.0, |(x, _)| *x);
    html! { polygon points=(format!("{left:.2},100 {line} {right:.2},100")) {} polyline points=(line) {} }
}

fn line(placed: &[(f64, f64)]) -> String {
    placed
        .iter()
        .map(|(x, y)| format!("{x:.2},{y:.1}"))
        .collect::<Vec<_>>()
        .join(" ")
}

/// Returns the points in percent from the left and from the top.
fn place(points: &[(i64, f64)], span: &Range<i64>, top: f64) -> Vec<(f64, f64)> {
    let width_ms = (span.end - span.start).max(1) as f64;
    let x = |time_ms: i64| (100.0 * (time_ms - span.start) as f64 / width_ms).min(100.0);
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
