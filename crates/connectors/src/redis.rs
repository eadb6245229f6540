//! The Redis sink: one hash for each key, or one stream entry for each record. A batch is one `MULTI`.
//!
//! A batch of hashes is fenced: its keys are watched, and the `MULTI` is sent only once that is answered. If it
//! arrives after its repeat or any newer write of these keys, Redis drops it. The task confirms its partitions
//! between the two, so the same holds for a worker that is paused and replaced.
//!
//! Redis carries out the other commands of a `MULTI` if one meets a key of another type. After the first such
//! error the sink asks for the types before it writes, so the good entries of one batch are added twice at most.

use std::collections::BTreeSet;

use klamm_columns::merges::Merges;
use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::Value;
use klamm_connect_api::{Context, Error, Problem, SinkRecord, SinkTaskContext, Writer};
use klamm_dial::Address;
use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, ConnectionAddr, FromRedisValue, IntoConnectionInfo, Pipeline,
    RedisConnectionInfo, RedisError, RedisResult,
};

use crate::change::{Change, Typed, key_text, unsupported_truncate};
use crate::limits::{CONFLICT_TRIES, CONNECT_TIMEOUT};
use crate::logical;
use crate::names::expand;

/// The codes of errors that no retry fixes: a wrong login, a missing right, and a Redis Cluster.
const FINAL_CODES: [&str; 6] = ["NOAUTH", "WRONGPASS", "NOPERM", "MOVED", "ASK", "CROSSSLOT"];

pub(crate) struct RedisSink {
    address: Address,
    login: RedisConnectionInfo,
    is_stream: bool,
    key_format: String,
    /// Warns of two topics that write to the same keys.
    merges: Merges,
    length_max: Option<u64>,
    checks_types: bool,
    connection: Option<MultiplexedConnection>,
    /// A detached stand-in until `attach` sets the task's context.
    context: SinkTaskContext,
}

impl Writer for RedisSink {
    fn config() -> ConfigDef {
        ConfigDef::new()
            .define(
                Setting::password("connection.url")
                    .doc("redis://user:password@host:port/database, or rediss:// for TLS."),
            )
            .define(
                Setting::string("connection.ca.file")
                    .optional()
                    .doc("PEM file of trusted CA certificates."),
            )
            .define(
                Setting::string("redis.type")
                    .default("hash")
                    .one_of(&["hash", "stream"])
                    .doc("hash or stream."),
            )
            .define(
                Setting::string("redis.key")
                    .optional()
                    .doc("The Redis key; the default is ${topic}:${key} for hashes and ${topic} for streams."),
            )
            .define(
                Setting::long("redis.stream.max.length")
                    .optional()
                    .at_least(1)
                    .doc("Trims a stream to about this length."),
            )
            .define(Merges::setting())
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let url: String = config.get("connection.url")?;
        let checks_host_name = true;
        let tls = url
            .starts_with("rediss:")
            .then(|| klamm_dial::tls(config, "connection.ca.file", checks_host_name))
            .transpose()?;
        // `open` adds TLS to the socket itself, so the Redis library gets the URL without it.
        let info = url
            .replacen("rediss://", "redis://", 1)
            .into_connection_info()
            .context("connection.url is not a Redis URL")?;
        let ConnectionAddr::Tcp(host, port) = info.addr().clone() else {
            return Err(Error::config("connection.url must name a host"));
        };

        let is_stream = config.get::<String>("redis.type")? == "stream";
        let default_key = if is_stream {
            "${topic}"
        } else {
            "${topic}:${key}"
        };
        let key_format = config
            .get::<Option<String>>("redis.key")?
            .unwrap_or_else(|| default_key.to_owned());
        Ok(Self {
            address: Address { host, port, tls },
            login: info.redis_settings().clone(),
            is_stream,
            merges: Merges::new(config, &key_format)?,
            key_format,
            length_max: config.get("redis.stream.max.length")?,
            checks_types: false,
            connection: None,
            context: SinkTaskContext::detached(),
        })
    }

    async fn check(mut self) -> Result<Vec<Problem>, Error> {
        self.connect().await.map(|()| Vec::new())
    }

    fn attach(&mut self, context: &SinkTaskContext) {
        self.context = context.clone();
    }

    async fn connect(&mut self) -> Result<(), Error> {
        self.execute(redis::pipe().cmd("PING")).await
    }

    async fn write(&mut self, records: &[SinkRecord]) -> Result<(), Error> {
        if !self.is_stream {
            let keys_of = |topic: &str| expand(&self.key_format, topic);
            self.merges.note_all(&self.context, records, keys_of);
        }

        let mut commands = redis::pipe();
        let mut keys = BTreeSet::new();
        let mut kept_keys = Vec::new();
        for record in records {
            let key = self.key(record)?;
            if !self.is_stream {
                keys.insert(key.clone());
            }
            kept_keys.extend(self.add(key, record, &mut commands)?);
        }

        if self.checks_types && !kept_keys.is_empty() {
            self.check_types(&kept_keys).await?;
        }
        if commands.is_empty() {
            Ok(())
        } else {
            self.transact(&keys, commands.atomic()).await
        }
    }
}

impl RedisSink {
    async fn transact(
        &mut self,
        watched: &BTreeSet<String>,
        commands: &Pipeline,
    ) -> Result<(), Error> {
        for _ in 0..CONFLICT_TRIES {
            if !watched.is_empty() {
                self.execute::<()>(redis::pipe().cmd("WATCH").arg(watched))
                    .await?;
            }
            self.context.confirm_assignment().await?;
            // Redis answers with nil if a watched key has changed.
            if self.execute::<redis::Value>(commands).await? != redis::Value::Nil {
                return Ok(());
            }
        }
        Err(Error::retriable(
            "another client keeps changing the keys that this task writes",
        ))
    }

