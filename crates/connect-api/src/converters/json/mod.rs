//! The JSON converter: plain JSON, or an envelope of `schema` and `payload`.
//!
//! An envelope's schema is usually much longer than its payload, so both directions cache it as text.

mod in_order;
pub(crate) mod node;
mod read;
pub(crate) mod tokens;
mod write;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use self::in_order::SourceBlockCache;
use self::node::{Node, Text};
use self::write::Writer;
use crate::config::{Config, ConfigDef, Importance, Setting, Width};
use crate::data::{Schema, SchemaAndValue, SchemaCache, Struct};
use crate::transforms::checks::{null_replacement, one_of_any_case};
use crate::{Converter, ConverterPlugin, Error};

const NO_ENVELOPE: &str = "JsonConverter with schemas.enable requires \"schema\" and \"payload\" fields and may not \
    contain additional fields. If you are trying to deserialize plain JSON data, set schemas.enable=false in your \
    converter configuration.";

const SCHEMA_MEMBER: &[u8] = b"{\"schema\":";
const PAYLOAD_MEMBER: &[u8] = b",\"payload\":";

/// A record's buffer starts with the length of the previous record, up to this bound, plus
/// `SPARE_BYTES`.
const RESERVED_BYTES_MAX: usize = 16 << 10;
const SPARE_BYTES: usize = 128;

#[derive(Default)]
pub(crate) struct JsonConverter {
    has_envelope: bool,
    rules: Rules,
    /// The schema of all records that are read, from `schema.content`.
    fixed_schema: Option<Schema>,
    written: SchemaCache<Arc<[u8]>>,
    /// The length of the last record that was written. The next one is probably as long.
    last_length: AtomicUsize,
    /// The last shared struct that was written.
    last_shared: Mutex<Option<KnownStruct>>,
    read: Mutex<HashMap<String, Option<Schema>>>,
    /// The last envelope that was read, up to its payload.
    last_head: Mutex<Option<Head>>,
    cache_size: usize,
}

/// The bytes of an envelope before its payload, and the schema in them.
struct Head {
    bytes: Vec<u8>,
    schema: Option<Schema>,
    source: SourceBlockCache,
}

/// A shared struct and its JSON. All rows of a snapshot have the same `source` block, which is most of their payload.
struct KnownStruct {
    value: Struct,
    text: Vec<u8>,
}

#[derive(Clone, Copy, Default)]
struct Rules {
    keeps_nulls: bool,
    has_numeric_decimals: bool,
    /// Kafka reads -0.0 as 0.0. Keys still do, because databases treat the two as one key.
    keeps_negative_zero: bool,
}

impl JsonConverter {
    fn read_schema(&self, text: Text<'_>) -> Result<Option<Schema>, Error> {
        let mut cache = self.read.lock();
        if let Some(schema) = cache.get(text.as_str()) {
            return Ok(schema.clone());
        }

        let schema = self.rules.optional_schema(text)?;
        if cache.len() >= self.cache_size {
            cache.clear();
        }
        cache.insert(text.as_str().to_owned(), schema.clone());
        Ok(schema)
    }

    /// Decodes an envelope that starts like the previous one, without scanning its schema. `None` for anything else,
    /// and for a payload that [`Rules::read_in_order`] does not accept.
    fn decode_known(&self, bytes: &[u8]) -> Option<SchemaAndValue> {
        let mut last_head = self.last_head.lock();
        let Head {
            bytes: head,
            schema,
            source,
        } = last_head.as_mut()?;
        let schema = schema.as_ref()?;
        let payload = str::from_utf8(bytes.strip_prefix(&**head)?).ok()?;

        let (value, rest) = self.rules.read_in_order(schema, payload, source)?;
        (rest == "}").then(|| SchemaAndValue {
            schema: Some(schema.clone()),
            value,
        })
    }

    /// Returns the schema and the payload of any envelope.
    fn split<'j>(&self, bytes: &'j [u8]) -> Result<(Option<Schema>, Text<'j>), Error> {
        let node = Node::first(bytes).map_err(node::unreadable)?;
        let (Some(text), Some(payload), 2) = (
            node.member("schema"),
            node.member("payload"),
            node.members().len(),
        ) else {
            return Err(Error::data(NO_ENVELOPE));
        };

        let schema = self.read_schema(text)?;
        *self.last_head.lock() = Some(Head {
            bytes: [SCHEMA_MEMBER, text.as_str().as_bytes(), PAYLOAD_MEMBER].concat(),
            schema: schema.clone(),
            source: SourceBlockCache::default(),
        });
        Ok((schema, payload))
    }

    fn schema_text(&self, schema: &Schema) -> Result<Arc<[u8]>, Error> {
        self.written.get(schema, || {
            let mut writer = Writer {
                out: Vec::new(),
                last_shared: &Mutex::default(),
                rules: self.rules,
            };
            writer.schema(Some(schema), None)?;
            Ok(writer.out.into())
        })
    }
}

