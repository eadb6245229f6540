//! Tells which connectors can reach the worker's machine: its files, programs, ports and cloud identity.
//!
//! Such a connector could read every team's secrets, so it needs a right on its plug-in. Only the plug-ins that are
//! listed here are known to keep to the servers that their settings name.

use reqwest::Url;

use crate::config::Settings;

const CLASS: &str = "connector.class";
const URL: &str = "connection.url";
const PASSWORD: &str = "connection.password";
const KEY_ID: &str = "aws.access.key.id";
const SECRET_KEY: &str = "aws.secret.access.key";
const KEY_SOURCE: &str = "s3.credentials";

/// Plug-ins that only dial servers, whatever their settings are.
const DIALING: &[&str] = &[
    "http-source",
    "http-sink",
    "opensearch-sink",
    "io.confluent.connect.elasticsearch.ElasticsearchSinkConnector",
    "postgres-source",
    "io.debezium.connector.postgresql.PostgresConnector",
    "mysql-source",
    "io.debezium.connector.mysql.MySqlConnector",
    "io.debezium.connector.mariadb.MariaDbConnector",
    "redis-sink",
];
/// Plug-ins that only dial servers, unless one of [`MONGODB_URLS`] names a file.
const MONGODB: &[&str] = &[
    "mongodb-source",
    "mongodb-sink",
    "io.debezium.connector.mongodb.MongoDbConnector",
    "io.debezium.connector.mongodb.MongoDbSinkConnector",
    "com.mongodb.kafka.connect.MongoSourceConnector",
    "com.mongodb.kafka.connect.MongoSinkConnector",
];
const MONGODB_URLS: [&str; 2] = ["mongodb.connection.string", "connection.uri"];
/// Plug-ins whose `connection.url` can also name a file or a local socket.
const SQL: &[&str] = &[
    "sql-source",
    "sql-sink",
    "sql-copy-sink",
    "io.confluent.connect.jdbc.JdbcSourceConnector",
    "io.confluent.connect.jdbc.JdbcSinkConnector",
    "io.debezium.connector.jdbc.JdbcSinkConnector",
];
/// The driver for PostgreSQL presents the certificate in these environment variables to every server.
const POSTGRES_CERTIFICATE: [&str; 2] = ["PGSSLCERT", "PGSSLKEY"];
/// Parts of the names of a database URL's options that name a file or a socket.
const LOCAL_OPTIONS: [&str; 8] = [
    "cert", "sslkey", "ssl-key", "sslca", "ssl-ca", "file", "socket", "host",
];
/// Options that have such a part and name neither.
const OTHER_OPTIONS: [&str; 2] = ["sockettimeout", "verifyservercertificate"];
/// The last words of the settings that name a file.
const FILE_WORDS: [&str; 8] = [
    "file",
    "location",
    "keystore",
    "truststore",
    "sslkey",
    "sslcert",
    "sslrootcert",
    "keytab",
];

/// The way in which a connector can reach the machine.
pub(crate) struct Reach {
    pub(crate) setting: &'static str,
    pub(crate) reason: &'static str,
}

impl Reach {
    /// Returns the settings whose values decide it. None do if the plug-in alone decides.
    pub(super) fn deciders(&self) -> Vec<&'static str> {
        match self.setting {
            CLASS => Vec::new(),
            PASSWORD => vec![PASSWORD, URL],
            KEY_ID => vec![KEY_ID, SECRET_KEY, KEY_SOURCE],
            setting => vec![setting],
        }
    }
}

/// Returns how a connector can reach the machine; `None` if it cannot. `is_set` tells which
/// environment variables the worker has.
pub(crate) fn reach(
    class: &str,
    settings: &Settings,
    is_set: impl Fn(&str) -> bool,
) -> Option<Reach> {
    let text = |name: &str| settings.get(name).map_or("", |text| text.trim());
    let has_own_keys = ["", "static"].contains(&text(KEY_SOURCE))
        && !text(KEY_ID).is_empty()
        && !text(SECRET_KEY).is_empty();

    match class {
        _ if DIALING.contains(&class) => None,
        _ if MONGODB.contains(&class) => {
            let names_file = |url: &&str| text(url).to_lowercase().contains("tlscafile=");
            let setting = MONGODB_URLS.into_iter().find(names_file)?;
            Some(Reach {
                setting,
                reason: "tlsCAFile refers to a file; use the trust store setting instead",
            })
        }
        _ if SQL.contains(&class) => reach_of_sql(text(URL), settings, is_set),
        // Any other URL may name a folder of the machine.
        "object-sink" if !text("store.url").starts_with("s3://") => Some(Reach {
            setting: "store.url",
            reason: "the URL does not specify an S3 bucket, so it may refer to the worker's local files",
        }),
        "object-sink" | "io.confluent.connect.s3.S3SinkConnector" => {
            (!has_own_keys).then_some(Reach {
                setting: KEY_ID,
                reason: "a sink without its own access keys uses the worker's cloud identity",
            })
        }
        _ => Some(Reach {
            setting: CLASS,
            reason: "this plug-in can access the machine that the worker runs on",
        }),
    }
}

