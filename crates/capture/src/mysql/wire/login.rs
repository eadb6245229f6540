//! The settings of a connection, its TLS, and the login.

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::{Context, Error};
use klamm_dial::Address;
use klamm_net::SecuritySettings;
use klamm_net::tls::TlsConnector;
use rsa::pkcs8::DecodePublicKey;
use sha1::Sha1;
use sha2::{Digest, Sha256};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::rustls::pki_types::SubjectPublicKeyInfoDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;

use super::{Connection, Cursor, DecodeError, PACKET_BYTES_MAX, framed, text};
use crate::engine::{choice, chosen};
use crate::limits::CONNECT_TIMEOUT;

/// Long passwords, protocol 4.1, transactions, secure connection and plug-ins.
const CAPABILITIES: u32 = 1 | 0x200 | 0x2000 | 0x8000 | 0x8_0000;
const SSL: u32 = 0x800;
const UTF8MB4: u8 = 45;
const NATIVE: &[u8] = b"mysql_native_password";
const CACHING: &[u8] = b"caching_sha2_password";
/// The steps of `caching_sha2_password`, which follow the byte 1 in the server's packets.
const FAST_AUTH_SUCCESS: u8 = 3;
const PERFORM_FULL_AUTH: u8 = 4;
const REQUEST_PUBLIC_KEY: u8 = 2;
const PROTOCOL_VERSION: u8 = 10;
/// MySQL's names, and then MariaDB's for the same.
const SSL_MODES: &[&str] = &[
    "preferred",
    "disabled",
    "required",
    "verify_ca",
    "verify_identity",
    "disable",
    "trust",
    "verify-ca",
    "verify-full",
];

/// Fixes the form of values and definitions, and lets the server wait for a task that is paused.
const SESSION: &str = "SET NAMES utf8mb4, SESSION time_zone = '+00:00', SESSION sql_mode = '', SESSION autocommit = 1, \
                       SESSION sql_quote_show_create = 1, SESSION sql_select_limit = 18446744073709551615, \
                       SESSION net_write_timeout = 604800, SESSION wait_timeout = 604800";

pub(crate) struct Server {
    address: Address,
    requires_tls: bool,
    verifies: bool,
    pub(crate) user: String,
    password: String,
}

impl Server {
    /// `ssl_mode` is the default.
    pub(crate) fn config(ssl_mode: &str) -> ConfigDef {
        let store = |name, doc| {
            Setting::string(format!("database.ssl.{name}"))
                .optional()
                .doc(doc)
        };
        let password = |name| {
            Setting::password(format!("database.ssl.{name}.password"))
                .optional()
                .doc("The password of the key store or trust store.")
        };
        ConfigDef::new()
            .define(
                Setting::string("database.hostname")
                    .non_empty()
                    .doc("Host of MySQL or MariaDB."),
            )
            .define(
                Setting::int("database.port")
                    .default("3306")
                    .doc("The database server's port."),
            )
            .define(
                Setting::string("database.user")
                    .doc("A user who may read the tables and the binlog."),
            )
            .define(
                Setting::password("database.password")
                    .default("")
                    .doc("The user's password."),
            )
            .define(
                choice("database.ssl.mode", SSL_MODES)
                    .default(ssl_mode)
                    .doc("Only verify_ca and verify_identity check the server's certificate."),
            )
            .define(store(
                "truststore",
                "Trusted CA certificates, as JKS, PKCS#12 or PEM.",
            ))
            .define(password("truststore"))
            .define(store(
                "keystore",
                "Key store with the client's private key and certificate.",
            ))
            .define(password("keystore"))
    }

