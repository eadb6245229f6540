//! Names in Avro and Protobuf, which allow only letters, digits and `_`.

/// The treatment of other names.
#[derive(Clone, Copy)]
pub(crate) struct Naming {
    /// The setting `scrub.invalid.names`.
    pub(crate) scrubs: bool,
    /// Confluent scrubs a leading `_` only for Protobuf.
    pub(crate) scrubs_underscore: bool,
}

impl Naming {
    /// Returns the name as it is written in the schema, or refuses it.
    pub(crate) fn simple(self, name: &str) -> Result<String, String> {
        let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let is_bad_start =
            |c: char| c.is_ascii_digit() || (c == '_' && self.scrubs && self.scrubs_underscore);
        if !name.is_empty() && name.chars().all(is_word) && !name.starts_with(is_bad_start) {
            return Ok(name.to_owned());
        }
        if !self.scrubs || name.is_empty() {
            return Err(format!(
                "\"{name}\" is not a legal name in this format; set scrub.invalid.names=true"
            ));
        }

        let encoded: String = form_urlencoded::byte_serialize(name.as_bytes()).collect();
        let start = if encoded.starts_with(is_bad_start) {
            "x"
        } else {
            ""
        };
        Ok(format!("{start}{}", encoded.replace(|c| !is_word(c), "_")))
    }

    /// The same for a name with dots.
    pub(crate) fn full(self, name: &str) -> Result<String, String> {
        Ok(name
            .split('.')
            .map(|part| self.simple(part))
            .collect::<Result<Vec<_>, _>>()?
            .join("."))
    }
}

/// Splits a full name into its namespace and the rest.
pub(crate) fn split(name: &str) -> (&str, &str) {
    name.rsplit_once('.').unwrap_or(("", name))
}
