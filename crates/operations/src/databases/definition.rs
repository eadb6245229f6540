//! A copy as a user describes it, and the settings of the connectors that follow from that.
//!
//! A copy of a database is a source connector that captures each table into a topic, and up to two sinks.

use std::collections::BTreeMap;

use super::address::{Address, Engine, decoded, encoded, with_user};
use super::{
    CONDITIONS, DatabaseCopy, GENERATION, ID, NAME, REBUILT, RELEASE, Role, STARTS, Settings, TYPES,
};

/// PostgreSQL's limit for a slot's name, less the prefix.
const NAME_BYTES_MAX: usize = 52;
/// The largest row, as JSON.
const RECORD_BYTES_MAX: &str = "67108864";
/// A sink that is behind for longer than tombstones are kept would miss deletes, so they stay.
const CENTURY_MS: &str = "3153600000000";
const ICEBERG: &str = "iceberg:";
const HOME: &str = "database.copy.home";
/// The settings that `klamm database` changes while a copy runs. They are no part of its definition.
const MANAGED: [&str; 10] = [
    GENERATION,
    REBUILT,
    TYPES,
    CONDITIONS,
    ID,
    STARTS,
    RELEASE,
    "snapshot.request.id",
    "snapshot.request.tables",
    "gaps.accept.list",
];
/// Families of settings that would let a copy skip, hide or mix up rows without a word.
const FORBIDDEN: [&str; 13] = [
    "transforms",
    "errors.",
    "skipped.operations",
    "tombstones.on.delete",
    "snapshot.mode",
    "snapshot.new.tables",
    "message.key.columns",
    "topics",
    "topic.prefix",
    "topic.delimiter",
    "topic.creation.default.cleanup.policy",
    "topic.creation.default.delete.retention.ms",
    "topic.creation.default.partitions",
];

/// A copy of a database.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CopyDefinition {
    /// The source's URL.
    pub from: String,
    /// The targets: a SQL database's URL, `iceberg:` with a catalog's URL or a folder, or `topics`.
    pub to: Vec<String>,
    /// Where the source's password is, unless its URL has it.
    pub from_password: Option<Password>,
    /// The same for the SQL target.
    pub to_password: Option<Password>,
    /// Further settings of the connectors, each after `source.`, `sql.` or `iceberg.`.
    pub settings: Settings,
}

/// The place of a password, on the machine of the command that creates the copy.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Password {
    /// A file with nothing else.
    File(String),
    /// A variable of the environment.
    Variable(String),
}

/// A definition from which no copy can be made.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidCopy(String);

impl InvalidCopy {
    pub(super) fn new(message: impl Into<String>) -> Self {
        Self(message.into())
    }
}

impl CopyDefinition {
    /// Returns the settings of the copy's connectors. `read` returns a password.
    pub fn connectors(
        &self,
        name: &str,
        read: &dyn Fn(&Password) -> Result<String, String>,
    ) -> Result<BTreeMap<Role, Settings>, InvalidCopy> {
        check_name(name)?;
        let with_password = |url: &str, place: &Option<Password>| {
            let mut address = Address::parse(url)?;
            if let Some(place) = place {
                address.password = Some(read(place).map_err(InvalidCopy)?);
            }
            Ok(address)
        };

        let from = with_password(&self.from, &self.from_password)?;
        let mut connectors = BTreeMap::from([(Role::Source, source(name, &from)?)]);
        // The target `topics` needs no sink, since the source writes the topics in any case.
        for url in self.to.iter().filter(|url| *url != "topics") {
            let (role, mut settings) = match url.strip_prefix(ICEBERG) {
                Some(catalog) => (Role::Iceberg, iceberg(name, catalog)?),
                None => (Role::Sql, sql(&with_password(url, &self.to_password)?)?),
            };
            settings.extend(sink(name, &from));
            if connectors.insert(role, settings).is_some() {
                return Err(InvalidCopy::new(
                    "a database copy has at most one SQL target and one Iceberg target",
                ));
            }
        }

        for (role, settings) in &mut connectors {
            settings.extend(format(name, *role));
        }
        for (setting, value) in &self.settings {
            add_setting(&mut connectors, setting, value)?;
        }
        Ok(connectors)
    }

    /// Returns the definition of an existing copy, without the settings that `is_secret` picks by
    /// their name and value. `None` if its source is not one that a definition makes.
    pub fn of(copy: &DatabaseCopy, is_secret: &dyn Fn(&str, &str) -> bool) -> Option<Self> {
        let mut definition = Self {
            from: copy.source_url()?,
            to: copy.target_urls(),
            ..Self::default()
        };

        let made = definition
            .connectors(&copy.name, &|_| Ok(String::new()))
            .ok()?;
        for (role, connector) in copy.connectors() {
            for (setting, value) in &connector.settings {
                let is_made = made.get(&role).and_then(|made| made.get(setting)) == Some(value);
                if !is_made && !MANAGED.contains(&setting.as_str()) && !is_secret(setting, value) {
                    let setting = format!("{}.{setting}", role.word());
                    definition.settings.insert(setting, value.clone());
                }
            }
        }
        Some(definition)
    }

