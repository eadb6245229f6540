//! A client from the settings of Confluent's serializers.

use base64::prelude::{BASE64_STANDARD, Engine};
use klamm_http::requester::header::{HeaderValue, InvalidHeaderValue};
use klamm_net::tls::TlsConnector;
use klamm_net::{Password, Secrets, SecuritySettings};

use super::Client;
use crate::{ConfigError, Error};

/// The credentials in a client's settings.
#[derive(Clone)]
pub(super) struct Login {
    scheme: Scheme,
    secret: Password,
}

#[derive(Clone, Copy)]
enum Scheme {
    Basic,
    Bearer,
}

impl Client {
    /// Takes `schema.registry.url`, `basic.auth.user.info` (`user:password`), `bearer.auth.token` and
    /// `schema.registry.ssl.*`. Other names are skipped, so one file can also hold a Kafka client's settings.
    pub fn from_properties<'p>(
        properties: impl IntoIterator<Item = (&'p str, &'p str)>,
    ) -> Result<Self, ConfigError> {
        Self::following(properties, &[], "")
    }

    /// Like [`Self::from_properties`]. The credentials and TLS settings that came from `sources`, where their names
    /// have `prefix`, follow their rotation.
    #[doc(hidden)]
    pub fn following<'p>(
        properties: impl IntoIterator<Item = (&'p str, &'p str)>,
        sources: &[Secrets],
        prefix: &str,
    ) -> Result<Self, ConfigError> {
        let mut urls = "";
        let mut tls = None::<SecuritySettings>;
        let mut login = None;

        for (name, value) in properties {
            let own = name.strip_prefix("schema.registry.");
            let value = value.trim();
            let mut log_in = |scheme: Scheme| {
                scheme.header(value).map_err(|error| invalid(name, error))?;
                let secret = Password::new(name, value, sources, prefix);
                login = Some(Login { scheme, secret });
                Ok(())
            };

            // The logins count with or without the prefix. Without it, `ssl.*` belongs to the Kafka client.
            match own.unwrap_or(name) {
                "url" if own.is_some() => urls = value,
                "basic.auth.user.info" => log_in(Scheme::Basic)?,
                "bearer.auth.token" => log_in(Scheme::Bearer)?,
                ssl if own.is_some() && ssl.starts_with("ssl.") => {
                    tls.get_or_insert_default().set(ssl, value)
                }
                _ => {}
            }
        }

        if let Some(tls) = &mut tls {
            for secrets in sources {
                tls.follow(secrets, &format!("{prefix}schema.registry."));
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

impl Login {
    /// Returns the `Authorization` with the current secret.
    pub(super) async fn header(&self) -> Result<HeaderValue, Error> {
        let header = self.scheme.header(&self.secret.current().await);
        header.map_err(|error| Error::Unreachable(format!("bearer.auth.token: {error}")))
    }
}

impl Scheme {
    fn header(self, secret: &str) -> Result<HeaderValue, InvalidHeaderValue> {
        let mut header = HeaderValue::try_from(match self {
            Self::Basic => format!("Basic {}", BASE64_STANDARD.encode(secret)),
            Self::Bearer => format!("Bearer {secret}"),
        })?;
        header.set_sensitive(true);
        Ok(header)
    }
}

fn invalid(name: &str, problem: impl ToString) -> ConfigError {
    ConfigError::Invalid {
        name: name.to_owned(),
        problem: problem.to_string(),
    }
}
