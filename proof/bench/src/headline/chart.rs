//! Small line charts as SVG. They have no background, and colours that stand out on white and on black.

/// Each line's name, colour and dashes. The dashes tell them apart without colours.
const STYLES: [(&str, &str, &str); 2] = [
    ("Klamm", "#2f81f7", "none"),
    ("Apache Kafka", "#d4700a", "6 3"),
];
const GREY: &str = "#7a828c";
/// The edges of the area of the lines.
const LEFT: f64 = 56.0;
const RIGHT: f64 = 384.0;
const TOP: f64 = 52.0;
const BOTTOM: f64 = 212.0;

/// An axis that reaches from its first tick to its last.
pub(super) struct Axis {
    ticks: Vec<f64>,
    is_logarithmic: bool,
}

impl Axis {
    pub(super) fn logarithmic(ticks: impl IntoIterator<Item = f64>) -> Self {
        Self {
            ticks: ticks.into_iter().collect(),
            is_logarithmic: true,
        }
    }

    /// A logarithmic axis with ticks at `unit` times the powers of `factor`, around these positive values.
    pub(super) fn around(values: impl Iterator<Item = f64>, unit: f64, factor: f64) -> Self {
        // A value on a tick must not get a further tick from an error in rounding.
        let powers: Vec<f64> = values
            .map(|value| ((value / unit).log(factor) * 1e6).round() / 1e6)
            .collect();
        let first = powers
            .iter()
            .copied()
            .reduce(f64::min)
            .unwrap_or(0.0)
            .floor() as i32;
        let last = powers
            .iter()
            .copied()
            .reduce(f64::max)
            .unwrap_or(0.0)
            .ceil() as i32;
        Self::logarithmic((first..=last.max(first + 1)).map(|power| unit * factor.powi(power)))
    }

    /// A linear axis from zero to the first multiple of `step` that no value exceeds.
    pub(super) fn from_zero(values: impl Iterator<Item = f64>, step: f64) -> Self {
        let steps = (values.fold(step, f64::max) / step).ceil() as u32;
        Self {
            ticks: (0..=steps).map(|tick| f64::from(tick) * step).collect(),
            is_logarithmic: false,
        }
    }

    fn place(&self, value: f64, from: f64, to: f64) -> f64 {
        let scaled = |value: f64| {
            if self.is_logarithmic {
                value.ln()
            } else {
                value
            }
        };
        let (first, last) = (
            scaled(self.ticks[0]),
            scaled(self.ticks[self.ticks.len() - 1]),
        );
        (from + (to - from) * (scaled(value) - first) / (last - first)).round()
    }
}

/// A chart of Klamm's line and Kafka's.
pub(super) struct Chart<'a> {
    pub(super) title: &'a str,
    pub(super) x_title: &'a str,
    pub(super) x: Axis,
    pub(super) y: Axis,
    pub(super) lines: &'a [Vec<(f64, f64)>; 2],
}

impl Chart<'_> {
    pub(super) fn svg(&self) -> String {
        let mut parts = vec![
            format!(
                r#"<svg xmlns="http://www.w3.org/2000/svg" width="410" height="256" viewBox="0 0 410 256" font-family="sans-serif" font-size="12" fill="{GREY}" role="img">"#
            ),
            format!("<title>{}</title>", self.title),
            format!(
                r#"<text x="4" y="16" font-weight="bold">{}</text>"#,
                self.title
            ),
            text(
                f64::midpoint(LEFT, RIGHT),
                BOTTOM + 38.0,
                "middle",
                self.x_title,
            ),
        ];
        for tick in &self.y.ticks {
            let y = self.y.place(*tick, BOTTOM, TOP);
            parts.push(format!(
                r#"<path d="M{LEFT} {y}H{RIGHT}" stroke="{GREY}" stroke-opacity="0.35"/>"#
            ));
            parts.push(text(LEFT - 8.0, y + 4.0, "end", &label(*tick)));
        }
        for tick in &self.x.ticks {
            let x = self.x.place(*tick, LEFT, RIGHT);
            parts.push(format!(r#"<path d="M{x} {BOTTOM}v5" stroke="{GREY}"/>"#));
            parts.push(text(x, BOTTOM + 19.0, "middle", &label(*tick)));
        }
        parts.extend((0..STYLES.len()).flat_map(|index| self.line(index)));
        parts.join("\n") + "\n</svg>\n"
    }

    /// A line with its dots and its entry in the legend.
    fn line(&self, index: usize) -> Vec<String> {
        let (name, colour, dashes) = STYLES[index];
        let stroke = format!(
            r#"fill="none" stroke="{colour}" stroke-width="2" stroke-dasharray="{dashes}""#
        );
        let place =
            |(x, y): &(f64, f64)| (self.x.place(*x, LEFT, RIGHT), self.y.place(*y, BOTTOM, TOP));
        let dots: Vec<(f64, f64)> = self.lines[index].iter().map(place).collect();
        let points: Vec<String> = dots.iter().map(|(x, y)| format!("{x},{y}")).collect();
        let legend = LEFT + 90.0 * index as f64;
        let mut parts = vec![
            format!(r#"<path d="M{legend} 33h24" {stroke}/>"#),
            text(legend + 30.0, 37.0, "start", name),
            format!(r#"<polyline points="{}" {stroke}/>"#, points.join(" ")),
        ];
        parts.extend(
            dots.iter()
                .map(|(x, y)| format!(r#"<circle cx="{x}" cy="{y}" r="3" fill="{colour}"/>"#)),
        );
        parts
    }
}

fn text(x: f64, y: f64, anchor: &str, text: &str) -> String {
    format!(r#"<text x="{x}" y="{y}" text-anchor="{anchor}">{text}</text>"#)
}

fn label(tick: f64) -> String {
    if tick < 1000.0 {
        tick.to_string()
    } else {
        crate::table::thousands(tick as i64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn axes_reach_around_their_values() {
        let axis = Axis::around([9.0, 1000.0].into_iter(), 1.0, 10.0);
        assert_eq!(axis.ticks, [1.0, 10.0, 100.0, 1000.0]);
        assert_eq!(axis.place(10.0, 300.0, 0.0), 200.0);
        assert_eq!(
            Axis::from_zero([0.2, 1.1].into_iter(), 0.5).ticks,
            [0.0, 0.5, 1.0, 1.5]
        );
        assert_eq!(
            Axis::around([].into_iter(), 500.0, 4.0).ticks,
            [500.0, 2000.0]
        );
    }
}
