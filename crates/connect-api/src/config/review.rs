//! Finds the settings that a connector would ignore.
//!
//! Connectors share names with those that they replace, so users bring settings that look obeyed and are not.

use klamm_text::spelling::nearest;

use super::{ConfigDef, Settings};

/// Settings that Connect reads for any connector, besides those that it defines.
const WORKER_NAMES: &[&str] = &[
    "key.converter.*",
    "value.converter.*",
    "header.converter.*",
    "transforms.*",
    "predicates.*",
    "producer.override.*",
    "consumer.override.*",
    "admin.override.*",
    "topic.creation.*",
    "task.class",
];
/// Transforms mask and filter, so a misspelling of this name would publish what they hide.
const TRANSFORMS: &str = "transforms";
/// Debezium's list of aliases, each of which is the prefix of further settings. A connector that defines it checks
/// those itself.
const CONVERTERS: &str = "converters";

/// How bad it is to ignore a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Harm {
    /// Validation and the status warn.
    Unknown,
    /// The setting decides what is copied, in which form or where to. Validation refuses it. A
    /// connector that was stored before keeps running, with a warning.
    Misleads,
    /// The setting keeps data out of the destination. Validation refuses it, and a stored connector
    /// does not start.
    Exposes,
}

/// What a connector knows about some names beyond its [`ConfigDef`]. A name that ends in `*` is a prefix.
#[derive(Debug, Clone, Copy)]
pub struct NameRule {
    names: &'static [&'static str],
    /// The harm of ignoring the setting; a misspelling is at least [`Harm::Misleads`].
    harm: Harm,
    advice: &'static str,
    values: &'static [&'static str],
    is_obeyed: fn(&str, &Settings) -> bool,
}

impl NameRule {
    /// Returns a rule for names that the connector reads without defining them, or that have no
    /// effect on its data.
    pub const fn accepted(names: &'static [&'static str]) -> Self {
        Self::ignored(names, Harm::Unknown, "").unless(|_, _| true)
    }

    /// Returns a rule for names that the connector obeys and that keep data out, so a misspelling
    /// [exposes](Harm::Exposes) it.
    pub const fn hiding(names: &'static [&'static str]) -> Self {
        Self {
            harm: Harm::Exposes,
            ..Self::accepted(names)
        }
    }

    /// Returns a rule for names that the connector does not obey. `advice` says what to do instead.
    pub const fn ignored(names: &'static [&'static str], harm: Harm, advice: &'static str) -> Self {
        Self {
            names,
            harm,
            advice,
            values: &[],
            is_obeyed: |_, _| false,
        }
    }

    /// Exempts these values, which describe what the connector does anyway. Case is ignored.
    #[must_use]
    pub const fn unless_is(self, values: &'static [&'static str]) -> Self {
        Self { values, ..self }
    }

    /// Exempts a value that the function accepts, given all settings.
    #[must_use]
    pub const fn unless(self, is_obeyed: fn(&str, &Settings) -> bool) -> Self {
        Self { is_obeyed, ..self }
    }

    fn accepts(&self, value: &str, settings: &Settings) -> bool {
        value.is_empty()
            || self
                .values
                .iter()
                .any(|known| known.eq_ignore_ascii_case(value))
            || (self.is_obeyed)(value, settings)
    }
}

/// A setting that would be ignored. The message does not quote its value, which may be a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Remark {
    /// The setting's name.
    pub name: String,
    /// The harm of ignoring it.
    pub harm: Harm,
    /// What is wrong, and what to do.
    pub message: String,
}

/// Returns a remark for each setting that would be ignored. `defined` has the settings of the
/// connector and those that Connect defines for it.
pub(crate) fn review(defined: &ConfigDef, rules: &[NameRule], settings: &Settings) -> Vec<Remark> {
    let rule_for = |name: &str| rules.iter().find(|rule| covers(rule.names, name));
    let is_of_converter = |name: &str| {
        if defined.setting(CONVERTERS).is_none() {
            return false;
        }
        let aliases = settings.get(CONVERTERS);
        let alias = name.split_once('.').map(|(alias, _)| alias);
        aliases.is_some_and(|aliases| {
            aliases
                .split(',')
                .any(|listed| Some(listed.trim()) == alias)
        })
    };

    let remark = |(name, value): (&String, &String)| {
        let renamed = defined
            .settings()
            .iter()
            .find(|setting| setting.former_name == Some(name.as_str()));
        let (harm, message) = match rule_for(name) {
            // A setting's former name is obeyed, unless its present name is given with another value.
            _ if renamed.is_some_and(|setting| setting.given(settings) == Some(value)) => {
                return None;
            }
            Some(rule) if rule.accepts(value.trim(), settings) => return None,
            Some(rule) => (
                rule.harm,
                format!(
                    "this connector does not support {name} as configured; {}",
                    rule.advice
                ),
            ),
            None if defined.setting(name).is_some() || covers(WORKER_NAMES, name) => return None,
            None if is_of_converter(name) => return None,
            None => match resembled(name, defined, rules) {
                None => (
                    Harm::Unknown,
                    format!("{name} is not a setting of this connector and has no effect"),
                ),
                Some(meant) => {
                    let hides = meant == TRANSFORMS
                        || rule_for(meant).is_some_and(|rule| rule.harm == Harm::Exposes);
                    let harm = if hides { Harm::Exposes } else { Harm::Misleads };
                    (
                        harm,
                        format!("{name} is not a setting of this connector; did you mean {meant}?"),
                    )
                }
            },
        };

        Some(Remark {
            name: name.clone(),
            harm,
            message,
        })
    };

    settings.iter().filter_map(remark).collect()
}

fn covers(names: &[&str], name: &str) -> bool {
    names.iter().any(|known| {
        known
            .strip_suffix('*')
            .map_or(*known == name, |prefix| name.starts_with(prefix))
    })
}

/// Returns the name that differs only in case, in its separators and in at most two characters.
fn resembled<'n>(name: &str, defined: &'n ConfigDef, rules: &[NameRule]) -> Option<&'n str> {
    // JSON has no comments, so people switch a setting off with such a mark.
    if name.starts_with(['_', '#', '/']) {
        return None;
    }

    let plain = name.trim().to_lowercase().replace(['_', '-'], ".");
    let ruled = rules
        .iter()
        .filter(|rule| rule.harm != Harm::Unknown)
        .flat_map(|rule| rule.names);
    let mut names: Vec<&'n str> = defined
        .settings()
        .iter()
        .map(|setting| setting.name())
        .collect();
    names.extend(ruled.copied());

    let prefixed = names.iter().copied().find(|known| {
        known.strip_suffix('*').is_some_and(|prefix| {
            plain
                .get(..prefix.len())
                .is_some_and(|start| nearest(start, [prefix], 1).is_some())
        })
    });
    nearest(&plain, names, (plain.len() / 5).min(2)).or(prefixed)
}
