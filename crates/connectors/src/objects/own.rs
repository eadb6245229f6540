//! The object sink's settings and file names under its short names.

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::{Error, SinkRecord, TopicPartition};

use super::folders::Folders;
use super::format::Format;
use super::store::Location;
use super::{Destination, Layout, Plan};

pub(crate) struct Own(Folders);

impl Layout for Own {
    fn config() -> ConfigDef {
        Location::config()
            .define(
                Setting::string("format")
                    .default("json")
                    .one_of(&["json", "avro", "parquet"])
                    .doc("json, avro or parquet."),
            )
            .and(Folders::config())
            .define(
                Setting::int("flush.size")
                    .default("100000")
                    .at_least(1)
                    .doc("A file is written once this many records of a partition are buffered."),
            )
            .define(
                Setting::long("rotate.interval.ms")
                    .default("60000")
                    .at_least(1)
                    .doc("Maximum time that a record is buffered."),
            )
    }

    fn new(config: &Config) -> Result<(Self, Plan), Error> {
        let location = Location::new(config)?;
        let format = Format::new(config)?;
        Ok((
            Self(Folders::new(config)?),
            Plan {
                location,
                format,
                wait_max: config.get("rotate.interval.ms")?,
            },
        ))
    }

    fn place(&self, record: &SinkRecord) -> Result<Option<Destination>, Error> {
        if record.value.value.is_null() {
            return Ok(None);
        }
        Ok(Some(Destination {
            folder: self.0.of(record)?,
            time_ms: None,
        }))
    }

    /// With the commit's number, a file after a reset of offsets has another name than the older one.
    fn file_stem(&self, partition: &TopicPartition, first_offset: i64, commit: u64) -> String {
        format!(
            "{}+{}+{first_offset:010}+{commit}",
            partition.topic, partition.partition
        )
    }
}
