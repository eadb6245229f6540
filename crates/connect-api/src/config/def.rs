//! Definitions of the settings that a plug-in accepts.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use super::{HIDDEN, Settings, parse};
use crate::Error;
use crate::wording::INVALID_VALUE;

/// The settings that a plug-in accepts, in the order in which tools show them.
#[derive(Debug, Clone, Default)]
pub struct ConfigDef {
    settings: Vec<Setting>,
}

/// The type that a setting's text is parsed as.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Kind {
    Boolean,
    String,
    Int,
    Short,
    Long,
    Double,
    /// Texts between commas.
    List,
    /// The class name of a plug-in.
    Class,
    /// A text that is never shown.
    Password,
}

impl Kind {
    /// Returns Kafka's name in capitals.
    pub fn name(self) -> &'static str {
        match self {
            Self::Boolean => "BOOLEAN",
            Self::String => "STRING",
            Self::Int => "INT",
            Self::Short => "SHORT",
            Self::Long => "LONG",
            Self::Double => "DOUBLE",
            Self::List => "LIST",
            Self::Class => "CLASS",
            Self::Password => "PASSWORD",
        }
    }
}

/// How much a setting matters to most users.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Importance {
    High,
    Medium,
    Low,
}

impl Importance {
    /// Returns Kafka's name in capitals.
    pub fn name(self) -> &'static str {
        match self {
            Self::High => "HIGH",
            Self::Medium => "MEDIUM",
            Self::Low => "LOW",
        }
    }
}

/// How wide a form's field should be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Width {
    None,
    Short,
    Medium,
    Long,
}

impl Width {
    /// Returns Kafka's name in capitals.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "NONE",
            Self::Short => "SHORT",
            Self::Medium => "MEDIUM",
            Self::Long => "LONG",
        }
    }
}

/// Returns the problem with a value. It is called with `None` if there is no value.
type Check = Arc<dyn Fn(Option<&str>) -> Result<(), String> + Send + Sync>;

/// One setting: required, unless it has a default or is optional.
#[derive(Clone)]
pub struct Setting {
    #[doc(hidden)]
    pub name: String,
    #[doc(hidden)]
    pub kind: Kind,
    #[doc(hidden)]
    pub is_required: bool,
    pub(crate) default: Option<String>,
    #[doc(hidden)]
    pub importance: Importance,
    #[doc(hidden)]
    pub doc: String,
    #[doc(hidden)]
    pub group: Option<String>,
    #[doc(hidden)]
    pub order: i32,
    #[doc(hidden)]
    pub width: Width,
    #[doc(hidden)]
    pub display_name: String,
    pub(crate) recommended: Vec<String>,
    pub(crate) checks: Vec<Check>,
    /// The value under this name is used if the present name has none.
    pub(crate) former_name: Option<&'static str>,
}

macro_rules! kinds {
    ($($method:ident $kind:ident $what:literal),*) => {
        $(
            #[doc = concat!("A setting that holds ", $what, ".")]
            pub fn $method(name: impl Into<String>) -> Self {
                Self::new(name, Kind::$kind)
            }
        )*
    };
}

// The common builders have hundreds of callers, so they are not inlined. That keeps the machine code small.
impl Setting {
    kinds!(boolean Boolean "`true` or `false`", string String "text", int Int "an integer of 32 bits",
        short Short "an integer of 16 bits", long Long "an integer of 64 bits", double Double "a number",
        list List "texts between commas", class Class "the name of a plug-in",
        password Password "a text that is never shown");

    /// Returns a required setting of this kind.
    #[inline(never)]
    pub fn new(name: impl Into<String>, kind: Kind) -> Self {
        let name = name.into();
        Self {
            display_name: name.clone(),
            name,
            kind,
            is_required: true,
            default: None,
            importance: Importance::Medium,
            doc: String::new(),
            group: None,
            order: -1,
            width: Width::None,
            recommended: Vec::new(),
            checks: Vec::new(),
            former_name: None,
        }
    }

    /// Allows the setting to be missing. It then has no value.
    #[must_use]
    #[inline(never)]
    pub fn optional(self) -> Self {
        Self {
            is_required: false,
            ..self
        }
    }

    /// Sets the value that is used if the setting is missing.
    #[must_use]
    #[inline(never)]
    pub fn default(self, value: impl Into<String>) -> Self {
        Self {
            is_required: false,
            default: Some(value.into()),
            ..self
        }
    }

    /// Sets the description: the setting's purpose, in a sentence or two.
    #[must_use]
    #[inline(never)]
    pub fn doc(self, doc: impl Into<String>) -> Self {
        Self {
            doc: doc.into(),
            ..self
        }
    }

    /// Sets the importance. The default is medium.
    #[must_use]
    #[inline(never)]
    pub fn importance(self, importance: Importance) -> Self {
        Self { importance, ..self }
    }

    /// Sets how a form shows the setting: its group, its position there, the field's width and its
    /// label.
    #[must_use]
    pub fn shown(self, group: &str, order: i32, width: Width, display_name: &str) -> Self {
        Self {
            group: Some(group.to_owned()),
            order,
            width,
            display_name: display_name.to_owned(),
            ..self
        }
    }