fn reach_of_sql(url: &str, settings: &Settings, is_set: impl Fn(&str) -> bool) -> Option<Reach> {
    // The validation asks for a URL that is missing.
    if url.is_empty() {
        return None;
    }
    let Some(url) = Url::parse(url.trim_start_matches("jdbc:"))
        .ok()
        .filter(is_remote_database)
    else {
        return Some(Reach {
            setting: URL,
            reason: "the URL refers to a file or a socket, or to something other than a PostgreSQL or MySQL server",
        });
    };

    if !url.scheme().starts_with("postgres") {
        None
    } else if POSTGRES_CERTIFICATE.into_iter().any(is_set) {
        Some(Reach {
            setting: URL,
            reason: "the driver would authenticate with the worker's PGSSLCERT and PGSSLKEY",
        })
    } else {
        (!has_own_password(&url, settings)).then_some(Reach {
            setting: PASSWORD,
            reason: "a connector without a password of its own sends the worker's PGPASSWORD or .pgpass",
        })
    }
}

/// A password can be given in three places, and an empty one erases another. Only JDBC accepts the
/// option in any letter case.
fn has_own_password(url: &Url, settings: &Settings) -> bool {
    let setting = settings.get(PASSWORD);
    let mut options = url
        .query_pairs()
        .filter(|(name, _)| name.eq_ignore_ascii_case("password"));
    let is_erased = setting.is_some_and(|word| word.trim().is_empty())
        || options.any(|(_, word)| word.is_empty());
    let is_in_url =
        url.password().is_some() || url.query_pairs().any(|(name, _)| name == "password");
    (setting.is_some() || is_in_url) && !is_erased
}

/// Returns whether a setting's value is the path of a file, such as a client's key.
pub(crate) fn names_file(setting: &str, value: &str) -> bool {
    setting
        .rsplit_once('.')
        .is_some_and(|(_, last)| FILE_WORDS.contains(&last))
        && !value.trim().is_empty()
}

/// Returns whether the worker has this environment variable.
pub(crate) fn is_in_environment(name: &str) -> bool {
    std::env::var_os(name).is_some()
}

fn is_remote_database(parsed: &Url) -> bool {
    let is_local = |option: &str| {
        LOCAL_OPTIONS.iter().any(|part| option.contains(part)) && !OTHER_OPTIONS.contains(&option)
    };
    matches!(parsed.scheme(), "postgres" | "postgresql" | "mysql" | "mariadb")
        // An escaped host is the folder of a socket.
        && parsed.host_str().is_some_and(|host| !host.is_empty() && !host.contains('%'))
        && !parsed.query_pairs().any(|(option, _)| is_local(&option.to_lowercase()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_plug_ins_with_remote_places_keep_off_the_machine() {
        let keys = "aws.access.key.id=a aws.secret.access.key=b";
        let table = [
            ("http-sink", String::new(), false),
            ("example.Unknown", String::new(), true),
            ("file-source", String::new(), true),
            (
                "sql-sink",
                "connection.url=jdbc:postgresql://ann:pw@db/shop?sslmode=require&socketTimeout=5"
                    .into(),
                false,
            ),
            (
                "sql-sink",
                "connection.url=jdbc:sqlite:/data/ops.db".into(),
                true,
            ),
            (
                "sql-sink",
                "connection.url=postgresql://ann:pw@db/shop?ssl%6Bey=/secrets/ops.key".into(),
                true,
            ),
            (
                "sql-sink",
                "connection.url=postgresql://ann:pw@%2Frun%2Fpostgresql/ops".into(),
                true,
            ),
            (
                "sql-source",
                "connection.url=mysql://db/shop?socket=/run/mysql".into(),
                true,
            ),
            (
                "sql-source",
                "connection.url=postgresql:///ops?password=pw".into(),
                true,
            ),
            (
                "sql-sink",
                "connection.url=mysql://ann@db/shop".into(),
                false,
            ),
            (
                "sql-sink",
                "connection.url=postgresql://ann@db/shop".into(),
                true,
            ),
            (
                "sql-sink",
                "connection.url=postgresql://ann:@db/shop".into(),
                true,
            ),
            (
                "sql-sink",
                "connection.url=postgresql://db/shop connection.password=pw".into(),
                false,
            ),
            (
                "sql-sink",
                "connection.url=postgresql://db/shop?password=pw".into(),
                false,
            ),
            (
                "sql-sink",
                "connection.url=postgresql://db/shop?Password=pw".into(),
                true,
            ),
            (
                "sql-sink",
                "connection.url=postgresql://ann:pw@db/shop connection.password=".into(),
                true,
            ),
            (
                "sql-sink",
                "connection.url=jdbc:postgresql://ann:pw@db/shop?PASSWORD=".into(),
                true,
            ),
            (
                "mongodb-sink",
                "mongodb.connection.string=mongodb://db/?tls=true".into(),
                false,
            ),
            (
                "mongodb-sink",
                "mongodb.connection.string=mongodb://db/?TlsCAFile=/secrets/ops".into(),
                true,
            ),
            ("object-sink", format!("store.url=s3://shop {keys}"), false),
            ("object-sink", format!("store.url=/secrets {keys}"), true),
            (
                "object-sink",
                format!("store.url=s3://shop s3.credentials=instance {keys}"),
                true,
            ),
            (
                "io.confluent.connect.s3.S3SinkConnector",
                String::new(),
                true,
            ),
        ];
        for (class, text, reaches) in table {
            let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
            let settings = pairs
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect();
            assert_eq!(
                reach(class, &settings, |_| false).is_some(),
                reaches,
                "{class} {text}"
            );
        }
    }

    #[test]
    fn a_workers_certificate_for_postgresql_is_not_lent() {
        for (scheme, reaches) in [("postgresql", true), ("mysql", false)] {
            let settings = Settings::from([(URL.to_owned(), format!("{scheme}://ann:pw@db/shop"))]);
            assert_eq!(
                reach("sql-sink", &settings, |name| name == "PGSSLKEY").is_some(),
                reaches,
                "{scheme}"
            );
        }
    }
}
