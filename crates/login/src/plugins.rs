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
            "without the plugin, clients get different principals, and DENY ACLs for the old ones stop matching; \
             before removing this setting, make ssl.principal.mapping.rules produce the same names, or rewrite the ACLs"
        }
        ("ssl.engine.factory.class", _) => {
            "before removing this setting, configure the plugin's key, trusted CAs and client certificate checks with \
             ssl.keystore.location, ssl.truststore.location and ssl.client.auth"
        }
        ("sasl.login.callback.handler.class", _) => {
            "before removing this setting, put the credentials that the plugin supplies into sasl.jaas.config"
        }
        (_, Some("OAUTHBEARER")) => {
            "to check signed tokens, set sasl.oauthbearer.jwks.endpoint.url, and replace the class by \
             org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler as handler or \
             BrokerJwtValidator as validator"
        }
        _ => {
            "before removing this setting, move the users that the plugin accepts to SCRAM, and delete each user_NAME \
             JAAS option that the plugin ignored"
        }
    }
}