    pub(crate) fn new(config: &Config) -> Result<Self, Error> {
        let mode = chosen(config, "database.ssl.mode")?;
        let checks_name = mode == "verify_identity" || mode == "verify-full";
        // The TLS connector takes Kafka's `ssl.*` settings, so these are translated.
        let mut settings = SecuritySettings::from_iter([(
            "ssl.endpoint.identification.algorithm",
            if checks_name { "https" } else { "" },
        )]);
        for store in ["truststore", "keystore"] {
            for (ours, kafkas) in [("", ".location"), (".password", ".password")] {
                if let Some(value) =
                    config.get::<Option<String>>(&format!("database.ssl.{store}{ours}"))?
                {
                    settings.set(&format!("ssl.{store}{kafkas}"), &value);
                }
            }
        }

        let tls = if mode.starts_with("disable") {
            None
        } else {
            let tls = TlsConnector::new(&settings).map_err(|error| error.reason);
            Some(tls.context("database.ssl.truststore or database.ssl.keystore cannot be used")?)
        };

        Ok(Self {
            address: Address {
                host: config.get("database.hostname")?,
                port: config.get("database.port")?,
                tls,
            },
            requires_tls: mode != "preferred" && !mode.starts_with("disable"),
            verifies: mode.starts_with("verify"),
            user: config.get("database.user")?,
            password: config.get("database.password")?,
        })
    }

    pub(crate) async fn connect(&self) -> Result<Connection, Error> {
        let failed = format!(
            "could not connect to the database at {}:{}",
            self.address.host, self.address.port
        );
        tokio::time::timeout(CONNECT_TIMEOUT, self.log_in())
            .await
            .context(&failed)?
            .context(failed)
    }

    async fn log_in(&self) -> Result<Connection, Error> {
        let mut stream = self.address.dial().await?;
        // The header has three bytes of length and a sequence number. A greeting is small, so two bytes are enough.
        let mut greeting = vec![0; stream.read_u32_le().await? as usize & 0xffff];
        stream.read_exact(&mut greeting).await?;
        // A server that refuses the connection sends an error packet, which starts with 0xff.
        if greeting.first() == Some(&0xff) {
            return Err(Connection::new(Box::new(stream)).refusal(&greeting));
        }

        let Greeting {
            is_mariadb,
            offers_tls,
            salt,
            plugin,
        } = Greeting::parse(Cursor(&greeting))?;
        if self.requires_tls && !offers_tls {
            return Err(Error::new(
                "the server offers no TLS; to connect without it, set database.ssl.mode=disabled",
            ));
        }

        let has_tls = offers_tls && self.address.tls.is_some();
        let capabilities = CAPABILITIES | if has_tls { SSL } else { 0 };
        // The login starts with this head, whose last 23 bytes are reserved. Sent alone, it asks for TLS.
        let head = [
            &capabilities.to_le_bytes()[..],
            &(PACKET_BYTES_MAX as u32).to_le_bytes(),
            &[UTF8MB4],
            &[0; 23],
        ]
        .concat();

        let mut connection = Connection::new(if has_tls {
            stream.write_all(&framed(1, &head)).await?;
            let secured = if self.verifies {
                self.address.secure(stream).await
            } else {
                self.address.secure_unverified(stream).await
            };
            secured.context("TLS failed; check database.ssl.mode and database.ssl.truststore")?
        } else {
            Box::new(stream)
        });
        // The greeting has the sequence number 0, and the request for TLS has 1.
        connection.sequence = 1 + u8::from(has_tls);
        connection.is_mariadb = is_mariadb;

        // If the user has another plug-in, the server asks for that in `authenticate`.
        let plugin = if plugin == CACHING { CACHING } else { NATIVE };
        let proof = self.proof(plugin, &salt, has_tls)?;
        // The user and the plug-in each end with a zero byte, and the proof follows its length.
        connection
            .send(
                &[
                    &head,
                    self.user.as_bytes(),
                    &[0, proof.len() as u8],
                    &proof,
                    plugin,
                    &[0],
                ]
                .concat(),
            )
            .await?;
        self.authenticate(&mut connection, salt, has_tls).await?;

        // The query of a snapshot may run for long, so the server's time limit is turned off.
        let limit = if is_mariadb {
            "max_statement_time"
        } else {
            "max_execution_time"
        };
        connection
            .query(&format!("{SESSION}, SESSION {limit} = 0"))
            .await?;
        Ok(connection)
    }

