//! The URLs of databases.

use std::fmt::Write;

use super::InvalidCopy;

/// The kind of a database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Engine {
    /// PostgreSQL.
    Postgres,
    /// MySQL or MariaDB.
    MySql,
    /// MongoDB.
    MongoDb,
}

impl Engine {
    /// Returns the value of [`TYPES`](super::TYPES) for a source of this engine, or `None` if it needs none.
    ///
    /// Only a target of the same engine can use the source's types. Text can express every array and decimal of
    /// PostgreSQL, but an Iceberg table needs them as such.
    pub fn type_fidelity(self, targets: &[String]) -> Option<&'static str> {
        let is_same = |url: &String| Address::parse(url).is_ok_and(|target| target.engine == self);
        match self {
            _ if !targets.iter().any(is_same) => None,
            Self::Postgres if targets.iter().all(is_same) => Some("text"),
            _ => Some("native"),
        }
    }

    /// Returns the engine of a database's URL.
    pub fn of_url(url: &str) -> Option<Self> {
        Address::parse(url).ok().map(|address| address.engine)
    }

    /// Returns the class of the connector that captures it.
    pub(super) fn source_class(self) -> &'static str {
        match self {
            Self::Postgres => "postgres-source",
            Self::MySql => "mysql-source",
            Self::MongoDb => "mongodb-source",
        }
    }
}

/// A URL in its parts. The login and the database are decoded, and the others are as they were written.
pub(super) struct Address {
    pub(super) engine: Engine,
    pub(super) scheme: String,
    pub(super) user: Option<String>,
    pub(super) password: Option<String>,
    /// MongoDB may have several, each with its port.
    pub(super) hosts: String,
    pub(super) database: String,
    pub(super) query: String,
}

impl Address {
    /// Parses a URL. An error never quotes it, since it may hold a password.
    pub(super) fn parse(url: &str) -> Result<Self, InvalidCopy> {
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        let engine = match scheme {
            "postgres" | "postgresql" => Engine::Postgres,
            "mysql" | "mariadb" => Engine::MySql,
            "mongodb" | "mongodb+srv" => Engine::MongoDb,
            _ => {
                return Err(InvalidCopy::new(
                    "a database URL must begin with postgresql://, mysql://, mariadb:// or mongodb://",
                ));
            }
        };

        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, database) = rest.split_once('/').unwrap_or((rest, ""));
        let (login, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        // An @ behind the host is the end of a password with a / or a ?, and the "host" is a part of it.
        if hosts.is_empty() || database.is_empty() || database.contains('@') || query.contains('@')
        {
            return Err(InvalidCopy::new(format!(
                "a database URL must have the form {scheme}://USER@HOST:PORT/DATABASE; write /, ? and @ in a \
                 password as %2F, %3F \
                 and %40"
            )));
        }
        // The options stay in the URL that `without_login` returns, which is shown to users.
        if query.to_lowercase().contains("password=") {
            return Err(InvalidCopy::new(
                "a URL's options must not hold a password; give it in a file or a variable",
            ));
        }

        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let given = |text: &str| (!text.is_empty()).then(|| decoded(text)).transpose();
        Ok(Self {
            engine,
            scheme: scheme.to_owned(),
            user: given(user)?,
            password: given(password)?,
            hosts: hosts.to_owned(),
            database: decoded(database)?,
            query: query.to_owned(),
        })
    }

    /// Returns the host, without the brackets of an IPv6 address, and its port if it has one.
    pub(super) fn host_and_port(&self) -> (&str, Option<&str>) {
        let (host, port) = match self.hosts.rsplit_once(':') {
            Some((host, port)) if !port.ends_with(']') => (host, Some(port)),
            _ => (self.hosts.as_str(), None),
        };
        (host.trim_matches(['[', ']']), port)
    }

    /// Returns the URL without its login.
    pub(super) fn without_login(&self) -> String {
        let mut url = format!(
            "{}://{}/{}",
            self.scheme,
            self.hosts,
            encoded(&self.database)
        );
        if !self.query.is_empty() {
            url = format!("{url}?{}", self.query);
        }
        url
    }
}

/// Adds a user to a URL that has no login.
pub(super) fn with_user(url: &str, user: Option<&String>) -> String {
    match user {
        Some(user) => url.replacen("://", &format!("://{}@", encoded(user)), 1),
        None => url.to_owned(),
    }
}

pub(super) fn encoded(text: &str) -> String {
    let mut out = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            out.push(byte.into());
        } else {
            let _ = write!(out, "%{byte:02X}");
        }
    }
    out
}

pub(super) fn decoded(text: &str) -> Result<String, InvalidCopy> {
    let malformed =
        || InvalidCopy::new("a % in a URL needs two hexadecimal digits; write % itself as %25");
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let (digits, rest) = part.split_at_checked(2).ok_or_else(malformed)?;
        bytes.push(u8::from_str_radix(digits, 16).map_err(|_| malformed())?);
        bytes.extend(rest.bytes());
    }
    String::from_utf8(bytes).map_err(|_| malformed())
}
