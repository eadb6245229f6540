//! A connection that runs simple queries and receives a replication stream, which the SQL drivers cannot do.

use bytes::{Buf, Bytes, BytesMut};
use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::{Context, Error};
use klamm_dial::{Address, Socket};
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256};
use postgres_protocol::message::frontend;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::pgoutput::{Row, column_names, malformed};
use super::tls::Tls;
use crate::engine::Style;
use crate::limits::CONNECT_TIMEOUT;

const LOST: &str = "the connection to PostgreSQL is lost";
const READ_BYTES: usize = 64 << 10;
/// PostgreSQL's own limit.
const MESSAGE_BYTES_MAX: usize = 1 << 30;

/// The class of errors about a missing table or column.
pub(crate) const UNDEFINED: &str = "java.sql.SQLSyntaxErrorException";
/// The class of errors with which the server ends a session or refuses a new one, as at a shutdown.
pub(crate) const SHUTTING_DOWN: &str = "java.sql.SQLTransientConnectionException";
/// The class of errors with which the server refuses a session because it has too many of that kind.
pub(crate) const TOO_MANY_SESSIONS: &str = "java.sql.SQLNonTransientConnectionException";

const REFUSED: &str = "java.sql.SQLException";

// The kinds of the server's `Authentication` message.
const AUTH_OK: i32 = 0;
const AUTH_CLEARTEXT_PASSWORD: i32 = 3;
const AUTH_MD5_PASSWORD: i32 = 5;
const AUTH_SASL: i32 = 10;
const AUTH_SASL_CONTINUE: i32 = 11;
const AUTH_SASL_FINAL: i32 = 12;

/// Fixes the text of values, and keeps limits and row policies from cutting a snapshot short.
const SESSION: [(&str, &str); 10] = [
    ("application_name", "klamm-connect"),
    ("client_encoding", "UTF8"),
    ("DateStyle", "ISO"),
    ("IntervalStyle", "iso_8601"),
    ("TimeZone", "UTC"),
    ("bytea_output", "hex"),
    ("extra_float_digits", "3"),
    ("statement_timeout", "0"),
    ("idle_in_transaction_session_timeout", "0"),
    ("row_security", "off"),
];

pub(crate) struct Server {
    address: Address,
    tls: Option<Tls>,
    pub(crate) user: String,
    password: String,
    pub(crate) database: String,
}

impl Server {
    pub(crate) fn config() -> ConfigDef {
        ConfigDef::new()
            .define(
                Setting::string("database.hostname")
                    .non_empty()
                    .doc("Host of PostgreSQL."),
            )
            .define(
                Setting::int("database.port")
                    .default("5432")
                    .doc("The database server's port."),
            )
            .define(Setting::string("database.user").doc("A role with the REPLICATION attribute."))
            .define(
                Setting::password("database.password")
                    .default("")
                    .doc("The role's password."),
            )
            .define(Setting::string("database.dbname").doc("The database to capture."))
            .and(Tls::config())
    }

    pub(crate) fn new(config: &Config, style: Style) -> Result<Self, Error> {
        let host: String = config.get("database.hostname")?;
        let tls = Tls::new(config, &host, style)?;
        Ok(Self {
            address: Address {
                host,
                port: config.get("database.port")?,
                tls: tls.as_ref().map(|tls| tls.connector.clone()),
            },
            tls,
            user: config.get("database.user")?,
            password: config.get("database.password")?,
            database: config.get("database.dbname")?,
        })
    }
}

pub(crate) struct Connection {
    socket: Box<dyn Socket>,
    input: BytesMut,
    output: BytesMut,
}

impl Connection {
    pub(crate) async fn open(server: &Server, is_replication: bool) -> Result<Self, Error> {
        let opening = async {
            let mut connection = Self::dial(server).await?;
            let replication = if is_replication { "database" } else { "false" };
            let login = [
                ("user", &*server.user),
                ("database", &server.database),
                ("replication", replication),
            ];
            frontend::startup_message(login.into_iter().chain(SESSION), &mut connection.output)?;
            connection.authenticate(server).await?;
            connection.next_row().await.map(|_| connection)
        };

        let failed = format!(
            "could not connect to PostgreSQL at {}:{}",
            server.address.host, server.address.port
        );
        tokio::time::timeout(CONNECT_TIMEOUT, opening)
            .await
            .context(&failed)?
            .context(failed)
    }

