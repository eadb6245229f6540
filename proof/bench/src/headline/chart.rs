//! The chart: for each load and round trip a bar, whose length is Klamm's figure as a share of Kafka's.
//!
//! It leaves out the loads that overload Kafka, whose short bars would flatter Klamm.

use super::loads;
use super::saved::{Case, Saved};
use crate::target::Target;

pub(super) const TITLE: &str = "Klamm's figures as a share of Apache Kafka's (shorter is better)";
const INK: &str = "#1f2328";
/// From the shortest round trip to the longest. They differ in brightness too.
const COLOURS: [&str; 3] = ["#032563", "#0969da", "#80ccff"];
const WIDTH: f64 = 820.0;
const TOP: f64 = 72.0;
const BARS_LEFT: f64 = 340.0;
const BAR_HEIGHT: f64 = 10.0;
const LOAD_GAP: f64 = 8.0;
const LEGEND_STEP: f64 = 80.0;
/// The length of a bar that is as long as Kafka's.
const KAFKA_LENGTH: f64 = 280.0;
/// A longer bar is cut here. Its label has the whole ratio.
const RATIO_MAX: f64 = 1.5;

pub(super) fn svg(saved: &Saved) -> String {
    let round_trips_ms = saved.round_trips_ms();
    let coloured = || {
        round_trips_ms
            .iter()
            .copied()
            .zip(COLOURS.into_iter().cycle())
    };
    let kafka_x = BARS_LEFT + KAFKA_LENGTH;

    let mut parts = vec![text(16.0, TOP - 18.0, "start", "Round trip")];
    let mut legend_x = 16.0 + LEGEND_STEP;
    for (round_trip_ms, colour) in coloured() {
        parts.push(bar(legend_x, TOP - 27.0, 16.0, colour));
        parts.push(text(
            legend_x + 22.0,
            TOP - 18.0,
            "start",
            &format!("{round_trip_ms} ms"),
        ));
        legend_x += LEGEND_STEP;
    }
    parts.push(text(kafka_x, TOP - 18.0, "middle", "as Kafka"));

    let mut y = TOP;
    for load in loads::all().filter(|load| !load.overloads_kafka) {
        let top = y;
        for (round_trip_ms, colour) in coloured() {
            let case = Case {
                load: load.name,
                round_trip_ms,
            };
            let Some(ratio) = saved.ratio(case, 0, Target::Kafka) else {
                continue;
            };
            let length = KAFKA_LENGTH * ratio.min(RATIO_MAX);
            parts.push(bar(BARS_LEFT, y, length, colour));
            parts.push(format!(
                r#"<text x="{:.0}" y="{:.0}" font-size="10">{ratio:.2}</text>"#,
                BARS_LEFT + length + 4.0,
                y + BAR_HEIGHT - 1.0
            ));
            y += BAR_HEIGHT;
        }

        if y > top {
            // A ratio has no unit.
            let about = load.figures[0]
                .trim_end_matches(", ms")
                .trim_end_matches(", s");
            parts.push(text(
                BARS_LEFT - 10.0,
                f64::midpoint(top, y) + 4.0,
                "end",
                about,
            ));
            y += LOAD_GAP;
        }
    }

    let height = y + LOAD_GAP;
    let line_top = TOP - 10.0;
    format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" font-size="13" fill="{INK}">
<title>{TITLE}</title>
<rect width="{WIDTH}" height="{height}" fill="#ffffff"/>
<text x="16" y="26" font-size="15" font-weight="bold">{TITLE}</text>
{}
<path d="M{kafka_x} {line_top}V{y}" stroke="{INK}" stroke-dasharray="4 3"/>
</svg>
"##,
        parts.join("\n")
    )
}

fn bar(x: f64, y: f64, length: f64, colour: &str) -> String {
    format!(r#"<rect x="{x}" y="{y}" width="{length:.0}" height="{BAR_HEIGHT}" fill="{colour}"/>"#)
}

fn text(x: f64, y: f64, anchor: &str, text: &str) -> String {
    format!(r#"<text x="{x}" y="{y}" text-anchor="{anchor}">{text}</text>"#)
}
