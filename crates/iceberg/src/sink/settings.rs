//! The connector's settings, parsed once.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use klamm_columns::copy::Destination;
use klamm_columns::plan::DROPS;
use klamm_config::RemoteConfig;
use klamm_connect_api::Error;
use klamm_connect_api::config::{self, Config, ConfigDef, Harm, NameRule, Setting};

use crate::catalog::{self, Catalog, TableName};
use crate::format::metadata::Properties;
use crate::format::partition::Transform;
use crate::limits::{KEPT_INTERVALS, SNAPSHOT_AGE_MAX, SNAPSHOT_AGE_MIN};
use crate::records::shape::DeclaredColumns;
use crate::records::{EXTRAS, Extra, Shaping, declared};
use crate::table::Target;
use crate::waiter::Waiter;

pub(super) const ACCEPTED_STARTS: &str = "lost.start.accept.list";

const TOPIC: &str = "${topic}";

pub(super) const RULES: &[NameRule] = &[
    NameRule::ignored(
        &["iceberg.catalog.type"],
        Harm::Misleads,
        "only REST catalogs are supported",
    )
    .unless_is(&["rest"]),
    NameRule::ignored(
        &["iceberg.tables", "iceberg.tables.*", "iceberg.table.*"],
        Harm::Misleads,
        "use the settings table, mode and partition.by instead",
    ),
    NameRule::ignored(
        &["iceberg.control.*"],
        Harm::Misleads,
        "there is no control topic; use commit.interval.ms",
    ),
    NameRule::accepted(&[
        "iceberg.catalog.header.*",
        "iceberg.catalog.rest.*",
        "iceberg.catalog.s3.*",
        "iceberg.catalog.gcs.*",
        "iceberg.catalog.adls.*",
        "iceberg.catalog.client.region",
        "iceberg.catalog.prefix",
        "iceberg.catalog.audience",
        "iceberg.catalog.resource",
        "klamm.remote.*",
        "table.property.*",
    ]),
];

/// The properties of a new table, unless `table.property.*` has others.
const TABLE_DEFAULTS: [(&str, &str); 2] = [
    ("format-version", "2"),
    ("write.target-file-size-bytes", "134217728"),
];
/// Further ones, unless the catalog removes files itself.
const UPKEEP_DEFAULTS: [(&str, &str); 2] = [
    ("write.metadata.delete-after-commit.enabled", "true"),
    ("write.metadata.previous-versions-max", "10"),
];

pub(crate) struct Settings {
    catalog: Properties,
    remote: RemoteConfig,
    table: String,
    scratch: PathBuf,
    pub(super) shaping: Shaping,
    pub(super) declared: Arc<DeclaredColumns>,
    pub(super) evolves: bool,
    pub(super) partitioning: Vec<(String, Transform)>,
    /// From `table.property.*`.
    pub(super) given_properties: Properties,
    /// The folder for the folders of new tables.
    location: Option<String>,
    /// By partition. Earlier records make no rows.
    pub(super) start_offsets: BTreeMap<i32, i64>,
    /// The topics whose tables may have begun after their first records were deleted.
    pub(super) accepted_starts: Vec<String>,
    pub(super) nulls_unavailable: bool,
    pub(super) commit_interval: Duration,
    pub(super) buffer_bytes: usize,
    /// `None` without upkeep.
    pub(super) upkeep_interval: Option<Duration>,
    pub(super) orphan_age: Duration,
    /// Set if the sink is a part of a database's copy.
    pub(super) copy: Option<Destination>,
}

