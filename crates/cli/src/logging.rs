//! The log, on standard error. By default it has warnings, events and the authorizer's refusals.

use std::io::{self, IsTerminal};
use std::sync::{Arc, OnceLock};

use klamm_broker::LogLevel;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;

type SetFilter = Box<dyn Fn(&str) + Send + Sync>;

static SET_FILTER: OnceLock<SetFilter> = OnceLock::new();
static LEVEL: OnceLock<Arc<LogLevel>> = OnceLock::new();

/// Starts the log. `RUST_LOG` decides its level if it is set, and otherwise the number of
/// `--verbose`.
pub(crate) fn start(verbose: u8) {
    let from_environment = EnvFilter::try_from_default_env().ok();
    let level = from_environment
        .as_ref()
        .and_then(EnvFilter::max_level_hint)
        .unwrap_or(level_of(verbose));

    let log = tracing_subscriber::fmt()
        .with_env_filter(from_environment.unwrap_or_else(|| with_audit(level)))
        .with_writer(io::stderr)
        // Reporting a failed write would panic, and end the task that logs, once standard error is closed.
        .log_internal_errors(false)
        .with_ansi(io::stderr().is_terminal())
        .with_target(verbose > 1)
        .with_filter_reloading();
    let filter = log.reload_handle();
    log.init();

    SET_FILTER.get_or_init(|| {
        Box::new(move |directives| {
            if let Err(error) = filter.reload(EnvFilter::new(directives)) {
                tracing::error!(target: "klamm::logging", "the level of the log does not change: {error}");
            }
        })
    });
    LEVEL.get_or_init(|| Arc::new(LogLevel::new(LevelFilter::current(), set_level)));
}

fn set_level(level: LevelFilter) {
    set_filter(&with_audit(level).to_string());
}

/// Replaces the log's filter with directives in the syntax of `RUST_LOG`.
pub(crate) fn set_filter(directives: &str) {
    if let Some(set) = SET_FILTER.get() {
        set(directives);
    }
}

/// Returns the level of the log, through which a running node can change it.
pub(crate) fn level() -> Arc<LogLevel> {
    LEVEL.get().cloned().unwrap_or_default()
}

fn level_of(verbose: u8) -> LevelFilter {
    match verbose {
        0 => LevelFilter::WARN,
        1 => LevelFilter::INFO,
        2 => LevelFilter::DEBUG,
        _ => LevelFilter::TRACE,
    }
}

/// Returns the filter for a level. No level turns the audit log off, since clients can set the
/// level.
fn with_audit(level: LevelFilter) -> EnvFilter {
    let events = if level == LevelFilter::WARN {
        LevelFilter::INFO
    } else {
        level
    };
    EnvFilter::new(format!(
        "{level},klamm::audit={},klamm::events={events}",
        level.max(LevelFilter::INFO)
    ))
}

#[cfg(test)]
mod tests {
    use tracing::{Level, enabled};

    use super::*;

    #[test]
    fn a_level_that_a_client_sets_keeps_the_audit_log() {
        start(0);
        set_level(LevelFilter::ERROR);
        assert!(enabled!(target: "klamm::audit", Level::INFO));
        assert!(!enabled!(Level::WARN));
    }
}