    /// Adds to a connector's new settings those of its old ones that no definition has: the
    /// secrets, and the state of the copy.
    pub fn keep(new: &mut Settings, old: &Settings, is_secret: &dyn Fn(&str, &str) -> bool) {
        for (setting, value) in old {
            if MANAGED.contains(&setting.as_str()) || is_secret(setting, value) {
                new.entry(setting.clone()).or_insert_with(|| value.clone());
            }
        }
    }
}

impl DatabaseCopy {
    /// Returns the source's URL, without a password.
    pub fn source_url(&self) -> Option<String> {
        let settings = &self.source.settings;
        let (scheme, database) = match self.engine()? {
            Engine::MongoDb => {
                let url = settings.get("mongodb.connection.string")?;
                return Some(with_user(&without_login(url), settings.get("mongodb.user")));
            }
            Engine::Postgres => ("postgresql", settings.get("database.dbname")?.clone()),
            Engine::MySql => (
                "mysql",
                settings.get("database.include.list")?.replace('\\', ""),
            ),
        };

        let mut host = settings.get("database.hostname")?.clone();
        if host.contains(':') {
            host = format!("[{host}]");
        }
        if let Some(port) = settings.get("database.port") {
            host = format!("{host}:{port}");
        }
        let url = format!("{scheme}://{host}/{}", encoded(&database));
        Some(with_user(&url, settings.get("database.user")))
    }

    /// Returns the targets as a definition names them, without passwords.
    pub fn target_urls(&self) -> Vec<String> {
        let sql = self.sql.as_ref().and_then(|sink| {
            let url = without_login(sink.settings.get("connection.url")?);
            Some(with_user(&url, sink.settings.get("connection.user")))
        });
        let iceberg = self.iceberg.as_ref().and_then(|sink| {
            let uri = sink.settings.get("iceberg.catalog.uri");
            let catalog = uri.or(sink.settings.get("iceberg.catalog.warehouse"))?;
            let shown = if uri.is_some() && catalog.contains('@') {
                "[hidden]"
            } else {
                catalog
            };
            Some(format!("{ICEBERG}{shown}"))
        });

        let urls = Vec::from_iter(sql.into_iter().chain(iceberg));
        if urls.is_empty() {
            vec!["topics".to_owned()]
        } else {
            urls
        }
    }
}

/// A person may have put a login into the setting since the copy was made.
fn without_login(url: &str) -> String {
    Address::parse(url).map_or_else(|_| "[hidden]".to_owned(), |address| address.without_login())
}

/// The name is also that of a slot and of a namespace. It has no dash, which divides the connectors' names.
fn check_name(name: &str) -> Result<(), InvalidCopy> {
    let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_');
    if name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.bytes().all(is_allowed)
        && name.len() <= NAME_BYTES_MAX
    {
        return Ok(());
    }
    Err(InvalidCopy(format!(
        "a database copy's name must begin with a letter and have at most {NAME_BYTES_MAX} lower-case letters, digits \
         and underscores"
    )))
}

fn add_setting(
    connectors: &mut BTreeMap<Role, Settings>,
    given: &str,
    value: &str,
) -> Result<(), InvalidCopy> {
    let (word, setting) = given.split_once('.').unwrap_or_default();
    let Some((_, settings)) = connectors.iter_mut().find(|(role, _)| role.word() == word) else {
        let words = Vec::from_iter(connectors.keys().map(|role| format!("{}.", role.word())));
        return Err(InvalidCopy(format!(
            "the setting {given} must begin with the prefix of the connector that it applies to: {}",
            words.join(" or ")
        )));
    };

    let is_fixed =
        ["name", "connector.class", NAME].contains(&setting) || MANAGED.contains(&setting);
    if is_fixed || FORBIDDEN.iter().any(|start| setting.starts_with(start)) {
        return Err(InvalidCopy(format!(
            "a database copy cannot override {given}; create the connectors yourself if you need it"
        )));
    }
    settings.insert(setting.to_owned(), value.to_owned());
    Ok(())
}

fn settings<'s>(pairs: impl IntoIterator<Item = (&'s str, &'s str)>) -> Settings {
    let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    pairs.into_iter().map(owned).collect()
}

