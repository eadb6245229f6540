//! The settings of a deployment, and the search for its primary.

use std::time::Duration;

use bson::raw::cstr;
use bson::{RawDocument, RawDocumentBuf, rawdoc};
use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::unstable::given;
use klamm_connect_api::{Context, Error, Problem};
use klamm_dial::Address;
use klamm_net::tls::TlsConnector;
use klamm_net::{BoxFuture, SecuritySettings};
use tokio::time::{Instant, sleep, timeout};

use super::connection::{Connection, integer, strings};
use super::login::{Login, SHA_1, SHA_256};
use super::srv::Directory;
use super::url::{self, SETTING, Url};
use crate::limits::{CONNECT_TIMEOUT, MONGODB_HELLO_TIMEOUT, MONGODB_HOSTS_MAX};

/// MongoDB 5.0, which reads snapshots outside of transactions.
const WIRE_VERSION_MIN: i64 = 13;
const SEARCH_PAUSE: Duration = Duration::from_millis(500);

/// The names that MongoDB's own connectors have for these settings.
const VENDOR_NAMES: [(&str, &str); 5] = [
    ("connection.uri", SETTING),
    ("connection.ssl.truststore", "mongodb.ssl.truststore"),
    (
        "connection.ssl.truststorePassword",
        "mongodb.ssl.truststore.password",
    ),
    ("connection.ssl.keystore", "mongodb.ssl.keystore"),
    (
        "connection.ssl.keystorePassword",
        "mongodb.ssl.keystore.password",
    ),
];

pub(super) struct Server {
    seeds: Vec<(String, u16)>,
    /// The DNS records of a `mongodb+srv://` name. They take the place of the seeds, and are read for each search.
    directory: Option<Directory>,
    /// The scheme and the hosts of the connection string.
    pub(super) origin: String,
    /// The settings name the database of the login, so DNS does not.
    has_auth_source: bool,
    tls: Option<TlsConnector>,
    login: Option<Login>,
    replica_set: Option<String>,
    /// Other members than the seeds are not tried.
    is_direct: bool,
}

/// A connection that takes writes.
pub(super) struct Primary {
    pub(super) connection: Connection,
    /// `None` for a mongos.
    pub(super) replica_set: Option<String>,
    pub(super) wire_version: i64,
}

/// A search that has found no primary to work with.
struct NoPrimary {
    error: Error,
    /// A server runs without a replica set, or waits for its set to be initiated.
    lacks_replica_set: bool,
}

impl From<Error> for NoPrimary {
    fn from(error: Error) -> Self {
        Self {
            error,
            lacks_replica_set: false,
        }
    }
}

impl Server {
    pub(super) fn config() -> ConfigDef {
        let flag = |name, doc| Setting::boolean(name).default("false").doc(doc);
        let store = |name, doc| {
            Setting::string(format!("mongodb.ssl.{name}"))
                .optional()
                .doc(doc)
        };
        let password = |name| {
            Setting::password(format!("mongodb.ssl.{name}.password"))
                .optional()
                .doc("The password of the key store or trust store.")
        };
        ConfigDef::new()
            .define(
                Setting::password(SETTING)
                    .doc("mongodb://HOST:PORT,HOST:PORT/?OPTIONS, or mongodb+srv://NAME."),
            )
            .define(Directory::setting())
            .define(flag(
                "mongodb.ssl.enabled",
                "Whether to connect with TLS; equivalent to tls=true in the connection string.",
            ))
            .define(flag(
                "mongodb.ssl.invalid.hostname.allowed",
                "Skips host name verification.",
            ))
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
            .define(
                Setting::string("mongodb.user")
                    .optional()
                    .doc("The user; overrides the one in the connection string."),
            )
            .define(
                Setting::password("mongodb.password")
                    .optional()
                    .doc("The user's password."),
            )
            .define(
                Setting::string("mongodb.authsource")
                    .optional()
                    .doc("The authentication database; admin by default."),
            )
    }