    async fn authenticate(
        &self,
        connection: &mut Connection,
        mut salt: Vec<u8>,
        has_tls: bool,
    ) -> Result<(), Error> {
        let terminated = [self.password.as_bytes(), &[0]].concat();
        loop {
            let answer = match &connection.packet().await?[..] {
                [0, ..] => return Ok(()),
                // The server asks for another plug-in, with a new salt.
                [0xfe, request @ ..] => {
                    let mut request = Cursor(request);
                    let plugin = request.terminated();
                    salt = request.0.iter().take(20).copied().collect();
                    self.proof(plugin, &salt, has_tls)?
                }
                // The server knows the password from an earlier login, or else it needs the password itself.
                [1, FAST_AUTH_SUCCESS] => continue,
                [1, PERFORM_FULL_AUTH] if has_tls => terminated.clone(),
                [1, PERFORM_FULL_AUTH] => vec![REQUEST_PUBLIC_KEY],
                [1, key @ ..] => encrypt(key, &xor(&terminated, &salt)).ok_or(DecodeError)?,
                _ => return Err(DecodeError.into()),
            };
            connection.send(&answer).await?;
        }
    }

    fn proof(&self, plugin: &[u8], salt: &[u8], has_tls: bool) -> Result<Vec<u8>, Error> {
        let password = self.password.as_bytes();
        Ok(match plugin {
            NATIVE | CACHING if password.is_empty() => Vec::new(),
            NATIVE => {
                let hash = Sha1::digest(password);
                xor(
                    &hash,
                    &Sha1::digest([salt, &Sha1::digest(hash)[..]].concat()),
                )
            }
            CACHING => {
                let hash = Sha256::digest(password);
                xor(
                    &hash,
                    &Sha256::digest([&Sha256::digest(hash)[..], salt].concat()),
                )
            }
            b"sha256_password" if has_tls || password.is_empty() => [password, &[0]].concat(),
            // This byte asks for the server's public key.
            b"sha256_password" => vec![1],
            _ => {
                return Err(Error::new(format!(
                    "the user's authentication plugin {:.40} is not supported; use caching_sha2_password or \
                     mysql_native_password",
                    text(plugin)
                )));
            }
        })
    }
}

struct Greeting<'a> {
    is_mariadb: bool,
    offers_tls: bool,
    salt: Vec<u8>,
    plugin: &'a [u8],
}

impl<'a> Greeting<'a> {
    fn parse(mut packet: Cursor<'a>) -> Result<Self, DecodeError> {
        if packet.byte()? != PROTOCOL_VERSION {
            return Err(DecodeError);
        }

        let is_mariadb = text(packet.terminated()).contains("MariaDB");
        let _connection_id = packet.take(4)?;
        let first = packet.take(8)?;
        let _filler = packet.byte()?;
        let offers_tls = packet.little(2)? as u32 & SSL != 0;
        // The character set, the status, more capabilities, the salt's length and reserved bytes.
        packet.take(16)?;
        let second = packet.take(12)?;
        let _terminator = packet.byte()?;

        Ok(Self {
            is_mariadb,
            offers_tls,
            salt: [first, second].concat(),
            plugin: packet.terminated(),
        })
    }
}

fn xor(bytes: &[u8], key: &[u8]) -> Vec<u8> {
    bytes
        .iter()
        .zip(key.iter().cycle())
        .map(|(byte, key)| byte ^ key)
        .collect()
}

/// Encrypts for the server's public key, which is in PEM.
fn encrypt(key: &[u8], secret: &[u8]) -> Option<Vec<u8>> {
    let key =
        rsa::PublicKey::from_public_key_der(&SubjectPublicKeyInfoDer::from_pem_slice(key).ok()?)
            .ok()?;
    key.oaep_encrypt_with_rng::<Sha1, _>(&mut SystemRandom, secret)
        .ok()
}

struct SystemRandom;

impl rsa::rand_core::TryRng for SystemRandom {
    type Error = std::io::Error;

    fn try_next_u32(&mut self) -> std::io::Result<u32> {
        self.try_next_u64().map(|number| number as u32)
    }

    fn try_next_u64(&mut self) -> std::io::Result<u64> {
        let mut bytes = [0; 8];
        self.try_fill_bytes(&mut bytes)
            .map(|()| u64::from_le_bytes(bytes))
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> std::io::Result<()> {
        let filled = ring::rand::SecureRandom::fill(&ring::rand::SystemRandom::new(), bytes);
        filled.map_err(|_| std::io::Error::other("the system's random number generator failed"))
    }
}

impl rsa::rand_core::TryCryptoRng for SystemRandom {}
