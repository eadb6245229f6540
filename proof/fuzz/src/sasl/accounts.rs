//! What the server knows: every user has the same password, and there is one delegation token.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use base64::prelude::{BASE64_STANDARD, Engine};
use klamm_security::delegation_token::{token_credential, token_hmac};
use klamm_security::sasl::oauthbearer::unsecured::UnsecuredPolicy;
use klamm_security::sasl::oauthbearer::{AcceptedToken, TokenRefusal};
use klamm_security::sasl::scram::{Hash, ITERATIONS_MIN, ScramCredential};
use klamm_security::sasl::{Credentials, TokenLogin};

use super::proof::Keys;

pub(super) const PASSWORD: &str = "p\u{e4}ss, word=";
pub(super) const TOKEN_ID: &str = "kq3Zr-0_AbCdEfGhIjKlMn";
pub(super) const TOKEN_OWNER: &str = "owner";
const TOKEN_SECRET: &str = "the cluster's secret";
const SALT: &[u8] = b"some salt";

/// Hashing a password takes long, so it is done once.
static ACCOUNTS: LazyLock<Vec<Account>> = LazyLock::new(|| {
    let both = |hash: &Hash| [false, true].map(|is_token| Account::new(*hash, is_token));
    Hash::ALL.iter().flat_map(both).collect()
});

pub(super) struct Account {
    hash: Hash,
    is_token: bool,
    credential: Arc<ScramCredential>,
    /// The keys of the same password, which Klamm's code had no part in.
    pub(super) keys: Keys,
}

impl Account {
    fn new(hash: Hash, is_token: bool) -> Self {
        let iterations = ITERATIONS_MIN.try_into().expect("some iterations");
        let credential = if is_token {
            token_credential(TOKEN_SECRET, TOKEN_ID, hash, SALT)
        } else {
            ScramCredential::from_password(hash, PASSWORD, SALT, iterations).expect("a password")
        };
        Self {
            hash,
            is_token,
            credential: Arc::new(credential),
            keys: Keys::new(hash, &password(is_token), SALT, iterations),
        }
    }

    pub(super) fn of(hash: Hash, is_token: bool) -> &'static Self {
        let is_wanted = |account: &&Self| account.hash == hash && account.is_token == is_token;
        ACCOUNTS.iter().find(is_wanted).expect("an account")
    }
}

pub(super) fn password(is_token: bool) -> String {
    if is_token {
        BASE64_STANDARD.encode(token_hmac(TOKEN_SECRET, TOKEN_ID))
    } else {
        PASSWORD.to_owned()
    }
}

pub(super) struct Accounts;

impl Credentials for Accounts {
    fn is_password(&self, _: &str, password: &str) -> bool {
        password == PASSWORD
    }

    fn scram(&self, hash: Hash, _: &str) -> Option<Arc<ScramCredential>> {
        Some(Account::of(hash, false).credential.clone())
    }

    fn delegation_token(&self, hash: Hash, token_id: &str) -> Option<TokenLogin> {
        (token_id == TOKEN_ID).then(|| TokenLogin {
            owner: TOKEN_OWNER.into(),
            credential: Account::of(hash, true).credential.clone(),
            expires_ms: i64::MAX,
        })
    }

    fn decoy_key(&self) -> &[u8] {
        b"cluster"
    }

    fn bearer_token(&self, token: &str, now_ms: i64) -> Result<AcceptedToken, TokenRefusal> {
        let policy = UnsecuredPolicy::from_options(&BTreeMap::new()).expect("no option is wrong");
        policy.check(token, now_ms)
    }
}