/// Returns the settings that a source and its sinks must agree on. The worker's own converters may be others.
fn format(name: &str, role: Role) -> Settings {
    let mut all = settings([("name", role.connector(name).as_str()), (NAME, name)]);
    for part in ["key", "value"] {
        let converter = format!("{part}.converter");
        all.insert(format!("{converter}.schemas.enable"), "true".to_owned());
        all.insert(
            format!("{converter}.replace.null.with.default"),
            "false".to_owned(),
        );
        all.insert(converter, "JsonConverter".to_owned());
    }
    all
}

/// Returns the settings of the source connector. Each table gets a compacted topic with one partition, whose segments
/// roll daily so that they can be compacted.
fn source(name: &str, from: &Address) -> Result<Settings, InvalidCopy> {
    let mut all = settings([
        ("connector.class", from.engine.source_class()),
        ("topic.prefix", &Role::Source.connector(name)),
        ("topic.creation.default.partitions", "1"),
        ("topic.creation.default.replication.factor", "-1"),
        ("topic.creation.default.cleanup.policy", "compact"),
        ("topic.creation.default.delete.retention.ms", CENTURY_MS),
        ("topic.creation.default.segment.ms", "86400000"),
        ("topic.creation.default.max.message.bytes", RECORD_BYTES_MAX),
        // Each record repeats its schema, which costs almost nothing in large compressed batches.
        ("producer.override.compression.type", "zstd"),
        ("producer.override.batch.size", "1048576"),
        ("producer.override.linger.ms", "50"),
        ("producer.override.max.request.size", RECORD_BYTES_MAX),
        // The buffer holds two records of the largest size.
        ("producer.override.buffer.memory", "134217728"),
    ]);

    let family = if from.engine == Engine::MongoDb {
        "mongodb"
    } else {
        "database"
    };
    all.extend(login(family, from));
    match from.engine {
        Engine::Postgres => {
            all.extend(server(from)?);
            all.insert("database.dbname".to_owned(), from.database.clone());
        }
        Engine::MySql => {
            all.extend(server(from)?);
            all.extend(settings([
                ("database.include.list", escaped(&from.database).as_str()),
                // A copy needs neither a topic of DDL statements, nor headers that name the connector.
                ("include.schema.changes", "false"),
                ("extended.headers.enabled", "false"),
                // The defaults would change values: years below 100, unsigned numbers from 2^63, and invalid dates.
                ("enable.time.adjuster", "false"),
                ("bigint.unsigned.handling.mode", "precise"),
                ("event.converting.failure.handling.mode", "fail"),
            ]));
        }
        Engine::MongoDb => all.extend(settings([
            ("mongodb.connection.string", from.without_login().as_str()),
            ("capture.scope", "database"),
            ("capture.target", &from.database),
            // As JSON text, all documents have the same schema.
            ("document.format", "json"),
            // A dropped or renamed collection must not halt the others.
            ("collection.drop.behavior", "warn"),
        ])),
    }
    Ok(all)
}

/// Returns the settings that PostgreSQL's and MySQL's connectors have in common.
fn server(from: &Address) -> Result<Settings, InvalidCopy> {
    if from.user.is_none() {
        return Err(InvalidCopy(format!(
            "the source's URL needs a user, as in {}://USER@HOST/DATABASE",
            from.scheme
        )));
    }

    let (host, port) = from.host_and_port();
    let mut all = settings([
        ("database.hostname", host),
        // A change that cannot be captured then stops only its table, and not the task.
        ("event.processing.failure.handling.mode", "warn"),
    ]);
    all.extend(settings(port.map(|port| ("database.port", port))));

    for option in from.query.split('&').filter(|option| !option.is_empty()) {
        let (key, value) = option.split_once('=').unwrap_or((option, ""));
        let setting = match (from.engine, key) {
            (Engine::Postgres, "sslmode" | "sslrootcert" | "sslcert" | "sslkey") => {
                format!("database.{key}")
            }
            (Engine::MySql, "ssl-mode") => "database.ssl.mode".to_owned(),
            _ => {
                return Err(InvalidCopy(format!(
                    "the source's URL has the unknown option {key}; pass it as a setting of the source connector \
                     instead"
                )));
            }
        };
        all.insert(setting, decoded(value)?);
    }
    Ok(all)
}

fn login(family: &str, address: &Address) -> Settings {
    let parts = [("user", &address.user), ("password", &address.password)];
    parts
        .into_iter()
        .filter_map(|(part, value)| Some((format!("{family}.{part}"), value.clone()?)))
        .collect()
}

/// Returns a pattern that matches only this name.
fn escaped(name: &str) -> String {
    let mut pattern = String::new();
    for sign in name.chars() {
        if sign.is_ascii_punctuation() && sign != '_' {
            pattern.push('\\');
        }
        pattern.push(sign);
    }
    pattern
}