    /// Sets the values that tools propose.
    #[must_use]
    pub fn recommended(self, values: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            recommended: values.into_iter().map(Into::into).collect(),
            ..self
        }
    }

    /// Adds a check, which returns the problem with a value. The check sees only values that are of
    /// the setting's kind.
    #[must_use]
    pub fn check(self, check: impl Fn(&str) -> Result<(), String> + Send + Sync + 'static) -> Self {
        self.check_any(move |value| match value {
            Some(value) => check(value),
            None => Ok(()),
        })
    }

    /// Adds a check that is also called if there is no value.
    #[must_use]
    pub fn check_any(
        self,
        check: impl Fn(Option<&str>) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        let plain = Self::new(&self.name, self.kind);
        self.check_whole(move |value| {
            check(value).map_err(|problem| {
                let shown = value.map_or_else(|| "null".to_owned(), |text| plain.shown_value(text));
                Error::invalid_value(&plain.name, &shown, problem).to_string()
            })
        })
    }

    /// Adds a check that returns the whole message, without `Invalid value` before it.
    #[must_use]
    pub fn check_whole(
        mut self,
        check: impl Fn(Option<&str>) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        self.checks.push(Arc::new(check));
        self
    }

    /// Limits the setting to these values.
    #[must_use]
    pub fn one_of(self, values: &'static [&'static str]) -> Self {
        self.check_any(move |value| {
            if value.is_some_and(|value| values.contains(&value)) {
                Ok(())
            } else {
                Err(format!("String must be one of: {}", values.join(", ")))
            }
        })
    }

    /// Limits the setting to numbers of at least `min`.
    #[must_use]
    pub fn at_least(self, min: i64) -> Self {
        self.check_any(move |value| match value.map(str::parse::<f64>) {
            None => Err("Value must be non-null".to_owned()),
            Some(Ok(number)) if number < min as f64 => Err(format!("Value must be at least {min}")),
            _ => Ok(()),
        })
    }

    /// Refuses an empty text.
    #[must_use]
    pub fn non_empty(self) -> Self {
        self.check(|value| {
            if value.is_empty() {
                Err("String must be non-empty".to_owned())
            } else {
                Ok(())
            }
        })
    }

    /// Returns the setting's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    #[doc(hidden)]
    pub fn default_text(&self) -> Option<&str> {
        self.default.as_deref()
    }
}

impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.name, self.kind.name())
    }
}

impl ConfigDef {
    /// Returns a definition without settings.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a setting. An earlier one of the same name is replaced, and its position is kept.
    #[must_use]
    pub fn define(mut self, setting: Setting) -> Self {
        match self
            .settings
            .iter_mut()
            .find(|known| known.name == setting.name)
        {
            Some(known) => *known = setting,
            None => self.settings.push(setting),
        }
        self
    }

    /// Adds all settings of another definition.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        other.settings.into_iter().fold(self, Self::define)
    }

    /// Gives the setting `name` a former name, if it is defined.
    #[doc(hidden)]
    #[must_use]
    pub fn formerly(mut self, name: &str, former_name: &'static str) -> Self {
        if let Some(setting) = self
            .settings
            .iter_mut()
            .find(|setting| setting.name == name)
        {
            setting.former_name = Some(former_name);
        }
        self
    }

    /// Returns all settings in their order.
    pub fn settings(&self) -> &[Setting] {
        &self.settings
    }

    /// Returns the setting of this name.
    pub fn setting(&self, name: &str) -> Option<&Setting> {
        self.settings.iter().find(|setting| setting.name == name)
    }

    /// Whether the setting of this name is of [`Kind::Password`].
    pub fn is_password(&self, name: &str) -> bool {
        self.setting(name)
            .is_some_and(|setting| setting.kind == Kind::Password)
    }

    /// Fails with the first setting that is missing or wrong.
    pub fn check(&self, settings: &Settings) -> Result<(), Error> {
        for setting in &self.settings {
            let given = setting.given(settings).map(String::as_str);
            let value = setting.read(given).map_err(Error::config)?;
            setting
                .run_checks(value.as_deref())
                .map_err(Error::config)?;
        }
        Ok(())
    }
}

impl Setting {
    /// Returns the value under the present name, or else under the former one.
    pub(crate) fn given<'s, T>(&self, settings: &'s BTreeMap<String, T>) -> Option<&'s T> {
        settings
            .get(&self.name)
            .or_else(|| settings.get(self.former_name?))
    }

    /// Returns the given text or the default in its normal form: numbers without blanks, lists
    /// without blanks around items.
    pub(crate) fn read(&self, given: Option<&str>) -> Result<Option<String>, String> {
        match given.or(self.default_text()) {
            Some(text) => parse::normal(self.kind, text).map(Some).map_err(|problem| {
                format!(
                    "{INVALID_VALUE} {} for configuration {}: {problem}",
                    self.shown_value(text),
                    self.name
                )
            }),
            None if self.is_required => Err(format!(
                "Missing required configuration \"{}\" which has no default value.",
                self.name
            )),
            None => Ok(None),
        }
    }

    pub(crate) fn shown_value(&self, text: &str) -> String {
        match self.kind {
            Kind::Password => HIDDEN.to_owned(),
            Kind::List => format!("[{}]", text.replace(',', ", ")),
            _ => text.to_owned(),
        }
    }

    /// Returns the message of the first check that fails. An optional setting without a value passes.
    pub(crate) fn run_checks(&self, value: Option<&str>) -> Result<(), String> {
        if value.is_none() && !self.is_required && self.default.is_none() {
            return Ok(());
        }
        for check in &self.checks {
            check(value)?;
        }
        Ok(())
    }
}
