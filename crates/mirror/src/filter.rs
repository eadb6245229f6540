//! Selects topics, groups and topic settings by lists of patterns.

use klamm_connect::Error;
use klamm_connect::config::{Config, whole_pattern};
use regex::Regex;

/// Lets a name pass if it matches the list to include and not the list to exclude.
#[derive(Debug, Clone)]
pub struct Filter {
    setting: &'static str,
    /// `None` includes everything.
    include: Option<Vec<Pattern>>,
    exclude: Vec<Pattern>,
}

#[derive(Debug, Clone)]
struct Pattern {
    text: String,
    regex: Regex,
    /// The leading `(?!…)`, which the regex engine does not have.
    unless: Option<Regex>,
}

impl Filter {
    /// Reads `setting` and `setting.exclude`.
    pub(crate) fn new(config: &Config, setting: &'static str) -> Result<Self, Error> {
        let exclude = patterns(config, &format!("{setting}.exclude"))?.unwrap_or_default();
        Ok(Self { setting, include: patterns(config, setting)?, exclude })
    }

    /// Whether the name passes.
    pub fn allows(&self, name: &str) -> bool {
        self.refusal(name).is_none()
    }

    /// Returns why the name does not pass.
    pub fn refusal(&self, name: &str) -> Option<String> {
        if self.include.as_ref().is_some_and(|list| !list.iter().any(|it| it.matches(name))) {
            return Some(format!("is not in the setting {}", self.setting));
        }
        let pattern = self.exclude.iter().find(|it| it.matches(name))?;
        Some(format!("matches `{}` of {}.exclude", pattern.text, self.setting))
    }
}

fn patterns(config: &Config, setting: &str) -> Result<Option<Vec<Pattern>>, Error> {
    let compile =
        |text: String| Pattern::new(&text).map_err(|problem| Error::invalid_value(setting, &text, problem));
    config
        .get::<Option<Vec<String>>>(setting)?
        .map(|list| list.into_iter().map(compile).collect())
        .transpose()
}

impl Pattern {
    fn new(text: &str) -> Result<Self, Error> {
        let (unless, rest) = split_look_ahead(text).unzip();
        Ok(Self { text: text.to_owned(), regex: whole_pattern(rest.unwrap_or(text))?, unless })
    }

    fn matches(&self, name: &str) -> bool {
        self.regex.is_match(name) && !self.unless.as_ref().is_some_and(|it| it.is_match(name))
    }
}

/// Splits `(?!a)b`. A `|` in `b` could end the reach of the look-ahead, so such a pattern stays unsupported.
fn split_look_ahead(text: &str) -> Option<(Regex, &str)> {
    let inner = text.trim_start_matches('^').strip_prefix("(?!")?;
    let split = |(end, _): (usize, &str)| {
        Some((Regex::new(&format!("^(?:{})", &inner[..end])).ok()?, &inner[end + 1..]))
    };
    inner.match_indices(')').find_map(split).filter(|(_, rest)| !rest.contains('|'))
}
