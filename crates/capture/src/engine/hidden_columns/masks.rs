//! The settings that change single columns: `column.mask.*`, `column.truncate.*` and `*.propagate.source.type`.
//!
//! A column gets the first rule that has it. Unlike in Debezium a mask comes before a truncation, and a mask that
//! cannot be applied is an error, so a column that is named in a mask never appears in the clear.

use klamm_connect_api::Error;
use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::{Schema, Type, Value};
use sha2::Digest;

use crate::engine::{Column, Patterns};
use crate::types::to_hex;

const MASK_CHARS_MAX: usize = 1 << 16;

pub(in crate::engine) struct Masks {
    rules: Vec<(Patterns, Mask)>,
    described_columns: Patterns,
    described_types: Patterns,
}

#[derive(Clone)]
pub(in crate::engine) enum Mask {
    Stars(usize),
    Hash(Hash),
    Truncate(usize),
}

#[derive(Clone)]
pub(in crate::engine) struct Hash {
    digest: fn(&[u8]) -> Vec<u8>,
    salt: String,
    /// The first version hashes the bytes of Java's serialization.
    is_serialized: bool,
    /// The column's length.
    chars_max: usize,
}

impl Masks {
    pub(in crate::engine) fn config() -> ConfigDef {
        let list = |noun, form| {
            Setting::list(format!("{noun}.propagate.source.type"))
                .default("")
                .doc(format!(
                    "Regular expressions for {form}; the schemas of matching columns include the source column type."
                ))
        };
        ConfigDef::new()
            .define(list("column", "SCHEMA.TABLE.COLUMN"))
            .define(list("datatype", "SCHEMA.TABLE.TYPE"))
    }

    pub(in crate::engine) fn new(config: &Config) -> Result<Self, Error> {
        let mut rules = Vec::new();
        for prefix in ["column.mask.with.", "column.mask.", "column.truncate."] {
            for rest in config.with_prefix(prefix).keys() {
                let name = format!("{prefix}{rest}");
                // The name may have a salt, which is a secret.
                let shown = name.split(".salt.").next().unwrap_or(&name);
                let mask = Mask::parse(&name).ok_or_else(|| {
                    Error::config(format!(
                        "{shown} is not a valid masking setting; use column.mask.with.N.chars, \
                         column.truncate.to.N.chars, or column.mask.hash[.v2].ALGORITHM.with.salt.SALT with MD5, \
                         SHA-1, SHA-224, SHA-256, SHA-384 or SHA-512"
                    ))
                })?;
                rules.push((
                    Patterns::new(shown, &config.get::<Vec<String>>(&name)?)?,
                    mask,
                ));
            }
        }

        Ok(Self {
            rules,
            described_columns: Patterns::of_setting(config, "column.propagate.source.type")?,
            described_types: Patterns::of_setting(config, "datatype.propagate.source.type")?,
        })
    }

