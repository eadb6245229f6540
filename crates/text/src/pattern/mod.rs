//! Java's regular expressions, as users write them in the settings of Kafka and of the tools around it.
//!
//! A pattern is translated for the `regex` crate, which takes linear time. Look-around, back-references,
//! atomic groups and possessive quantifiers go to a backtracking engine, whose work is limited. A match that
//! reaches the limit is an error, so that no caller takes it for a "no".
//!
//! The results are those of `java.util.regex` in Java 25, with these exceptions:
//!
//! - `\G`, `\X`, `\N{..}`, `\b{g}`, `(?c)`, Unicode blocks, and a look-behind whose alternatives have no fixed
//!   length are refused.
//! - `[[:alpha:]]` is a POSIX class, and a pattern that Java refuses is read in the syntax of the `regex`
//!   crate if it is valid there, as `(?P<name>..)` is. Released settings rely on both.
//! - A repeated group that can be empty, such as `(a*)+`, may capture another of its rounds.
//! - A combining mark is no part of a word for `\b`, unless `(?U)` is set.

mod classes;
mod reader;
mod replacement;
#[cfg(test)]
mod tests;
mod translate;

use std::fmt;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use thiserror::Error;

use self::translate::{Target, Translation};

const PATTERN_BYTES_MAX: usize = 64 << 10;
const TRANSLATION_BYTES_MAX: usize = 2 << 20;
const NESTING_MAX: usize = 100;
const BACKTRACKS_MAX: usize = 100_000;
/// A look-around may read the whole text at each step, so counting the steps does not limit the work.
const LOOK_AROUND_TEXT_BYTES_MAX: usize = 16 << 10;

/// A regular expression in Java's dialect. Cheap to clone.
///
/// ```
/// use klamm_text::pattern::Pattern;
///
/// let pattern = Pattern::new(r"(?!test-)([\w-.]+)\.events")?;
/// assert!(pattern.matches("shop.events")? && !pattern.matches("test-shop.events")?);
/// assert_eq!(pattern.replace_first("shop.events", "copy.$1")?, "copy.shop");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Pattern(Arc<CompiledPattern>);

struct CompiledPattern {
    source: String,
    linear: Translation,
    /// By extent and target. Most patterns need one of the four.
    engines: [[OnceLock<Result<Engine, PatternError>>; 2]; 2],
}

enum Engine {
    Linear(regex::Regex),
    Backtracking(fancy_regex::Regex),
}

#[derive(Clone, Copy)]
enum Extent {
    Whole,
    Part,
}

/// The ranges of a match's groups; the first is the match itself.
type Groups = Vec<Option<Range<usize>>>;

/// A text that is not a usable pattern. The usual mistakes are worded as Java words them.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct PatternError(String);

/// A match or replacement that has no result.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum MatchError {
    /// The match was given up, so it is unknown whether the text matches.
    #[error(
        "matching the regular expression '{pattern}' was aborted on an input of {text_bytes} bytes: {reason}"
    )]
    #[non_exhaustive]
    GivenUp {
        /// The pattern as it was written.
        pattern: String,
        /// The length of the text.
        text_bytes: usize,
        /// Which limit was reached.
        reason: String,
    },
    /// The replacement names a group by a number that the pattern does not have.
    #[error("No group {0}")]
    NoGroup(usize),
    /// The replacement is malformed, or has an unknown name of a group.
    #[error("{0}")]
    Replacement(String),
}

impl Pattern {
    /// Compiles a pattern. Flags are written into it, as in `(?i)orders`.
    pub fn new(source: &str) -> Result<Self, PatternError> {
        if source.len() > PATTERN_BYTES_MAX {
            return Err(PatternError(format!(
                "a regular expression must not exceed {PATTERN_BYTES_MAX} bytes"
            )));
        }

        let linear = translate::translate(source, Target::Linear)
            .or_else(|error| translate::as_written(source).ok_or(error))?;
        let target = if linear.needs_backtracking {
            Target::Backtracking
        } else {
            Target::Linear
        };

        let pattern = Self(Arc::new(CompiledPattern {
            source: source.to_owned(),
            linear,
            engines: <_>::default(),
        }));
        pattern.engine(Extent::Whole, target)?;
        Ok(pattern)
    }

    /// Returns the pattern as it was written.
    pub fn as_str(&self) -> &str {
        &self.0.source
    }

    /// Returns the number of capturing groups.
    pub fn group_count(&self) -> usize {
        self.0.linear.group_names.len()
    }

    /// Whether the whole text matches, as in `Matcher.matches`.
    pub fn matches(&self, text: &str) -> Result<bool, MatchError> {
        self.test(Extent::Whole, text)
    }

    /// Whether a part of the text matches, as in `Matcher.find`.
    pub fn is_found_in(&self, text: &str) -> Result<bool, MatchError> {
        self.test(Extent::Part, text)
    }

    /// Whether the whole text matches one of the patterns.
    pub fn any_matches(patterns: &[Self], text: &str) -> Result<bool, MatchError> {
        patterns
            .iter()
            .try_fold(false, |found, pattern| Ok(found || pattern.matches(text)?))
    }

    /// Replaces the first match. In `replacement`, `$1` and `${name}` are groups, and a backslash escapes.
    pub fn replace_first(&self, text: &str, replacement: &str) -> Result<String, MatchError> {
        self.replace(Extent::Part, text, replacement, 1)
    }

    /// Replaces every match as [`replace_first`](Self::replace_first) does. As in Java, an empty match may
    /// follow directly on another match.
    pub fn replace_all(&self, text: &str, replacement: &str) -> Result<String, MatchError> {
        self.replace(Extent::Part, text, replacement, usize::MAX)
    }

