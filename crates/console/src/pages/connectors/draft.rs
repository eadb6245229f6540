//! A connector's settings as its form has them, and the settings that they stand for.
//!
//! The form never gets a stored secret. It has [`HIDDEN`] in its place, and a field that comes back
//! as it was shown keeps the stored value exactly. The query of the address is ignored, since
//! validation may dial the hosts in the settings.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::address::Fields;
use crate::connect::{HIDDEN, Secrets, fingerprint, text};
use crate::problem::{Problem, Result};

/// Stands before a setting's name in the name of its field.
pub(super) const PREFIX: &str = "s.";
pub(super) const CLASS: &str = "connector.class";

pub(super) type Settings = BTreeMap<String, String>;

#[derive(Default)]
pub(super) struct Draft {
    /// The text of each field.
    pub(super) typed: Settings,
    /// The lines of settings that have no field.
    pub(super) further: String,
    /// The fingerprint of the settings with which the form began.
    pub(super) base: String,
    pub(super) is_posted: bool,
    /// The name of a connector that exists.
    pub(super) name: Option<String>,
    stored: Settings,
    /// The same names as in `stored`, with the secrets in their values hidden.
    shown: Settings,
}

impl Draft {
    pub(super) fn new(class: &str) -> Self {
        Self {
            typed: [(CLASS.to_owned(), class.to_owned())].into(),
            ..Self::default()
        }
    }

    pub(super) fn of_stored(name: &str, config: &Value, secrets: &Secrets) -> Self {
        let stored = config
            .as_object()
            .into_iter()
            .flatten()
            .map(|(name, value)| (name.clone(), text(value).into()));
        let shown = secrets.shown().clone();
        Self {
            typed: shown.clone(),
            base: fingerprint(&json!(shown)),
            name: Some(name.to_owned()),
            stored: stored.collect(),
            shown,
            ..Self::default()
        }
    }

    /// Takes the posted form, if the request has one.
    pub(super) fn with(self, fields: &Fields) -> Self {
        let own = fields
            .posted()
            .filter_map(|(name, value)| Some((name.strip_prefix(PREFIX)?, value)));
        let typed: Settings = own
            .map(|(name, value)| (name.to_owned(), unified(value)))
            .collect();
        if typed.is_empty() {
            return self;
        }

        let posted = |wanted| {
            fields
                .posted()
                .find(|(name, _)| *name == wanted)
                .map_or("", |(_, value)| value)
                .to_owned()
        };
        Self {
            typed,
            further: posted("further"),
            base: posted("base"),
            is_posted: true,
            ..self
        }
    }

    pub(super) fn class(&self) -> &str {
        self.typed.get(CLASS).map_or("", |class| class.trim())
    }

    pub(super) fn is_stored(&self, name: &str) -> bool {
        self.stored.contains_key(name)
    }

    pub(super) fn hides(&self, name: &str) -> bool {
        self.shown.get(name) != self.stored.get(name)
    }

    /// Returns whether somebody has changed the stored settings since the form was opened.
    pub(super) fn is_outdated(&self) -> bool {
        self.name.is_some() && self.base != fingerprint(&json!(self.shown))
    }

    /// Returns the names of the settings that differ from the stored ones.
    pub(super) fn changed(&self, settings: &Settings) -> Vec<String> {
        let added = settings
            .keys()
            .filter(|name| !self.stored.contains_key(*name));
        let others = self
            .stored
            .iter()
            .filter(|(name, value)| settings.get(*name) != Some(value));
        others.map(|(name, _)| name).chain(added).cloned().collect()
    }

    /// Returns the settings to send to Connect. An empty field leaves its setting out. A line `name=` among the
    /// further settings makes it empty.
    pub(super) fn settings(&self) -> Result<Settings> {
        let mut settings = Settings::new();
        for (name, value) in &self.typed {
            if self
                .shown
                .get(name)
                .is_some_and(|shown| unified(shown) == unified(value))
            {
                settings.insert(name.clone(), self.stored[name].clone());
            } else if value.contains(HIDDEN) {
                return Err(Problem::invalid(format!(
                    "{name} still contains {HIDDEN}, the placeholder for a hidden secret. Replace all of it with the \
                     real value."
                )));
            } else if !value.is_empty() {
                settings.insert(name.clone(), value.clone());
            }
        }

        // `pairs` parses the lines `name=value` of a field, and its errors quote the field's name.
        for (name, value) in
            Fields::of(&[("additional settings", &self.further)]).pairs("additional settings")?
        {
            if settings
                .insert(name.to_owned(), value.to_owned())
                .is_some_and(|other| !other.is_empty())
            {
                return Err(Problem::invalid(format!(
                    "{name} is set twice. Remove it from the additional settings."
                )));
            }
        }

        // An existing connector keeps its name, whatever the form says.
        settings.extend(self.name.clone().map(|name| ("name".to_owned(), name)));
        Ok(settings)
    }
}

/// Browsers send every line break as CRLF, and a NUL as the replacement character.
fn unified(text: &str) -> String {
    text.replace("\r\n", "\n")
        .replace('\r', "\n")
        .replace('\0', "\u{fffd}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn posted(form: &str) -> Result<Settings> {
        let config =
            json!({"name": "c", "password": "tiger", "query": "a\rb", "prefix": "", "old": "1"});
        let stored = config
            .as_object()
            .unwrap()
            .iter()
            .map(|(name, it)| (name.clone(), text(it).into()));
        let draft = Draft::of_stored("c", &config, &Secrets::of(&stored.collect(), |_| false));
        draft
            .with(&Fields::parse(
                "s.host=elsewhere&further=host%3Delsewhere",
                form.as_bytes(),
            ))
            .settings()
    }

    #[test]
    fn untouched_fields_keep_their_values_and_the_address_has_no_say() {
        let form = "s.name=other&s.password=[hidden]&s.query=a%0D%0Ab&s.prefix=&s.old=&s.new=2";
        let expected =
            json!({"name": "c", "new": "2", "password": "tiger", "prefix": "", "query": "a\rb"});
        assert_eq!(json!(posted(form).unwrap()), expected);
        assert!(!posted("").unwrap().contains_key("host"));
        assert_eq!(
            posted("s.password=lion&further=empty%3D").unwrap()["empty"],
            ""
        );
        for form in [
            "s.password=[hidden]x",
            "s.copy=[hidden]",
            "s.old=1&further=old%3D2",
            "s.old=1&further=x",
        ] {
            assert!(posted(form).is_err(), "{form}");
        }
    }
}
