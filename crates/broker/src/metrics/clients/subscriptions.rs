//! The metrics that a client is asked to push, from the `client-metrics` resources that match it.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use klamm_config::ClientMetricsConfig;
use klamm_metadata::configs::{ConfigMap, ConfigResourceType, ConfigsImage};
use klamm_text::pattern::{MatchError, Pattern};

use crate::controller::config_rules::values;

const INTERVAL_MS_DEFAULT: i32 = 300_000;
const ALL: &str = "*";

/// The union of the subscriptions that match one client.
#[derive(Debug, PartialEq, Hash)]
pub(crate) struct Subscription {
    pub(crate) prefixes: BTreeSet<String>,
    pub(crate) interval_ms: i32,
}

impl Subscription {
    /// Returns a number that changes with the subscription, and is the same on all brokers.
    pub(crate) fn id(&self) -> i32 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish() as i32
    }

    pub(super) fn covers(&self, metric: &str) -> bool {
        self.prefixes
            .iter()
            .any(|prefix| prefix == ALL || metric.starts_with(prefix))
    }
}

/// The cluster's subscriptions, with their patterns compiled.
#[derive(Default)]
pub(super) struct Subscriptions(Vec<Rule>);

struct Rule {
    settings: ConfigMap,
    /// `None` if a value is not valid.
    config: Option<ClientMetricsConfig>,
    /// By selector. `None` if a value is not valid or a pattern cannot be compiled; the rule then matches no
    /// client.
    patterns: Option<Vec<(String, Pattern)>>,
}

impl Subscriptions {
    pub(super) fn follow(&mut self, configs: &ConfigsImage) {
        let current = || configs.of_kind(ConfigResourceType::ClientMetrics);
        if !current().eq(self.0.iter().map(|rule| &rule.settings)) {
            self.0 = current().map(Rule::new).collect();
        }
    }

    /// Returns the subscription of a client, which is given as selectors with their values.
    pub(super) fn of(&self, client: &[(&str, String)]) -> Subscription {
        let matching = || {
            self.0
                .iter()
                .filter(|rule| rule.matches(client))
                .filter_map(|rule| rule.config.as_ref())
        };
        let mut prefixes: BTreeSet<_> = matching()
            .flat_map(|config| &config.metrics)
            .cloned()
            .collect();
        if prefixes.contains(ALL) {
            prefixes.retain(|prefix| prefix == ALL);
        }

        let intervals = matching().map(|config| config.interval_ms);
        Subscription {
            prefixes,
            interval_ms: intervals.fold(INTERVAL_MS_DEFAULT, i32::min),
        }
    }
}

impl Rule {
    fn new(settings: &ConfigMap) -> Self {
        let config = ClientMetricsConfig::new(&values(settings.iter()))
            .inspect_err(|error| {
                tracing::warn!(
                    "a client metrics subscription matches no clients, because its settings are \
                    invalid: {error}"
                )
            })
            .ok();

        let compile = |entry: &String| {
            let (selector, pattern) = entry.split_once('=')?;
            let regex = Pattern::new(pattern.trim()).inspect_err(|error| {
                tracing::warn!(
                    "the client metrics subscription with match={entry:?} matches no clients: {error}"
                );
            });
            Some((selector.trim().to_owned(), regex.ok()?))
        };
        let patterns = config
            .as_ref()
            .and_then(|config| config.selectors.iter().map(compile).collect());

        Self {
            settings: settings.clone(),
            config,
            patterns,
        }
    }

    fn matches(&self, client: &[(&str, String)]) -> bool {
        let holds = |(selector, regex): &(String, Pattern)| {
            let matches = |value: &str| {
                let warn = |error: &MatchError| {
                    tracing::warn!(
                        "a client metrics subscription skips a client, because its match pattern could not \
                        be evaluated: {error}"
                    )
                };
                regex.matches(value).inspect_err(warn) == Ok(true)
            };
            client
                .iter()
                .any(|(name, value)| name == selector && matches(value))
        };
        self.patterns
            .as_ref()
            .is_some_and(|patterns| patterns.iter().all(holds))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matching_subscriptions_are_united() {
        let rule = |metrics, interval, patterns| {
            Rule::new(
                &[
                    ("metrics", metrics),
                    ("interval.ms", interval),
                    ("match", patterns),
                ]
                .into_iter()
                .collect(),
            )
        };
        let subscriptions = Subscriptions(vec![
            rule("a, b", "9000", ""),
            rule("c", "500", r"client_id=\Qshop-\E[\w-.]++"),
            rule("*", "700", "client_id=shop-1, client_source_port=7"),
            rule("d", "100", "client_id=("),
        ]);
        let of = |id: &str| {
            let it = subscriptions.of(&[
                ("client_id", id.to_owned()),
                ("client_source_port", "7".to_owned()),
            ]);
            (it.prefixes.into_iter().collect::<String>(), it.interval_ms)
        };
        assert_eq!(of("a-shop-1"), ("ab".to_owned(), 9000));
        assert_eq!(of("shop-12"), ("abc".to_owned(), 500));
        assert_eq!(of("shop-1"), ("*".to_owned(), 500));
    }
}
