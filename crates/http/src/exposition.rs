//! Prometheus' text format, version 0.0.4.

use std::fmt::{Display, Write};

/// The format's media type.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The type of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Only rises.
    Counter,
    /// Rises and falls.
    Gauge,
    /// Counts observations by size.
    Histogram,
}

/// A label's name and value.
pub type Label<'l> = (&'l str, &'l str);

/// The text of a scrape. Each family is begun once, and its samples follow without others between them.
#[derive(Debug, Default)]
pub struct Page {
    text: String,
    /// The name of the family that was begun last.
    family: String,
}

impl Page {
    /// Begins a family. An empty `help` is left out.
    pub fn family(&mut self, name: &str, kind: Kind, help: &str) {
        name.clone_into(&mut self.family);
        if !help.is_empty() {
            self.text.extend(["# HELP ", name, " "]);
            self.push_escaped(help, "\"");
            self.text.push('\n');
        }
        let kind = match kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        };
        self.text.extend(["# TYPE ", name, " ", kind, "\n"]);
    }

    /// Adds a sample to the last family.
    pub fn sample(&mut self, labels: &[Label<'_>], value: &dyn Display) {
        self.sample_of("", labels, value);
    }

    /// Adds a sample whose name is the last family's with a suffix, as histograms have.
    pub fn sample_of(&mut self, suffix: &str, labels: &[Label<'_>], value: &dyn Display) {
        self.text.extend([self.family.as_str(), suffix]);
        for (at, (name, value)) in labels.iter().enumerate() {
            self.text
                .extend([if at == 0 { "{" } else { "," }, *name, "=\""]);
            self.push_escaped(value, "\\\"");
            self.text.push('"');
        }
        if !labels.is_empty() {
            self.text.push('}');
        }
        // Writing to a string cannot fail.
        let _ = writeln!(self.text, " {value}");
    }

    /// Returns the text so far.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns the text.
    pub fn into_string(self) -> String {
        self.text
    }

    /// Appends escaped text. A quotation mark is written as `quote`, since only labels escape it.
    fn push_escaped(&mut self, text: &str, quote: &str) {
        for character in text.chars() {
            match character {
                '\\' => self.text.push_str("\\\\"),
                '"' => self.text.push_str(quote),
                '\n' => self.text.push_str("\\n"),
                other => self.text.push(other),
            }
        }
    }
}