fn sink(name: &str, from: &Address) -> Settings {
    let home = if from.engine == Engine::Postgres {
        "public"
    } else {
        &from.database
    };
    let topics = format!(r"{}\..+", Role::Source.connector(name));
    settings([("topics.regex", topics.as_str()), (HOME, home)])
}

fn sql(to: &Address) -> Result<Settings, InvalidCopy> {
    if to.engine == Engine::MongoDb {
        return Err(InvalidCopy::new(
            "MongoDB cannot be the target of a database copy; copy into topics, and consume those with a mongodb-sink \
             connector",
        ));
    }
    let mut all = settings([
        ("connector.class", "sql-copy-sink"),
        ("connection.url", &to.without_login()),
    ]);
    all.extend(login("connection", to));
    Ok(all)
}

fn iceberg(name: &str, catalog: &str) -> Result<Settings, InvalidCopy> {
    let mut all = settings([
        ("connector.class", klamm_backlog::tables::CONNECTOR_CLASS),
        ("mode", "upsert"),
        ("value.envelope", "debezium"),
        // The source leaves a value out only if its row or its column is gone by now.
        ("unavailable.values", "null"),
        ("table", &format!("{name}.${{topic}}")),
    ]);

    let is_rest = catalog.starts_with("http://") || catalog.starts_with("https://");
    if is_rest && !catalog.contains('@') {
        all.insert("iceberg.catalog.uri".to_owned(), catalog.to_owned());
    } else if catalog.starts_with('/') {
        // Files in a folder cost little, and a user who tries a copy out wants to see rows soon.
        all.extend(settings([
            ("iceberg.catalog.warehouse", catalog),
            ("commit.interval.ms", "2000"),
        ]));
    } else {
        return Err(InvalidCopy::new(
            "an iceberg: target needs a REST catalog's URL without credentials, or an absolute directory path",
        ));
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use serde_json::{Map, Value, json};

    use super::*;

    fn definition(from: &str, to: &[&str]) -> CopyDefinition {
        CopyDefinition {
            from: from.to_owned(),
            to: to.iter().map(|url| (*url).to_owned()).collect(),
            ..CopyDefinition::default()
        }
    }

    fn connectors(definition: &CopyDefinition) -> Result<BTreeMap<Role, Settings>, InvalidCopy> {
        definition.connectors("shop", &|_| Ok("hunter2".to_owned()))
    }

    #[test]
    fn a_copy_gives_back_its_definition_without_passwords() {
        for (from, to) in [
            (
                "postgresql://an%40n@[::1]:5433/a%20b",
                &["mysql://bob@db/x", "iceberg:/lake"][..],
            ),
            (
                "mysql://ann@db/my-shop",
                &["postgresql://bob@db/x?sslmode=require"],
            ),
            ("mongodb://ann@a:1,b:2/shop?replicaSet=rs", &["topics"]),
        ] {
            let mut plain = definition(from, to);
            plain.settings = settings([("source.incremental.snapshot.chunk.size", "7")]);
            let mut given = plain.clone();
            given.from_password = Some(Password::Variable("SECRET".to_owned()));
            given.to_password = given.from_password.clone();

            let entry = |(role, settings): (Role, Settings)| {
                (
                    role.connector("shop"),
                    json!({ "info": { "config": settings } }),
                )
            };
            let answer: Map<_, _> = connectors(&given).unwrap().into_iter().map(entry).collect();
            let answer = Value::Object(answer);
            assert!(answer.to_string().contains("hunter2"));

            let copy = DatabaseCopy::all(&answer).remove(0);
            let found = CopyDefinition::of(&copy, &|name, _| name.ends_with("password"));
            assert_eq!(found, Some(plain));
        }
    }

    #[test]
    fn no_error_quotes_a_password() {
        for from in [
            "postgresql://ann:hunter2/x@db/shop",
            "postgresql://ann:hunter2?x@db/shop",
            "postgresql://ann:hunter2%@db/shop",
            "postgresql://ann@db/shop?password=hunter2",
            "oracle://ann:hunter2@db/shop",
            "postgresql://ann:hunter2@db",
        ] {
            let error = connectors(&definition(from, &["topics"])).unwrap_err();
            assert!(!error.to_string().contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn a_setting_that_would_skip_rows_is_refused() {
        for setting in [
            "source.errors.tolerance",
            "source.transforms",
            "source.topic.creation.default.delete.retention.ms",
            "sql.batch.size",
        ] {
            let mut given = definition("postgresql://ann@db/shop", &["topics"]);
            given.settings = settings([(setting, "all")]);
            assert!(connectors(&given).is_err(), "{setting}");
        }
    }
}
