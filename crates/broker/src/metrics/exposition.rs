//! Writes a scrape's samples as Prometheus text, or as the points of an OpenTelemetry export.
//!
//! The writers have hundreds of callers, so they are not inlined. That keeps the machine code small.

use std::fmt::Display;

pub(super) use klamm_http::exposition::{CONTENT_TYPE, Kind, Label};

use super::otlp::Points;
use crate::limits::METRICS_LABEL_BYTES_MAX;

/// The output of a scrape: families of samples.
#[derive(Debug, Default)]
pub(super) struct Page {
    text: klamm_http::exposition::Page,
    /// Takes the samples instead of the text, for an OpenTelemetry export.
    points: Option<Points>,
}

/// The samples of one metric. They follow its head without others between them.
pub(super) struct Family<'p>(&'p mut Page);

impl Page {
    pub(super) fn with_points(points: Points) -> Self {
        Self {
            points: Some(points),
            ..Self::default()
        }
    }

    pub(super) fn into_points(self) -> Option<Points> {
        self.points
    }

    /// Begins a family. A family is begun once on a page.
    #[inline(never)]
    pub(super) fn family(&mut self, name: &str, kind: Kind, help: &str) -> Family<'_> {
        match &mut self.points {
            Some(points) => points.family(name, kind, help),
            None => self.text.family(name, kind, help),
        }
        Family(self)
    }

    /// A gauge without labels.
    #[inline(never)]
    pub(super) fn gauge(&mut self, name: &'static str, help: &str, value: impl Display) {
        self.family(name, Kind::Gauge, help).sample(&[], value);
    }

    /// A counter without labels.
    #[inline(never)]
    pub(super) fn counter(&mut self, name: &'static str, help: &str, value: impl Display) {
        self.family(name, Kind::Counter, help).sample(&[], value);
    }

    pub(super) fn into_string(self) -> String {
        self.text.into_string()
    }

    /// The samples without the heads.
    #[cfg(test)]
    pub(super) fn samples(&self) -> Vec<&str> {
        self.text
            .as_str()
            .lines()
            .filter(|line| !line.starts_with('#'))
            .collect()
    }
}

impl Family<'_> {
    pub(super) fn sample(&mut self, labels: &[Label<'_>], value: impl Display) {
        self.sample_of("", labels, value);
    }

    /// A sample whose name is the family's with a suffix, as histograms have.
    #[inline(never)]
    pub(super) fn sample_of(&mut self, suffix: &str, labels: &[Label<'_>], value: impl Display) {
        match &mut self.0.points {
            Some(points) => points.sample(
                suffix,
                labels,
                value.to_string().parse().unwrap_or(f64::NAN),
            ),
            None => self.0.text.sample_of(suffix, labels, &value),
        }
    }
}

/// Cuts a text that a client chose to the length of a label.
pub(crate) fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(METRICS_LABEL_BYTES_MAX)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_have_a_head_and_their_labels_are_escaped() {
        let mut page = Page::default();
        page.gauge("up_seconds", "Time since the start.", 1.5);
        let mut family = page.family("seen_total", Kind::Counter, "Things seen.");
        family.sample(&[("group", "a\\b\"c\nd"), ("topic", "t")], 7);
        family.sample(&[], -1);
        let mut family = page.family("took_ms", Kind::Histogram, "Time taken.");
        family.sample_of("_bucket", &[("le", "+Inf")], 2);
        assert_eq!(
            page.into_string(),
            "# HELP up_seconds Time since the start.\n# TYPE up_seconds gauge\nup_seconds 1.5\n\
             # HELP seen_total Things seen.\n# TYPE seen_total counter\n\
             seen_total{group=\"a\\\\b\\\"c\\nd\",topic=\"t\"} 7\nseen_total -1\n\
             # HELP took_ms Time taken.\n# TYPE took_ms histogram\ntook_ms_bucket{le=\"+Inf\"} 2\n"
        );
    }
}
