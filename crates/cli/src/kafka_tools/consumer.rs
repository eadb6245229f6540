//! `kafka-console-consumer`, with the reader of `klamm consume` and the text of Kafka's default formatter.

use std::cell::Cell;
use std::io::{self, Write};
use std::rc::Rc;
use std::time::Duration;

use klamm_client::{Consumer, StartAt, TopicPartition};

use super::flags::Flags;
use super::producer::TextProperties;
use super::topics::pattern_of;
use crate::commands::consume::printer::{Printer, Style};
use crate::commands::consume::reader::Reader;
use crate::commands::consume::record::{ConsumedRecord, TimestampSource};
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::Output;
use klamm_node::random_uuid;

pub(super) const OPTIONS: &str = "topic= include= whitelist= partition= offset= from-beginning group= \
    max-messages= timeout-ms= isolation-level= consumer.config= consumer-property= property= formatter-property= \
    formatter-config= key-deserializer= value-deserializer=";

const DESERIALIZERS: &str = "org.apache.kafka.common.serialization.";

pub(super) async fn run(flags: &Flags) -> Result<(), Failure> {
    let formatter = Formatter::new(flags)?;
    let count = Rc::new(Cell::new(0_u64));
    let counted = count.clone();
    let style = Style::Function(Box::new(move |record, out| {
        counted.set(counted.get() + 1);
        formatter.write(record, out)
    }));

    // A negative count or timeout means no limit.
    let max_count = flags
        .number::<i64>("max-messages")?
        .and_then(|count| u64::try_from(count).ok());
    let timeout = flags
        .number::<i64>("timeout-ms")?
        .and_then(|ms| u64::try_from(ms).ok())
        .map(Duration::from_millis);

    let printer = Printer::new(style, /* decoding */ None, Output::stdout(), max_count);
    let consumer = begin(flags)?;
    let is_member = !flags.has("partition");
    let result = Reader {
        consumer,
        printer,
        // There are no end offsets to stop at.
        progress: None,
        is_member,
        timeout,
    }
    .read()
    .await;

    // A failure is ignored, because it cannot be reported anywhere.
    let _ = writeln!(
        io::stderr(),
        "Processed a total of {} messages",
        count.get()
    );
    result
}

fn begin(flags: &Flags) -> Result<Consumer, Failure> {
    // Exactly one of these options must be given.
    let source = flags.action(&["topic", "include", "whitelist"])?;
    let partition = flags.number("partition")?;
    if partition.is_none() && flags.has("offset")
        || partition.is_some() && (source != "topic" || flags.has("group"))
    {
        return Err(Failure::new(
            "--offset needs --partition, which requires --topic and cannot be combined with --group",
        ));
    }

    let mut settings = Vec::new();
    if flags.has("from-beginning") {
        settings.push(("auto.offset.reset", "earliest".to_owned()));
    }
    for (option, name) in [
        ("group", "group.id"),
        ("isolation-level", "isolation.level"),
    ] {
        settings.extend(flags.value(option)?.map(|value| (name, value.to_owned())));
    }

    // These are the tool's older names of `--command-config` and `--command-property`.
    let connection = flags.connection_with(&["consumer.config"], &["consumer-property"])?;
    let mut config = connection.consumer_config(&settings)?;
    if config.group_id.is_none() && partition.is_none() {
        // Existing ACLs for Kafka's tool name this prefix. No later run uses the group, so it commits nothing.
        config.group_id = Some(format!("console-consumer-{}", random_uuid()));
        config.enable_auto_commit = false;
    }

    let consumer = Consumer::new(config).map_err(|error| Failure::new(error.to_string()))?;
    let name = flags.required(source)?;
    let begun = match partition {
        Some(index) => consumer.assign([(TopicPartition::new(name, index), start(flags)?)]),
        None if source == "topic" => consumer.subscribe([name]),
        None => {
            let pattern = pattern_of(name)?;
            consumer.subscribe_matching(move |topic| {
                pattern.matches(topic).is_ok_and(|matches| matches)
            })
        }
    };
    begun
        .context(|| "cannot begin to consume".to_owned())
        .map(|()| consumer)
}

fn start(flags: &Flags) -> Result<StartAt, Failure> {
    Ok(
        match flags.value("offset")?.map(str::to_lowercase).as_deref() {
            None if flags.has("from-beginning") => StartAt::Earliest,
            Some("earliest") => StartAt::Earliest,
            None | Some("latest") => StartAt::Latest,
            Some(_) => StartAt::Offset(flags.number("offset")?.unwrap_or_default()),
        },
    )
}

/// A part of a record that the formatter can print.
#[derive(Clone, Copy)]
enum Field {
    Timestamp,
    Partition,
    Offset,
    Headers,
    Key,
    Value,
}

