//! Change capture for PostgreSQL: a snapshot, then logical replication with `pgoutput`, in Debezium's
//! envelope.
//!
//! Three rules keep a change from being lost or repeated:
//!
//! - The slot is created before the snapshot and never dropped, so it holds every change that a snapshot did
//!   not see.
//! - Each record's source offset names that very record, and a restart skips everything up to it.
//! - The slot advances only past transactions whose offsets the worker has stored.

mod catalog;
mod columns;
mod connection;
mod pgoutput;
mod snapshot;
mod stream;
mod table;
mod toast;

use klamm_connect_api::config::{Config, ConfigDef, Pattern, Setting};
use klamm_connect_api::data::Map;
use klamm_connect_api::{Context, Error, Outbox, Reader, SourceTaskContext};

use self::connection::{Connection, Server};
use self::stream::{Position, Stream};

pub(crate) struct Capture {
    server: Server,
    prefix: String,
    slot: String,
    publication: String,
    manages_publication: bool,
    included: Vec<Pattern>,
    excluded: Vec<Pattern>,
    excluded_columns: Vec<Pattern>,
    takes_snapshot: bool,
    sends_tombstones: bool,
    skipped_operations: Vec<String>,
    decimal_mode: String,
    has_text_arrays: bool,
}

impl Reader for Capture {
    fn config() -> ConfigDef {
        let choice = |name, values: &'static [&str]| {
            Setting::string(name).default(values[0]).one_of(values).recommended(values.iter().copied())
        };
        Server::config()
            .define(Setting::string("topic.prefix").non_empty().doc("Topics are named PREFIX.SCHEMA.TABLE."))
            .define(
                Setting::list("table.include.list")
                    .default("")
                    .doc("Patterns for SCHEMA.TABLE; all tables if empty."),
            )
            .define(Setting::list("table.exclude.list").default("").doc("Patterns for tables to leave out."))
            .define(
                Setting::list("column.exclude.list")
                    .default("")
                    .doc("Patterns for SCHEMA.TABLE.COLUMN to leave out."),
            )
            .define(
                Setting::string("slot.name").optional().doc("klamm_ and the connector's name, unless set."),
            )
            .define(Setting::string("publication.name").optional().doc("The name of the slot, unless set."))
            .define(
                choice("publication.autocreate.mode", &["filtered", "disabled"])
                    .doc("filtered adds the chosen tables to the publication."),
            )
            .define(
                choice("snapshot.mode", &["initial", "no_data", "never"])
                    .doc("initial reads the existing rows first."),
            )
            .define(
                Setting::boolean("tombstones.on.delete")
                    .default("true")
                    .doc("A tombstone follows each delete event."),
            )
            .define(
                Setting::list("skipped.operations")
                    .default("t")
                    .doc("Any of c, u, d and t (truncate), or none."),
            )
            .define(
                choice("decimal.handling.mode", &["precise", "string", "double"])
                    .doc("The form of numeric columns."),
            )
            .define(
                choice("array.handling.mode", &["array", "string"])
                    .doc("string keeps arrays as PostgreSQL prints them."),
            )
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let is_forbidden = |c: char| !matches!(c, 'a'..='z' | '0'..='9' | '_');
        let connector = config.get::<Option<String>>("name")?.unwrap_or_default().to_lowercase();
        let slot = config
            .get::<Option<String>>("slot.name")?
            .unwrap_or_else(|| format!("klamm_{}", connector.replace(is_forbidden, "_")));
        if !(1..64).contains(&slot.len()) || slot.contains(is_forbidden) {
            return Err(Error::config(format!(
                "slot.name must have 1 to 63 lower-case letters, digits or underscores, unlike {slot}"
            )));
        }
        let patterns = |name: &str| {
            // Case and `\w` go by Unicode, so that a name with an accent is not left out, or left in, unnoticed.
            let compile = |pattern: &String| Pattern::new(&format!("(?iU){pattern}"));
            let compiled: Result<Vec<_>, _> = config.get::<Vec<String>>(name)?.iter().map(compile).collect();
            compiled.context(format!("{name} has an invalid regular expression"))
        };
        Ok(Self {
            server: Server::new(config)?,
            prefix: config.get("topic.prefix")?,
            publication: config.get::<Option<String>>("publication.name")?.unwrap_or_else(|| slot.clone()),
            slot,
            manages_publication: config.get::<String>("publication.autocreate.mode")? == "filtered",
            included: patterns("table.include.list")?,
            excluded: patterns("table.exclude.list")?,
            excluded_columns: patterns("column.exclude.list")?,
            takes_snapshot: config.get::<String>("snapshot.mode")? == "initial",
            sends_tombstones: config.get("tombstones.on.delete")?,
            skipped_operations: config.get("skipped.operations")?,
            decimal_mode: config.get("decimal.handling.mode")?,
            has_text_arrays: config.get::<String>("array.handling.mode")? == "string",
        })
    }

    async fn run(self, context: SourceTaskContext, mut outbox: Outbox) -> Result<(), Error> {
        let offset = context.offset(&self.partition()).await?;
        let position = offset.as_ref().and_then(Position::from_offset);
        let mut connection = Connection::open(&self.server, true).await?;
        catalog::prepare_publication(&mut connection, &self).await?;
        let slot_lsn = self.begin(&mut connection, offset.is_some()).await?;
        if self.takes_snapshot && position.is_none() {
            snapshot::take(&self, &mut connection, slot_lsn, &offset.unwrap_or_default(), &mut outbox)
                .await?;
        }
        connection.query("COMMIT").await?;
        Stream::new(&self, connection, outbox, position.unwrap_or_default(), slot_lsn).run().await
    }
}

impl Capture {
    fn partition(&self) -> Map {
        Map::from([("server", self.prefix.as_str().into())])
    }

    fn includes(&self, schema: &str, table: &str) -> Result<bool, Error> {
        let name = format!("{schema}.{table}");
        let is_included = self.included.is_empty() || Pattern::any_matches(&self.included, &name)?;
        Ok(is_included && !Pattern::any_matches(&self.excluded, &name)?)
    }

    /// Begins the snapshot's transaction and returns the slot's position. A new slot starts exactly at that
    /// snapshot.
    async fn begin(&self, connection: &mut Connection, has_offset: bool) -> Result<i64, Error> {
        let slot = &self.slot;
        let query = format!(
            "SELECT confirmed_flush_lsn - '0/0' FROM pg_replication_slots WHERE slot_name = '{slot}'"
        );
        let mut found = connection.query(&query).await?;
        if found.is_empty() && has_offset {
            return Err(Error::new(format!(
                "the replication slot {slot} is gone, and with it the changes after the stored offset; reset the \
                 connector's offsets to take a new snapshot"
            )));
        }
        connection.query("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ").await?;
        if found.is_empty() {
            connection
                .query(&format!("CREATE_REPLICATION_SLOT \"{slot}\" LOGICAL pgoutput USE_SNAPSHOT"))
                .await?;
            found = connection.query(&query).await?;
        }
        let lsn = found.first().and_then(|row| row.text(0).parse().ok());
        lsn.ok_or_else(|| {
            Error::new(format!("the replication slot {slot} is still being created, or is no logical slot"))
        })
    }
}