    /// Whether a mask names this `SCHEMA.TABLE.COLUMN`.
    pub(in crate::engine) fn hides(&self, column: &str) -> Result<bool, Error> {
        for (patterns, mask) in &self.rules {
            if !matches!(mask, Mask::Truncate(_)) && patterns.matches(column)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns how many characters of this `SCHEMA.TABLE.COLUMN` the rules let through; `None` if
    /// no rule matches it.
    pub(in crate::engine) fn shown_chars(&self, column: &str) -> Result<Option<usize>, Error> {
        for (patterns, mask) in &self.rules {
            if patterns.matches(column)? {
                return Ok(Some(if let Mask::Truncate(chars) = mask {
                    *chars
                } else {
                    0
                }));
            }
        }
        Ok(None)
    }

    pub(in crate::engine) fn patterns(&self) -> impl Iterator<Item = &Patterns> {
        self.rules.iter().map(|(patterns, _)| patterns)
    }

    /// Returns the schema of a column's field, and the mask of its values. `table` is `SCHEMA.TABLE`.
    pub(in crate::engine) fn field(
        &self,
        table: &str,
        column: &Column,
        schema: Schema,
    ) -> Result<(Schema, Option<Mask>), Error> {
        let name = format!("{table}.{}", column.name);
        for (patterns, mask) in &self.rules {
            if patterns.matches(&name)? {
                return mask.field(&name, column, schema);
            }
        }

        let is_described = self.described_columns.matches(&name)?
            || self
                .described_types
                .matches(&format!("{table}.{}", column.type_name))?;
        Ok((
            if is_described {
                describe(column, schema)
            } else {
                schema
            },
            None,
        ))
    }
}

impl Mask {
    /// Reads a mask from the name of its setting; `None` if that is malformed.
    fn parse(name: &str) -> Option<Self> {
        let count = |prefix| {
            name.strip_prefix(prefix)?
                .strip_suffix(".chars")?
                .parse::<usize>()
                .ok()
        };
        if let Some(count) = count("column.truncate.to.") {
            return Some(Self::Truncate(count));
        }
        if let Some(count) = count("column.mask.with.") {
            return (count <= MASK_CHARS_MAX).then_some(Self::Stars(count));
        }

        let (algorithm, salt) = name
            .strip_prefix("column.mask.hash.")?
            .split_once(".with.salt.")?;
        let digest = match algorithm
            .trim_start_matches("v2.")
            .to_ascii_uppercase()
            .replace('-', "")
            .as_str()
        {
            "MD5" => digest::<md5::Md5>,
            "SHA" | "SHA1" => digest::<sha1::Sha1>,
            "SHA224" => digest::<sha2::Sha224>,
            "SHA256" => digest::<sha2::Sha256>,
            "SHA384" => digest::<sha2::Sha384>,
            "SHA512" => digest::<sha2::Sha512>,
            _ => return None,
        };

        let is_serialized = !algorithm.starts_with("v2.");
        Some(Self::Hash(Hash {
            digest,
            salt: salt.to_owned(),
            is_serialized,
            // `field` sets this for each column.
            chars_max: usize::MAX,
        }))
    }

    /// Returns the schema with Debezium's parameter for this mask, and the mask as it applies to the column. There is
    /// none if the column's values are too short to be truncated.
    fn field(
        &self,
        name: &str,
        column: &Column,
        schema: Schema,
    ) -> Result<(Schema, Option<Self>), Error> {
        let length = column
            .length
            .and_then(|length| usize::try_from(length).ok())
            .filter(|length| *length > 0);

        let mask = match self {
            Self::Truncate(max) if length.is_some_and(|length| length <= *max) => {
                return Ok((schema, None));
            }
            Self::Truncate(max) => {
                return Ok((
                    schema.parameter("truncateLength", max.to_string()),
                    Some(self.clone()),
                ));
            }
            _ if schema.kind() != Type::String => {
                return Err(Error::data(format!(
                    "{name} is named in a column.mask setting, but only text can be masked; add it to \
                     column.exclude.list instead"
                )));
            }
            // A hash is cut to the column's length, so that it fits a column of the same type.
            Self::Hash(hash) => Self::Hash(Hash {
                chars_max: length.unwrap_or(usize::MAX),
                ..hash.clone()
            }),
            Self::Stars(_) => self.clone(),
        };
        Ok((schema.parameter("masked", "true"), Some(mask)))
    }

    /// Masks a value. The placeholder is left as it is, since a sink would otherwise overwrite the
    /// real value with the placeholder's hash or prefix.
    pub(in crate::engine) fn apply(&self, value: &mut Value, placeholder: &str) {
        match (self, &mut *value) {
            (Self::Stars(count), _) => *value = "*".repeat(*count).into(),
            (_, value) if value.as_bytes() == Some(placeholder.as_bytes()) => {}
            (Self::Hash(hash), Value::String(text)) => *text = hash.of(text),
            (Self::Truncate(max), Value::String(text)) => {
                // Java counts units of UTF-16.
                let mut units = 0;
                for (index, letter) in text.char_indices() {
                    units += letter.len_utf16();
                    if units > *max {
                        text.truncate(index);
                        break;
                    }
                }
            }
            (Self::Truncate(max), Value::Bytes(bytes)) => bytes.truncate(*max),
            _ => {}
        }
    }
}

impl Hash {
    fn of(&self, text: &str) -> String {
        let bytes = if self.is_serialized {
            &serialized(text)
        } else {
            text.as_bytes()
        };
        let mut hex = to_hex(&(self.digest)(&[self.salt.as_bytes(), bytes].concat()));
        hex.truncate(self.chars_max);
        hex
    }
}

fn digest<D: Digest>(bytes: &[u8]) -> Vec<u8> {
    D::digest(bytes).to_vec()
}

/// Returns a string as Java's `ObjectOutputStream` writes it: a header, a length and modified UTF-8.
fn serialized(text: &str) -> Vec<u8> {
    let mut body = Vec::with_capacity(text.len());
    for unit in text.encode_utf16() {
        let tail = |shift: u16| 0x80 | (unit >> shift & 0x3f) as u8;
        match unit {
            1..0x80 => body.push(unit as u8),
            0 | 0x80..0x800 => body.extend([0xc0 | (unit >> 6) as u8, tail(0)]),
            _ => body.extend([0xe0 | (unit >> 12) as u8, tail(6), tail(0)]),
        }
    }

    // The last byte of the header is `TC_STRING` (0x74) or `TC_LONGSTRING` (0x7c).
    match u16::try_from(body.len()) {
        Ok(size) => [&b"\xac\xed\0\x05\x74"[..], &size.to_be_bytes(), &body].concat(),
        Err(_) => [
            &b"\xac\xed\0\x05\x7c"[..],
            &(body.len() as u64).to_be_bytes(),
            &body,
        ]
        .concat(),
    }
}

fn describe(column: &Column, schema: Schema) -> Schema {
    let facts = [
        ("type", Some(column.type_name.to_uppercase())),
        ("length", column.length.map(|length| length.to_string())),
        ("scale", column.scale.map(|scale| scale.to_string())),
        ("name", Some(column.name.clone())),
    ];
    facts
        .into_iter()
        .fold(schema, |schema, (name, fact)| match fact {
            Some(fact) => schema.parameter(format!("__debezium.source.column.{name}"), fact),
            None => schema,
        })
}