pub(super) fn definition() -> ConfigDef {
    let text = |name: &str, doc: &str| Setting::string(name).optional().doc(doc);
    let format = |part: &str| {
        let setting = Setting::string(format!("{part}.format"))
            .default("converted")
            .one_of(&["converted", "json"]);
        setting.doc(format!(
            "With json, the {part}'s bytes or text are parsed as JSON, and numbers keep their exact values."
        ))
    };
    let number = |name: &str, default: &str, min, doc: &str| {
        Setting::long(name).default(default).at_least(min).doc(doc)
    };
    let settings = [
        text("iceberg.catalog.uri", "The URL of a REST catalog."),
        text(
            "iceberg.catalog.warehouse",
            "The catalog's warehouse; without a catalog, an existing local directory.",
        ),
        Setting::password("iceberg.catalog.credential").optional().doc("ID:SECRET of an OAuth2 client."),
        Setting::password("iceberg.catalog.token").optional().doc("A bearer token for the catalog."),
        text("iceberg.catalog.oauth2-server-uri", "The OAuth2 token endpoint; the default is the catalog's own."),
        text("iceberg.catalog.scope", "The OAuth2 scope to request; the default is catalog."),
        Setting::boolean("iceberg.catalog.rest.sigv4-enabled")
            .default("false")
            .doc("Whether requests are signed for AWS."),
        Setting::string("table")
            .default("default.${topic}")
            .doc("The table name, as NAMESPACE.TABLE; ${topic} stands for the topic."),
        Setting::string("mode")
            .default("append")
            .one_of(&["append", "upsert"])
            .doc("The write mode: append adds a row for each record, and upsert keeps only the latest row of each \
                key."),
        format("key"),
        format("value"),
        Setting::string("key.column")
            .default("_kafka_key")
            .non_empty()
            .doc("In upsert mode, the column that stores a record key that is not a struct."),
        Setting::string("value.envelope")
            .default("auto")
            .one_of(&["auto", "debezium", "none"])
            .doc("Whether the values of upserts are change events; auto decides from the table's first record."),
        Setting::string("unavailable.values")
            .default("fail")
            .one_of(&["fail", "null"])
            .doc("What to do if a change event omits an unchanged value, and the table has no row for its key."),
        text(
            "rescue.column",
            "A column that stores, as JSON, the values that do not fit their own columns. If it is not set, such a \
             record is invalid.",
        ),
        text("start.offsets", "Offsets to start from, as comma-separated PARTITION:OFFSET pairs. Earlier records are \
            skipped."),
        Setting::list(ACCEPTED_STARTS)
            .default("")
            .doc("Topics for which no warning is shown if their earliest records were deleted before the table was \
                filled."),
        text("table.location", "A directory for new tables, if the catalog does not choose one."),
        text("columns", "Columns with their types, such as: id long, price decimal(9,2), tags list<string>."),
        Setting::list("kafka.columns")
            .default("")
            .doc("Kafka metadata to add as columns: any of topic, partition, offset, timestamp, key and headers."),
        Setting::boolean("schema.evolve").default("true").doc("Whether columns are added, widened and renamed."),
        Setting::boolean(DROPS).default("false").doc("Whether columns that are dropped in the source are also dropped \
            from the table."),
        text("partition.by", "The partitions of a new table, such as: day(placed), bucket(16, id)."),
        number("commit.interval.ms", "60000", 1000, "The time between a task's commits."),
        number("buffer.bytes", "33554432", 1024, "Memory for the buffered rows of a task."),
        number("upkeep.interval.ms", "60000", 0, "The interval between table maintenance runs; 0 turns it off."),
        number(
            "upkeep.orphan.age.ms",
            "3600000",
            1000,
            "The age at which the files of a failed commit are removed.",
        ),
        text("scratch.dir", "The directory for temporary files, such as the key index."),
    ];
    // `Destination` adds the settings of a sink that is a part of a database's copy.
    settings
        .into_iter()
        .fold(ConfigDef::new(), ConfigDef::define)
        .and(Destination::config())
}

impl Settings {
    pub(crate) fn parse(settings: &config::Settings) -> Result<Self, Error> {
        Self::new(&Config::new(definition(), settings.clone())?)
    }

