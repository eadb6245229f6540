//! Patterns and properties files, judged by Java's recorded answers.

mod pattern;
mod properties;
