//! The `oauth.*` options of strimzi-kafka-oauth, translated to Kafka's settings.
//!
//! An option that is not known here is refused, since it may be a check: a custom claim, or introspection.

use klamm_net::{SecuritySettings, SettingError};
use klamm_security::jaas::LoginModule;

use crate::{JAAS, JavaOptions, login_module};

/// Set to `true` where a token's type must be `Bearer`. Kafka has no such setting.
pub const CHECKS_TYPE: &str = "oauth.check.access.token.type";

/// How long signing keys count after the last fetch, in milliseconds. Kafka has no such setting.
pub const KEYS_EXPIRY: &str = "oauth.jwks.expiry.ms";

const HANDLERS: [(&str, &str); 2] = [
    (
        "sasl.server.callback.handler.class",
        "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler",
    ),
    (
        "sasl.login.callback.handler.class",
        "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler",
    ),
];
const JWKS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const SIGNED_HANDLER: &str =
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler";

/// Options, without `oauth.`, and their settings. Seconds become milliseconds.
const RENAMED: [(&str, &str); 11] = [
    ("client.id", "sasl.oauthbearer.client.credentials.client.id"),
    (
        "client.secret",
        "sasl.oauthbearer.client.credentials.client.secret",
    ),
    ("connect.timeout.seconds", "sasl.login.connect.timeout.ms"),
    ("jwks.endpoint.uri", JWKS_URL),
    ("jwks.expiry.seconds", KEYS_EXPIRY),
    (
        "jwks.refresh.seconds",
        "sasl.oauthbearer.jwks.endpoint.refresh.ms",
    ),
    ("read.timeout.seconds", "sasl.login.read.timeout.ms"),
    ("scope", "sasl.oauthbearer.scope"),
    ("token.endpoint.uri", "sasl.oauthbearer.token.endpoint.url"),
    ("username.claim", "sasl.oauthbearer.sub.claim.name"),
    ("valid.issuer.uri", "sasl.oauthbearer.expected.issuer"),
];
const SWITCHES: [&str; 3] = ["check.access.token.type", "check.audience", "check.issuer"];
/// These tune caches, retries and metrics.
const WITHOUT_EFFECT: [&str; 7] = [
    "config.id",
    "enable.metrics",
    "fail.fast",
    "http.retries",
    "http.retry.pause.millis",
    "include.accept.header",
    "jwks.refresh.min.pause.seconds",
];

/// Rewrites the settings of OAUTHBEARER if they are made for Strimzi's handlers.
///
/// # Errors
/// When an option has no counterpart.
pub fn translate(settings: &mut SecuritySettings) -> Result<(), SettingError> {
    let mut module = login_module(settings)?;
    let options: SecuritySettings = module.options_under("oauth.").into_iter().collect();
    let has_handler = HANDLERS
        .iter()
        .any(|(name, class)| settings.get(name) == Some(*class));
    // Options left from Strimzi beside Kafka's own URLs, without its handlers, mean nothing to Kafka either.
    let has_url = ["jwks", "token"].iter().any(|of| {
        settings
            .get(&format!("sasl.oauthbearer.{of}.endpoint.url"))
            .is_some()
    });
    if !has_handler && (has_url || options == SecuritySettings::default()) {
        return Ok(());
    }
    refuse_options_elsewhere()?;

    // Kafka's validator may stand beside Strimzi's login, and then keeps its own settings.
    let (validator, class) = HANDLERS[0];
    let strimzi_validates =
        settings.get(validator) == Some(class) || settings.get(JWKS_URL).is_none();
    if strimzi_validates {
        // Strimzi's defaults, which Kafka's settings of the same meaning do not change.
        settings.set("sasl.oauthbearer.jwks.endpoint.refresh.ms", "300000");
        settings.set(KEYS_EXPIRY, "360000");
        settings.set("sasl.oauthbearer.sub.claim.name", "sub");
        translate_checks(&options, settings)?;
    }

    for (name, value) in module.options_under("oauth.") {
        if strimzi_validates || !is_of_validator(&name) {
            translate_option(&name, value, settings, &mut module)?;
        }
    }

    // Keys that expire before their next refresh would leave times in which no token is accepted.
    let ms = |name| settings.number(name, 0_u64);
    if strimzi_validates && ms(KEYS_EXPIRY)? <= ms("sasl.oauthbearer.jwks.endpoint.refresh.ms")? {
        return Err(refused(
            "jwks.expiry.seconds",
            "must be above oauth.jwks.refresh.seconds",
        ));
    }

    module.options.retain(|name, _| !name.starts_with("oauth."));
    settings.set(JAAS, &module.to_text());
    // Strimzi's handlers are replaced. The handler for signed tokens keeps a missing URL from turning into unsecured
    // tokens. The login needs no handler, and an empty setting counts as unset.
    for ((name, class), own) in HANDLERS.into_iter().zip([SIGNED_HANDLER, ""]) {
        if settings.get(name).is_none_or(|named| named == class) {
            settings.set(name, own);
        }
    }
    Ok(())
}

fn translate_option(
    name: &str,
    value: String,
    settings: &mut SecuritySettings,
    module: &mut LoginModule,
) -> Result<(), SettingError> {
    match RENAMED.iter().find(|(option, _)| *option == name) {
        Some(_) if name == "username.claim" && value.trim().starts_with('[') => {
            return Err(refused(
                name,
                "is a path to a nested claim, but Klamm reads the user name only from a top-level claim",
            ));
        }
        Some((_, setting)) if name.ends_with(".seconds") => {
            let seconds: u32 = value
                .trim()
                .parse()
                .map_err(|_| refused(name, "is not a number"))?;
            settings.set(setting, &(u64::from(seconds) * 1000).to_string());
        }
        Some((_, setting)) => settings.set(setting, &value),
        // Kafka reads the TLS settings for the identity provider from the login module's options.
        None if name.starts_with("ssl.") => {
            module.options.insert(name.to_owned(), value);
        }
        // `translate_checks` reads the switches.
        None if SWITCHES.contains(&name) || WITHOUT_EFFECT.contains(&name) => {}
        None => {
            return Err(refused(
                name,
                "has no equivalent in Klamm, so Klamm would accept different tokens or derive different user names \
                 than Strimzi",
            ));
        }
    }
    Ok(())
}

