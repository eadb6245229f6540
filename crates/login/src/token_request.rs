//! The request for a token: the client credentials grant with a secret or an assertion, or the
//! jwt-bearer grant (RFC 7523). The settings choose between them as in Kafka.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use klamm_net::peer::LoginError;
use klamm_net::{SecuritySettings, SettingError};
use klamm_security::jaas::LoginModule;

use crate::assertion::{self, Assertions};
use crate::built_in_class;
use crate::endpoint::Form;

const RETRIEVER: &str = "sasl.oauthbearer.jwt.retriever.class";
const CLIENT_ID: &str = "sasl.oauthbearer.client.credentials.client.id";
const SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";
const JWT_BEARER_GRANT: &str = "urn:ietf:params:oauth:grant-type:jwt-bearer";
const CLIENT_ASSERTION_TYPE: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";

pub(crate) struct TokenRequest {
    /// The fields that are the same in each request.
    fields: Vec<(&'static str, String)>,
    proof: Proof,
}

/// How the client shows who it is.
enum Proof {
    Secret {
        authorization: String,
    },
    Assertion {
        field: &'static str,
        assertions: Arc<Assertions>,
    },
}

impl TokenRequest {
    /// Reads the settings, and checks the files that they name. Waits for the disk.
    pub(crate) fn new(
        settings: &SecuritySettings,
        module: &LoginModule,
    ) -> Result<Self, SettingError> {
        let scope = settings.get("sasl.oauthbearer.scope");
        // This compares the simple name of one of Kafka's classes. A plugin's class is ignored: see `warn_of_plugin`.
        if built_in_class(settings, RETRIEVER) == Ok(Some("JwtBearerJwtRetriever")) {
            let fields = [("grant_type", Some(JWT_BEARER_GRANT)), ("scope", scope)];
            return Ok(Self::with(
                &fields,
                Proof::assertion("assertion", settings)?,
            ));
        }

        let id = settings.get(CLIENT_ID).or(module.option("clientId"));
        let secret = settings.get(SECRET).or(module.option("clientSecret"));
        let mut fields = vec![
            ("grant_type", Some("client_credentials")),
            ("scope", scope.or(module.option("scope"))),
        ];

        // An assertion's file or issuer chooses the assertion over a secret. Without a secret, a signing key is enough,
        // since the issuer may stand in the assertion's template file.
        let is_set = |name| settings.get(name).is_some();
        let has_key = is_set(assertion::KEY_FILE);
        if is_set(assertion::FILE) || is_set(assertion::ISSUER) || (has_key && secret.is_none()) {
            fields.push(("client_id", id));
            fields.push(("client_assertion_type", Some(CLIENT_ASSERTION_TYPE)));
            return Ok(Self::with(
                &fields,
                Proof::assertion("client_assertion", settings)?,
            ));
        }

        if has_key {
            tracing::warn!(
                "sending the client secret instead of an assertion, because {} is not set",
                assertion::ISSUER
            );
        }
        Ok(Self::with(&fields, Proof::secret(settings, id, secret)?))
    }

    /// Warns if a Java plugin is meant to fetch the tokens.
    pub(crate) fn warn_of_plugin(settings: &SecuritySettings) {
        if built_in_class(settings, RETRIEVER).is_err() {
            tracing::warn!("{RETRIEVER} has no effect: Klamm loads no Java classes");
        }
    }

    /// Returns the form of the next request. Each gets its own assertion, since providers refuse a replay.
    pub(crate) async fn form(&self) -> Result<Form, LoginError> {
        let mut fields = self.fields.clone();
        let authorization = match &self.proof {
            Proof::Secret { authorization } => Some(authorization.clone()),
            Proof::Assertion { field, assertions } => {
                // The files were usable at first, so they are probably being replaced.
                let assertions = assertions.clone();
                let assertion = tokio::task::spawn_blocking(move || assertions.create())
                    .await
                    .map_err(|error| LoginError::Unavailable(error.to_string()))?
                    .map_err(|error| LoginError::Unavailable(error.to_string()))?;
                fields.push((*field, assertion));
                None
            }
        };

        let body = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(fields)
            .finish();
        Ok(Form {
            authorization,
            body,
        })
    }

    fn with(fields: &[(&'static str, Option<&str>)], proof: Proof) -> Self {
        let fields = fields
            .iter()
            .filter_map(|&(name, value)| Some((name, value?.to_owned())))
            .collect();
        Self { fields, proof }
    }
}

impl Proof {
    fn assertion(field: &'static str, settings: &SecuritySettings) -> Result<Self, SettingError> {
        let assertions = Arc::new(Assertions::new(settings)?);
        Ok(Self::Assertion { field, assertions })
    }

    fn secret(
        settings: &SecuritySettings,
        id: Option<&str>,
        secret: Option<&str>,
    ) -> Result<Self, SettingError> {
        let credential = |name, value: Option<&str>| {
            let value = value.ok_or_else(|| {
                SettingError::new(name, "required for the client credentials grant")
            })?;
            Ok::<String, SettingError>(if settings.is_true("sasl.oauthbearer.header.urlencode") {
                form_urlencoded::byte_serialize(value.as_bytes()).collect()
            } else {
                value.to_owned()
            })
        };

        let id = credential(CLIENT_ID, id)?;
        let secret = credential(SECRET, secret)?;
        let authorization = format!("Basic {}", STANDARD.encode(format!("{id}:{secret}")));
        Ok(Self::Secret { authorization })
    }
}
