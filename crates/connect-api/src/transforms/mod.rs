//! Kafka's sixteen transforms, under Kafka's class names, with the same results and the same errors.

mod cast;
pub(crate) mod checks;
mod field_path;
mod fields;
mod flatten;
mod headers;
mod insert_field;
mod mask_field;
mod nesting;
mod renaming;
mod routers;
mod timestamp_converter;

use crate::config::{Config, ConfigDef};
use crate::data::SchemaAndValue;
use crate::{Error, Plugin, Record, Transform, TransformPlugin};

pub(crate) fn plugins() -> Vec<Plugin> {
    let of_records = [
        plugin::<headers::DropHeaders>("DropHeaders"),
        plugin::<headers::InsertHeader>("InsertHeader"),
        plugin::<nesting::ValueToKey>("ValueToKey"),
        plugin::<routers::Filter>("Filter"),
        plugin::<routers::RegexRouter>("RegexRouter"),
        plugin::<routers::TimestampRouter>("TimestampRouter"),
    ];
    let of_parts = [
        for_key_and_value::<cast::Cast>("Cast"),
        for_key_and_value::<flatten::Flatten>("Flatten"),
        for_key_and_value::<headers::HeaderFrom>("HeaderFrom"),
        for_key_and_value::<insert_field::InsertField>("InsertField"),
        for_key_and_value::<mask_field::MaskField>("MaskField"),
        for_key_and_value::<nesting::ExtractField>("ExtractField"),
        for_key_and_value::<nesting::HoistField>("HoistField"),
        for_key_and_value::<renaming::ReplaceField>("ReplaceField"),
        for_key_and_value::<renaming::SetSchemaMetadata>("SetSchemaMetadata"),
        for_key_and_value::<timestamp_converter::TimestampConverter>("TimestampConverter"),
    ];
    of_parts.into_iter().flatten().chain(of_records).collect()
}

fn plugin<T: TransformPlugin>(name: &str) -> Plugin {
    Plugin::transform::<T>(&format!("org.apache.kafka.connect.transforms.{name}"))
}

fn for_key_and_value<T: PartTransform>(name: &str) -> [Plugin; 2] {
    [
        plugin::<OnPart<T, true>>(&format!("{name}$Key")),
        plugin::<OnPart<T, false>>(&format!("{name}$Value")),
    ]
}

/// A transform that exists once for keys and once for values.
trait PartTransform: Sized + Send + Sync + 'static {
    fn config() -> ConfigDef;

    fn new(config: &Config) -> Result<Self, Error>;

    /// Returns the replacement for the key or value.
    fn apply(&self, part: SchemaAndValue, rest: Rest<'_>) -> Result<SchemaAndValue, Error>;
}

/// The record that a part was taken out of.
struct Rest<'r> {
    record: &'r mut Record,
    offset: Option<i64>,
}

struct OnPart<T, const IS_KEY: bool>(T);

impl<T: PartTransform, const IS_KEY: bool> TransformPlugin for OnPart<T, IS_KEY> {
    fn config() -> ConfigDef {
        T::config()
    }

    fn new(config: &Config) -> Result<Self, Error> {
        T::new(config).map(Self)
    }
}

impl<T: PartTransform, const IS_KEY: bool> Transform for OnPart<T, IS_KEY> {
    fn apply(&self, mut record: Record, offset: Option<i64>) -> Result<Option<Record>, Error> {
        let part = std::mem::take(if IS_KEY {
            &mut record.key
        } else {
            &mut record.value
        });
        let part = self.0.apply(
            part,
            Rest {
                record: &mut record,
                offset,
            },
        )?;

        Ok(Some(if IS_KEY {
            Record {
                key: part,
                ..record
            }
        } else {
            Record {
                value: part,
                ..record
            }
        }))
    }
}
