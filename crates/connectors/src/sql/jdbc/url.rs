//! Turns a JDBC URL into that of our driver. A parameter is translated, known to change no data, or refused.

use klamm_connect_api::Error;
use reqwest::Url;

/// Parameters in lower case that tune Java's drivers, or say what ours do anyway.
const HARMLESS: &[&str] = &[
    "allowmultiqueries",
    "allowpublickeyretrieval",
    "applicationname",
    "autoreconnect",
    "autosave",
    "binarytransfer",
    "cacheprepstmts",
    "characterencoding",
    "charactersetresults",
    "connectiontimezone",
    "connecttimeout",
    "defaultfetchsize",
    "defaultrowfetchsize",
    "enabledtlsprotocols",
    "failoverreadonly",
    "logintimeout",
    "maxreconnects",
    "nullcatalogmeanscurrent",
    "nulldatabasemeanscurrent",
    "nullnamepatternmatchesall",
    "permitmysqlscheme",
    "preparethreshold",
    "prepstmtcachesize",
    "prepstmtcachesqllimit",
    "rewritebatchedinserts",
    "rewritebatchedstatements",
    "servertimezone",
    "sockettimeout",
    "stringtype",
    "tcpkeepalive",
    "tinyint1isbit",
    "tlsversions",
    "usecompression",
    "usecursorfetch",
    "usejdbccomplianttimezoneshift",
    "uselegacydatetimecode",
    "useserverprepstmts",
    "useunicode",
];

pub(super) struct JdbcUrl {
    pub(super) native: String,
    pub(super) database: Option<String>,
    /// MySQL's `0000-00-00` is null, and otherwise an error.
    pub(super) has_null_dates: bool,
}

impl JdbcUrl {
    pub(super) fn parse(text: &str) -> Result<Self, Error> {
        let text = text.strip_prefix("jdbc:").unwrap_or(text);
        match text.split(':').next().unwrap_or_default() {
            "sqlite" => {
                return Ok(Self {
                    native: text.replacen("sqlite:file:", "sqlite:", 1),
                    database: None,
                    has_null_dates: false,
                });
            }
            "postgresql" | "mysql" | "mariadb" => {}
            driver => return Err(unknown_driver(driver, text)),
        }

        let url = Url::parse(text)
            .ok()
            .filter(|url| url.host_str().is_some_and(|host| !host.contains(',')));
        let mut url = url.ok_or_else(|| {
            Error::config(
                "connection.url must have the form jdbc:DRIVER://HOST:PORT/DATABASE, with one host",
            )
        })?;

        let given: Vec<_> = url
            .query_pairs()
            .map(|(name, value)| (name.to_ascii_lowercase(), value.into_owned()))
            .collect();
        // MySQL's drivers spell a value as `convertToNull` or as `CONVERT_TO_NULL`.
        let has = |name: &str, value: &str| {
            given.iter().any(|(given_name, given_value)| {
                given_name == name && given_value.replace('_', "").eq_ignore_ascii_case(value)
            })
        };
        let tls = match url.scheme() {
            "postgresql" => postgres_tls(&given),
            // Unlike MySQL's driver, MariaDB's checks the certificate and the name.
            "mariadb" if has("usessl", "true") => Some("verify_identity"),
            _ => mysql_tls(&has),
        };

        // The derived TLS mode comes first, so that an explicit `sslmode` overrides it.
        url.set_query(None);
        url.query_pairs_mut()
            .extend_pairs(tls.map(|mode| ("sslmode", mode)));
        for (name, value) in &given {
            translate(&mut url, name, value)?;
        }

        let database =
            Some(url.path().trim_start_matches('/').to_owned()).filter(|name| !name.is_empty());
        Ok(Self {
            native: url.into(),
            database,
            has_null_dates: has("zerodatetimebehavior", "converttonull"),
        })
    }
}

/// A text that is no URL may be a secret, so only a driver's name is repeated.
fn unknown_driver(driver: &str, url: &str) -> Error {
    let is_named = url.contains(':')
        && !driver.is_empty()
        && driver.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let lack = if is_named {
        format!("Klamm has no driver for {driver:.20}; ")
    } else {
        String::new()
    };
    Error::config(format!(
        "{lack}connection.url must be a PostgreSQL, MySQL, MariaDB or SQLite URL; for another database, run the Java \
         connector in Kafka's own worker"
    ))
}

