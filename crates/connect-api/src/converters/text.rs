//! Converters that write values as text: one for keys and values, one for headers.

use super::base_config;
use crate::config::{Config, ConfigDef, Importance, Setting, Width};
use crate::data::java_text::serialization;
use crate::data::{Schema, SchemaAndValue, Value, literal};
use crate::{Converter, ConverterPlugin, Error};

/// Writes a header as text, and guesses its type when it reads one.
pub(crate) struct SimpleHeaderConverter;

impl ConverterPlugin for SimpleHeaderConverter {
    fn config() -> ConfigDef {
        ConfigDef::new()
    }

    fn new(_: &Config, _: bool) -> Result<Self, Error> {
        Ok(Self)
    }
}

impl Converter for SimpleHeaderConverter {
    fn encode(&self, _: &str, data: &SchemaAndValue) -> Result<Option<Vec<u8>>, Error> {
        Ok((!data.value.is_null()).then(|| literal::print(&data.value).into_bytes()))
    }

    fn decode(&self, _: &str, bytes: Option<&[u8]>) -> Result<SchemaAndValue, Error> {
        Ok(bytes
            .map(|bytes| literal::parse(&String::from_utf8_lossy(bytes)))
            .unwrap_or_default())
    }
}

pub(super) struct StringConverter {
    charset: Charset,
    schema: Schema,
}

impl ConverterPlugin for StringConverter {
    fn config() -> ConfigDef {
        let mut encoding = Setting::string("converter.encoding")
            .default("UTF-8")
            .importance(Importance::High);
        encoding.width = Width::Medium;
        encoding.display_name = "Encoding".to_owned();
        base_config()
            .define(encoding.doc("UTF-8, UTF-16, UTF-16BE, UTF-16LE, ISO-8859-1 or US-ASCII."))
    }

    fn new(config: &Config, _: bool) -> Result<Self, Error> {
        Ok(Self {
            charset: Charset::named(&config.get::<String>("converter.encoding")?)?,
            schema: Schema::string().optional(),
        })
    }
}

impl Converter for StringConverter {
    fn encode(&self, _: &str, data: &SchemaAndValue) -> Result<Option<Vec<u8>>, Error> {
        Ok(match &data.value {
            Value::Null => None,
            Value::String(text) => Some(self.charset.encode(text)),
            other => Some(self.charset.encode(&other.to_string())),
        })
    }

    fn decode(&self, _: &str, bytes: Option<&[u8]>) -> Result<SchemaAndValue, Error> {
        Ok(SchemaAndValue::new(
            self.schema.clone(),
            bytes.map(|bytes| self.charset.decode(bytes)),
        ))
    }
}

/// The character sets that every Java has.
#[derive(Clone, Copy)]
enum Charset {
    Utf8,
    /// With a byte-order mark.
    Utf16,
    Utf16Big,
    Utf16Little,
    /// One byte for each character up to this code.
    Narrow(u8),
}

impl Charset {
    fn named(name: &str) -> Result<Self, Error> {
        match name.to_uppercase().replace(['-', '_'], "").as_str() {
            "UTF8" => Ok(Self::Utf8),
            "UTF16" => Ok(Self::Utf16),
            "UTF16BE" => Ok(Self::Utf16Big),
            "UTF16LE" => Ok(Self::Utf16Little),
            "ISO88591" | "LATIN1" => Ok(Self::Narrow(0xff)),
            "USASCII" | "ASCII" => Ok(Self::Narrow(0x7f)),
            _ => Err(
                serialization(format!("Unsupported encoding {name}")).caused_by(Error::of_class(
                    "java.nio.charset.UnsupportedCharsetException",
                    name,
                )),
            ),
        }
    }

    fn encode(self, text: &str) -> Vec<u8> {
        match self {
            Self::Utf8 => text.into(),
            Self::Utf16 if !text.is_empty() => Self::Utf16Big.encode(&format!("\u{feff}{text}")),
            Self::Utf16 | Self::Utf16Big => {
                text.encode_utf16().flat_map(u16::to_be_bytes).collect()
            }
            Self::Utf16Little => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            Self::Narrow(max) => text
                .chars()
                .map(|c| if c <= max.into() { c as u8 } else { b'?' })
                .collect(),
        }
    }

    fn decode(self, bytes: &[u8]) -> String {
        let wide = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
            let units: Vec<_> = bytes
                .chunks(2)
                .map(|pair| pair.try_into().map_or(0xfffd, unit))
                .collect();
            String::from_utf16_lossy(&units)
        };

        match (self, bytes) {
            // Validation alone is several times faster than the lossy conversion.
            (Self::Utf8, _) => str::from_utf8(bytes)
                .map_or_else(|_| String::from_utf8_lossy(bytes).into(), str::to_owned),
            (Self::Utf16, [0xff, 0xfe, rest @ ..]) | (Self::Utf16Little, rest) => {
                wide(rest, u16::from_le_bytes)
            }
            (Self::Utf16, [0xfe, 0xff, rest @ ..]) | (Self::Utf16 | Self::Utf16Big, rest) => {
                wide(rest, u16::from_be_bytes)
            }
            (Self::Narrow(max), _) => bytes
                .iter()
                .map(|&byte| if byte <= max { byte.into() } else { '\u{fffd}' })
                .collect(),
        }
    }
}
