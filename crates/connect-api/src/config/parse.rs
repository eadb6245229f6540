//! From a setting's text to its value.

use std::time::Duration;

use super::Kind;
use crate::Error;

/// A type that [`Config::get`](super::Config::get) can return.
pub trait FromSetting: Sized {
    /// Reads the text of the setting `name`; `None` if it is neither given nor has a default.
    fn from_setting(name: &str, text: Option<&str>) -> Result<Self, Error>;
}

/// Returns the text in the normal form of its kind: without blanks around it, and booleans in lower
/// case.
pub(super) fn normal(kind: Kind, text: &str) -> Result<String, String> {
    let trimmed = text.trim_ascii();
    let number = |is_right: bool, kind: &str| {
        if is_right {
            Ok(trimmed.strip_prefix('+').unwrap_or(trimmed).to_owned())
        } else {
            Err(format!("Not a number of type {kind}"))
        }
    };

    match kind {
        Kind::Boolean => match trimmed.to_ascii_lowercase().as_str() {
            truth @ ("true" | "false") => Ok(truth.to_owned()),
            _ => Err("Expected value to be either true or false".to_owned()),
        },
        Kind::Int => number(trimmed.parse::<i32>().is_ok(), "INT"),
        Kind::Short => number(trimmed.parse::<i16>().is_ok(), "SHORT"),
        Kind::Long => number(trimmed.parse::<i64>().is_ok(), "LONG"),
        Kind::Double => number(trimmed.parse::<f64>().is_ok(), "DOUBLE"),
        Kind::List => Ok(items(trimmed).collect::<Vec<_>>().join(",")),
        Kind::String | Kind::Class | Kind::Password => Ok(trimmed.to_owned()),
    }
}

/// Returns the texts between commas, without blanks around them.
pub fn items(text: &str) -> impl Iterator<Item = &str> {
    let items = if text.trim().is_empty() {
        None
    } else {
        Some(text.split(',').map(str::trim))
    };
    items.into_iter().flatten()
}

fn required<'t>(name: &str, text: Option<&'t str>) -> Result<&'t str, Error> {
    let missing = || {
        Error::config(format!(
            "Missing required configuration \"{name}\" which has no default value."
        ))
    };
    text.ok_or_else(missing)
}

impl FromSetting for String {
    fn from_setting(name: &str, text: Option<&str>) -> Result<Self, Error> {
        required(name, text).map(|text| text.trim().to_owned())
    }
}

/// An empty text is no item at all.
impl FromSetting for Vec<String> {
    fn from_setting(name: &str, text: Option<&str>) -> Result<Self, Error> {
        Ok(items(required(name, text)?).map(str::to_owned).collect())
    }
}

impl FromSetting for bool {
    fn from_setting(name: &str, text: Option<&str>) -> Result<Self, Error> {
        let text = required(name, text)?;
        let truth = normal(Kind::Boolean, text)
            .map_err(|problem| Error::invalid_value(name, text, problem))?;
        Ok(truth == "true")
    }
}

/// The settings of durations are in milliseconds.
impl FromSetting for Duration {
    fn from_setting(name: &str, text: Option<&str>) -> Result<Self, Error> {
        u64::from_setting(name, text).map(Self::from_millis)
    }
}

impl<T: FromSetting> FromSetting for Option<T> {
    fn from_setting(name: &str, text: Option<&str>) -> Result<Self, Error> {
        text.map(|text| T::from_setting(name, Some(text)))
            .transpose()
    }
}

macro_rules! numbers {
    ($($number:ty => $kind:literal),*) => {
        $(impl FromSetting for $number {
            fn from_setting(name: &str, text: Option<&str>) -> Result<Self, Error> {
                let text = required(name, text)?;
                let wrong = |_| Error::invalid_value(name, text, concat!("Not a number of type ", $kind));
                text.trim().parse().map_err(wrong)
            }
        })*
    };
}

numbers!(i16 => "SHORT", i32 => "INT", i64 => "LONG", u16 => "SHORT", u32 => "INT", u64 => "LONG", usize => "INT",
    f64 => "DOUBLE");