    async fn dial(Server { address, tls, .. }: &Server) -> Result<Self, Error> {
        let mut stream = address.dial().await?;
        let mut output = BytesMut::new();
        let input = BytesMut::new();

        if let Some(tls) = tls {
            frontend::ssl_request(&mut output);
            stream.write_all_buf(&mut output).await?;
            // The server answers `S` if it accepts TLS.
            if stream.read_u8().await? == b'S' {
                let secured = if tls.checks_certificate {
                    address.secure(stream).await
                } else {
                    address.secure_unverified(stream).await
                };
                let socket = secured
                    .context("TLS failed; check database.sslrootcert and database.sslmode")?;
                return Ok(Self {
                    socket,
                    input,
                    output,
                });
            }
            if !tls.is_optional {
                return Err(Error::new(
                    "the server offers no TLS; to connect without it, set database.sslmode=disable",
                ));
            }
        }

        Ok(Self {
            socket: Box::new(stream),
            input,
            output,
        })
    }

    async fn authenticate(&mut self, server: &Server) -> Result<(), Error> {
        let password = server.password.as_bytes();
        let mut scram = ScramSha256::new(password, ChannelBinding::unsupported());
        loop {
            self.flush().await?;
            // `R` is the tag of `Authentication`. Others, such as notices, are skipped.
            let (b'R', mut body) = self.receive().await? else {
                continue;
            };

            let out = &mut self.output;
            match body.try_get_i32().map_err(malformed)? {
                AUTH_OK => return Ok(()),
                AUTH_CLEARTEXT_PASSWORD => frontend::password_message(password, out)?,
                // The rest of the body is the salt.
                AUTH_MD5_PASSWORD => frontend::password_message(
                    md5_hash(
                        server.user.as_bytes(),
                        password,
                        body[..].try_into().map_err(malformed)?,
                    )
                    .as_bytes(),
                    out,
                )?,
                AUTH_SASL => frontend::sasl_initial_response(SCRAM_SHA_256, scram.message(), out)?,
                AUTH_SASL_CONTINUE => scram
                    .update(&body)
                    .and_then(|()| frontend::sasl_response(scram.message(), out))?,
                AUTH_SASL_FINAL => scram.finish(&body)?,
                _ => {
                    return Err(Error::new(
                        "the server requires an authentication method other than scram-sha-256, md5 or password",
                    ));
                }
            }
        }
    }

    /// Runs a query with few rows.
    pub(crate) async fn query(&mut self, sql: &str) -> Result<Vec<Row>, Error> {
        self.start(sql).await?;
        let mut rows = Vec::new();
        loop {
            match self.next_row().await {
                Ok(Some(row)) => rows.push(row),
                Ok(None) => return Ok(rows),
                Err(error) => {
                    // After a refusal the server gets ready for the next query.
                    if [UNDEFINED, TOO_MANY_SESSIONS, REFUSED].contains(&error.class()) {
                        let _ = self.next_row().await;
                    }
                    return Err(error);
                }
            }
        }
    }

    /// Runs a query without rows, and returns the names of its columns.
    pub(crate) async fn column_names(&mut self, sql: &str) -> Result<Vec<String>, Error> {
        self.start(sql).await?;
        let mut names = Vec::new();
        loop {
            match self.receive().await? {
                (b'T', body) => names = column_names(body)?,
                (b'Z', _) => return Ok(names),
                _ => {}
            }
        }
    }

    pub(crate) async fn start(&mut self, sql: &str) -> Result<(), Error> {
        frontend::query(sql, &mut self.output)?;
        self.flush().await
    }

    /// `None` once the server is ready for a query or has begun to stream.
    pub(crate) async fn next_row(&mut self) -> Result<Option<Row>, Error> {
        self.next_data().await?.map(Row::from_query).transpose()
    }

