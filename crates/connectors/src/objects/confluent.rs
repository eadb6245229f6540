//! The object sink with the settings, file names and formats of Confluent's S3 sink.

use std::time::Duration;

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::unstable::{choice, chosen, given};
use klamm_connect_api::{Context, Error, SinkRecord, TopicPartition};
use object_store::path::Path;

use super::format::{Encoding, Format, Line};
use super::partitioner::Partitioner;
use super::shape::Types;
use super::store::Location;
use super::{Destination, Layout, Plan, aws};
use crate::plain::Plain;

pub(crate) struct Confluent {
    partitioner: Partitioner,
    skips_tombstones: bool,
    delimiter: String,
    offset_width: usize,
    /// The span of the records' times in one file.
    span_ms: Option<i64>,
}

impl Layout for Confluent {
    fn config() -> ConfigDef {
        let text =
            |name: &str, default: &str, doc: &str| Setting::string(name).default(default).doc(doc);
        let interval = |name: &str, doc: &str| Setting::long(name).default("-1").doc(doc);
        // A later definition replaces an earlier one: `store.url` and `s3.region` differ from those of
        // `object-sink`.
        Location::config()
            .and(aws::config())
            .define(
                Setting::string("store.url")
                    .optional()
                    .doc("URL of the S3 service; the default is AWS."),
            )
            .define(Setting::string("s3.bucket.name").doc("The bucket."))
            .define(text("s3.region", "us-west-2", "The bucket's region."))
            .define(text(
                "topics.dir",
                "topics",
                "The parent directory of the topic directories.",
            ))
            .and(Partitioner::config())
            .define(
                Setting::string("format.class")
                    .doc("The file format class: JsonFormat, ByteArrayFormat, AvroFormat or ParquetFormat."),
            )
            .define(choice(
                "s3.compression.type",
                &["none", "gzip"],
                "The compression of JSON and byte array files.",
            ))
            .define(choice(
                "avro.codec",
                &["null", "deflate", "snappy", "bzip2"],
                "The compression of Avro files; any codec other than null is written as deflate.",
            ))
            .define(choice(
                "parquet.codec",
                &["snappy", "none", "gzip", "zstd"],
                "The compression of Parquet files: snappy, none, gzip or zstd.",
            ))
            .define(choice(
                "json.decimal.format",
                &["base64", "numeric"],
                "How decimals are represented in JSON.",
            ))
            .define(text(
                "format.bytearray.extension",
                ".bin",
                "The file name extension for ByteArrayFormat.",
            ))
            .define(
                Setting::string("format.bytearray.separator")
                    .optional()
                    .doc("The record separator for ByteArrayFormat, instead of a newline."),
            )
            .define(text(
                "file.delim",
                "+",
                "Separates the topic, partition and offset in a file's name.",
            ))
            .define(
                Setting::int("filename.offset.zero.pad.width")
                    .default("10")
                    .at_least(0)
                    .doc("Digits of that offset."),
            )
            .define(choice(
                "behavior.on.null.values",
                &["fail", "ignore"],
                "How to handle tombstones.",
            ))
            .define(
                Setting::int("flush.size")
                    .at_least(1)
                    .doc("A file is written once this many records of a partition are buffered."),
            )
            .define(interval(
                "rotate.interval.ms",
                "Maximum span of record timestamps in one file, and maximum time before the file is written.",
            ))
            .define(interval(
                "rotate.schedule.interval.ms",
                "Maximum time that a record is buffered.",
            ))
    }

    fn new(config: &Config) -> Result<(Self, Plan), Error> {
        // An interval that is not positive, such as the default of -1, is turned off.
        let interval = |name| {
            config
                .get::<i64>(name)
                .map(|ms| Some(ms).filter(|ms| *ms > 0))
        };
        let span_ms = interval("rotate.interval.ms")?;
        let scheduled_ms = interval("rotate.schedule.interval.ms")?;
        let wait_max = span_ms
            .into_iter()
            .chain(scheduled_ms)
            .min()
            .map_or(Duration::MAX, |ms| Duration::from_millis(ms as u64));

        let layout = Self {
            partitioner: Partitioner::new(config)?,
            skips_tombstones: chosen(config, "behavior.on.null.values")? == "ignore",
            delimiter: config.get("file.delim")?,
            // The width is capped, since `format!` panics at a very large one.
            offset_width: config
                .get::<usize>("filename.offset.zero.pad.width")?
                .min(u8::MAX.into()),
            span_ms,
        };
        Ok((
            layout,
            Plan {
                location: location(config)?,
                format: format(config)?,
                wait_max,
            },
        ))
    }

