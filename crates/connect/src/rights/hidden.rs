//! A connector's settings with their secrets hidden, and the edits of a caller who sees only these.
//!
//! Nearly any setting can send a secret elsewhere: an address, a class, a TLS mode, a query. So an
//! edit that keeps a stored secret may change only what is known here to be harmless. An edit is
//! compared with the shown settings alone, so that its outcome confirms no guess of a secret.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::AclOperation::AlterConfigs;

use super::by_name;
use crate::Plugins;
use crate::config::{HIDDEN, Secrets, Settings};
use crate::herder::Refusal;
use crate::unstable::PluginKind;
use crate::validation::{DEAD_LETTERS, Lack, SubmittedSettings};

/// Change capture has the salt of a column's hash after this part of a setting's name.
const SALT: &str = ".with.salt.";
/// A part of a URL's path with this many letters and digits in a row may be a token, as a webhook's is.
const TOKEN_CHARS_MIN: usize = 12;
/// Settings that decide neither where a secret goes, nor where the records that it opens go.
const HARMLESS: [&str; 4] = [
    "name",
    "errors.tolerance",
    "consumer.override.auto.offset.reset",
    "producer.override.compression.type",
];
/// The caller's own rights bound these in a sink. In a source, such as a mirror, they choose what its secret opens.
const SUBSCRIPTION: [&str; 2] = ["topics", "topics.regex"];
/// The last words of the settings for counts, sizes and times.
const MEASURES: [&str; 8] = [
    "bytes", "max", "ms", "records", "retries", "rows", "size", "timeout",
];

/// Stored settings, divided into what is shown and what is not.
#[derive(Default)]
pub(crate) struct RedactedSettings {
    pub(crate) shown: Settings,
    /// The stored name and value of each secret, by the name that is shown.
    secrets: BTreeMap<String, (String, String)>,
    is_sink: bool,
}

/// An edit that sends no stored secret elsewhere.
pub(crate) struct Edit {
    /// The new settings, with the stored secrets in place of their placeholders.
    pub(crate) settings: SubmittedSettings,
    /// The shown name of each secret that is kept, by its stored name.
    pub(crate) kept: BTreeMap<String, String>,
    /// The settings that are added, changed or removed.
    pub(crate) changed: BTreeSet<String>,
}

impl Edit {
    /// Returns the edit of a caller who knows all of these settings.
    pub(crate) fn open(settings: SubmittedSettings) -> Self {
        Self {
            settings,
            kept: BTreeMap::new(),
            changed: BTreeSet::new(),
        }
    }
}

impl RedactedSettings {
    pub(crate) fn of(plugins: &Plugins, stored: &Settings) -> Self {
        let plugin = |name: &str| plugins.any(stored.get(name)?.trim());
        let class = stored.get("connector.class");
        let connector = class.and_then(|class| plugins.connector(class.trim()));

        // Converters, transforms and predicates declare passwords too, below their prefixes.
        let mut definitions =
            Vec::from_iter(connector.map(|plugin| (String::new(), plugin.config())));
        for name in stored.keys() {
            let of_converter = Some(name.as_str()).filter(|name| name.ends_with(".converter"));
            if let Some(prefix) = name.strip_suffix(".type").or(of_converter) {
                definitions
                    .extend(plugin(name).map(|plugin| (format!("{prefix}."), plugin.config())));
            }
        }

        let hidden = Self::with_declared(stored, |name| {
            let is_password = definitions.iter().any(|(prefix, definition)| {
                name.strip_prefix(prefix.as_str())
                    .is_some_and(|own| definition.is_password(own))
            });
            is_password || (connector.is_none() && !is_public(name))
        });
        Self {
            is_sink: connector.is_some_and(|plugin| matches!(plugin.kind(), PluginKind::Sink(_))),
            ..hidden
        }
    }

    /// Hides nearly all settings, for a class or a task whose definition is not known.
    pub(crate) fn without_definition(stored: &Settings) -> Self {
        Self::with_declared(stored, |name| !is_public(name))
    }

    fn with_declared(stored: &Settings, is_declared: impl Fn(&str) -> bool) -> Self {
        let secrets = Secrets::of(stored, |name| {
            is_declared(name) || name == "command" || has_token(&stored[name])
        });

        let mut hidden = Self::default();
        for (name, value) in secrets.shown() {
            let mut shown_name = match name.split_once(SALT) {
                Some((start, _)) => format!("{start}{SALT}{HIDDEN}"),
                None => name.clone(),
            };
            // Two names may differ only in their salts.
            if hidden.shown.contains_key(&shown_name) {
                shown_name += &hidden.secrets.len().to_string();
            }

            if is_placeholder(&shown_name, value) {
                let secret = (name.clone(), stored[name].clone());
                hidden.secrets.insert(shown_name.clone(), secret);
            }
            hidden.shown.insert(shown_name, value.clone());
        }
        hidden
    }

