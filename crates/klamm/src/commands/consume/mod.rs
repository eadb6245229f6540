//! `klamm consume`: records from topics to standard output.

mod assignment;
mod format;
mod json;
mod position;
pub(crate) mod printer;
mod progress;
pub(crate) mod reader;
pub(crate) mod record;
mod schema;
mod selection;
mod share_reader;

use std::time::Duration;

use clap::Args;
use klamm_client::{Admin, Consumer, IsolationLevel, ShareConsumer, TopicPartition};
use klamm_operations::time;

use crate::commands::consume::format::Format;
use crate::commands::consume::position::Position;
use crate::commands::consume::printer::{Printer, Style};
use crate::commands::consume::progress::Progress;
use crate::commands::consume::reader::Reader;
use crate::commands::topic::topics_matching;
use crate::connection::Connection;
use crate::runtime::noting_delay;
use crate::terminal::arguments::partition_list;
use crate::terminal::escapes::{separator, unescape};
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;

const EXAMPLES: &str = "\
Examples:
  # what arrives from now on, until Ctrl-C
  klamm consume greetings
  # everything that is there
  klamm consume greetings --from-beginning --until-end
  # the last ten of every partition
  klamm consume greetings --from -10 -e
  # of the last two hours
  klamm consume greetings --from @2h --format '%p:%o %k = %s\\n'
  klamm consume orders --from 2026-03-31T18:00:00Z --json | jq .value
  # by the fields of JSON values, or with --schema of decoded ones
  klamm consume orders -e --filter 'amount > 100 and country = \"DE\"'
  # as a member of a group, committing offsets
  klamm consume orders payments --group billing
  # each record to one of several, and again if it is not finished
  klamm consume jobs --share workers

Conditions of --filter, joined by and, or, not and parentheses:
  FIELD = != < <= > >= VALUE    FIELD in (1, 2)    FIELD exists
  FIELD contains \"text\"         FIELD matches 'regular expression'
  Fields: customer.country  items[0].sku  `odd name`  @value  @key  @key.id
          @header.NAME  @partition  @offset  @timestamp

Tokens of --format (as kcat's):
  %s value    %S its length, -1 for null    %R its length as 4 bytes
  %k key      %K its length                 %h headers
  %t topic    %p partition                  %o offset
  %% a %      %T timestamp in ms            and \\n \\t \\0 \\xHH";

/// Print the records of topics
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Consume {
    /// The topics to read; ^PATTERN stands for all that match it now
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,

    #[command(flatten)]
    range: RangeArgs,

    #[command(flatten)]
    selection: selection::SelectionArgs,

    #[command(flatten)]
    output: OutputArgs,

    #[command(flatten)]
    schema: schema::SchemaArgs,

    #[command(flatten)]
    connection: Connection,
}

#[derive(Args, Debug)]
#[command(next_help_heading = "Which records")]
struct RangeArgs {
    /// Begin at: beginning, end, an offset, -N for the last N, or @TIME with a datetime, ms since 1970 or an
    /// age as @2h [default: end, and with --until-end beginning]
    #[arg(
        short = 'o',
        long,
        value_name = "WHERE",
        allow_hyphen_values = true,
        value_parser = |text: &str| Position::parse(text, time::now_ms())
    )]
    from: Option<Position>,

    /// The same as --from beginning
    #[arg(long, conflicts_with = "from")]
    from_beginning: bool,

    /// Stop at the end, as it was at the start
    #[arg(short = 'e', long)]
    until_end: bool,

    /// Stop after so many records
    #[arg(short = 'n', long, value_name = "N")]
    max_count: Option<u64>,

    /// Stop when nothing has come for so long, as 5s
    #[arg(long, value_name = "DURATION", value_parser = time::parse_duration)]
    timeout: Option<i64>,

    /// Only these partitions, as 0,2-4
    #[arg(short, long, value_name = "LIST", value_parser = partition_list, conflicts_with = "group")]
    partitions: Option<Partitions>,

    /// Consume as a member of this group: partitions are shared, offsets committed; --from counts where it
    /// has none
    #[arg(short, long, value_name = "NAME")]
    group: Option<String>,

    /// Consume as a member of this share group: each record goes to one member, which accepts it when it is
    /// printed; where the group begins is a setting of the group
    #[arg(
        long,
        value_name = "GROUP",
        conflicts_with_all = ["group", "partitions", "from", "from_beginning", "until_end", "read_committed"]
    )]
    share: Option<String>,

    /// The group's partitions are assigned by a member that it elects, or the coordinator
    #[arg(long, value_name = "PROTOCOL", requires = "group", value_parser = ["classic", "consumer"])]
    group_protocol: Option<String>,

    /// Only records of committed transactions
    #[arg(long)]
    read_committed: bool,
}

/// Named, so that clap does not take it for an option that repeats.
type Partitions = Vec<i32>;

#[derive(Args, Debug)]
#[command(next_help_heading = "How they are printed")]
struct OutputArgs {
    /// Print each record by this format; see below
    #[arg(short, long, conflicts_with_all = ["json", "key_separator", "headers_separator", "delimiter"])]
    format: Option<String>,

    /// Print each record as a JSON object on its own line
    #[arg(short = 'J', long, conflicts_with_all = ["key_separator", "headers_separator", "delimiter", "null_marker"])]
    json: bool,

    /// Print the key and this before the value
    #[arg(short = 'K', long, value_name = "TEXT", value_parser = separator)]
    key_separator: Option<Bytes>,

    /// Print the headers and this first
    #[arg(long, value_name = "TEXT", value_parser = separator)]
    headers_separator: Option<Bytes>,

