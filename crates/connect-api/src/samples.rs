//! Metrics in Prometheus's text format.

use std::collections::BTreeMap;
use std::fmt;

use klamm_http::exposition::{Kind, Page};

/// Something that has metrics of its own.
pub trait MetricSource: Send + Sync {
    /// Adds the present values.
    fn collect(&self, samples: &mut Samples);
}

/// The values of one scrape. They are displayed grouped by name.
#[derive(Debug, Default)]
pub struct Samples(BTreeMap<String, Page>);

impl Samples {
    /// Adds a value of a metric that only rises.
    pub fn counter(&mut self, name: &str, help: &str, labels: &[(&str, &str)], value: f64) {
        self.family(name, Kind::Counter, help)
            .sample(labels, &value);
    }

    /// Adds a value of a metric that rises and falls.
    pub fn gauge(&mut self, name: &str, help: &str, labels: &[(&str, &str)], value: f64) {
        self.family(name, Kind::Gauge, help).sample(labels, &value);
    }

    /// Adds a value as [`counter`](Self::counter) does if the name ends in `_total`, and otherwise as
    /// [`gauge`](Self::gauge) does.
    pub fn add(&mut self, name: &str, help: &str, labels: &[(&str, &str)], value: f64) {
        let kind = if name.ends_with("_total") {
            Kind::Counter
        } else {
            Kind::Gauge
        };
        self.family(name, kind, help).sample(labels, &value);
    }

    /// Returns the lines of a metric, which is listed from now on even without values.
    #[doc(hidden)]
    pub fn family(&mut self, name: &str, kind: Kind, help: &str) -> &mut Page {
        self.0.entry(name.to_owned()).or_insert_with(|| {
            let mut page = Page::default();
            page.family(name, kind, help);
            page
        })
    }
}

impl fmt::Display for Samples {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for lines in self.0.values() {
            f.write_str(lines.as_str())?;
        }
        Ok(())
    }
}
