//! MongoDB's connection strings. Errors never quote one, since it may hold a password.

use klamm_connect_api::Error;
use klamm_connect_api::config::Settings;
use percent_encoding::percent_decode_str;

pub(super) const SETTING: &str = "mongodb.connection.string";
const PORT_DEFAULT: u16 = 27017;

const OPTIONS: [&str; 8] = [
    "replicaSet",
    "directConnection",
    "authSource",
    "authMechanism",
    "tls",
    "ssl",
    "tlsCAFile",
    "tlsAllowInvalidHostnames",
];
/// Options for pools, times and guarantees. The connectors choose these themselves.
const IDLE_OPTIONS: [&str; 17] = [
    "appName",
    "compressors",
    "connectTimeoutMS",
    "heartbeatFrequencyMS",
    "journal",
    "maxConnecting",
    "maxIdleTimeMS",
    "maxPoolSize",
    "minPoolSize",
    "readConcernLevel",
    "retryReads",
    "retryWrites",
    "serverSelectionTimeoutMS",
    "socketTimeoutMS",
    "w",
    "waitQueueTimeoutMS",
    "wTimeoutMS",
];

#[derive(Default)]
pub(super) struct Url {
    /// The only host is a name under which DNS lists the real ones.
    pub(super) is_srv: bool,
    /// The scheme and the hosts as they were written.
    pub(super) origin: String,
    pub(super) hosts: Vec<(String, u16)>,
    pub(super) user: Option<String>,
    pub(super) password: Option<String>,
    pub(super) database: Option<String>,
    /// Under the spelling of [`OPTIONS`].
    pub(super) options: Settings,
}

impl Url {
    pub(super) fn parse(text: &str) -> Result<Self, Error> {
        let (scheme, rest) = text.split_once("://").unwrap_or_default();
        if !["mongodb", "mongodb+srv"].contains(&scheme) {
            return Err(wrong("must begin with mongodb:// or mongodb+srv://"));
        }

        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, database) = rest.split_once('/').unwrap_or((rest, ""));
        let (login, hosts) = authority.split_once('@').unwrap_or(("", authority));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let malformed = || {
            wrong(
                "has a malformed host; in a password, the characters : / ? @ and % must be percent-encoded as %XX",
            )
        };
        // An unescaped `/` or `?` in a password moves the `@` into the database or the query. Parts of the password
        // would then be read as a host or an option, and be shown in errors.
        if database.contains('@')
            || (query.contains('@') && login.is_empty() && !rest.contains('/'))
        {
            return Err(malformed());
        }

        let is_srv = scheme != "mongodb";
        let origin = format!("{scheme}://{hosts}");
        if is_srv && hosts.contains([',', ':']) {
            return Err(wrong(
                "must have exactly one host name, without a port, after mongodb+srv://",
            ));
        }

        let hosts = hosts
            .split(',')
            .map(host)
            .collect::<Option<_>>()
            .ok_or_else(malformed)?;
        let mut url = Self {
            is_srv,
            origin,
            hosts,
            user: decoded(user)?,
            password: decoded(password)?,
            database: decoded(database)?,
            options: Settings::new(),
        };
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            url.add_option(pair)?;
        }
        Ok(url)
    }

    fn add_option(&mut self, pair: &str) -> Result<(), Error> {
        let (name, value) = pair
            .split_once('=')
            .ok_or_else(|| wrong("has an option without a value"))?;
        let is = |known: &str| known.eq_ignore_ascii_case(name);
        if let Some(known) = OPTIONS.into_iter().find(|known| is(known)) {
            self.options
                .extend(decoded(value)?.map(|value| (known.to_owned(), value)));
            return Ok(());
        }

        let prefers_primary = is("readPreference") && value.starts_with("primary");
        if prefers_primary || IDLE_OPTIONS.into_iter().any(is) {
            return Ok(());
        }

        let advice = if is("readPreference") {
            "the connectors always read from the primary"
        } else if is("tlsCertificateKeyFile") {
            "specify the client certificate in mongodb.ssl.keystore"
        } else if is("tlsInsecure") || is("tlsAllowInvalidCertificates") {
            "specify the CA certificate in tlsCAFile"
        } else {
            "remove it"
        };
        Err(wrong(&format!(
            "has the option {name:.40}, which is not supported; {advice}"
        )))
    }
}

/// Reads `name`, `name:port` or `[address]:port`.
pub(super) fn host(text: &str) -> Option<(String, u16)> {
    let (name, port) = match text
        .rsplit_once(':')
        .filter(|(_, port)| !port.ends_with(']'))
    {
        Some((name, port)) => (name, port.parse().ok()?),
        None => (text, PORT_DEFAULT),
    };
    let bare = name
        .strip_prefix('[')
        .and_then(|name| name.strip_suffix(']'));
    let is_valid =
        |c: char| c.is_ascii_alphanumeric() || ".-_".contains(c) || (c == ':' && bare.is_some());
    let name = bare.unwrap_or(name);
    (!name.is_empty() && name.chars().all(is_valid)).then(|| (name.to_owned(), port))
}

fn decoded(text: &str) -> Result<Option<String>, Error> {
    let text = percent_decode_str(text)
        .decode_utf8()
        .map_err(|_| wrong("has %XX escapes that are not valid UTF-8"))?;
    Ok(Some(text.into_owned()).filter(|text| !text.is_empty()))
}

fn wrong(problem: &str) -> Error {
    Error::config(format!("{SETTING} {problem}"))
}