    pub(super) fn new(config: &Config) -> Result<Self, Error> {
        let text = |name: &str| {
            config
                .get::<Option<String>>(name)
                .map(Option::unwrap_or_default)
        };
        let is = |name: &str, value: &str| config.get::<String>(name).map(|given| given == value);
        let filled =
            |name: &str| text(name).map(|value| Some(value).filter(|text| !text.is_empty()));
        let catalog = config
            .with_prefix("iceberg.catalog.")
            .into_iter()
            .filter(|(_, value)| !value.is_empty());

        let copy = Destination::new(config)?;
        let settings = Self {
            catalog: catalog.collect(),
            remote: klamm_remote::settings(config.settings().clone())
                .map_err(|error| Error::config(error.reason()))?,
            table: config.get("table")?,
            scratch: filled("scratch.dir")?.map_or_else(std::env::temp_dir, PathBuf::from),
            shaping: Shaping {
                is_upsert: is("mode", "upsert")?,
                // `auto` becomes `None`, which leaves the decision to the table.
                has_events: (!is("value.envelope", "auto")?)
                    .then_some(is("value.envelope", "debezium")?),
                is_json: [is("key.format", "json")?, is("value.format", "json")?],
                key_column: config.get("key.column")?,
                extras: extras(config)?,
            },
            declared: Arc::new(DeclaredColumns {
                columns: declared::columns(&text("columns")?)?,
                rescue: filled("rescue.column")?,
                is_copy: copy.is_some(),
                drops: config.get(DROPS)?,
            }),
            evolves: config.get("schema.evolve")?,
            partitioning: declared::partitioning(&text("partition.by")?)?,
            given_properties: config.with_prefix("table.property.").into_iter().collect(),
            location: filled("table.location")?,
            start_offsets: start_offsets(&text("start.offsets")?)?,
            accepted_starts: config.get(ACCEPTED_STARTS)?,
            nulls_unavailable: is("unavailable.values", "null")?,
            commit_interval: config.get("commit.interval.ms")?,
            buffer_bytes: config.get("buffer.bytes")?,
            upkeep_interval: Some(config.get("upkeep.interval.ms")?)
                .filter(|interval: &Duration| !interval.is_zero()),
            orphan_age: config.get("upkeep.orphan.age.ms")?,
            copy,
        };
        settings.check().map(|()| settings)
    }

    fn check(&self) -> Result<(), Error> {
        // Any topic's name will do to check the form of the setting `table`.
        TableName::parse(&table_name(&self.table, "topic"))?;

        if self
            .given_properties
            .get("format-version")
            .is_some_and(|version| version != "2")
        {
            return Err(Error::config("table.property.format-version must be 2"));
        }
        if !self.shaping.is_upsert
            && (self.shaping.has_events == Some(true) || self.nulls_unavailable)
        {
            return Err(Error::config(
                "value.envelope=debezium and unavailable.values=null need mode=upsert",
            ));
        }
        let has_own_columns = !self.declared.columns.is_empty()
            || self.declared.rescue.is_some()
            || !self.shaping.extras.is_empty()
            || !self.partitioning.is_empty();
        if self.copy.is_some() && (has_own_columns || !self.evolves || !self.shaping.is_upsert) {
            return Err(Error::config(
                "the tables of a database copy follow their source, so the connector needs mode=upsert and \
                 schema.evolve, and does not accept columns, kafka.columns, rescue.column or partition.by",
            ));
        }
        let is_rescue = |column: &str| self.declared.rescue.as_deref() == Some(column);
        if self
            .declared
            .columns
            .iter()
            .any(|column| is_rescue(&column.name))
        {
            return Err(Error::config("rescue.column must not be among columns"));
        }
        // A batch addresses its rows with 32 bits.
        if self.buffer_bytes > 2 << 30 {
            return Err(Error::config("buffer.bytes must be at most 2 GiB"));
        }

        // The bound keeps the sums and products of these times from overflowing.
        let year = Duration::from_secs(365 * 86_400);
        let longest = self
            .commit_interval
            .max(self.orphan_age)
            .max(self.upkeep_interval.unwrap_or_default());
        if longest > year {
            return Err(Error::config(
                "commit.interval.ms, upkeep.interval.ms and upkeep.orphan.age.ms must be at most a year",
            ));
        }
        // A file may wait a whole interval for its commit, and must not count as an orphan by then.
        if self.orphan_age < 2 * self.commit_interval {
            return Err(Error::config(
                "upkeep.orphan.age.ms must be at least twice commit.interval.ms",
            ));
        }
        Ok(())
    }