    /// Checks new settings, in which a placeholder that is sent back as it was shown keeps its secret.
    pub(crate) fn edit(&self, connector: &str, written: &Settings) -> Result<Edit, Lack> {
        let names = self.shown.keys().chain(written.keys());
        let changed = names.filter(|name| self.shown.get(*name) != written.get(*name));
        let mut edit = Edit {
            settings: SubmittedSettings::new(),
            kept: BTreeMap::new(),
            changed: changed.cloned().collect(),
        };

        for (name, value) in written {
            match self.secrets.get(name) {
                Some((stored_name, secret)) if !edit.changed.contains(name) => {
                    edit.settings
                        .insert(stored_name.clone(), Some(secret.clone()));
                    edit.kept.insert(stored_name.clone(), name.clone());
                }
                // A placeholder that was altered or moved stands for no secret, and must not be stored as a value.
                _ if is_placeholder(name, value) => return Err(without_secret(name)),
                _ => {
                    edit.settings.insert(name.clone(), Some(value.clone()));
                }
            }
        }

        let is_risky = |name: &&String| {
            let is_subscription = self.is_sink && SUBSCRIPTION.contains(&name.as_str());
            !is_subscription && !is_harmless(name, written.get(*name))
        };
        // An edit that keeps no stored secret may change anything.
        if let Some(risky) = edit.changed.iter().find(is_risky)
            && !edit.kept.is_empty()
        {
            let kept = Vec::from_iter(edit.kept.values().map(String::as_str)).join(", ");
            return Err(Lack {
                setting: risky.clone(),
                message: format!(
                    "User is denied this change, which could send a stored secret elsewhere. Replace or remove \
                     {kept} in the same request, or get {}",
                    by_name(AlterConfigs, connector)
                ),
            });
        }
        Ok(edit)
    }
}

/// Returns whether settings have something that is shown instead of a secret.
pub(crate) fn has_placeholder(written: &Settings) -> bool {
    written
        .iter()
        .any(|(name, value)| is_placeholder(name, value))
}

/// Refuses placeholders where no secret can be kept, since they would be stored as passwords.
pub(crate) fn refuse_placeholders(written: &Settings) -> Result<(), Refusal> {
    match written
        .iter()
        .find(|(name, value)| is_placeholder(name, value))
    {
        Some((name, _)) => Err(Refusal::new(400, without_secret(name).to_string())),
        None => Ok(()),
    }
}

fn without_secret(name: &str) -> Lack {
    Lack {
        setting: name.to_owned(),
        message: format!(
            "{HIDDEN} does not refer to a stored secret here; provide the actual value"
        ),
    }
}

fn is_placeholder(name: &str, value: &str) -> bool {
    name.contains(HIDDEN) || value.contains(HIDDEN)
}

/// Returns whether Connect itself defines a setting, and it is secret in no class.
fn is_public(name: &str) -> bool {
    name == DEAD_LETTERS
        || matches!(
            name,
            "name" | "connector.class" | "task.class" | "tasks.max" | "topics" | "topics.regex"
        )
}

fn has_token(value: &str) -> bool {
    let is_web = value.trim().to_lowercase().starts_with("http");
    if !is_web {
        return false;
    }
    let path = value.splitn(4, '/').nth(3).unwrap_or_default();
    path.split(|letter: char| !letter.is_ascii_alphanumeric())
        .any(|word| {
            word.len() >= TOKEN_CHARS_MIN && !word.bytes().all(|byte| byte.is_ascii_lowercase())
        })
}

/// `value` is `None` if the setting is removed.
fn is_harmless(name: &str, value: Option<&String>) -> bool {
    let last_word = name.rsplit('.').next().unwrap_or(name);
    let is_number = value.is_none_or(|value| value.trim().parse::<i64>().is_ok());
    HARMLESS.contains(&name)
        || (MEASURES.contains(&last_word) && is_number)
        || (last_word == "password" && value.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::validation::without_nulls;

    const STORED: &str = "url=https://pay/cards db.password=SECRET hook=https://chat/T1/aSECRET0123456 pin=SECRET \
        hash.with.salt.SECRET1=a hash.with.salt.SECRET2=b";

    fn settings(text: &str) -> Settings {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        pairs
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect()
    }

    #[test]
    fn an_edit_keeps_secrets_only_with_harmless_changes() {
        let hidden = RedactedSettings::with_declared(&settings(STORED), |name| name == "pin");
        assert!(!format!("{:?}", hidden.shown).contains("SECRET"));
        assert_eq!(hidden.shown["url"], "https://pay/cards");
        let patched = |patch: &str| {
            let mut written = hidden.shown.clone();
            written.extend(settings(patch));
            let edit = hidden.edit("pay", &written).ok()?;
            Some(without_nulls(&edit.settings))
        };

        for patch in ["", "tasks.max=2", "db.password=new"] {
            assert_eq!(patched(patch), Some(settings(&format!("{STORED} {patch}"))));
        }
        for patch in [
            "url=https://other",
            "url=https://other db.password=new",
            "hook=https://other",
            "db.port=1",
            "topics=a,b",
            "batch.size=https://other",
            "other.password=[hidden]",
            "db.password=[hidden]x",
            "hash.with.salt.[hidden]=c",
            // A right guess is a change like any other.
            "pin=SECRET",
            "hash.with.salt.SECRET1=a",
        ] {
            assert_eq!(patched(patch), None, "{patch}");
        }

        let own = settings("url=https://other db.password=new");
        let edit = hidden.edit("pay", &own).ok().unwrap();
        assert_eq!(without_nulls(&edit.settings), own);
    }
}
