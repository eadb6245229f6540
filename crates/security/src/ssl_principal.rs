//! `ssl.principal.mapping.rules`: user names made from certificates' distinguished names.
//!
//! Rules stand between commas: `DEFAULT` keeps the name, `RULE:pattern/replacement/` with an optional
//! `L` or `U` rewrites it. The first rule whose pattern matches the whole name counts; as in Kafka, the
//! pattern is then replaced everywhere in it.

use regex::{Captures, Regex};
use thiserror::Error;

const RULE: &str = r"(DEFAULT)|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?).*?|(.*?)";

/// The rules of one listener.
#[derive(Clone, Debug)]
pub struct PrincipalRules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    Default,
    Rewrite { whole: Regex, pattern: Regex, replacement: String, case: Case },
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
    #[error("the replacement '{0}' in ssl.principal.mapping.rules names a group that does not exist")]
    Replacement(String),
}

impl PrincipalRules {
    /// Reads the setting.
    pub fn parse(text: &str) -> Result<Self, InvalidRule> {
        let splitter = built_in(&format!(r"\s*({RULE})\s*(?:,\s*|$)"));
        let parser = built_in(&format!("^(?:{RULE})"));
        let parts = splitter.captures_iter(text.trim()).filter_map(|part| part.get(1));
        let rules = parts.filter_map(|part| Rule::parse(part.as_str(), &parser).transpose());
        rules.collect::<Result<_, _>>().map(Self)
    }

    /// The user name for a distinguished name.
    pub fn apply(&self, name: &str) -> Result<String, MappingError> {
        for rule in &self.0 {
            match rule {
                Rule::Default => return Ok(name.to_owned()),
                Rule::Rewrite { whole, pattern, replacement, case } if whole.is_match(name) => {
                    let text = replace(pattern, name, replacement, usize::MAX)
                        .ok_or_else(|| MappingError::Replacement(replacement.clone()))?;
                    return Ok(case.apply(text));
                }
                Rule::Rewrite { .. } => {}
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
        let invalid = |reason: String| InvalidRule { rule: text.to_owned(), reason };
        let Some(parts) = parser.captures(text).filter(|parts| parts[0].len() == text.len()) else {
            return Err(invalid("write DEFAULT or RULE:pattern/replacement/[LU]".to_owned()));
        };
        if parts.get(1).is_some() {
            return Ok(Some(Self::Default));
        }
        let (Some(pattern), Some(replacement)) = (parts.get(2), parts.get(3)) else { return Ok(None) };
        let compile = |pattern: &str| Regex::new(pattern).map_err(|error| invalid(error.to_string()));
        let case = Case::from_letter(parts.get(4).map(|case| case.as_str()));
        Ok(Some(Self::Rewrite {
            whole: compile(&format!(r"\A(?:{})\z", pattern.as_str()))?,
            pattern: compile(pattern.as_str())?,
            replacement: replacement.as_str().to_owned(),
            case,
        }))
    }
}

/// Replaces up to `limit` matches as Java does: an empty match may follow directly on another one. `None` if
/// the replacement names a group that does not exist.
pub(crate) fn replace(pattern: &Regex, text: &str, replacement: &str, mut limit: usize) -> Option<String> {
    let (mut result, mut copied, mut from) = (String::new(), 0, 0);
    while from <= text.len() && limit > 0 {
        limit -= 1;
        let Some(captures) = pattern.captures_at(text, from) else { break };
        let (start, end) = captures.get(0).map(|whole| (whole.start(), whole.end()))?;
        result.push_str(&text[copied..start]);
        expand(&captures, replacement, &mut result)?;
        copied = end;
        let next = text[end..].chars().next().map_or(1, char::len_utf8);
        from = if start == end { end + next } else { end };
    }
    result.push_str(&text[copied..]);
    Some(result)
}

/// Writes the replacement: `$1` and `${name}` are groups, a backslash takes the next character as it is.
fn expand(captures: &Captures<'_>, replacement: &str, result: &mut String) -> Option<()> {
    let mut rest = replacement.chars();
    while let Some(c) = rest.next() {
        match c {
            '\\' => result.push(rest.next()?),
            '$' => rest = expand_group(captures, rest.as_str(), result)?.chars(),
            c => result.push(c),
        }
    }
    Some(())
}

/// Writes the group that `text` names, and returns what follows its name.
fn expand_group<'t>(captures: &Captures<'_>, text: &'t str, result: &mut String) -> Option<&'t str> {
    if let Some(name) = text.strip_prefix('{') {
        let (name, rest) = name.split_once('}')?;
        if name.starts_with(|c: char| c.is_ascii_digit()) {
            return None;
        }
        result.push_str(captures.name(name)?.as_str());
        return Some(rest);
    }
    // As many digits as name an existing group.
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let number = |count: &usize| text[..*count].parse::<usize>().ok();
    let exists = |count: &usize| number(count).is_some_and(|number| number < captures.len());
    let zero = text.starts_with('0').then_some(1);
    let Some(count) = zero.or_else(|| (1..=digits).rev().find(exists)) else {
        // Kafka takes such a reference as it stands, unless the pattern has no groups at all.
        result.push('$');
        return (captures.len() > 1 && digits > 0).then_some(text);
    };
    if let Some(group) = captures.get(number(&count)?) {
        result.push_str(group.as_str());
    }
    Some(&text[count..])
}