    /// Replaces the text if all of it matches, with the groups of that match. A search may find a
    /// shorter match with other groups.
    pub fn replace_whole(&self, text: &str, replacement: &str) -> Result<String, MatchError> {
        self.replace(Extent::Whole, text, replacement, 1)
    }

    /// Returns a `Regex` that matches the same whole texts, if these have no line breaks. `None` if the
    /// pattern needs backtracking.
    pub fn to_whole_regex(&self) -> Option<regex::Regex> {
        if self.0.linear.needs_backtracking {
            return None;
        }
        match self.engine(Extent::Whole, Target::Linear) {
            Ok(Engine::Linear(regex)) => Some(regex.clone()),
            _ => None,
        }
    }

    fn test(&self, extent: Extent, text: &str) -> Result<bool, MatchError> {
        match self.engine_for(extent, text)? {
            Engine::Linear(regex) => Ok(regex.is_match(text)),
            Engine::Backtracking(regex) => {
                regex.is_match(text).map_err(|_| self.out_of_steps(text))
            }
        }
    }

    /// Replaces the first `count_max` matches.
    fn replace(
        &self,
        extent: Extent,
        text: &str,
        replacement: &str,
        count_max: usize,
    ) -> Result<String, MatchError> {
        let engine = self.engine_for(extent, text)?;
        let mut result = String::new();
        let mut copied = 0;
        let mut from = 0;

        for _ in 0..count_max {
            let Some(groups) = self.search(engine, text, from)? else {
                break;
            };
            // Every match has group 0.
            let Some(found) = groups[0].clone() else {
                break;
            };

            result.push_str(&text[copied..found.start]);
            // A group that took no part in the match gives an empty text.
            let group = |index: usize| {
                groups
                    .get(index)
                    .cloned()
                    .flatten()
                    .map_or("", |place| &text[place])
            };
            replacement::expand(replacement, &self.0.linear.group_names, &group, &mut result)?;

            copied = found.end;
            // After an empty match the search moves on by one character, or it would find the same
            // match again.
            from = match text[found.end..].chars().next() {
                _ if !found.is_empty() => found.end,
                Some(next) => found.end + next.len_utf8(),
                None => break,
            };
        }
        Ok(result + &text[copied..])
    }

    fn search(
        &self,
        engine: &Engine,
        text: &str,
        from: usize,
    ) -> Result<Option<Groups>, MatchError> {
        Ok(match engine {
            Engine::Linear(regex) => regex
                .captures_at(text, from)
                .map(|groups| groups.iter().map(|group| Some(group?.range())).collect()),
            Engine::Backtracking(regex) => regex
                .captures_from_pos(text, from)
                .map_err(|_| self.out_of_steps(text))?
                .map(|groups| groups.iter().map(|group| Some(group?.range())).collect()),
        })
    }

    fn engine_for(&self, extent: Extent, text: &str) -> Result<&Engine, MatchError> {
        let linear = &self.0.linear;
        if linear.needs_backtracking && text.len() > LOOK_AROUND_TEXT_BYTES_MAX {
            let reason = format!(
                "a pattern that needs backtracking can only be applied to an input of at most \
                 {LOOK_AROUND_TEXT_BYTES_MAX} bytes"
            );
            return Err(self.given_up(text, reason));
        }

        let target = if linear.is_exact_for(text) {
            Target::Linear
        } else {
            Target::Backtracking
        };
        self.engine(extent, target)
            .map_err(|error| self.given_up(text, error.0))
    }

    fn engine(&self, extent: Extent, target: Target) -> Result<&Engine, PatternError> {
        let slot = &self.0.engines[extent as usize][target as usize];
        slot.get_or_init(|| self.compile(extent, target))
            .as_ref()
            .map_err(PatternError::clone)
    }

    fn compile(&self, extent: Extent, target: Target) -> Result<Engine, PatternError> {
        let anchored = |text: &str| match extent {
            Extent::Whole => format!(r"\A(?:{text})\z"),
            Extent::Part => text.to_owned(),
        };

        let engine = match target {
            Target::Linear => regex::Regex::new(&anchored(&self.0.linear.text))
                .map(Engine::Linear)
                .map_err(|error| error.to_string()),
            Target::Backtracking => fancy_regex::RegexBuilder::new(&anchored(
                &translate::translate(self.as_str(), target)?.text,
            ))
            .backtrack_limit(BACKTRACKS_MAX)
            .build()
            .map(Engine::Backtracking)
            .map_err(reason_of),
        };
        engine
            .map_err(|reason| PatternError(format!("{} is not supported: {reason}", self.as_str())))
    }

    fn out_of_steps(&self, text: &str) -> MatchError {
        self.given_up(
            text,
            format!("it backtracks more than {BACKTRACKS_MAX} times; simplify the pattern"),
        )
    }

    fn given_up(&self, text: &str, reason: String) -> MatchError {
        MatchError::GivenUp {
            pattern: self.as_str().to_owned(),
            text_bytes: text.len(),
            reason,
        }
    }
}

fn reason_of(error: fancy_regex::Error) -> String {
    use fancy_regex::CompileError::{LookBehindNotConst, VariableLookBehindRequiresFeature};
    match error {
        fancy_regex::Error::CompileError(error)
            if matches!(
                *error,
                LookBehindNotConst | VariableLookBehindRequiresFeature
            ) =>
        {
            "each alternative of a look-behind needs a fixed length".to_owned()
        }
        error => error.to_string(),
    }
}

impl fmt::Debug for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Pattern").field(&self.as_str()).finish()
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
