//! Settings that several transforms have, with the messages of Kafka's validators.

use crate::config::{Importance, Setting};

pub(crate) fn null_replacement() -> Setting {
    Setting::boolean("replace.null.with.default")
        .default("true")
        .doc("Whether a null is replaced with its schema's default value, if there is one.")
}

pub(crate) fn one_of_any_case(setting: Setting, values: &'static [&'static str]) -> Setting {
    setting.check_any(move |value| {
        if values.contains(&value.unwrap_or_default().to_uppercase().as_str()) {
            Ok(())
        } else {
            Err(format!(
                "String must be one of (case insensitive): {}",
                values.join(", ")
            ))
        }
    })
}

/// A list of names, none of which is empty.
pub(super) fn names(name: &'static str) -> Setting {
    Setting::list(name).check_whole(move |value| match value {
        None => Err(format!("Configuration '{name}' values must not be null.")),
        Some(list) if items(list).any(str::is_empty) => {
            Err(format!("Configuration '{name}' values must not be empty."))
        }
        Some(_) => Ok(()),
    })
}

/// A list of at least one name.
pub(super) fn required_names(name: &'static str) -> Setting {
    names(name).importance(Importance::High).check_whole(move |value| match value {
        Some("") => Err(format!(
            "Configuration '{name}' must not be empty. Valid values include: any non-empty value"
        )),
        _ => Ok(()),
    })
}

pub(super) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',')
        .map(str::trim)
        .filter(move |_| !list.is_empty())
}

/// Splits at colons as Java does, which drops empty parts at the end.
pub(super) fn colon_parts(item: &str) -> Vec<&str> {
    item.trim_end_matches(':').split(':').collect()
}
