//! The Redis sink: one hash for each key, or one stream entry for each record. A batch is one `MULTI`.

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::{Context, Error, SinkRecord, Writer};
use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, ConnectionAddr, IntoConnectionInfo, Pipeline, RedisConnectionInfo, RedisResult,
};

use crate::change::{Change, Typed, key_text, unsupported_truncate};
use crate::dial::{self, Address};
use crate::limits::CONNECT_TIMEOUT;
use crate::names::expand;

pub(crate) struct RedisSink {
    address: Address,
    login: RedisConnectionInfo,
    is_stream: bool,
    key_format: String,
    length_max: Option<u64>,
    connection: Option<MultiplexedConnection>,
}

impl Writer for RedisSink {
    fn config() -> ConfigDef {
        ConfigDef::new()
            .define(
                Setting::password("connection.url")
                    .doc("redis://user:password@host:port/database, or rediss:// for TLS."),
            )
            .define(
                Setting::string("connection.ca.file").optional().doc("PEM file of the authorities to trust."),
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
                    .doc("${topic}:${key} for hashes and ${topic} for streams, unless set."),
            )
            .define(
                Setting::long("redis.stream.max.length")
                    .optional()
                    .at_least(1)
                    .doc("Trims a stream to about this length."),
            )
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let url: String = config.get("connection.url")?;
        let tls =
            url.starts_with("rediss:").then(|| dial::tls(config, "connection.ca.file", true)).transpose()?;
        let info = url
            .replacen("rediss://", "redis://", 1)
            .into_connection_info()
            .context("connection.url is no Redis URL")?;
        let ConnectionAddr::Tcp(host, port) = info.addr().clone() else {
            return Err(Error::config("connection.url must name a host"));
        };
        let is_stream = config.get::<String>("redis.type")? == "stream";
        let default_key = if is_stream { "${topic}" } else { "${topic}:${key}" };
        Ok(Self {
            address: Address { host, port, tls },
            login: info.redis_settings().clone(),
            is_stream,
            key_format: config.get::<Option<String>>("redis.key")?.unwrap_or_else(|| default_key.to_owned()),
            length_max: config.get("redis.stream.max.length")?,
            connection: None,
        })
    }

    async fn connect(&mut self) -> Result<(), Error> {
        self.execute(redis::pipe().cmd("PING")).await
    }

    async fn write(&mut self, records: &[SinkRecord]) -> Result<(), Error> {
        let mut commands = redis::pipe();
        for record in records {
            self.add(record, &mut commands)?;
        }
        if commands.is_empty() { Ok(()) } else { self.execute(commands.atomic()).await }
    }
}

impl RedisSink {
    fn add(&self, record: &SinkRecord, commands: &mut Pipeline) -> Result<(), Error> {
        let mut key = expand(&self.key_format, &record.topic);
        if key.contains("${key}") {
            key = key.replace(
                "${key}",
                &key_text(record).ok_or_else(|| Error::data("it has no key, which redis.key needs"))?,
            );
        }
        let fields = match Change::of(record) {
            _ if self.is_stream => fields(Typed::from(&record.value)),
            Change::Put(row) => fields(row),
            Change::Delete => Vec::new(),
            Change::Truncate => return Err(unsupported_truncate()),
        };
        match (self.is_stream, fields.is_empty()) {
            (false, true) => commands.cmd("DEL").arg(key),
            (false, false) => commands.cmd("DEL").arg(&key).cmd("HSET").arg(key).arg(fields),
            (true, false) => commands
                .cmd("XADD")
                .arg(key)
                .arg(self.length_max.map(|max| ("MAXLEN", "~", max)))
                .arg("*")
                .arg(fields),
            (true, true) => commands,
        };
        Ok(())
    }

    /// The connection is kept only after a success.
    async fn execute(&mut self, commands: &Pipeline) -> Result<(), Error> {
        let failed = format!("could not write to Redis at {}:{}", self.address.host, self.address.port);
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => tokio::time::timeout(CONNECT_TIMEOUT, self.open())
                .await
                .retriable(&failed)?
                .retriable(&failed)?,
        };
        commands.exec_async(&mut connection).await.retriable(failed)?;
        self.connection = Some(connection);
        Ok(())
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

/// Redis has no null, so null fields are left out.
fn fields(row: Typed<'_>) -> Vec<(&str, Vec<u8>)> {
    let set = row.fields_or("value").into_iter().filter(|(_, field)| !field.value.is_null());
    set.map(|(name, field)| {
        (name, field.value.as_bytes().map_or_else(|| field.text().into(), <[u8]>::to_vec))
    })
    .collect()
}
