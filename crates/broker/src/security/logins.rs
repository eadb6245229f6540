//! The SASL mechanisms of one listener, and the settings that their logins are checked with.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_config::{Layers, SecurityConfig};
use klamm_login::kerberos::{self, Service};
use klamm_login::{JAAS, built_in_class, login_module, strimzi};
use klamm_net::{SecuritySettings, SettingError};
use klamm_security::Principal;
use klamm_security::kerberos_principal::KerberosRules;
use klamm_security::sasl::oauthbearer::signed::SignedPolicy;
use klamm_security::sasl::oauthbearer::unsecured::UnsecuredPolicy;
use klamm_security::sasl::oauthbearer::{AcceptedToken, TokenRefusal, groups};
use klamm_security::sasl::scram::Hash;
use klamm_security::sasl::{Mechanism, Server};

use super::listener_security::ListenerUse;
use super::signing_keys::{self, JWKS_URL, SigningKeys};

const ENABLED: &str = "sasl.enabled.mechanisms";
const GROUPS_CLAIM: &str = "klamm.sasl.oauthbearer.groups.claim.name";
const HANDLER: &str = "sasl.server.callback.handler.class";

/// Identifies a SCRAM credential.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ScramUser {
    pub(crate) name: String,
    pub(crate) mechanism: &'static str,
}

impl ScramUser {
    /// Returns the credential that a node with these settings logs in with, if it uses SCRAM.
    pub(super) fn of(own: &SecuritySettings) -> Option<Self> {
        let mechanism @ Mechanism::Scram(_) = own.get("sasl.mechanism")?.parse().ok()? else {
            return None;
        };
        Some(Self {
            name: login_module(own).ok()?.option("username")?.to_owned(),
            mechanism: mechanism.name(),
        })
    }
}

/// The default has no mechanism.
#[derive(Default)]
pub(crate) struct Logins {
    pub(crate) mechanisms: Vec<Mechanism>,
    /// Passwords of PLAIN.
    pub(super) passwords: BTreeMap<String, String>,
    /// `connections.max.reauth.ms` of the mechanisms that have it set.
    pub(super) session_ms_max: BTreeMap<Mechanism, i64>,
    tokens: Option<TokenPolicy>,
    /// The claim that names the groups of a token's user.
    groups_claim: Option<String>,
    kerberos: Option<(Box<dyn Service>, KerberosRules)>,
}

enum TokenPolicy {
    Signed(SignedPolicy, Arc<SigningKeys>),
    /// For development.
    Unsecured(UnsecuredPolicy),
}

impl Logins {
    /// Reads the settings. A reload passes the logins `before` it, whose signing keys are kept.
    pub(super) fn new(
        layers: &Layers,
        listener: &ListenerUse,
        before: Option<&Self>,
    ) -> Result<Self, SettingError> {
        let config = SecurityConfig::for_listener(layers, &listener.name);
        let mut logins = Self {
            mechanisms: enabled(&config)?,
            ..Self::default()
        };

        for mechanism in logins.mechanisms.clone() {
            let settings = listener.sasl_settings(layers, mechanism)?;
            // This fails if the setting names a Java plugin, which Klamm cannot load.
            built_in_class(&settings, HANDLER)?;
            let limit_ms = settings.number("connections.max.reauth.ms", /* default */ 0)?;
            if limit_ms > 0 {
                logins.session_ms_max.insert(mechanism, limit_ms);
            }

            match mechanism {
                Mechanism::Plain => {
                    logins.passwords = login_module(&settings)?.options_under("user_")
                }
                Mechanism::OauthBearer => {
                    logins.tokens = Some(token_policy(&config, &settings, before)?);
                    logins.groups_claim = settings.get(GROUPS_CLAIM).map(str::to_owned);
                }
                Mechanism::Gssapi => logins.kerberos = Some(kerberos_service(&settings)?),
                // SCRAM has its credentials in the metadata.
                Mechanism::Scram(_) => {}
            }
        }

        // A reload does not repeat the warnings.
        if before.is_none() {
            logins.warn_of_surprises(layers, listener);
        }
        Ok(logins)
    }