    /// The end of a record; \n \t \0 \xHH stand for bytes
    #[arg(short = 'D', long, value_name = "TEXT", default_value = "\\n", value_parser = unescape)]
    delimiter: Bytes,

    /// The text that is printed for null
    #[arg(short = 'Z', long, value_name = "TEXT", default_value = "NULL", value_parser = unescape)]
    null_marker: Bytes,
}

/// An argument that stands for bytes; named, so that clap does not take it for a list.
type Bytes = Vec<u8>;

impl Consume {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let style = self.output.style()?;
        if let Some(group) = &self.range.share {
            return self.run_shared(group, style).await;
        }

        let config = self
            .connection
            .consumer_config(&self.range.settings(time::now_ms())?)?;
        let isolation_level = config.isolation_level;
        let consumer = Consumer::new(config).map_err(|error| Failure::new(error.to_string()))?;

        let admin = consumer.admin();
        let topics = noting_delay(topics_matching(&admin, &self.topics)).await?;
        let partitions = assignment::partitions(&admin, &topics, self.range.partitions.as_deref());
        let partitions = noting_delay(partitions).await?;
        let progress = self
            .range
            .progress(&admin, &partitions, isolation_level)
            .await?;

        let begun = if let Some(group) = &self.range.group {
            noting_delay(find_coordinator(&admin, group)).await?;
            consumer.subscribe(&topics)
        } else {
            let position = self.range.position();
            consumer
                .assign(assignment::starts(&admin, &partitions, position, isolation_level).await?)
        };
        begun.map_err(|error| Failure::new(error.to_string()))?;

        let is_member = self.range.group.is_some();
        let printer = Printer::new(
            style,
            self.schema.decoding()?,
            Output::stdout(),
            self.range.max_count,
        )
        .selecting(self.selection.selection());
        Reader {
            consumer,
            printer,
            progress,
            is_member,
            timeout: self.range.timeout(),
        }
        .read()
        .await
    }
}

impl Consume {
    async fn run_shared(&self, group: &str, style: Style) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let topics = topics_matching(&admin, &self.topics).await?;
        noting_delay(find_coordinator(&admin, group)).await?;

        let config = self
            .connection
            .consumer_config(&[("group.id", group.to_owned())])?;
        let consumer =
            ShareConsumer::new(config).map_err(|error| Failure::new(error.to_string()))?;
        consumer.subscribe(&topics);

        let printer = Printer::new(
            style,
            self.schema.decoding()?,
            Output::stdout(),
            self.range.max_count,
        );
        share_reader::read(consumer, printer, self.range.timeout()).await
    }
}

impl RangeArgs {
    fn position(&self) -> Position {
        let is_all = self.from_beginning || self.until_end;
        self.from.unwrap_or(if is_all {
            Position::Beginning
        } else {
            Position::End
        })
    }

    fn timeout(&self) -> Option<Duration> {
        self.timeout
            .map(|ms| Duration::from_millis(ms.unsigned_abs()))
    }

    /// Returns the client settings that these options stand for.
    fn settings(&self, now_ms: i64) -> Result<Vec<(&'static str, String)>, Failure> {
        let mut settings = vec![
            ("allow.auto.create.topics", "false".to_owned()),
            ("enable.partition.eof", self.until_end.to_string()),
        ];
        if self.read_committed {
            settings.push(("isolation.level", "read_committed".to_owned()));
        }
        if let Some(group) = &self.group {
            settings.push(("group.id", group.clone()));
            settings.push(("auto.offset.reset", offset_reset(self.position(), now_ms)?));
            if let Some(protocol) = &self.group_protocol {
                settings.push(("group.protocol", protocol.clone()));
            }
        } else if matches!(self.position(), Position::Beginning) {
            // If the log start overtakes the consumer, the default would skip all remaining records.
            settings.push(("auto.offset.reset", "earliest".to_owned()));
        }
        Ok(settings)
    }

    async fn progress(
        &self,
        admin: &Admin,
        partitions: &[TopicPartition],
        isolation_level: IsolationLevel,
    ) -> Result<Option<Progress>, Failure> {
        if self.until_end {
            Ok(Some(Progress::towards(
                assignment::ends(admin, partitions, isolation_level).await?,
            )))
        } else {
            Ok(None)
        }
    }
}

impl OutputArgs {
    fn style(&self) -> Result<Style, Failure> {
        let format = match (&self.format, self.json) {
            (_, true) => return Ok(Style::Json),
            (Some(text), _) => Format::parse(text, &self.null_marker).map_err(Failure::usage)?,
            (None, _) => Format::of_parts(
                self.headers_separator.as_deref(),
                self.key_separator.as_deref(),
                &self.delimiter,
                &self.null_marker,
            ),
        };
        Ok(Style::Text(format))
    }
}

/// Fails with the reason if a group has no coordinator. A member would wait for one silently,
/// without a limit.
async fn find_coordinator(admin: &Admin, group: &str) -> Result<(), Failure> {
    admin.find_group_coordinator(group).await?;
    Ok(())
}

/// Returns `auto.offset.reset` for a member of a group, which applies where the group has no
/// committed offset.
fn offset_reset(position: Position, now_ms: i64) -> Result<String, Failure> {
    match position {
        Position::Beginning => Ok("earliest".to_owned()),
        Position::End => Ok("latest".to_owned()),
        Position::Time(ms) => {
            let age_ms = now_ms.saturating_sub(ms).max(1);
            Ok(format!(
                "by_duration:PT{}.{:03}S",
                age_ms / 1_000,
                age_ms % 1_000
            ))
        }
        Position::Offset(_) | Position::BeforeEnd(_) => Err(Failure::usage(
            "--group begins at its committed offsets, without one at beginning, end or a time: --from cannot be an offset",
        )),
    }
}