    /// Defines the same settings under the names of MongoDB's own connectors.
    pub(super) fn vendor_config() -> ConfigDef {
        let store = |name, doc| {
            Setting::string(format!("connection.ssl.{name}"))
                .optional()
                .doc(doc)
        };
        let password = |name| {
            Setting::password(format!("connection.ssl.{name}Password"))
                .optional()
                .doc("The password of the key store or trust store.")
        };
        ConfigDef::new()
            .define(
                Setting::password("connection.uri")
                    .doc("mongodb://HOST:PORT/?OPTIONS, or mongodb+srv://NAME."),
            )
            .define(Directory::setting())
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

    /// Returns the values of [`Self::vendor_config`] under the names of [`Self::config`].
    pub(super) fn from_vendor(config: &Config) -> Result<Vec<(&'static str, String)>, Error> {
        let mut settings = Vec::new();
        for (theirs, ours) in VENDOR_NAMES {
            settings.extend(given(config, theirs)?.map(|value| (ours, value)));
        }
        Ok(settings)
    }

    pub(super) fn new(config: &Config) -> Result<Self, Error> {
        let url = Url::parse(&config.get::<String>(SETTING)?)?;
        // The options of the connection string are wrapped only for their typed getters.
        let options = Config::new(ConfigDef::new(), url.options)?;
        let mechanism: Option<String> = options.get("authMechanism")?;
        if mechanism
            .as_deref()
            .is_some_and(|name| name != SHA_256 && name != SHA_1)
        {
            return Err(Error::config(format!(
                "{SETTING} has an authMechanism other than {SHA_256} and {SHA_1}; create a user with a password"
            )));
        }

        let own = |name| config.get::<Option<String>>(name);
        let auth_source = own("mongodb.authsource")?.or(options.get("authSource")?);
        let has_auth_source = auth_source.is_some();
        let database = auth_source.or(url.database);
        let login = match (
            own("mongodb.user")?.or(url.user),
            own("mongodb.password")?.or(url.password),
        ) {
            (Some(user), Some(password)) => Some(Login {
                user,
                password,
                database: database.unwrap_or_else(|| "admin".to_owned()),
                mechanism,
            }),
            (None, None) => None,
            _ => {
                return Err(Error::config(
                    "mongodb.user and mongodb.password must be set together",
                ));
            }
        };

        Ok(Self {
            // With `mongodb+srv://`, the name of the only host is the one to look up.
            directory: url
                .is_srv
                .then(|| Directory::new(config, &url.hosts[0].0))
                .transpose()?,
            seeds: url.hosts,
            origin: url.origin,
            has_auth_source,
            tls: tls(config, &options, url.is_srv)?,
            login,
            replica_set: options.get("replicaSet")?,
            is_direct: options.get::<Option<bool>>("directConnection")? == Some(true),
        })
    }

    /// Connects to the primary, and waits for it during an election.
    pub(super) async fn connect(&self) -> Result<Primary, Error> {
        let deadline = Instant::now() + CONNECT_TIMEOUT;
        loop {
            match self.search().await.map_err(|failed| failed.error) {
                Err(error) if error.is_retriable() && Instant::now() < deadline => {
                    sleep(SEARCH_PAUSE).await
                }
                found => return found,
            }
        }
    }

    /// Connects for a check, without waiting for an election.
    pub(super) async fn examine(&self) -> Result<Primary, Problem> {
        self.search().await.map_err(|failed| {
            let problem = Problem::error(failed.error.to_string());
            if !failed.lacks_replica_set {
                return problem;
            }
            problem
                .remedy("mongod --replSet rs0   # one member is enough")
                .remedy("rs.initiate()")
        })
    }

    /// Returns the problem of a missing role, with the command that grants it.
    pub(super) fn lacks(&self, what: &str, role: &str, database: &str) -> Problem {
        let Some(Login {
            user,
            database: home,
            ..
        }) = &self.login
        else {
            return Problem::error(format!(
                "MongoDB requires authentication to {what}; set mongodb.user and mongodb.password"
            ));
        };
        Problem::error(format!("{user} may not {what}")).remedy(format!(
            "db.getSiblingDB({home:?}).grantRolesToUser({user:?}, [{{role: {role:?}, db: {database:?}}}])"
        ))
    }

    // The future is erased, so that other crates do not compile the search and the login again.
    #[inline(never)]
    fn search(&self) -> BoxFuture<'_, Result<Primary, NoPrimary>> {
        Box::pin(async move {
            let Some(directory) = &self.directory else {
                return self.ask_seeds().await;
            };
            let entry = directory.look_up().await?;

            let mut login = self.login.clone();
            if let Some(login) = &mut login
                && let Some(database) = entry.auth_source
                && !self.has_auth_source
            {
                login.database = database;
            }

            let listed = Self {
                seeds: entry.hosts,
                directory: None,
                origin: self.origin.clone(),
                tls: self.tls.clone(),
                login,
                replica_set: self.replica_set.clone().or(entry.replica_set),
                ..*self
            };
            listed.ask_seeds().await
        })
    }