    fn warn_of_surprises(&self, layers: &Layers, listener: &ListenerUse) {
        let name = &listener.name;
        if let Some(TokenPolicy::Unsecured(_)) = self.tokens {
            tracing::warn!(
                "listener {name} accepts unsecured bearer tokens, which anyone can forge"
            );
        }

        let setting = format!("listener.name.{}.plain.{JAAS}", name.to_lowercase());
        let line = login_module(&listener.settings(layers, Some(Mechanism::Plain.name())));
        let is_shared = !listener.has_own_line(layers, Mechanism::Plain)
            && line.is_ok_and(|line| line.options_under("user_") == self.passwords);
        if self.mechanisms.contains(&Mechanism::Plain) && self.passwords.is_empty() {
            tracing::warn!(
                "listener {name} starts without users for PLAIN; add user_NAME options to {setting}, or to the \
                 KafkaServer section of a JAAS file specified in KAFKA_OPTS"
            );
        } else if is_shared && !self.passwords.is_empty() {
            tracing::warn!(
                "listener {name} accepts the users in {JAAS}, which Kafka ignores without a listener prefix; use \
                 {setting} instead"
            );
        }
    }

    /// Returns whether any user could log in, given whether a SCRAM mechanism has credentials.
    pub(super) fn has_users(&self, has_credentials: impl Fn(Hash) -> bool) -> bool {
        self.mechanisms.iter().any(|mechanism| match mechanism {
            Mechanism::Plain => !self.passwords.is_empty(),
            Mechanism::Scram(hash) => has_credentials(*hash),
            Mechanism::OauthBearer | Mechanism::Gssapi => true,
        })
    }

    /// Returns the server for one login.
    pub(crate) fn server(&self, mechanism: Mechanism, nonce: String) -> Server {
        match mechanism {
            Mechanism::Gssapi => {
                Server::Gssapi(self.kerberos.as_ref().map(|(service, _)| service.accept()))
            }
            _ => Server::new(mechanism, nonce),
        }
    }

    /// Returns the principal of an authenticated user; `None` for a Kerberos principal that no rule maps.
    pub(super) fn principal(&self, mechanism: Mechanism, user: &str) -> Option<Principal> {
        match (mechanism, &self.kerberos) {
            (Mechanism::Gssapi, Some((_, rules))) => {
                rules.apply(user).map(|user| Principal::user(&user))
            }
            _ => Some(Principal::user(user)),
        }
    }

    /// Returns the principal that a login with this node's settings gets. Only the identity provider knows it
    /// for a signed token.
    pub(super) fn own_principal(&self, own: &SecuritySettings) -> Option<Principal> {
        let mechanism = own.get("sasl.mechanism")?.parse().ok()?;
        let option = match mechanism {
            Mechanism::Plain | Mechanism::Scram(_) => "username",
            Mechanism::Gssapi => "principal",
            Mechanism::OauthBearer if self.signing_keys().is_some() => return None,
            Mechanism::OauthBearer => "unsecuredLoginStringClaim_sub",
        };
        self.principal(mechanism, login_module(own).ok()?.option(option)?)
    }

    pub(super) fn signing_keys(&self) -> Option<&Arc<SigningKeys>> {
        match &self.tokens {
            Some(TokenPolicy::Signed(_, keys)) => Some(keys),
            _ => None,
        }
    }

    pub(super) fn check_token(
        &self,
        token: &str,
        now_ms: i64,
    ) -> Result<AcceptedToken, TokenRefusal> {
        let mut accepted = match &self.tokens {
            Some(TokenPolicy::Signed(policy, keys)) => keys.check(policy, token, now_ms),
            Some(TokenPolicy::Unsecured(policy)) => policy.check(token, now_ms),
            None => Err(TokenRefusal::InvalidToken(
                "this listener does not accept OAuth bearer tokens".to_owned(),
            )),
        }?;
        if let Some(claim) = &self.groups_claim {
            accepted.groups = groups(token, claim)?;
        }
        Ok(accepted)
    }
}

fn enabled(config: &SecurityConfig) -> Result<Vec<Mechanism>, SettingError> {
    let known: Vec<_> = Mechanism::ALL
        .iter()
        .map(|mechanism| mechanism.name())
        .collect();
    let unknown = |name: &str| {
        SettingError::new(
            ENABLED,
            format!("'{name}' is not one of {}", known.join(", ")),
        )
    };

    if config.sasl_enabled_mechanisms.is_empty() {
        return Err(unknown(""));
    }
    config
        .sasl_enabled_mechanisms
        .iter()
        .map(|name| name.trim().parse().map_err(|()| unknown(name)))
        .collect()
}

fn kerberos_service(
    settings: &SecuritySettings,
) -> Result<(Box<dyn Service>, KerberosRules), SettingError> {
    const RULES: &str = "sasl.kerberos.principal.to.local.rules";
    let service = kerberos::service(&login_module(settings)?)?;
    let rules = if settings.get(RULES).is_some() {
        settings.list(RULES)
    } else {
        vec!["DEFAULT"]
    };
    let rules = KerberosRules::parse(&rules, service.default_realm())
        .map_err(|error| SettingError::new(RULES, error))?;
    Ok((service, rules))
}

