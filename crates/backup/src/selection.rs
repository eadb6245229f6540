//! The topics that a backup or a restore is about.

use klamm_text::pattern::Pattern;

use crate::Error;
use crate::format::SCHEMAS_TOPIC;

/// Topics by name, or by a regular expression that begins with `^`. The default is all topics.
#[derive(Debug, Clone, Default)]
pub struct Selection {
    included: Vec<Name>,
    excluded: Vec<Name>,
    /// Whether the registry's topic is selected unless it is excluded.
    has_schemas: bool,
}

#[derive(Debug, Clone)]
enum Name {
    Exact(String),
    Matching(Pattern),
}

impl Selection {
    /// Selects the `included` topics, or all if there is none, except for the `excluded` ones.
    ///
    /// # Errors
    /// A pattern is no regular expression.
    pub fn new(included: &[String], excluded: &[String]) -> Result<Self, Error> {
        let names = |names: &[String]| {
            names
                .iter()
                .map(|name| Name::new(name))
                .collect::<Result<_, _>>()
        };
        Ok(Self {
            included: names(included)?,
            excluded: names(excluded)?,
            has_schemas: false,
        })
    }

    /// Returns the included and the excluded names and patterns.
    pub(crate) fn names(&self) -> (Vec<String>, Vec<String>) {
        let texts = |names: &[Name]| -> Vec<String> {
            names.iter().map(|name| name.text().to_owned()).collect()
        };
        (texts(&self.included), texts(&self.excluded))
    }

    /// Whether it names no topics to include.
    pub(crate) fn is_whole_cluster(&self) -> bool {
        self.included.is_empty()
    }

    /// Returns the selection with the registry's topic, unless that is excluded.
    pub(crate) fn with_schemas(self) -> Self {
        Self {
            has_schemas: true,
            ..self
        }
    }

    /// Returns the selection without the registry's topic.
    pub(crate) fn without_schemas(mut self) -> Self {
        self.excluded.push(Name::Exact(SCHEMAS_TOPIC.to_owned()));
        self
    }

    /// Whether the topic is selected. A pattern that takes too long on a name keeps the topic in.
    pub(crate) fn has(&self, topic: &str) -> bool {
        let is_included = self.is_whole_cluster()
            || self.has_schemas && topic == SCHEMAS_TOPIC
            || self
                .included
                .iter()
                .any(|name| name.fits(topic).unwrap_or(true));
        is_included
            && !self
                .excluded
                .iter()
                .any(|name| name.fits(topic).unwrap_or(false))
    }

    /// Whether a topic that fits this name or pattern may be selected. Two patterns are assumed to overlap.
    pub(crate) fn may_have_any_of(&self, text: &str) -> Result<bool, Error> {
        let wanted = Name::new(text)?;
        if matches!(wanted, Name::Exact(_)) {
            return Ok(self.has(text));
        }
        if self.excluded.iter().any(|name| name.text() == text) {
            return Ok(false);
        }

        let is_in_both = |topic: &str| self.has(topic) && wanted.fits(topic).unwrap_or(true);
        let may_overlap = |name: &Name| match name {
            Name::Exact(topic) => is_in_both(topic.as_str()),
            Name::Matching(_) => true,
        };
        Ok(self.is_whole_cluster()
            || is_in_both(SCHEMAS_TOPIC)
            || self.included.iter().any(may_overlap))
    }

    /// Returns the included names and patterns that fit none of these topics.
    pub(crate) fn unmatched<'t>(&self, topics: impl Iterator<Item = &'t str> + Clone) -> Vec<&str> {
        let fits_one = |name: &&Name| topics.clone().any(|topic| name.fits(topic).unwrap_or(true));
        self.included
            .iter()
            .filter(|name| !fits_one(name))
            .map(Name::text)
            .collect()
    }
}

impl Name {
    fn new(text: &str) -> Result<Self, Error> {
        if !text.starts_with('^') {
            return Ok(Self::Exact(text.to_owned()));
        }
        let refused =
            |error| Error::Refused(format!("'{text}' is not a regular expression: {error}"));
        Pattern::new(text).map(Self::Matching).map_err(refused)
    }

    fn fits(&self, topic: &str) -> Option<bool> {
        match self {
            Self::Exact(name) => Some(name == topic),
            Self::Matching(pattern) => pattern.is_found_in(topic).ok(),
        }
    }

    fn text(&self) -> &str {
        match self {
            Self::Exact(name) => name,
            Self::Matching(pattern) => pattern.as_str(),
        }
    }
}
