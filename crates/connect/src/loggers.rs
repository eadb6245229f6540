//! Log levels by logger name, as `/admin/loggers` shows and changes them.
//!
//! A logger is a Rust module path with dots (`klamm_connect.runner`). Kafka's package names stand for the
//! modules that do the same work.

use std::collections::BTreeMap;

use serde::Serialize;
use tracing::level_filters::LevelFilter;

use crate::Plugins;
use crate::limits::LOGGERS_MAX;
use crate::store::config_state::ConfigState;
use crate::time::now_ms;

const ROOT: &str = "root";

/// Log4j's levels and the filter for each.
const LEVELS: [(&str, LevelFilter); 8] = [
    ("OFF", LevelFilter::OFF),
    ("ERROR", LevelFilter::ERROR),
    ("FATAL", LevelFilter::ERROR),
    ("WARN", LevelFilter::WARN),
    ("INFO", LevelFilter::INFO),
    ("DEBUG", LevelFilter::DEBUG),
    ("TRACE", LevelFilter::TRACE),
    ("ALL", LevelFilter::TRACE),
];

/// The first prefix that matches a logger's name gives its module.
const MODULES: [(&str, &str); 7] = [
    (
        "org.apache.kafka.connect.transforms",
        "klamm_connect_api::transforms",
    ),
    (
        "org.apache.kafka.connect.file",
        "klamm_connect_api::file_stream",
    ),
    (
        "org.apache.kafka.connect.json",
        "klamm_connect_api::converters",
    ),
    (
        "org.apache.kafka.connect.converters",
        "klamm_connect_api::converters",
    ),
    ("org.apache.kafka.connect.storage", "klamm_connect::store"),
    ("org.apache.kafka.connect", "klamm_connect"),
    ("org.apache.kafka.clients", "klamm_client"),
];

/// Takes directives in the syntax of `RUST_LOG`.
pub(crate) type SetFilter = Box<dyn Fn(&str) + Send>;

#[derive(Clone, Copy, Serialize)]
pub(crate) struct Logger {
    level: &'static str,
    last_modified: Option<i64>,
}

pub(crate) struct Loggers {
    pub(crate) by_name: BTreeMap<String, Logger>,
    /// Applies the levels to the process's log. Without it they are only recorded.
    pub(crate) set_filter: Option<SetFilter>,
    /// Cluster-wide levels before this offset are applied, or older than the worker.
    config_offset: i64,
}

/// Returns the level's own spelling; `None` if there is no such level.
pub(crate) fn level(name: &str) -> Option<&'static str> {
    LEVELS
        .iter()
        .map(|(level, _)| *level)
        .find(|level| level.eq_ignore_ascii_case(name))
}

impl Loggers {
    pub(crate) fn new(plugins: &Plugins, config_offset: i64) -> Self {
        let level = level(&LevelFilter::current().to_string()).unwrap_or("OFF");
        let classes = plugins
            .iter()
            .filter_map(|plugin| plugin.class().split('$').next())
            .filter(|class| class.starts_with("org.apache."));
        let names = classes.chain([ROOT, "klamm_client", "klamm_connect", "klamm_connectors"]);
        let by_name = names
            .map(|name| {
                (
                    name.to_owned(),
                    Logger {
                        level,
                        last_modified: None,
                    },
                )
            })
            .collect();

        Self {
            by_name,
            set_filter: None,
            config_offset,
        }
    }

    /// Sets the level of a logger and all below it. Returns the names of those that changed.
    pub(crate) fn set(&mut self, name: &str, level: &'static str) -> Vec<String> {
        // The root stands for all loggers, and every name starts with the empty prefix.
        let prefix = if name.eq_ignore_ascii_case(ROOT) {
            ""
        } else {
            name
        };
        if !prefix.is_empty() && self.by_name.len() < LOGGERS_MAX {
            // A new logger starts with its nearest ancestor's level, so it counts as changed only if `level`
            // differs from that. Among the prefixes of a name, the longest sorts last.
            let parent = self
                .by_name
                .iter()
                .rfind(|(known, _)| name.starts_with(*known))
                .map_or(self.by_name[ROOT], |(_, logger)| *logger);
            self.by_name.entry(name.to_owned()).or_insert(Logger {
                last_modified: None,
                ..parent
            });
        }

        let mut changed = Vec::new();
        for (name, logger) in self
            .by_name
            .iter_mut()
            .filter(|(name, logger)| name.starts_with(prefix) && logger.level != level)
        {
            *logger = Logger {
                level,
                last_modified: Some(now_ms()),
            };
            changed.push(name.clone());
        }

        if let Some(set_filter) = &self.set_filter {
            set_filter(&self.directives());
        }
        changed
    }

    /// Applies the levels that were set for the whole cluster since the last call.
    pub(crate) fn follow(&mut self, configs: &ConfigState) {
        let mut news: Vec<_> = configs
            .log_levels
            .iter()
            .filter(|(_, (at, _))| *at > self.config_offset)
            .collect();
        news.sort_by_key(|(_, (at, _))| *at);
        for (name, level) in news
            .into_iter()
            .filter_map(|(name, (_, text))| Some((name, level(text)?)))
        {
            self.set(name, level);
        }
        self.config_offset = configs.offset;
    }

    /// Returns the levels in the syntax of `RUST_LOG`. Of several loggers for one module, the one
    /// changed last wins.
    fn directives(&self) -> String {
        let mut loggers: Vec<_> = self
            .by_name
            .iter()
            .filter(|(name, logger)| *name == ROOT || logger.last_modified.is_some())
            .collect();
        loggers.sort_by_key(|(_, logger)| logger.last_modified);

        let directive = |(name, logger): (&String, &Logger)| {
            let (_, filter) = LEVELS.iter().find(|(level, _)| *level == logger.level)?;
            let is_path = name
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "._".contains(c));
            match MODULES
                .iter()
                .find(|(package, _)| name.starts_with(package))
            {
                Some((_, module)) => Some(format!("{module}={filter}")),
                None if name == ROOT => Some(filter.to_string()),
                None => is_path.then(|| format!("{}={filter}", name.replace('.', "::"))),
            }
        };

        loggers
            .into_iter()
            .filter_map(directive)
            .collect::<Vec<_>>()
            .join(",")
    }
}