/// Returns how bearer tokens are checked: by their signatures if the settings name a JWKS URL, or else as unsecured
/// tokens. Fails if the settings name a Java plugin.
fn token_policy(
    config: &SecurityConfig,
    settings: &SecuritySettings,
    before: Option<&Logins>,
) -> Result<TokenPolicy, SettingError> {
    built_in_class(settings, "sasl.oauthbearer.jwt.validator.class")?;

    // The task that fetches the keys starts only with the listener. So a reload keeps the keys, and can neither add the
    // mechanism nor change their provider.
    let keys = match before {
        None => SigningKeys::new(settings)?.map(Arc::new),
        Some(before) if before.tokens.is_some() => before.signing_keys().cloned(),
        Some(_) => {
            return Err(SettingError::new(
                ENABLED,
                "add OAUTHBEARER to the node's configuration file, and restart the node",
            ));
        }
    };

    if keys.as_ref().map(|keys| &keys.provider) != signing_keys::provider(settings)?.as_ref() {
        return Err(SettingError::new(
            JAAS,
            "restart the node to change where and how signing keys are fetched",
        ));
    }
    if let Some(keys) = keys {
        return Ok(TokenPolicy::Signed(signed_policy(config, settings)?, keys));
    }

    // Neither a forgotten URL nor a removed plugin must turn into a listener that accepts everybody. Options
    // that Kafka's own module does not read were meant for a plugin.
    let module = login_module(settings)?;
    let foreign_option = module
        .options
        .keys()
        .find(|name| !name.starts_with("unsecured") && !name.starts_with("extension_"));
    let asks_for_unsecured = match built_in_class(settings, HANDLER)? {
        Some(class) => class == "OAuthBearerUnsecuredValidatorCallbackHandler",
        None => {
            module.class == "OAuthBearerLoginModule"
                && foreign_option.is_none()
                && config.sasl_oauthbearer_expected_issuer.is_none()
        }
    };

    if !asks_for_unsecured {
        let mut reason = "OAUTHBEARER needs it to check the signatures of tokens".to_owned();
        if let Some(option) = foreign_option {
            reason += &format!(
                "; unsecured tokens are not accepted while {JAAS} has the option {option}"
            );
        }
        return Err(SettingError::new(JWKS_URL, reason));
    }
    let policy = UnsecuredPolicy::from_options(&module.options_under("unsecuredValidator"));
    policy
        .map(TokenPolicy::Unsecured)
        .map_err(|error| SettingError::new(JAAS, error))
}

fn signed_policy(
    config: &SecurityConfig,
    settings: &SecuritySettings,
) -> Result<SignedPolicy, SettingError> {
    // `settings` has these names only if they were translated from Strimzi's JAAS options. They then override Kafka's
    // settings in `config`.
    let translated = |name: &str| {
        settings
            .get(&format!("sasl.oauthbearer.{name}"))
            .map(str::to_owned)
    };
    let issuer = translated("expected.issuer").or(config.sasl_oauthbearer_expected_issuer.clone());
    let audience = translated("expected.audience").map(|audience| vec![audience]);
    let policy = SignedPolicy {
        sub_claim: translated("sub.claim.name")
            .unwrap_or(config.sasl_oauthbearer_sub_claim_name.clone()),
        scope_claim: config.sasl_oauthbearer_scope_claim_name.clone(),
        clock_skew_seconds: config.sasl_oauthbearer_clock_skew_seconds.max(0) as u32,
        issuer: issuer.filter(|issuer| !issuer.is_empty()),
        audiences: audience.unwrap_or(config.sasl_oauthbearer_expected_audience.clone()),
        requires_bearer_type: settings.is_true(strimzi::CHECKS_TYPE),
    };

    let require = |is_set: bool, name, waiver| {
        if is_set || settings.is_true(waiver) {
            Ok(())
        } else {
            Err(SettingError::new(
                name,
                "must be set, so that tokens issued for other services are rejected",
            ))
        }
    };

    require(
        policy.issuer.is_some(),
        "sasl.oauthbearer.expected.issuer",
        "sasl.oauthbearer.allow.unverified.issuer",
    )?;
    let has_audience = !policy.audiences.is_empty();
    require(
        has_audience,
        "sasl.oauthbearer.expected.audience",
        "sasl.oauthbearer.allow.unverified.audience",
    )?;
    Ok(policy)
}