impl ConverterPlugin for JsonConverter {
    fn config() -> ConfigDef {
        // These place a setting in a group of a tool's form. `order` is its position in that group.
        let schemas = |setting: Setting, order, label| {
            setting
                .importance(Importance::High)
                .shown("Schemas", order, Width::Medium, label)
        };
        let output = |setting: Setting, order, label| {
            setting
                .importance(Importance::Low)
                .shown("Serialization", order, Width::Medium, label)
        };
        let enable = Setting::boolean("schemas.enable")
            .default("true")
            .doc("Whether each record includes its schema.");
        let cache = Setting::int("schemas.cache.size")
            .default("1000")
            .doc("The maximum number of schemas to cache.");
        let content = Setting::string("schema.content")
            .optional()
            .doc("The schema that a sink uses to read plain JSON.");
        let decimals = Setting::string("decimal.format")
            .default("BASE64")
            .doc("Writes decimals as BASE64 or NUMERIC.");

        super::base_config()
            .define(schemas(enable, 0, "Enable Schemas"))
            .define(schemas(cache, 1, "Schema Cache Size"))
            .define(schemas(content, 2, "Schema Content"))
            .define(output(
                one_of_any_case(decimals, &["BASE64", "NUMERIC"]),
                0,
                "Decimal Format",
            ))
            .define(output(null_replacement(), 1, "Replace null with default"))
    }

    fn new(config: &Config, is_key: bool) -> Result<Self, Error> {
        let rules = Rules {
            keeps_nulls: !config.get::<bool>("replace.null.with.default")?,
            has_numeric_decimals: config
                .get::<String>("decimal.format")?
                .eq_ignore_ascii_case("numeric"),
            keeps_negative_zero: !is_key,
        };

        let content = config
            .get::<Option<String>>("schema.content")?
            .unwrap_or_default();
        let unparsed = "Failed to parse schema in converter config due to serialization error: ";
        let content =
            Text::first(content.as_bytes()).map_err(|error| node::malformed(unparsed, error))?;

        let has_envelope = config.get("schemas.enable")?;
        let cache_size = config.get("schemas.cache.size")?;
        let content_schema = rules.optional_schema(content)?;
        let fixed_schema = if has_envelope { content_schema } else { None };
        Ok(Self {
            has_envelope,
            rules,
            fixed_schema,
            written: SchemaCache::new(cache_size),
            last_length: AtomicUsize::new(0),
            last_shared: Mutex::default(),
            read: Mutex::default(),
            last_head: Mutex::default(),
            cache_size,
        })
    }
}

impl Converter for JsonConverter {
    fn encode(&self, _: &str, data: &SchemaAndValue) -> Result<Option<Vec<u8>>, Error> {
        // A tombstone stays a tombstone, and gets no envelope.
        if data.schema.is_none() && data.value.is_null() {
            return Ok(None);
        }

        let room = self
            .last_length
            .load(Ordering::Relaxed)
            .min(RESERVED_BYTES_MAX)
            + SPARE_BYTES;
        let mut writer = Writer {
            out: Vec::with_capacity(room),
            last_shared: &self.last_shared,
            rules: self.rules,
        };

        if self.has_envelope {
            let schema = data
                .schema
                .as_ref()
                .map(|schema| self.schema_text(schema))
                .transpose()?;
            for part in [
                SCHEMA_MEMBER,
                schema.as_deref().unwrap_or(b"null"),
                PAYLOAD_MEMBER,
            ] {
                writer.out.extend_from_slice(part);
            }
        }
        writer.value(data.schema.as_ref(), &data.value)?;
        if self.has_envelope {
            writer.out.push(b'}');
        }

        self.last_length.store(writer.out.len(), Ordering::Relaxed);
        Ok(Some(writer.out))
    }

    fn decode(&self, _: &str, bytes: Option<&[u8]>) -> Result<SchemaAndValue, Error> {
        let Some(bytes) = bytes else {
            return Ok(SchemaAndValue::null());
        };

        let (schema, node) = if self.has_envelope && self.fixed_schema.is_none() {
            if let Some(decoded) = self.decode_known(bytes) {
                return Ok(decoded);
            }
            let (schema, payload) = self.split(bytes)?;
            (schema, node::open(payload)?)
        } else {
            let node = Node::first(bytes).map_err(node::unreadable)?;
            (self.fixed_schema.clone(), node)
        };

        Ok(SchemaAndValue {
            value: self.rules.value(schema.as_ref(), node)?,
            schema,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_source_block_changes_no_result() {
        let converter = || JsonConverter {
            has_envelope: true,
            ..JsonConverter::default()
        };
        let block = Schema::structure()
            .named("x.Source")
            .field("lsn", Schema::int64());
        let event = Schema::structure().field("source", block.clone());
        let [first, second] =
            [1_i64, 12].map(|lsn| Struct::from_values(&block, vec![lsn.into()]).into_shared());
        let changed = first.clone().with("lsn", 3_i64).unwrap();

        let used = converter();
        for source in [&first, &second, &changed, &first]
            .into_iter()
            .flat_map(|source| [source; 100])
        {
            let data = SchemaAndValue {
                schema: Some(event.clone()),
                value: Struct::from_values(&event, vec![source.clone().into()]).into(),
            };
            let bytes = used.encode("", &data).unwrap();
            assert_eq!(bytes, converter().encode("", &data).unwrap());
            assert_eq!(used.decode("", bytes.as_deref()).unwrap(), data);
        }
        assert_eq!(first.get("lsn"), Some(&1_i64.into()));
    }

    #[test]
    fn a_repeated_schema_changes_no_result() {
        let converter = || JsonConverter {
            has_envelope: true,
            ..JsonConverter::default()
        };
        let envelope = |rest| format!(r#"{{"schema":{{"type":"int32"}},"payload":{rest}"#);

        let used = converter();
        for rest in ["1}", "2}", " 3 }", "}", "4", "5}}", "6x}", r#"7,"more":8}"#] {
            let bytes = envelope(rest).into_bytes();
            let expected = converter().decode("t", Some(&bytes));
            assert_eq!(used.decode("t", Some(&bytes)), expected, "{rest}");
        }
        assert!(used.decode_known(envelope("9}").as_bytes()).is_some());
    }
}