    fn key(&self, record: &SinkRecord) -> Result<String, Error> {
        let mut key = expand(&self.key_format, &record.topic);
        if key.contains("${key}") {
            key = key.replace(
                "${key}",
                &key_text(record)
                    .ok_or_else(|| Error::data("the record has no key, which redis.key needs"))?,
            );
        }
        Ok(key)
    }

    /// Adds the commands of a record. Returns the key if they add to its value instead of replacing it, since only
    /// then the key's type matters.
    fn add(
        &self,
        key: String,
        record: &SinkRecord,
        commands: &mut Pipeline,
    ) -> Result<Option<String>, Error> {
        let fields = match Change::of(record) {
            // A stream gets the whole value, even if that is a change event.
            _ if self.is_stream => fields(Typed::from(&record.value)),
            // The event has a placeholder for a large value that did not change. Replacing the hash would lose it.
            Change::Put(row)
                if row
                    .fields_or("value")
                    .iter()
                    .any(|(_, field)| field.is_unchanged()) =>
            {
                update(&key, row, commands);
                return Ok(Some(key));
            }
            Change::Put(row) => fields(row),
            Change::Delete => Vec::new(),
            Change::Truncate => return Err(unsupported_truncate()),
        };

        let kept_key = (self.is_stream && !fields.is_empty()).then(|| key.clone());
        match (self.is_stream, fields.is_empty()) {
            (false, true) => commands.cmd("DEL").arg(key),
            // `DEL` removes the fields that the row no longer has.
            (false, false) => commands
                .cmd("DEL")
                .arg(&key)
                .cmd("HSET")
                .arg(key)
                .arg(fields),
            (true, false) => commands
                .cmd("XADD")
                .arg(key)
                .arg(self.length_max.map(|max| ("MAXLEN", "~", max)))
                .arg("*")
                .arg(fields),
            // A stream's entry needs at least one field.
            (true, true) => commands,
        };
        Ok(kept_key)
    }

    async fn check_types(&mut self, keys: &[String]) -> Result<(), Error> {
        let mut questions = redis::pipe();
        let wanted = if self.is_stream { "stream" } else { "hash" };
        for key in keys {
            questions.cmd("TYPE").arg(key);
        }
        let types: Vec<String> = self.execute(&questions).await?;

        match keys
            .iter()
            .zip(types)
            .find(|(_, found)| found != wanted && found != "none")
        {
            Some((key, found)) => Err(Error::data(format!(
                "the key {key} holds a {found}, not a {wanted}"
            ))),
            None => Ok(()),
        }
    }

    /// Runs commands. The connection is kept only after a success.
    async fn execute<T: FromRedisValue>(&mut self, commands: &Pipeline) -> Result<T, Error> {
        let failed = format!(
            "could not write to Redis at {}:{}",
            self.address.host, self.address.port
        );
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => tokio::time::timeout(CONNECT_TIMEOUT, self.open())
                .await
                .retriable(&failed)?
                .retriable(&failed)?,
        };

        let answer = match commands.query_async(&mut connection).await {
            Err(error) if has_code(&error, &["WRONGTYPE"]) => {
                self.checks_types = true;
                return Err(Error::data(format!(
                    "the record's Redis key already holds a value of another type: {error}"
                )));
            }
            Err(error) if has_code(&error, &FINAL_CODES) => return Err(error).context(failed),
            answer => answer.retriable(failed)?,
        };
        self.connection = Some(connection);
        Ok(answer)
    }

    async fn open(&self) -> RedisResult<MultiplexedConnection> {
        let socket = self.address.secure(self.address.dial().await?).await?;
        let config = AsyncConnectionConfig::new().set_response_timeout(Some(CONNECT_TIMEOUT));
        let (connection, driver) =
            MultiplexedConnection::new_with_config(&self.login, socket, config).await?;
        tokio::spawn(driver);
        Ok(connection)
    }
}

fn has_code(error: &RedisError, codes: &[&str]) -> bool {
    let answers = error.clone().into_server_errors();
    answers.is_some_and(|answers| {
        answers
            .iter()
            .any(|(_, answer)| codes.contains(&answer.code()))
    })
}

/// Sets and removes a hash's fields one by one, and keeps those for which the row has a placeholder.
fn update(key: &str, row: Typed<'_>, commands: &mut Pipeline) {
    for (name, field) in row
        .fields_or("value")
        .into_iter()
        .filter(|(_, field)| !field.is_unchanged())
    {
        if field.value.is_null() {
            commands.cmd("HDEL").arg(key).arg(name)
        } else {
            commands.cmd("HSET").arg(key).arg(name).arg(bytes(field))
        };
    }
}

/// Redis has no null, so null fields are left out.
fn fields(row: Typed<'_>) -> Vec<(&str, Vec<u8>)> {
    let set = row
        .fields_or("value")
        .into_iter()
        .filter(|(_, field)| !field.value.is_null());
    set.map(|(name, field)| (name, bytes(field))).collect()
}

fn bytes(field: Typed<'_>) -> Vec<u8> {
    match (field.value, logical::read(field)) {
        (Value::Bytes(bytes), Ok(None)) => bytes.clone(),
        _ => field.text().into(),
    }
}
