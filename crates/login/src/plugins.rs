//! Settings that name Java classes.
//!
//! A plugin stops the start, since ignoring it could let in clients that it would refuse. For the same reason
//! no refusal says to just remove the setting.

use klamm_net::{SecuritySettings, SettingError};

/// Returns the simple name of the class in a setting.
///
/// # Errors
/// When the class is a plugin.
pub fn built_in_class<'s>(
    settings: &'s SecuritySettings,
    name: &'static str,
) -> Result<Option<&'s str>, SettingError> {
    match settings.get(name) {
        None => Ok(None),
        Some(class) if class.starts_with("org.apache.kafka.common.security.") => {
            Ok(class.rsplit('.').next())
        }
        // It gives the names that Kafka's own builder gives, and carries the token to Strimzi's authorizer.
        Some("io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder")
            if name == "principal.builder.class" =>
        {
            Ok(None)
        }
        Some(class) => {
            let advice = advice(name, settings.get("sasl.mechanism"));
            Err(SettingError::new(
                name,
                format!("Klamm cannot load the Java plugin {class}; {advice}"),
            ))
        }
    }
}

fn advice(name: &str, mechanism: Option<&str>) -> &'static str {
    match (name, mechanism) {
        ("principal.builder.class", _) => {
            "without it clients get different principals, and DENY ACLs for the old ones stop matching; first make \
             ssl.principal.mapping.rules produce the same names, or rewrite the ACLs"
        }
        ("ssl.engine.factory.class", _) => {
            "first put its key, its trusted CAs and its checks into ssl.keystore.location, ssl.truststore.location \
             and ssl.client.auth"
        }
        ("sasl.login.callback.handler.class", _) => {
            "first put the credentials that it supplies into sasl.jaas.config"
        }
        (_, Some("OAUTHBEARER")) => {
            "to check signed tokens, set sasl.oauthbearer.jwks.endpoint.url, and replace the class by \
             org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler as handler or \
             BrokerJwtValidator as validator"
        }
        _ => {
            "first move the users that it accepts to SCRAM, and delete each user_ option that it ignored"
        }
    }
}