    pub(crate) fn open_catalog(&self, waiter: &Waiter) -> Result<Arc<dyn Catalog>, Error> {
        catalog::open(&self.catalog, &self.remote, waiter).map(Arc::from)
    }

    pub(crate) fn target(
        &self,
        topic: &str,
        catalog: &Arc<dyn Catalog>,
        waiter: &Waiter,
    ) -> Target {
        let in_copy = self.copy.as_ref().map(|copy| copy.flat_table(topic));
        Target {
            topic: topic.to_owned(),
            name: TableName::split(&table_name(
                &self.table,
                in_copy.as_deref().unwrap_or(topic),
            )),
            catalog: Arc::clone(catalog),
            remote: self.remote.clone(),
            waiter: waiter.clone(),
            scratch: self.scratch.clone(),
        }
    }

    /// Returns the properties of a new table.
    pub(super) fn table_properties(&self) -> Properties {
        let mut properties = Properties::from(
            TABLE_DEFAULTS.map(|(name, value)| (name.to_owned(), value.to_owned())),
        );
        if self.has_own_upkeep() {
            let age =
                (self.commit_interval * KEPT_INTERVALS).clamp(SNAPSHOT_AGE_MIN, SNAPSHOT_AGE_MAX);
            properties.insert(
                "history.expire.max-snapshot-age-ms".to_owned(),
                age.as_millis().to_string(),
            );
            properties
                .extend(UPKEEP_DEFAULTS.map(|(name, value)| (name.to_owned(), value.to_owned())));
        }
        properties.extend(self.given_properties.clone());
        properties
    }

    /// Returns the location of a new table. `None` leaves it to the catalog.
    pub(super) fn location(&self, table: &TableName) -> Option<String> {
        let folder = self.location.as_ref()?.trim_end_matches('/');
        Some(format!(
            "{folder}/{}/{}",
            table.namespace.join("."),
            table.name
        ))
    }

    /// Whether the sink expires snapshots and removes files, and not the catalog.
    pub(super) fn has_own_upkeep(&self) -> bool {
        !catalog::is_s3_tables(&self.catalog)
    }

    pub(super) fn has_table_for_each_topic(&self) -> bool {
        self.table.contains(TOPIC)
    }
}

fn start_offsets(text: &str) -> Result<BTreeMap<i32, i64>, Error> {
    let parse = |item: &str| {
        let (partition, offset) = item.split_once(':')?;
        Some((partition.trim().parse().ok()?, offset.trim().parse().ok()?))
    };
    let items = text.split(',').filter(|item| !item.trim().is_empty());
    let offsets: Option<_> = items.map(parse).collect();
    offsets
        .ok_or_else(|| Error::config("start.offsets must be PARTITION:OFFSET, separated by commas"))
}

fn extras(config: &Config) -> Result<Vec<(Extra, &'static str)>, Error> {
    let names: Vec<String> = config.get("kafka.columns")?;
    if let Some(unknown) = names
        .iter()
        .find(|name| EXTRAS.iter().all(|(known, ..)| known != name))
    {
        return Err(Error::config(format!(
            "kafka.columns has {unknown}; choose from {}",
            EXTRAS.map(|(name, ..)| name).join(", ")
        )));
    }

    // The default converter reads a header 007 as the number 7.
    let keeps_headers = config
        .settings()
        .get("header.converter")
        .is_some_and(|converter| converter.ends_with("ByteArrayConverter"));
    if names.iter().any(|name| name == "headers") && !keeps_headers {
        return Err(Error::config(
            "kafka.columns has headers, which needs header.converter=ByteArrayConverter",
        ));
    }

    Ok(EXTRAS
        .iter()
        .filter(|(known, ..)| names.iter().any(|name| name == known))
        .map(|&(_, extra, column)| (extra, column))
        .collect())
}

/// Returns the name of a topic's table for a value of the setting `table`. The topic's dots and dashes become `_`,
/// which SQL needs no quotes for.
pub fn table_name(setting: &str, topic: &str) -> String {
    setting.replace(TOPIC, &topic.replace(['.', '-'], "_"))
}
