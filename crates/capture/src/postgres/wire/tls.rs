//! The `database.ssl*` settings, which have the meaning that they have in PostgreSQL's own clients.

use std::net::IpAddr;

use base64::prelude::{BASE64_STANDARD, Engine};
use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::{Context, Error};
use klamm_net::SecuritySettings;
use klamm_net::tls::TlsConnector;

use crate::engine::Style;

const MODES: &[&str] = &[
    "disable",
    "allow",
    "prefer",
    "require",
    "verify-ca",
    "verify-full",
];

pub(crate) struct Tls {
    pub(crate) connector: TlsConnector,
    pub(crate) checks_certificate: bool,
    /// A server without TLS is accepted.
    pub(crate) is_optional: bool,
}

impl Tls {
    pub(crate) fn config() -> ConfigDef {
        let file = |name, doc| Setting::string(name).optional().doc(doc);
        let mode = Setting::string("database.sslmode").optional().one_of(MODES);
        ConfigDef::new()
            .define(mode.doc(
                "The TLS mode. Under Debezium's class name the default is prefer; otherwise it is disable for \
                 localhost and verify-full for other hosts.",
            ))
            .define(file(
                "database.sslrootcert",
                "PEM file of trusted CA certificates.",
            ))
            .define(file(
                "database.sslcert",
                "PEM file of the client's certificate.",
            ))
            .define(file(
                "database.sslkey",
                "File of the client's key, in PEM or PKCS #8.",
            ))
            .define(
                Setting::password("database.sslpassword")
                    .optional()
                    .doc("The password of the client key in database.sslkey."),
            )
    }

    /// `None` if the connection has no TLS.
    pub(crate) fn new(config: &Config, host: &str, style: Style) -> Result<Option<Self>, Error> {
        let text = |name| {
            Ok::<_, Error>(
                config
                    .get::<Option<String>>(name)?
                    .filter(|text| !text.is_empty()),
            )
        };

        let is_local = host == "localhost"
            || host
                .parse::<IpAddr>()
                .is_ok_and(|address| address.is_loopback());
        let mode = text("database.sslmode")?;
        let authorities = text("database.sslrootcert")?;
        let mode = match mode.as_deref() {
            None if style == Style::Debezium => "prefer",
            None if !is_local => "verify-full",
            None | Some("disable") => return Ok(None),
            Some(mode) => mode,
        };

        // The TLS connector takes Kafka's `ssl.*` settings, so these are translated.
        let checks_name = if mode == "verify-full" { "https" } else { "" };
        let mut settings =
            SecuritySettings::from_iter([("ssl.endpoint.identification.algorithm", checks_name)]);
        if let Some(file) = &authorities {
            settings.set("ssl.truststore.type", "PEM");
            settings.set("ssl.truststore.location", file);
        }

        for (name, own, label) in [
            (
                "ssl.keystore.certificate.chain",
                "database.sslcert",
                "CERTIFICATE",
            ),
            ("ssl.keystore.key", "database.sslkey", "PRIVATE KEY"),
        ] {
            if let Some(file) = text(own)? {
                let is_encrypted =
                    own == "database.sslkey" && text("database.sslpassword")?.is_some();
                let label = if is_encrypted {
                    "ENCRYPTED PRIVATE KEY"
                } else {
                    label
                };
                settings.set(
                    name,
                    &pem(
                        &std::fs::read(&file).context(format!("{own} cannot be read"))?,
                        label,
                    ),
                );
            }
        }
        if let Some(password) = text("database.sslpassword")? {
            settings.set("ssl.key.password", &password);
        }

        let connector = TlsConnector::new(&settings).map_err(|error| error.reason);
        Ok(Some(Self {
            connector: connector
                .context("database.sslrootcert, sslcert or sslkey cannot be used")?,
            // As in libpq, `require` checks the certificate if authorities are given.
            checks_certificate: mode.starts_with("verify")
                || (mode == "require" && authorities.is_some()),
            is_optional: matches!(mode, "allow" | "prefer"),
        }))
    }
}

/// Java's driver wants its files in DER, so users bring those too.
fn pem(bytes: &[u8], label: &str) -> String {
    match str::from_utf8(bytes) {
        Ok(text) if text.contains("-----BEGIN") => format!("{text}\n"),
        _ => format!(
            "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
            BASE64_STANDARD.encode(bytes)
        ),
    }
}
