//! Credentials for logins: passwords in the settings, SCRAM credentials and delegation tokens in the
//! metadata, keys of identity providers.

use std::cell::Cell;
use std::sync::Arc;

use klamm_metadata::security::ScramKey;
use klamm_security::delegation_token;
use klamm_security::sasl::oauthbearer::{AcceptedToken, TokenRefusal};
use klamm_security::sasl::scram::{Hash, ScramCredential};
use klamm_security::sasl::{Credentials, TokenLogin};

use super::Security;
use super::listener_security::ListenerSecurity;

/// The credentials of one listener.
pub(super) struct ListenerCredentials<'b> {
    pub(super) security: &'b Security,
    pub(super) listener: &'b ListenerSecurity,
    /// Why a bearer token was refused, for the audit log. The client learns no more than `invalid_token`.
    pub(super) token_refusal: Cell<Option<String>>,
}

impl Credentials for ListenerCredentials<'_> {
    fn is_password(&self, user: &str, password: &str) -> bool {
        let expected = self.listener.logins.passwords.get(user);
        expected.is_some_and(|expected| {
            klamm_security::is_equal(expected.as_bytes(), password.as_bytes())
        })
    }

    fn scram(&self, hash: Hash, user: &str) -> Option<Arc<ScramCredential>> {
        let image = self.security.node().image();
        let key = ScramKey {
            mechanism: hash.code(),
            user: user.into(),
        };
        let record = self.security.stored_credentials.find(&image, &key)?;
        Some(Arc::new(ScramCredential {
            salt: record.salt.to_vec(),
            stored_key: record.stored_key.to_vec(),
            server_key: record.server_key.to_vec(),
            iterations: u32::try_from(record.iterations).unwrap_or(0),
        }))
    }

    fn delegation_token(&self, hash: Hash, token_id: &str) -> Option<TokenLogin> {
        let secret = self.security.token_secret()?;
        let image = self.security.node().image();
        let now_ms = self.security.node().environment().clock.now_ms();
        let token = image
            .delegation_tokens
            .get(token_id)
            .filter(|token| token.expiration_timestamp > now_ms)?;

        let expires_ms = token.expiration_timestamp;
        let owner = token
            .owner
            .split_once(':')
            .map_or(&*token.owner, |(_, name)| name)
            .into();

        // The salt need not be secret, and one for each token is as good as one for each login.
        let salt = token_id.as_bytes();
        let credential = Arc::new(delegation_token::token_credential(
            secret, token_id, hash, salt,
        ));
        Some(TokenLogin {
            owner,
            credential,
            expires_ms,
        })
    }

    fn decoy_key(&self) -> &[u8] {
        // A SASL listener reveals the cluster id only after authentication.
        self.security.node().cluster_id().as_bytes()
    }

    fn bearer_token(&self, token: &str, now_ms: i64) -> Result<AcceptedToken, TokenRefusal> {
        let checked = self.listener.logins.check_token(token, now_ms);
        checked.inspect_err(|refusal| self.token_refusal.set(Some(refusal.to_string())))
    }
}
