//! A client from the settings of Confluent's serializers.

use base64::prelude::{BASE64_STANDARD, Engine};
use klamm_http::requester::header::HeaderValue;
use klamm_net::SecuritySettings;
use klamm_net::tls::TlsConnector;

use super::Client;
use crate::ConfigError;

impl Client {
    /// Takes `schema.registry.url`, `basic.auth.user.info` (`user:password`), `bearer.auth.token` and
    /// `schema.registry.ssl.*`. Other names are skipped, so one file can also hold a Kafka client's settings.
    pub fn from_properties<'p>(
        properties: impl IntoIterator<Item = (&'p str, &'p str)>,
    ) -> Result<Self, ConfigError> {
        let mut urls = "";
        let mut tls = None::<SecuritySettings>;
        let mut login = None;

        for (name, value) in properties {
            let own = name.strip_prefix("schema.registry.");
            let value = value.trim();
            let mut log_in = |credentials: String| {
                let mut header =
                    HeaderValue::try_from(credentials).map_err(|error| invalid(name, error))?;
                header.set_sensitive(true);
                login = Some(header);
                Ok(())
            };

            // The logins count with or without the prefix. Without it, `ssl.*` belongs to the Kafka client.
            match own.unwrap_or(name) {
                "url" if own.is_some() => urls = value,
                "basic.auth.user.info" => {
                    log_in(format!("Basic {}", BASE64_STANDARD.encode(value)))?
                }
                "bearer.auth.token" => log_in(format!("Bearer {value}"))?,
                ssl if own.is_some() && ssl.starts_with("ssl.") => {
                    tls.get_or_insert_default().set(ssl, value)
                }
                _ => {}
            }
        }

        let tls = tls.as_ref().map(TlsConnector::reloading).transpose();
        let tls =
            tls.map_err(|error| invalid(&format!("schema.registry.{}", error.name), error.reason))?;
        let client = Self::with_tls(urls, tls.as_ref())
            .map_err(|error| invalid("schema.registry.url", error))?;
        Ok(Self { login, ..client })
    }
}

fn invalid(name: &str, problem: impl ToString) -> ConfigError {
    ConfigError::Invalid {
        name: name.to_owned(),
        problem: problem.to_string(),
    }
}
