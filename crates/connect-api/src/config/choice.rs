//! Settings as Confluent's connectors read them: a choice in any case, and an empty text as no value.

use super::{Config, Setting};
use crate::Error;

/// Defines a choice among words in lower case. The first is the default.
pub fn choice(name: &str, words: &'static [&'static str], doc: &str) -> Setting {
    let check = move |value: &str| {
        if words.iter().any(|word| word.eq_ignore_ascii_case(value)) {
            Ok(())
        } else {
            Err(format!("String must be one of: {}", words.join(", ")))
        }
    };
    Setting::string(name)
        .default(words[0])
        .check(check)
        .doc(doc)
}

/// Returns a choice in lower case.
pub fn chosen(config: &Config, name: &str) -> Result<String, Error> {
    Ok(config.get::<String>(name)?.to_ascii_lowercase())
}

/// Returns a text that is set and not empty.
pub fn given(config: &Config, name: &str) -> Result<Option<String>, Error> {
    Ok(config
        .get::<Option<String>>(name)?
        .filter(|text| !text.is_empty()))
}
