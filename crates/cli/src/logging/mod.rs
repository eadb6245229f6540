//! The log, on standard error. By default it has warnings, events and the authorizer's refusals.

mod output;
mod queue;

use std::io::{self, IsTerminal, Write};
use std::sync::{Arc, OnceLock};

use klamm_broker::LogLevel;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, fmt, reload};

pub(crate) use self::output::{DrainGuard, use_queue};
use self::output::{LineWriter, LogOutput};
use self::queue::LineKind;

const FORMAT_VARIABLE: &str = "KLAMM_LOG_FORMAT";
const AUDIT_TARGET: &str = "klamm::audit";
/// The target of messages about the process itself. No filter turns it off.
const NOTICE_TARGET: &str = "klamm::notice";

type SetFilter = Box<dyn Fn(&str) + Send + Sync>;

static SET_FILTER: OnceLock<SetFilter> = OnceLock::new();
static LEVEL: OnceLock<Arc<LogLevel>> = OnceLock::new();
static IS_JSON: OnceLock<bool> = OnceLock::new();

/// Starts the log. `RUST_LOG` decides its level if it is set, and otherwise the number of
/// `--verbose`.
pub(crate) fn start(verbose: u8) {
    let level = level_of(verbose);
    let initial = EnvFilter::try_from_default_env().unwrap_or_else(|_| with_audit(level));
    let initial_level = initial.max_level_hint().unwrap_or(LevelFilter::TRACE);
    let (filter_layer, filter) = reload::Layer::new(with_notices(initial));

    let format = std::env::var(FORMAT_VARIABLE).unwrap_or_default();
    let is_json = format.eq_ignore_ascii_case("json");
    // Reporting a failed write would panic, and end the task that logs, once standard error is closed.
    let lines = fmt::layer()
        .with_writer(LogOutput)
        .log_internal_errors(false);
    let lines = if is_json {
        lines.json().flatten_event(true).boxed()
    } else {
        let is_terminal = io::stderr().is_terminal();
        lines
            .with_ansi(is_terminal)
            .with_target(verbose > 1)
            .boxed()
    };
    tracing_subscriber::registry()
        .with(filter_layer)
        .with(lines)
        .init();

    IS_JSON.get_or_init(|| is_json);
    if !is_json && !format.is_empty() && !format.eq_ignore_ascii_case("text") {
        tracing::warn!("{FORMAT_VARIABLE} must be text or json, so {format:?} is ignored");
    }

    SET_FILTER.get_or_init(|| {
        Box::new(move |directives| {
            if let Err(error) = filter.reload(with_notices(EnvFilter::new(directives))) {
                tracing::error!(target: "klamm::logging", "cannot change the log level: {error}");
            }
        })
    });
    LEVEL.get_or_init(|| Arc::new(LogLevel::new(initial_level, set_level)));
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

/// Writes a message for the user to standard error, in order with the log and in its format.
pub(crate) fn write_notice(text: &str) {
    if IS_JSON.get() == Some(&true) {
        return tracing::info!(target: NOTICE_TARGET, "{text}");
    }
    // The line is written in one piece, because a container's log mixes other output between the pieces.
    let line = format!("klamm: {text}\n");
    // A failure to write it cannot be reported anywhere.
    let _ = LineWriter(LineKind::Notice).write_all(line.as_bytes());
}

/// Makes logging non-blocking, and returns the handle through which a running node can change the level.
pub(crate) fn for_node() -> Arc<LogLevel> {
    use_queue();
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
        "{level},{AUDIT_TARGET}={},klamm::events={events}",
        level.max(LevelFilter::INFO)
    ))
}

fn with_notices(filter: EnvFilter) -> EnvFilter {
    let directive = format!("{NOTICE_TARGET}=info").parse();
    filter.add_directive(directive.expect("a target and a level are a directive"))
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