    fn place(&self, record: &SinkRecord) -> Result<Option<Destination>, Error> {
        if !record.value.value.is_null() {
            self.partitioner.place(record).map(Some)
        } else if self.skips_tombstones {
            Ok(None)
        } else {
            Err(Error::data(
                "the record is a tombstone; set behavior.on.null.values=ignore",
            ))
        }
    }

    fn file_stem(&self, partition: &TopicPartition, first_offset: i64, _: u64) -> String {
        let delimiter = &self.delimiter;
        let width = self.offset_width;
        format!(
            "{}{delimiter}{}{delimiter}{first_offset:0width$}",
            partition.topic, partition.partition
        )
    }

    fn parts(&self, first: &Destination, next: &Destination) -> bool {
        let (Some(span_ms), Some(first_ms), Some(next_ms)) =
            (self.span_ms, first.time_ms, next.time_ms)
        else {
            return false;
        };
        next_ms.saturating_sub(first_ms) >= span_ms || first.folder != next.folder
    }
}

fn location(config: &Config) -> Result<Location, Error> {
    let region: String = config.get("s3.region")?;
    if region != crate::names::topic_name(&region) || region.contains('.') {
        return Err(Error::config("s3.region is not a valid region name"));
    }

    let suffix = if region.starts_with("cn-") { ".cn" } else { "" };
    let of_aws = |service: &str| format!("https://{service}.{region}.amazonaws.com{suffix}");
    let endpoint = given(config, "store.url")?
        .or(given(config, "s3.endpoint")?)
        .unwrap_or_else(|| of_aws("s3"));

    let login = aws::credentials(config)?;
    let access = aws::access(config, of_aws("sts"))?;
    let prefix = Path::parse(config.get::<String>("topics.dir")?)
        .context("topics.dir is not a valid path")?;
    let bucket: String = config.get("s3.bucket.name")?;
    Location::bucket(
        config,
        login,
        &access,
        ("store.url", endpoint),
        ("s3.bucket.name", &bucket),
        prefix,
    )
}

fn format(config: &Config) -> Result<Format, Error> {
    let is_gzip = chosen(config, "s3.compression.type")? == "gzip";
    let lines = |line, end: &str, extension: &str| {
        (
            Encoding::Lines {
                line,
                end: end.to_owned(),
                is_gzip,
            },
            format!("{extension}{}", if is_gzip { ".gz" } else { "" }),
        )
    };

    let (encoding, extension) = match config
        .get::<String>("format.class")?
        .strip_prefix("io.confluent.connect.s3.format.")
    {
        Some("json.JsonFormat") => {
            let has_numeric_decimals = chosen(config, "json.decimal.format")? == "numeric";
            lines(
                Line::PlainJson(Plain {
                    has_numeric_decimals,
                    // A map entry whose key is no text is written as `[key, value]`.
                    has_named_entries: false,
                }),
                "\n",
                ".json",
            )
        }
        Some("bytearray.ByteArrayFormat") => {
            // `get` would trim the separator away.
            let end = config
                .settings()
                .get("format.bytearray.separator")
                .map_or("\n", String::as_str);
            lines(
                Line::Bytes,
                end,
                &config.get::<String>("format.bytearray.extension")?,
            )
        }
        #[cfg(feature = "avro")]
        Some("avro.AvroFormat") => (
            Encoding::Avro {
                is_deflated: chosen(config, "avro.codec")? != "null",
            },
            ".avro".to_owned(),
        ),
        #[cfg(feature = "parquet")]
        Some("parquet.ParquetFormat") => {
            use ::parquet::basic::Compression;
            let (compression, extension) = match chosen(config, "parquet.codec")?.as_str() {
                "none" => (Compression::UNCOMPRESSED, ".parquet"),
                "gzip" => (Compression::GZIP(Default::default()), ".gz.parquet"),
                "zstd" => (Compression::ZSTD(Default::default()), ".zstd.parquet"),
                _ => (Compression::SNAPPY, ".snappy.parquet"),
            };
            (Encoding::Parquet(compression), extension.to_owned())
        }
        _ => {
            return Err(Error::config(
                "format.class must be JsonFormat, ByteArrayFormat, AvroFormat or ParquetFormat from \
                 io.confluent.connect.s3.format, and this build of Klamm must include that format",
            ));
        }
    };
    Ok(Format {
        encoding,
        // As in Confluent's sink, only Connect's logical types become types of the file, and not Debezium's.
        types: Types::OfConnect,
        extension,
    })
}
