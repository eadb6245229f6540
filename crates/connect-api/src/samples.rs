//! Metrics in Prometheus's text format.

use std::collections::BTreeMap;
use std::fmt;

/// Something that has metrics of its own.
pub trait MetricSource: Send + Sync {
    /// Adds the present values.
    fn collect(&self, samples: &mut Samples);
}

/// The values of one scrape. They are displayed grouped by name.
#[derive(Debug, Default)]
pub struct Samples(BTreeMap<String, String>);

impl Samples {
    /// Adds a value. A name that ends in `_total` is a counter, any other a gauge.
    pub fn add(&mut self, name: &str, help: &str, labels: &[(&str, &str)], value: f64) {
        let escaped = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        let pairs: Vec<_> =
            labels.iter().map(|(label, text)| format!("{label}=\"{}\"", escaped(text))).collect();
        let labels = if pairs.is_empty() { String::new() } else { format!("{{{}}}", pairs.join(",")) };
        *self.family(name, help) += &format!("{name}{labels} {value}\n");
    }

    /// Returns the lines of a metric, which is listed from now on even without values.
    #[doc(hidden)]
    pub fn family(&mut self, name: &str, help: &str) -> &mut String {
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        self.0
            .entry(name.to_owned())
            .or_insert_with(|| format!("# HELP {name} {help}\n# TYPE {name} {kind}\n"))
    }
}

impl fmt::Display for Samples {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.values().try_for_each(|lines| f.write_str(lines))
    }
}
