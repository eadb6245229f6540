//! Exact mirrors between embedded clusters.

mod clusters;
mod copying;
mod extensions;
mod failing_over;
mod guards;