    /// Like [`Self::next_row`], but returns the row's message.
    pub(crate) async fn next_data(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            match self.receive().await? {
                (b'D', body) => return Ok(Some(body)),
                (b'Z' | b'W', _) => return Ok(None),
                _ => {}
            }
        }
    }

    /// Waits for the next message of the stream. Cancelling it loses nothing.
    pub(crate) async fn receive_copy(&mut self) -> Result<Bytes, Error> {
        loop {
            match self.arrived_copy()? {
                Some(body) => return Ok(body),
                None => self.read().await?,
            }
        }
    }

    /// Returns the next message of the stream if it has arrived.
    pub(crate) fn arrived_copy(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            match self.arrived()? {
                None => return Ok(None),
                Some((b'd', body)) => return Ok(Some(body)),
                Some((b'c' | b'C', _)) => {
                    return Err(Error::new(
                        "PostgreSQL ended the replication, as it does when it shuts down",
                    ));
                }
                Some(_) => {}
            }
        }
    }

    /// Ends the session properly, so that the server logs no lost connection.
    pub(crate) async fn close(mut self) {
        frontend::terminate(&mut self.output);
        let _ = self.flush().await;
    }

    /// Ends the session, and waits until the server's process has ended and so has closed the socket.
    pub(crate) async fn close_and_wait(mut self) {
        frontend::terminate(&mut self.output);
        let closing = async {
            let _ = self.flush().await;
            while self.read().await.is_ok() {}
        };
        let _ = tokio::time::timeout(CONNECT_TIMEOUT, closing).await;
    }

    /// Sends the messages in one write.
    pub(crate) async fn send_copy(&mut self, messages: &[Vec<u8>]) -> Result<(), Error> {
        for message in messages {
            frontend::CopyData::new(&message[..])?.write(&mut self.output);
        }
        self.flush().await
    }

    async fn flush(&mut self) -> Result<(), Error> {
        self.socket
            .write_all_buf(&mut self.output)
            .await
            .context(LOST)?;
        self.socket.flush().await.context(LOST)
    }

    async fn receive(&mut self) -> Result<(u8, Bytes), Error> {
        loop {
            match self.arrived()? {
                Some(message) => return Ok(message),
                None => self.read().await?,
            }
        }
    }

    /// Returns the tag and body of the next message, if all of it has arrived. A message is a tag
    /// byte and a size of four bytes, which counts itself but not the tag.
    fn arrived(&mut self) -> Result<Option<(u8, Bytes)>, Error> {
        let Some(&[tag, size @ ..]) = self.input.first_chunk::<5>() else {
            return Ok(None);
        };
        let size = u32::from_be_bytes(size) as usize;
        if !(4..=MESSAGE_BYTES_MAX).contains(&size) {
            return Err(malformed(size));
        }
        if self.input.len() <= size {
            return Ok(None);
        }

        self.input.advance(5);
        let body = self.input.split_to(size - 4).freeze();
        if tag == b'E' {
            Err(server_error(&body))
        } else {
            Ok(Some((tag, body)))
        }
    }

    async fn read(&mut self) -> Result<(), Error> {
        self.input.reserve(READ_BYTES);
        match self.socket.read_buf(&mut self.input).await.context(LOST)? {
            0 => Err(Error::new(LOST)),
            _ => Ok(()),
        }
    }
}

/// Joins the message, the detail and the hint of an `ErrorResponse`.
fn server_error(body: &[u8]) -> Error {
    let text = String::from_utf8_lossy(body);
    let message = text
        .split('\0')
        .filter_map(|field| field.strip_prefix(['M', 'D', 'H']))
        .collect::<Vec<_>>()
        .join("; ");

    // The field `C` has the SQLSTATE.
    let class = match text.split('\0').find_map(|field| field.strip_prefix('C')) {
        Some("42P01" | "42703") => UNDEFINED,
        Some("57P01" | "57P03") => SHUTTING_DOWN,
        Some("53300") => TOO_MANY_SESSIONS,
        _ => REFUSED,
    };
    Error::of_class(class, message)
}