    /// Asks each seed once, and each member that one of them names.
    async fn ask_seeds(&self) -> Result<Primary, NoPrimary> {
        let mut hosts = self.seeds.clone();
        let mut reasons = Vec::new();
        let mut lacks_replica_set = false;
        // Each host that was asked has one reason, so their count is the index of the next host.
        while let Some((host, port)) = hosts.get(reasons.len()).cloned() {
            let address = Address {
                host,
                port,
                tls: self.tls.clone(),
            };

            let greeted = timeout(MONGODB_HELLO_TIMEOUT, self.greet(&address))
                .await
                .context("it is not responding");
            let reason = match greeted.and_then(|greeted| greeted) {
                Ok((connection, hello)) if is_writable(&hello) => {
                    return self.enter(connection, &hello).await;
                }
                Ok((_, hello)) => {
                    if !self.is_direct {
                        // The member that this one takes for the primary is added first.
                        let members = hello
                            .get_str("primary")
                            .into_iter()
                            .chain(strings(&hello, "hosts"));
                        for member in members.filter_map(url::host) {
                            if !hosts.contains(&member) && hosts.len() < MONGODB_HOSTS_MAX {
                                hosts.push(member);
                            }
                        }
                    }

                    let is_member = hello.get_str("setName").is_ok();
                    lacks_replica_set |= !is_member;
                    if is_member {
                        "it is not the primary"
                    } else {
                        "its replica set is not initiated"
                    }
                    .to_owned()
                }
                Err(error) => error.to_string(),
            };
            reasons.push(format!("{}:{}: {reason}", address.host, address.port));
        }

        let error = Error::retriable(format!(
            "MongoDB has no reachable primary ({})",
            reasons.join("; ")
        ));
        Err(NoPrimary {
            error,
            lacks_replica_set,
        })
    }

    async fn greet(&self, address: &Address) -> Result<(Connection, RawDocumentBuf), Error> {
        let mut connection = Connection::open(address).await?;
        let mut hello = rawdoc! {
            "hello": 1,
            "client": {
                "application": { "name": "klamm" },
                "driver": { "name": "klamm", "version": env!("CARGO_PKG_VERSION") },
                "os": { "type": std::env::consts::OS },
            },
        };
        if let Some(login) = &self.login {
            hello.append(
                cstr!("saslSupportedMechs"),
                format!("{}.{}", login.database, login.user).as_str(),
            );
        }
        let reply = connection.run("admin", hello).await?;
        Ok((connection, reply))
    }

    /// Checks that a server which takes writes is fit for the connector, and logs in.
    async fn enter(
        &self,
        mut connection: Connection,
        hello: &RawDocument,
    ) -> Result<Primary, NoPrimary> {
        let replica_set = hello.get_str("setName").ok().map(str::to_owned);
        let wire_version = integer(hello, "maxWireVersion").unwrap_or_default();
        if wire_version < WIRE_VERSION_MIN {
            return Err(Error::new(format!(
                "MongoDB at {} is older than 5.0; upgrade it",
                connection.name
            ))
            .into());
        }

        // A mongos, the router of a sharded cluster, has no replica set of its own, and answers with `isdbgrid`.
        if replica_set.is_none() && hello.get_str("msg").ok() != Some("isdbgrid") {
            let error = Error::new(
                "MongoDB runs without a replica set, and so has neither change streams nor transactions; start it \
                 with --replSet",
            );
            return Err(NoPrimary {
                error,
                lacks_replica_set: true,
            });
        }
        if let Some(wanted) = self
            .replica_set
            .as_ref()
            .filter(|wanted| replica_set.as_ref() != Some(wanted))
        {
            return Err(Error::new(format!(
                "{} is not a member of the replica set {wanted}",
                connection.name
            ))
            .into());
        }

        if let Some(login) = &self.login {
            login.run(&mut connection, hello).await?;
        }
        Ok(Primary {
            connection,
            replica_set,
            wire_version,
        })
    }
}