/// Translates the `SWITCHES`, with Strimzi's defaults. Its check of the audience looks for the client id.
fn translate_checks(
    options: &SecuritySettings,
    settings: &mut SecuritySettings,
) -> Result<(), SettingError> {
    let is_on =
        |name: &str, default: bool| match options.get(name).map(str::to_ascii_lowercase).as_deref()
        {
            None => Ok(default),
            Some("true" | "yes" | "y" | "1") => Ok(true),
            Some("false" | "no" | "n" | "0") => Ok(false),
            Some(_) => Err(refused(name, "is neither true nor false")),
        };

    settings.set(
        CHECKS_TYPE,
        &is_on("check.access.token.type", true)?.to_string(),
    );
    settings.set(
        "sasl.oauthbearer.allow.unverified.issuer",
        &(!is_on("check.issuer", true)?).to_string(),
    );

    if is_on("check.audience", false)? {
        let id = options
            .get("client.id")
            .ok_or_else(|| refused("check.audience", "needs oauth.client.id"))?;
        settings.set("sasl.oauthbearer.expected.audience", id);
    } else {
        settings.set("sasl.oauthbearer.allow.unverified.audience", "true");
    }
    Ok(())
}

/// Strimzi also takes its options from the environment and from system properties.
fn refuse_options_elsewhere() -> Result<(), SettingError> {
    let properties = JavaOptions::of_process();
    let variables = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let is_option = |name: &String| {
        name.to_ascii_lowercase()
            .replace('_', ".")
            .strip_prefix("oauth.")
            .is_some_and(|option| {
                is_of_validator(option) || option.starts_with("ssl.") || option == "client.id"
            })
    };

    match variables
        .chain(properties.names().map(str::to_owned))
        .find(is_option)
    {
        Some(name) => Err(SettingError::new(
            JAAS,
            format!("{name} is not read; move it into the login module as an oauth.* option"),
        )),
        None => Ok(()),
    }
}

fn is_of_validator(option: &str) -> bool {
    let groups = [
        "check.",
        "custom.",
        "fallback.",
        "introspection.",
        "jwks.",
        "username.",
        "valid.",
    ];
    groups.iter().any(|group| option.starts_with(group))
}

fn refused(name: &str, reason: &str) -> SettingError {
    SettingError::new(JAAS, format!("Strimzi's option oauth.{name} {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(options: &str) -> Result<SecuritySettings, SettingError> {
        let mut settings = SecuritySettings::from_iter([(
            JAAS,
            format!("OAuthBearerLoginModule required {options};"),
        )]);
        translate(&mut settings).map(|()| settings)
    }

    #[test]
    fn options_become_settings() {
        let options = r#"oauth.jwks.endpoint.uri="file:keys" oauth.jwks.refresh.seconds=7 oauth.client.id=kafka
            oauth.check.audience=true oauth.ssl.truststore.location="ca.pem" oauth.config.id=a"#;
        let mut settings = translated(options).unwrap();
        let expected = [
            ("sasl.oauthbearer.jwks.endpoint.url", "file:keys"),
            ("sasl.oauthbearer.jwks.endpoint.refresh.ms", "7000"),
            ("sasl.oauthbearer.expected.audience", "kafka"),
            ("sasl.oauthbearer.allow.unverified.issuer", "false"),
            (CHECKS_TYPE, "true"),
            (KEYS_EXPIRY, "360000"),
            (
                JAAS,
                r#"OAuthBearerLoginModule required "ssl.truststore.location"="ca.pem";"#,
            ),
        ];
        for (name, value) in expected {
            assert_eq!(settings.get(name), Some(value));
        }
        let once = settings.clone();
        translate(&mut settings).unwrap();
        assert_eq!(settings, once, "a node's own login is translated twice");
    }

    #[test]
    fn the_login_of_strimzi_relaxes_no_check_of_kafkas_validator() {
        let module = "OAuthBearerLoginModule required oauth.scope=a oauth.check.issuer=false;";
        let mut settings =
            SecuritySettings::from_iter([HANDLERS[1], (JWKS_URL, "file:keys"), (JAAS, module)]);
        translate(&mut settings).unwrap();
        let names = [
            "scope",
            "allow.unverified.issuer",
            "allow.unverified.audience",
            "sub.claim.name",
        ];
        assert_eq!(
            names.map(|name| settings.get(&format!("sasl.oauthbearer.{name}"))),
            [Some("a"), None, None, None]
        );
    }

    #[test]
    fn no_option_is_dropped_and_none_leaves_tokens_unsecured() {
        for option in [
            "custom.claim.check",
            "introspection.endpoint.uri",
            "username.claim",
            "check.issuer",
        ] {
            let error = translated(&format!("oauth.{option}=\"[a]\"")).unwrap_err();
            assert!(error.reason.contains(option), "{error}");
        }
        assert_eq!(
            translated("oauth.check.issuer=false")
                .unwrap()
                .get(HANDLERS[0].0),
            Some(SIGNED_HANDLER)
        );
        assert_eq!(
            translated("unsecuredLoginStringClaim_sub=a")
                .unwrap()
                .get(HANDLERS[0].0),
            None
        );
    }
}
