//! A pair of settings such as `table.include.list` and `table.exclude.list`.

use klamm_connect_api::config::{Config, ConfigDef, Pattern, Setting};
use klamm_connect_api::{Context, Error};

/// Case and `\w` go by Unicode, so that a name with an accent is not left out, or left in, unnoticed.
const FLAGS: &str = "(?iU)";

pub(crate) struct Filter {
    included: Patterns,
    excluded: Patterns,
}

impl Filter {
    /// `form` is what the patterns are matched against.
    pub(crate) fn config(noun: &str, form: &str) -> ConfigDef {
        let list = |verb| Setting::list(format!("{noun}.{verb}.list")).default("");
        ConfigDef::new()
            .define(list("include").doc(format!(
                "Regular expressions for {form} to include; if empty, all are \
                included."
            )))
            .define(list("exclude").doc(format!("Regular expressions for {form} to exclude.")))
    }

    pub(crate) fn new(config: &Config, noun: &str) -> Result<Self, Error> {
        let patterns = |verb| Patterns::of_setting(config, &format!("{noun}.{verb}.list"));
        Ok(Self {
            included: patterns("include")?,
            excluded: patterns("exclude")?,
        })
    }

    pub(crate) fn includes(&self, name: &str) -> Result<bool, Error> {
        Ok(
            (self.includes_all() || self.included.matches(name)?)
                && !self.excluded.matches(name)?,
        )
    }

    /// Returns the index of the first pattern of the include list that matches.
    pub(crate) fn rank(&self, name: &str) -> Option<usize> {
        self.included
            .0
            .iter()
            .position(|pattern| pattern.matches(name).unwrap_or(false))
    }

    /// Whether a pattern of the include list matches `name`, and has `part` of it in its own text.
    #[cfg(feature = "mysql")]
    pub(crate) fn spells_out(&self, name: &str, part: &str) -> bool {
        let part = part.to_lowercase();
        self.included.0.iter().any(|pattern| {
            let text = pattern.as_str().replace('\\', "").to_lowercase();
            text.contains(&part) && pattern.matches(name).unwrap_or(false)
        })
    }

    /// Returns the name that the include list consists of. `None` if it may match others.
    #[cfg(feature = "mysql")]
    pub(crate) fn sole_name(&self) -> Option<String> {
        let [pattern] = &self.included.0[..] else {
            return None;
        };
        let name = pattern
            .as_str()
            .trim_start_matches(FLAGS)
            .replace("\\-", "-");
        let is_plain = |sign: char| sign.is_alphanumeric() || "_- ".contains(sign);
        name.chars().all(is_plain).then_some(name)
    }

    /// Returns a number that changes with the include list.
    pub(crate) fn fingerprint(&self) -> i32 {
        let list = Vec::from_iter(self.included.0.iter().map(Pattern::as_str)).join(",");
        twox_hash::XxHash3_64::oneshot(list.as_bytes()) as i32
    }

    pub(in crate::engine) fn excluded(&self) -> &Patterns {
        &self.excluded
    }

    /// Whether the include list is empty.
    pub(crate) fn includes_all(&self) -> bool {
        self.included.is_empty()
    }
}

/// Regular expressions that match whole names, in any case.
#[derive(Clone, Default)]
pub(crate) struct Patterns(Vec<Pattern>);

impl Patterns {
    /// A setting that is missing has no patterns.
    pub(crate) fn of_setting(config: &Config, name: &str) -> Result<Self, Error> {
        Self::new(
            name,
            &config.get::<Option<Vec<String>>>(name)?.unwrap_or_default(),
        )
    }

    /// Compiles the patterns. `origin` names their source in an error.
    pub(crate) fn new(origin: &str, patterns: &[String]) -> Result<Self, Error> {
        let compiled: Result<_, _> = patterns
            .iter()
            .map(|pattern| Pattern::new(&format!("{FLAGS}{pattern}")))
            .collect();
        compiled
            .map(Self)
            .context(format!("{origin} has an invalid regular expression"))
    }

    pub(crate) fn matches(&self, name: &str) -> Result<bool, Error> {
        Ok(Pattern::any_matches(&self.0, name)?)
    }

    /// Returns the patterns that match none of the names, as the user wrote them.
    pub(in crate::engine) fn unmatched(&self, names: &[String]) -> Vec<&str> {
        let is_idle = |pattern: &&Pattern| {
            !names
                .iter()
                .any(|name| pattern.matches(name).unwrap_or(true))
        };
        self.0
            .iter()
            .filter(is_idle)
            .map(|pattern| pattern.as_str().trim_start_matches(FLAGS))
            .collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