/// `ssl=true` checks the certificate and the name. A `sslmode` follows it in the URL, and so wins.
fn postgres_tls(given: &[(String, String)]) -> Option<&'static str> {
    let is_on = given
        .iter()
        .any(|(name, value)| name == "ssl" && !value.eq_ignore_ascii_case("false"));
    let is_unchecked = given.iter().any(|(name, _)| name == "sslfactory");
    is_on.then_some(if is_unchecked {
        "require"
    } else {
        "verify-full"
    })
}

fn mysql_tls(has: &dyn Fn(&str, &str) -> bool) -> Option<&'static str> {
    if has("verifyservercertificate", "true") && !has("usessl", "false") {
        Some("verify_ca")
    } else if has("usessl", "true") || has("requiressl", "true") {
        Some("required")
    } else if has("usessl", "false") && !has("allowpublickeyretrieval", "true") {
        // Our driver cannot send a password with the server's public key. So a URL that relies on
        // that key does not get here, and uses TLS if there is any.
        Some("disabled")
    } else {
        None
    }
}

/// Adds a JDBC parameter, whose name is in lower case, to the URL in the form that our driver reads.
fn translate(url: &mut Url, name: &str, value: &str) -> Result<(), Error> {
    let is_postgres = url.scheme() == "postgresql";
    let no_host = |()| Error::config("connection.url must name a host");
    let lower = value.to_ascii_lowercase();
    let (name, value) = match (name, lower.as_str()) {
        // The setters escape all but the percent sign.
        ("user", _) => {
            return url
                .set_username(&value.replace('%', "%25"))
                .map_err(no_host);
        }
        ("password", _) => {
            return url
                .set_password(Some(&value.replace('%', "%25")))
                .map_err(no_host);
        }
        ("currentschema", _) if is_postgres => ("options[search_path]", value),
        ("sslrootcert" | "sslcert" | "sslkey" | "options", _) if is_postgres => (name, value),
        ("sslmode", mode) if is_postgres => (name, mode),
        // MariaDB's names of the modes become MySQL's.
        ("sslmode", "disable") => (name, "disabled"),
        ("sslmode", "trust") => (name, "required"),
        ("sslmode", "verify-ca") => (name, "verify_ca"),
        ("sslmode", "verify-full") => (name, "verify_identity"),
        ("sslmode", mode) => (name, mode),
        ("serversslcert", _) if !is_postgres => ("ssl-ca", value),
        // `JdbcUrl::parse` has already applied the parameters of these three arms.
        ("ssl", _) | ("sslfactory", "org.postgresql.ssl.nonvalidatingfactory") if is_postgres => {
            return Ok(());
        }
        ("usessl" | "requiressl" | "verifyservercertificate", "true" | "false") if !is_postgres => {
            return Ok(());
        }
        ("zerodatetimebehavior", "converttonull" | "convert_to_null" | "exception") => {
            return Ok(());
        }
        _ if HARMLESS.contains(&name) => return Ok(()),
        _ => {
            return Err(Error::config(format!(
                "connection.url has the parameter {name}, which is not supported as it is set"
            )));
        }
    };
    url.query_pairs_mut().append_pair(name, value);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_translated_or_refused() {
        for (given, native) in [
            (
                "postgresql://h/d?currentSchema=s&user=u&password=p%25",
                Some("postgresql://u:p%25@h/d?options%5Bsearch_path%5D=s"),
            ),
            (
                "postgresql://h:1/d?ssl=true&stringtype=unspecified",
                Some("postgresql://h:1/d?sslmode=verify-full"),
            ),
            (
                "mysql://h/d?useSSL=true&serverTimezone=UTC",
                Some("mysql://h/d?sslmode=required"),
            ),
            (
                "mariadb://h/d?sslMode=verify-full",
                Some("mariadb://h/d?sslmode=verify_identity"),
            ),
            (
                "mariadb://h/d?useSsl=true",
                Some("mariadb://h/d?sslmode=verify_identity"),
            ),
            ("mysql://h/d?sessionVariables=sql_mode=ANSI", None),
            ("mysql://h/d?zeroDateTimeBehavior=round", None),
            ("postgresql://a,b/d", None),
            ("oracle:thin:@h:1521/d", None),
        ] {
            assert_eq!(
                JdbcUrl::parse(&format!("jdbc:{given}"))
                    .ok()
                    .map(|url| url.native)
                    .as_deref(),
                native
            );
        }
    }
}
