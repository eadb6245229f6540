//! The parts of SASL that touch the outside world, for brokers and clients alike.
//!
//! `klamm-security` has the exchanges, and `klamm-net` carries their messages. This crate joins the two:
//! [`link_security`] turns Kafka's client settings into credentials, fetching tokens from an [`Endpoint`] and
//! tickets through [`kerberos`].

mod assertion;
mod clock;
mod endpoint;
mod java_options;
pub mod kerberos;
mod password;
mod plugins;
pub mod strimzi;
mod token;
mod token_request;

use std::sync::Arc;

use klamm_net::peer::{Authenticator, Exchange, LinkSecurity, LoginError, StartedExchange};
use klamm_net::tls::TlsConnector;
use klamm_net::{SecuritySettings, SettingError};
use klamm_security::jaas::{self, LoginModule};
use klamm_security::sasl::{Client, Login, Mechanism};

pub use self::endpoint::Endpoint;
pub use self::java_options::JavaOptions;
pub use self::plugins::built_in_class;

/// The setting that holds the login module.
pub const JAAS: &str = "sasl.jaas.config";

/// Reads `security.protocol` and the `ssl.*` and `sasl.*` settings that it calls for. Waits for the disk.
///
/// # Errors
/// When a setting or a store cannot be used.
pub fn link_security(settings: &SecuritySettings) -> Result<LinkSecurity, SettingError> {
    const NAME: &str = "security.protocol";
    let (has_tls, has_sasl) = match settings
        .get(NAME)
        .unwrap_or("PLAINTEXT")
        .to_ascii_uppercase()
        .as_str()
    {
        "PLAINTEXT" => (false, false),
        "SSL" => (true, false),
        "SASL_PLAINTEXT" => (false, true),
        "SASL_SSL" => (true, true),
        _ => {
            return Err(SettingError::new(
                NAME,
                "must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL",
            ));
        }
    };

    let mut security = LinkSecurity::default();
    if has_tls {
        security.tls = Some(TlsConnector::new(settings)?);
    }
    if has_sasl {
        security.sasl = Some(authenticator(settings)?);
    }
    Ok(security)
}

/// Returns the one login module of `sasl.jaas.config`, or a module without options if the setting is unset.
///
/// # Errors
/// When the text is not one module.
pub fn login_module(settings: &SecuritySettings) -> Result<LoginModule, SettingError> {
    let modules = jaas::parse(settings.get(JAAS).unwrap_or_default());
    let mut modules = modules.map_err(|error| SettingError::new(JAAS, error))?;
    if modules.len() > 1 {
        return Err(SettingError::new(
            JAAS,
            "must contain exactly one login module",
        ));
    }
    Ok(modules.pop().unwrap_or_default())
}

fn authenticator(settings: &SecuritySettings) -> Result<Arc<dyn Authenticator>, SettingError> {
    const NAME: &str = "sasl.mechanism";
    // `sasl.mechanisms` and `sasl.username` are librdkafka's names.
    let name = settings
        .get(NAME)
        .or(settings.get("sasl.mechanisms"))
        .unwrap_or("GSSAPI");
    let mechanism = name.to_ascii_uppercase().parse().map_err(|()| {
        let known: Vec<_> = Mechanism::ALL
            .iter()
            .map(|mechanism| mechanism.name())
            .collect();
        SettingError::new(NAME, format!("{name} is not one of {}", known.join(", ")))
    })?;

    let mut settings = settings.clone();
    // Without credentials in the settings, the login module comes from the JAAS file that `KAFKA_OPTS` names.
    if settings.get_even_empty(JAAS).is_none() && settings.get("sasl.username").is_none() {
        JavaOptions::of_process().complete(&mut settings, &["KafkaClient"], mechanism)?;
    }
    if mechanism == Mechanism::OauthBearer {
        // This turns the `oauth.*` options of Strimzi's login into Kafka's settings.
        strimzi::translate(&mut settings)?;
    }

    let settings = &settings;
    // This refuses a Java plugin, which Klamm cannot load.
    built_in_class(settings, "sasl.login.callback.handler.class")?;
    let module = login_module(settings)?;
    Ok(match mechanism {
        Mechanism::Plain => Arc::new(password::Password::new(
            /* hash */ None, settings, &module,
        )?),
        Mechanism::Scram(hash) => Arc::new(password::Password::new(Some(hash), settings, &module)?),
        Mechanism::OauthBearer => Arc::new(token::Tokens::new(settings, &module)?),
        Mechanism::Gssapi => kerberos::initiator(settings, &module)?,
    })
}

fn begin(login: &Login, nonce: &str) -> StartedExchange {
    let (client, first) = login.start(nonce);
    (Box::new(RunningClient(client)), first)
}

struct RunningClient(Client);

impl Exchange for RunningClient {
    fn respond(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, LoginError> {
        self.0
            .respond(challenge)
            .map_err(|error| LoginError::Refused(error.to_string()))
    }
}
