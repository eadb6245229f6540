//! `ssl.principal.mapping.rules`: user names made from certificates' distinguished names.
//!
//! Rules stand between commas: `DEFAULT` keeps the name, `RULE:pattern/replacement/` with an optional
//! `L` or `U` rewrites it. The first rule whose pattern matches the whole name applies, with the groups
//! of that match.

use klamm_text::pattern::{MatchError, Pattern};
use regex::{Captures, Regex};
use thiserror::Error;

/// Its groups are `DEFAULT`, the pattern, the replacement, the case, and any other text.
const RULE: &str = r"(DEFAULT)|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?).*?|(.*?)";

/// The rules of one listener.
#[derive(Clone, Debug)]
pub struct PrincipalRules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    Default,
    Rewrite {
        pattern: Pattern,
        replacement: String,
        case: Case,
    },
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Case {
    Kept,
    Lower,
    Upper,
}

/// A rule that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("'{rule}' is not a valid rule: {reason}")]
pub struct InvalidRule {
    rule: String,
    reason: String,
}

/// A name that the rules give no user name for.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum MappingError {
    /// No rule matches it.
    #[error("no rule of ssl.principal.mapping.rules matches '{0}'")]
    NoRule(String),
    /// The matching rule's replacement names a group that its pattern does not have.
    #[error(
        "the replacement '{0}' in ssl.principal.mapping.rules refers to a capture group that does not exist"
    )]
    Replacement(String),
    /// It is unknown whether a rule matches, so no later rule may name the user.
    #[error("ssl.principal.mapping.rules: {0}")]
    GivenUp(MatchError),
}

impl PrincipalRules {
    /// Reads the setting.
    pub fn parse(text: &str) -> Result<Self, InvalidRule> {
        let splitter = built_in(&format!(r"\s*({RULE})\s*(?:,\s*|$)"));
        let parser = built_in(&format!("^(?:{RULE})"));
        let parts = splitter
            .captures_iter(text.trim())
            .filter_map(|part| part.get(1));
        let rules = parts.filter_map(|part| Rule::parse(part.as_str(), &parser).transpose());
        rules.collect::<Result<_, _>>().map(Self)
    }

    /// Returns the user name for a distinguished name.
    pub fn apply(&self, name: &str) -> Result<String, MappingError> {
        for rule in &self.0 {
            let Rule::Rewrite {
                pattern,
                replacement,
                case,
            } = rule
            else {
                return Ok(name.to_owned());
            };
            if pattern.matches(name).map_err(MappingError::GivenUp)? {
                return match pattern.replace_whole(name, replacement) {
                    Ok(text) => Ok(case.apply(text)),
                    Err(error @ MatchError::GivenUp { .. }) => Err(MappingError::GivenUp(error)),
                    Err(_) => Err(MappingError::Replacement(replacement.clone())),
                };
            }
        }
        Err(MappingError::NoRule(name.to_owned()))
    }
}

impl Case {
    pub(crate) fn from_letter(letter: Option<&str>) -> Self {
        match letter {
            Some("L") => Self::Lower,
            Some("U") => Self::Upper,
            _ => Self::Kept,
        }
    }

    pub(crate) fn apply(self, text: String) -> String {
        match self {
            Self::Kept => text,
            Self::Lower => text.to_lowercase(),
            Self::Upper => text.to_uppercase(),
        }
    }
}

pub(crate) fn built_in(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the pattern is a constant")
}

impl Rule {
    /// `None` for an empty text.
    fn parse(text: &str, parser: &Regex) -> Result<Option<Self>, InvalidRule> {
        let invalid = |reason: String| InvalidRule {
            rule: text.to_owned(),
            reason,
        };
        let Some(parts) = parser
            .captures(text)
            .filter(|parts| parts[0].len() == text.len())
        else {
            return Err(invalid(
                "expected DEFAULT or RULE:pattern/replacement/[LU]".to_owned(),
            ));
        };

        if parts.get(1).is_some() {
            return Ok(Some(Self::Default));
        }
        let (Some(pattern), Some(replacement)) = (parts.get(2), parts.get(3)) else {
            return Ok(None);
        };

        let pattern = Pattern::new(pattern.as_str()).map_err(|error| invalid(error.to_string()))?;
        let case = Case::from_letter(parts.get(4).map(|case| case.as_str()));
        let replacement = with_literal_references(replacement.as_str(), &pattern);
        Ok(Some(Self::Rewrite {
            pattern,
            replacement,
            case,
        }))
    }
}

/// Escapes references to groups that the pattern lacks. Kafka takes them as text, unless the pattern has no
/// groups at all.
pub(crate) fn with_literal_references(replacement: &str, pattern: &Pattern) -> String {
    let count = pattern.group_count();
    let escaped = |found: &Captures<'_>| match found
        .get(1)
        .and_then(|digit| digit.as_str().parse::<usize>().ok())
    {
        Some(number) if (1..number).contains(&count) => format!(r"\{}", &found[0]),
        _ => found[0].to_owned(),
    };
    built_in(r"\\.|\$([0-9])")
        .replace_all(replacement, escaped)
        .into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_gives_the_same_user_with_and_without_anchors() {
        for (pattern, replacement, user) in [
            ("CN=(.*?),OU=(.*?)", "$1", "bob"),
            ("CN=(.*?),OU=(.*?)", "$2", "eng"),
            (".*", "guest", "guest"),
            ("CN=(b)|CN=(.*),.*", "$1$2", "bob"),
        ] {
            for pattern in [pattern.to_owned(), format!("^(?:{pattern})$")] {
                let rules =
                    PrincipalRules::parse(&format!("RULE:{pattern}/{replacement}/")).unwrap();
                assert_eq!(
                    rules.apply("CN=bob,OU=eng").as_deref(),
                    Ok(user),
                    "{pattern}"
                );
            }
        }
    }

    #[test]
    fn patterns_are_in_the_dialect_of_java() {
        let user = |pattern: &str, name| {
            PrincipalRules::parse(&format!("RULE:{pattern}/$1/,DEFAULT"))
                .unwrap()
                .apply(name)
        };
        for pattern in [
            r"^CN=([\w-.]+),.*$",
            r"CN=(?!admin)(\p{Alnum}++).*",
            r"CN=(.*?),OU=\QSales\E",
        ] {
            assert_eq!(
                user(pattern, "CN=ann,OU=Sales").as_deref(),
                Ok("ann"),
                "{pattern}"
            );
        }
        assert_eq!(user(r"CN=(\w+)", "CN=änn").as_deref(), Ok("CN=änn"));
        let long = format!("CN={}", "a".repeat(60));
        assert!(matches!(
            user(r"CN=(a|aa)+\1(?=c)b", &long),
            Err(MappingError::GivenUp(_))
        ));
    }
}
