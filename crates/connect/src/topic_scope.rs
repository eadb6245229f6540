//! `klamm.topics`: the topics that a connector may write to or subscribe to.
//!
//! A source chooses its topics while it runs, transforms reroute its records, and a pattern matches
//! topics that do not exist yet. So the settings cannot tell which topics a connector will use. Its
//! author states them instead, the REST API checks the author's rights on that statement, and the
//! tasks keep to it.

use crate::Error;
use crate::config::{Importance, Setting, Settings, Width};
use crate::unstable::items;

pub(crate) const TOPIC_SCOPE: &str = "klamm.topics";

/// The setting, parsed. Without the setting it holds every topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TopicScope(Vec<Topics>);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Topics {
    Named(String),
    /// All topics that begin with this text, which may be empty.
    Prefixed(String),
}

impl TopicScope {
    pub(crate) fn definition() -> Setting {
        const DOC: &str = "The topics that a source may write to, or that topics.regex may match. A name that \
            ends in * is a prefix, as in shop.*";
        let setting = Setting::string(TOPIC_SCOPE)
            .optional()
            .importance(Importance::High)
            .doc(DOC);
        setting
            .shown("Common", i32::MAX, Width::Long, "Allowed topics")
            .check(|text| Self::parse(text).map(drop))
    }

    pub(crate) fn of(settings: &Settings) -> Result<Self, Error> {
        let text = settings.get(TOPIC_SCOPE).map_or("", String::as_str);
        Self::parse(text).map_err(|problem| Error::invalid_value(TOPIC_SCOPE, text, problem))
    }

    fn parse(text: &str) -> Result<Self, String> {
        let item = |item: &str| match item.strip_suffix('*') {
            Some(prefix) if has_topic_letters(prefix) => Ok(Topics::Prefixed(prefix.to_owned())),
            None if !item.is_empty() && has_topic_letters(item) => {
                Ok(Topics::Named(item.to_owned()))
            }
            _ => Err("specify topic names, or prefixes that end in *".to_owned()),
        };
        items(if text.trim().is_empty() { "*" } else { text })
            .map(item)
            .collect::<Result<_, _>>()
            .map(Self)
    }

    pub(crate) fn parts(&self) -> &[Topics] {
        &self.0
    }

    pub(crate) fn holds(&self, topic: &str) -> bool {
        self.0.iter().any(|part| match part {
            Topics::Named(name) => name == topic,
            Topics::Prefixed(prefix) => topic.starts_with(prefix),
        })
    }

    pub(crate) fn require(&self, topic: &str) -> Result<(), Error> {
        if self.holds(topic) {
            return Ok(());
        }
        Err(Error::config(format!(
            "The topic {topic} is not in the connector's {TOPIC_SCOPE}; add it there"
        )))
    }
}

/// Returns whether a text has only the characters that a topic's name can have.
pub(crate) fn has_topic_letters(text: &str) -> bool {
    text.bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_is_names_and_prefixes_and_no_pattern() {
        let scope = TopicScope::parse("shop.*, audit").unwrap();
        let held = ["shop.orders", "shopping", "audit", "audit2"].map(|topic| scope.holds(topic));
        assert_eq!(held, [true, false, true, false]);
        for text in ["*.orders", "a,,b", "shop\\..*", "/connectors/*"] {
            assert!(TopicScope::parse(text).is_err(), "{text}");
        }
    }
}
