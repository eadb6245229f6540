//! Debezium's ways to make names of schemas and fields valid in Avro.

use klamm_connect_api::Error;
use klamm_connect_api::config::{Config, Setting};

/// The value of `schema.name.adjustment.mode` or `field.name.adjustment.mode`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Adjustment {
    None,
    /// An invalid character becomes an underscore.
    Avro,
    /// An invalid character or an underscore becomes `_u` and its number.
    AvroUnicode,
}

const MODES: [(&str, Adjustment); 3] = [
    ("none", Adjustment::None),
    ("avro", Adjustment::Avro),
    ("avro_unicode", Adjustment::AvroUnicode),
];

impl Adjustment {
    pub fn setting(name: &str) -> Setting {
        Setting::string(name)
            .default("none")
            .recommended(MODES.map(|(word, _)| word))
            .check(|text| Self::parse(text).map(drop))
            .doc("How characters that Avro forbids in names are replaced.")
    }

    pub fn new(config: &Config, name: &str) -> Result<Self, Error> {
        let text: String = config.get(name)?;
        Self::parse(&text).map_err(|problem| Error::invalid_value(name, &text, problem))
    }

    fn parse(text: &str) -> Result<Self, String> {
        let mode = MODES
            .iter()
            .find(|(word, _)| word.eq_ignore_ascii_case(text));
        mode.map(|(_, mode)| *mode)
            .ok_or_else(|| "String must be one of: none, avro, avro_unicode".to_owned())
    }

    pub fn schema_name(self, name: &str) -> String {
        self.adjust(name, true)
    }

    pub fn field_name(self, name: &str) -> String {
        self.adjust(name, false)
    }

    fn adjust(self, name: &str, has_dots: bool) -> String {
        if self == Self::None {
            return name.to_owned();
        }

        let mut adjusted = String::with_capacity(name.len());
        // Debezium counts in Java's characters.
        for (index, unit) in name.encode_utf16().enumerate() {
            let character = char::from_u32(unit.into()).unwrap_or_default();
            let is_inner = character.is_ascii_digit() || (character == '.' && has_dots);
            match self {
                _ if character.is_ascii_alphabetic() || (is_inner && index > 0) => {
                    adjusted.push(character)
                }
                Self::AvroUnicode => {
                    adjusted += &format!("_u{}{unit:x}", if unit < 0x100 { "00" } else { "" })
                }
                _ if character.is_ascii_digit() => adjusted.extend(['_', character]),
                _ => adjusted.push('_'),
            }
        }
        adjusted
    }
}