struct Formatter {
    /// The fields that are printed, in their order.
    fields: Vec<Field>,
    separator: String,
    line_separator: String,
    headers_separator: String,
    null: String,
    /// The size of a key in bytes, if keys are integers.
    key_size: Option<usize>,
    /// The size of a value in bytes, if values are integers.
    value_size: Option<usize>,
}

impl Formatter {
    fn new(flags: &Flags) -> Result<Self, Failure> {
        // The properties come from the file of the first option, and then from the other two. Reading one removes it,
        // so those that are left at the end get a warning.
        let mut given = TextProperties::new(
            flags,
            "formatter-config",
            &["property", "formatter-property"],
        )?;

        let names = [
            ("timestamp", Field::Timestamp),
            ("partition", Field::Partition),
            ("offset", Field::Offset),
            ("headers", Field::Headers),
            ("key", Field::Key),
            ("value", Field::Value),
        ];
        let mut fields = Vec::new();
        for (name, field) in names {
            let is_on_by_default = name == "value";
            if given.is_on(&format!("print.{name}"), is_on_by_default) {
                fields.push(field);
            }
        }

        let mut size = |part: &str| {
            let property = given.take(&format!("{part}.deserializer"));
            integer_size(
                flags
                    .value(&format!("{part}-deserializer"))?
                    .or(property.as_deref()),
            )
        };
        let key_size = size("key")?;
        let value_size = size("value")?;

        let texts = [
            ("key.separator", "\t"),
            ("line.separator", "\n"),
            ("headers.separator", ","),
            ("null.literal", "null"),
        ];
        let [separator, line_separator, headers_separator, null] =
            texts.map(|(name, default)| given.take(name).unwrap_or_else(|| default.to_owned()));
        given.warn_of_rest();

        Ok(Self {
            fields,
            separator,
            line_separator,
            headers_separator,
            null,
            key_size,
            value_size,
        })
    }

    fn write(&self, record: &ConsumedRecord<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        let mut parts = Vec::new();
        for field in &self.fields {
            parts.push(match field {
                Field::Timestamp if record.timestamp_source == TimestampSource::Create => {
                    format!("CreateTime:{}", record.timestamp_ms).into_bytes()
                }
                Field::Timestamp => format!("LogAppendTime:{}", record.timestamp_ms).into_bytes(),
                Field::Partition => format!("Partition:{}", record.partition).into_bytes(),
                Field::Offset => format!("Offset:{}", record.offset).into_bytes(),
                Field::Headers => self.headers(record),
                Field::Key => self.data(record.key, self.key_size)?,
                Field::Value => self.data(record.value, self.value_size)?,
            });
        }

        out.extend(parts.join(self.separator.as_bytes()));
        if !parts.is_empty() {
            out.extend(self.line_separator.bytes());
        }
        Ok(())
    }

    fn headers(&self, record: &ConsumedRecord<'_>) -> Vec<u8> {
        let headers = record.headers.iter();
        let texts: Vec<_> = headers
            .map(|(name, value)| {
                [name.as_bytes(), b":", value.unwrap_or(self.null.as_bytes())].concat()
            })
            .collect();
        if texts.is_empty() {
            b"NO_HEADERS".to_vec()
        } else {
            texts.join(self.headers_separator.as_bytes())
        }
    }

    fn data(&self, bytes: Option<&[u8]>, size: Option<usize>) -> Result<Vec<u8>, String> {
        match (bytes, size) {
            (None, _) => Ok(self.null.clone().into_bytes()),
            (Some(bytes), None) => Ok(bytes.to_vec()),
            (Some(bytes), Some(size)) if bytes.len() == size => {
                // The bytes are a big-endian integer in two's complement, so the sign is extended
                // first.
                let sign = if bytes[0] < 0x80 { 0 } else { -1 };
                Ok(bytes
                    .iter()
                    .fold(sign, |number: i64, byte| number << 8 | i64::from(*byte))
                    .to_string()
                    .into_bytes())
            }
            (Some(bytes), Some(size)) => Err(format!(
                "the deserializer expects {size} bytes, but received {}",
                bytes.len()
            )),
        }
    }
}

fn integer_size(class: Option<&str>) -> Result<Option<usize>, Failure> {
    match class.map(|class| class.trim_start_matches(DESERIALIZERS)) {
        None | Some("StringDeserializer") => Ok(None),
        Some("ShortDeserializer") => Ok(Some(2)),
        Some("IntegerDeserializer") => Ok(Some(4)),
        Some("LongDeserializer") => Ok(Some(8)),
        Some(class) => Err(Failure::new(format!(
            "{class} is not one of Kafka's deserializers for strings and integers"
        ))),
    }
}
