//! Exact mirrors between embedded clusters.

mod clusters;
mod copying;
mod failing_over;
mod guards;
mod spellings;
