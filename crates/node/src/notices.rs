//! Lines for the person who started the node, such as the address of the console.
//!
//! They are no warnings, and a terminal shows them at every level of the log.

use std::sync::OnceLock;

static SHOW: OnceLock<fn(&str)> = OnceLock::new();

/// Sends all later notices of this process to `show`. Until then they go to the log. Only the first call counts.
pub fn show_with(show: fn(&str)) {
    SHOW.get_or_init(|| show);
}

pub(crate) fn note(text: &str) {
    match SHOW.get() {
        Some(show) => show(text),
        None => tracing::info!("{text}"),
    }
}
