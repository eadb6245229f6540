//! Selects topics, groups and topic settings by lists of patterns.

use klamm_text::pattern::{MatchError, Pattern};

/// Lets a name pass if it matches the list to include and not the list to exclude.
#[derive(Debug, Clone)]
pub struct Filter {
    setting: &'static str,
    /// `None` includes everything.
    include: Option<Vec<Pattern>>,
    exclude: Vec<Pattern>,
}

impl Filter {
    /// Returns a filter. Its reasons call the two lists `setting` and `setting.exclude`.
    pub fn new(
        setting: &'static str,
        include: Option<Vec<Pattern>>,
        exclude: Vec<Pattern>,
    ) -> Self {
        Self {
            setting,
            include,
            exclude,
        }
    }

    /// Whether the name passes.
    pub fn allows(&self, name: &str) -> bool {
        self.refusal(name).is_none()
    }

    /// Returns why the name does not pass. A name that a pattern cannot decide does not pass, and is logged.
    pub fn refusal(&self, name: &str) -> Option<String> {
        self.judge(name).unwrap_or_else(|error| {
            let reason = format!(
                "cannot be checked against the setting {}: {error}",
                self.setting
            );
            tracing::error!("{name:?} is not mirrored, because it {reason}");
            Some(reason)
        })
    }

    fn judge(&self, name: &str) -> Result<Option<String>, MatchError> {
        if let Some(include) = &self.include
            && !Pattern::any_matches(include, name)?
        {
            return Ok(Some(format!("is not in the setting {}", self.setting)));
        }
        for pattern in &self.exclude {
            if pattern.matches(name)? {
                return Ok(Some(format!(
                    "matches `{pattern}` of {}.exclude",
                    self.setting
                )));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_cannot_be_checked_is_refused_with_the_reason() {
        let exclude = [r"(?!shop)\w+-test|tmp", r"(a|aa)+\1(?=c)b"]
            .map(|it| Pattern::new(it).unwrap())
            .into();
        let filter = Filter {
            setting: "topics",
            include: None,
            exclude,
        };
        assert!(filter.allows("shop-test") && !filter.allows("cart-test") && !filter.allows("tmp"));
        assert!(
            filter
                .refusal(&"a".repeat(60))
                .unwrap()
                .contains("was aborted")
        );
    }
}
