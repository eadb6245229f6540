//! JSON Schema. Keywords named `connect.*` keep the parts of a Connect schema that JSON Schema has no place
//! for.

mod describe;
mod discriminators;
mod interpret;
mod read;
mod write;

use klamm_connect_api::Error;
use klamm_connect_api::config::{Config, ConfigDef};
use klamm_connect_api::data::{Schema, SchemaAndValue, Value, json};
use klamm_formats::json::Raw;
use klamm_serdes::SchemaType;
use klamm_serdes::unstable::Parsed;
use serde_json::Value as Json;

use self::discriminators::Discriminators;
use self::write::Encoder;
use crate::format::{Format, OTHER_TYPE, SchemaDescription, Source};
use crate::settings::{all, chosen, flag, only, word};

const UNION: &str = "io.confluent.connect.json.OneOf";
const ENUM: &str = "io.confluent.connect.json.Enum";
/// Stands for null among the symbols of an enum.
const NULL_SYMBOL: &str = "<NULL>";

pub(crate) struct JsonFormat {
    has_numeric_decimals: bool,
    keeps_nulls: bool,
    is_open: bool,
    follows_required: bool,
    flattens_singletons: bool,
    validates: bool,
    refuses_unknown: bool,
    rounds: bool,
}

/// A registered schema.
pub(crate) struct RegisteredSchema {
    parsed: Parsed,
    /// `None` if Connect's schemas cannot express it. For a writer also if it is the data's own.
    schema: Option<Schema>,
    discriminators: Discriminators,
}

impl Format for JsonFormat {
    const TYPE: SchemaType = SchemaType::Json;
    type Writer = RegisteredSchema;
    type Reader = RegisteredSchema;

    /// A `flag` has its default as second argument, and a `word` as its first choice. `only` declares a setting of
    /// Confluent's and refuses all values but the listed ones.
    fn config() -> ConfigDef {
        all([
            word("decimal.format", &["BASE64", "NUMERIC"])
                .doc("The form in which decimals are written."),
            flag(
                "object.additional.properties",
                true,
                "Whether generated JSON schemas allow additional properties.",
            ),
            flag(
                "use.optional.for.nonrequired",
                false,
                "Whether properties that are not required are optional.",
            ),
            flag(
                "flatten.singleton.unions",
                true,
                "Whether a union of one type is read as that type.",
            ),
            flag(
                "json.fail.invalid.schema",
                false,
                "Whether each record is validated against its schema.",
            ),
            flag(
                "json.fail.unknown.properties",
                true,
                "Whether properties that are not in the schema are rejected.",
            ),
            flag(
                "rounding.enabled",
                false,
                "Whether numbers are rounded to a double instead of rejected.",
            ),
            flag(
                "ignore.modern.dialects",
                false,
                "Has no effect: all JSON Schema drafts are read the same way.",
            ),
            only("json.indent.output", &["false"]),
        ])
    }

    fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self {
            has_numeric_decimals: chosen(config, "decimal.format")? == "NUMERIC",
            keeps_nulls: config.get("ignore.default.for.nullables")?,
            is_open: config.get("object.additional.properties")?,
            follows_required: config.get("use.optional.for.nonrequired")?,
            flattens_singletons: config.get("flatten.singleton.unions")?,
            validates: config.get("json.fail.invalid.schema")?,
            refuses_unknown: config.get("json.fail.unknown.properties")?,
            rounds: config.get("rounding.enabled")?,
        })
    }

    /// As in Confluent's converter, null is written as JSON if the schema allows it.
    fn is_null(&self, data: &SchemaAndValue) -> bool {
        let has_form = |schema: &Schema| schema.is_optional() || schema.default_value().is_some();
        data.value.is_null() && !data.schema.as_ref().is_some_and(has_form)
    }

    fn describe(&self, schema: Option<&Schema>) -> Result<SchemaDescription, String> {
        let json = match schema {
            Some(schema) => describe::any(self, schema, None)?,
            None => serde_json::json!({}),
        };
        Ok(SchemaDescription {
            text: json.to_string(),
            name: json["title"].as_str().map(str::to_owned),
        })
    }

    fn record_name(source: &Source) -> Option<String> {
        source.text.parse::<Json>().ok()?["title"]
            .as_str()
            .map(str::to_owned)
    }

    fn writer(&self, own: &SchemaDescription, target: Source) -> Result<RegisteredSchema, String> {
        let is_own = own.text.parse::<Json>().ok() == target.text.parse().ok();
        let mut discriminators = Discriminators::default();
        let schema = if is_own {
            None
        } else {
            interpret::schema(self, &target, &mut discriminators)?
        };
        Ok(RegisteredSchema {
            parsed: target.parsed,
            discriminators,
            schema,
        })
    }

    fn write(
        &self,
        known: &RegisteredSchema,
        data: &SchemaAndValue,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        let mut encoder = Encoder {
            format: self,
            discriminators: &known.discriminators,
            out: String::new(),
        };
        encoder.any(data.schema.as_ref(), &data.value, known.schema.as_ref())?;
        self.validate(known, encoder.out.as_bytes())?;
        out.extend(encoder.out.as_bytes());
        Ok(())
    }

    fn reader(&self, written: Source, latest: Option<Source>) -> Result<RegisteredSchema, String> {
        let mut discriminators = Discriminators::default();
        let own = interpret::schema(self, &written, &mut discriminators)?;
        let Some(latest) = latest else {
            return Ok(RegisteredSchema {
                schema: own,
                parsed: written.parsed,
                discriminators,
            });
        };

        let schema = interpret::schema(self, &latest, &mut discriminators)?;
        if own
            .as_ref()
            .zip(schema.as_ref())
            .is_some_and(|(own, latest)| has_other_scale(own, latest))
        {
            return Err(
                "a decimal has a different scale in the subject's latest schema version".to_owned(),
            );
        }
        Ok(RegisteredSchema {
            schema,
            parsed: latest.parsed,
            discriminators,
        })
    }

    fn read(&self, known: &RegisteredSchema, bytes: &[u8]) -> Result<SchemaAndValue, String> {
        self.validate(known, bytes)?;
        let Some(schema) = &known.schema else {
            return json::from_slice(bytes)
                .map(SchemaAndValue::schemaless)
                .map_err(|error| error.to_string());
        };

        let text = Raw::whole(bytes).map_err(|error| format!("it is not JSON: {error}"))?;
        Ok(
            match read::whole(self, &known.discriminators, schema, text)? {
                Value::Null => SchemaAndValue::null(),
                value => SchemaAndValue::new(schema.clone(), value),
            },
        )
    }
}

impl JsonFormat {
    fn validate(&self, known: &RegisteredSchema, bytes: &[u8]) -> Result<(), String> {
        if !self.validates {
            return Ok(());
        }
        let Parsed::Json(schema) = &known.parsed else {
            return Err(OTHER_TYPE.to_owned());
        };
        schema.check(
            &serde_json::from_slice(bytes).map_err(|error| format!("it is not JSON: {error}"))?,
        )
    }
}

/// Base64 holds only a decimal's digits, so reading it with another scale would move its point.
fn has_other_scale(one: &Schema, other: &Schema) -> bool {
    let fields = one
        .fields()
        .iter()
        .filter_map(|field| Some((&field.schema, other.field_schema(&field.name)?)));
    let contents = [
        one.key_schema().zip(other.key_schema()),
        one.value_schema().zip(other.value_schema()),
    ];
    one.scale() != other.scale()
        || fields
            .chain(contents.into_iter().flatten())
            .any(|(a, b)| has_other_scale(a, b))
}