/// `options` are those of the connection string. `mongodb+srv://` has TLS unless they turn it off.
fn tls(config: &Config, options: &Config, is_srv: bool) -> Result<Option<TlsConnector>, Error> {
    let option = |name| options.get::<Option<bool>>(name);
    // `ssl` is the older name of `tls`. If they disagree, TLS is on.
    let asked = [option("tls")?, option("ssl")?].into_iter().flatten().max();
    let has_authorities = options.settings().contains_key("tlsCAFile");
    let checks_name = option("tlsAllowInvalidHostnames")? != Some(true)
        && !config.get::<bool>("mongodb.ssl.invalid.hostname.allowed")?;
    let algorithm = if checks_name { "https" } else { "" };
    let mut settings =
        SecuritySettings::from_iter([("ssl.endpoint.identification.algorithm", algorithm)]);

    // The stores get the names of Kafka's settings, which `TlsConnector` reads. Any store turns TLS on.
    let mut has_stores = false;
    for store in ["truststore", "keystore"] {
        for (ours, kafkas) in [("", ".location"), (".password", ".password")] {
            if let Some(value) = given(config, &format!("mongodb.ssl.{store}{ours}"))? {
                settings.set(&format!("ssl.{store}{kafkas}"), &value);
                has_stores = true;
            }
        }
    }

    if has_stores && has_authorities {
        return Err(Error::config(
            "tlsCAFile cannot be combined with a key store or trust store; specify the CA file in \
             mongodb.ssl.truststore instead",
        ));
    }
    if has_stores {
        let tls = TlsConnector::new(&settings).map_err(|error| error.reason);
        return tls
            .map(Some)
            .context("the trust store or the key store cannot be used");
    }

    // Without a store, the client trusts the file `tlsCAFile`, or else the machine's root certificates.
    let has_tls =
        asked.unwrap_or(is_srv) || has_authorities || config.get("mongodb.ssl.enabled")?;
    has_tls
        .then(|| klamm_dial::tls(options, "tlsCAFile", checks_name))
        .transpose()
}

pub(super) fn is_writable(hello: &RawDocument) -> bool {
    hello.get_bool("isWritablePrimary").unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use klamm_connect_api::config::Settings;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::super::connection::{OP_MSG, read_reply};
    use super::*;

    /// Returns the problem that a check finds with a server that answers the greeting so.
    async fn problem_with(hello: RawDocumentBuf) -> Problem {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("mongodb://{}", listener.local_addr().unwrap());
        let config = Config::new(
            Server::config(),
            Settings::from([(SETTING.to_owned(), url)]),
        );
        let server = Server::new(&config.unwrap()).unwrap();

        let answering = async {
            let (mut socket, _) = listener.accept().await.unwrap();
            // A request has the form of a reply to the request 0.
            read_reply(&mut socket, 0).await.unwrap();
            let head = [hello.as_bytes().len() as i32 + 21, 1, 1, OP_MSG, 0].map(i32::to_le_bytes);
            let reply = [head.as_flattened(), &[0], hello.as_bytes()].concat();
            socket.write_all(&reply).await.unwrap();
            socket.read_to_end(&mut Vec::new()).await.unwrap();
        };
        let (examined, ()) = tokio::join!(server.examine(), answering);
        examined.err().expect("the server was accepted")
    }

    #[tokio::test]
    async fn a_replica_set_is_advised_only_to_a_server_without_one() {
        let cases = [
            (
                rawdoc! { "ok": 1, "isWritablePrimary": true, "maxWireVersion": 21 },
                "without a replica set",
                true,
            ),
            (
                rawdoc! { "ok": 1, "isWritablePrimary": false },
                "not initiated",
                true,
            ),
            (
                rawdoc! { "ok": 1, "isWritablePrimary": false, "setName": "rs0" },
                "not the primary",
                false,
            ),
            (
                rawdoc! { "ok": 1, "isWritablePrimary": true, "maxWireVersion": 9 },
                "older than 5.0",
                false,
            ),
            (
                rawdoc! { "ok": 0, "code": 8, "errmsg": "the cache is not initiated" },
                "the error 8",
                false,
            ),
        ];
        for (hello, words, is_advised) in cases {
            let problem = problem_with(hello).await;
            assert!(problem.message().contains(words), "{problem:?}");
            assert_eq!(!problem.remedies().is_empty(), is_advised, "{problem:?}");
        }
    }
}
