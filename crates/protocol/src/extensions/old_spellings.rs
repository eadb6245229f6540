//! Two extensions that are still spelled as odd values in Kafka's requests, because release 0.4.0 sends and stores
//! them that way.

/// AlterScramKeys as AlterUserScramCredentials. Brokers forward it in this spelling, which every controller of
/// Klamm knows and Kafka's refuses.
pub mod alter_scram_keys {
    use crate::extensions::alter_scram_keys_request::UpsertedKeys;
    use crate::extensions::alter_scram_keys_response::UserResult;
    use crate::extensions::{AlterScramKeysRequest, AlterScramKeysResponse};
    use crate::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
    use crate::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};

    /// The code of no mechanism, which a controller refuses.
    const UNKNOWN_MECHANISM: i8 = 0;

    /// Returns the old request.
    pub fn request(
        request: &AlterScramKeysRequest<'_>,
    ) -> AlterUserScramCredentialsRequest<'static> {
        let upsertions = request.credentials.iter().map(upsertion).collect();
        AlterUserScramCredentialsRequest {
            deletions: Vec::new(),
            upsertions,
        }
    }

    fn upsertion(keys: &UpsertedKeys<'_>) -> ScramCredentialUpsertion<'static> {
        // A negative mechanism would turn into a real one, and keys of other sizes would be split wrongly.
        let fits = |key: &[u8]| key_bytes(keys.mechanism) == Some(key.len());
        let is_valid = fits(&keys.stored_key) && fits(&keys.server_key);
        ScramCredentialUpsertion {
            name: keys.user.to_string().into(),
            mechanism: if is_valid {
                -keys.mechanism
            } else {
                UNKNOWN_MECHANISM
            },
            iterations: keys.iterations,
            salt: keys.salt.to_vec().into(),
            salted_password: [&*keys.stored_key, &*keys.server_key].concat().into(),
        }
    }

    /// Returns whether all upsertions carry keys, and then gives them their mechanisms' own codes. Otherwise the
    /// controller refuses negated codes as unknown mechanisms.
    pub fn read_request(request: &mut AlterUserScramCredentialsRequest<'_>) -> bool {
        let has_keys = request.upsertions.iter().all(|upsertion| {
            let size = key_bytes(upsertion.mechanism.wrapping_neg());
            size.is_some_and(|size| upsertion.salted_password.len() == 2 * size)
        });
        if has_keys {
            for upsertion in &mut request.upsertions {
                upsertion.mechanism = -upsertion.mechanism;
            }
        }
        has_keys
    }

    /// Returns the stored key and the server key in the salted password of such an upsertion.
    pub fn split_keys(salted_password: &[u8]) -> (&[u8], &[u8]) {
        salted_password.split_at(salted_password.len() / 2)
    }

    /// Reads the old response.
    pub fn read_response(
        response: AlterUserScramCredentialsResponse<'_>,
    ) -> AlterScramKeysResponse<'_> {
        let results = response.results.into_iter().map(|result| UserResult {
            user: result.user,
            error_code: result.error_code,
            error_message: result.error_message,
        });
        AlterScramKeysResponse {
            throttle_time_ms: response.throttle_time_ms,
            results: results.collect(),
        }
    }

    /// Returns the size of a key of SCRAM-SHA-256 or SCRAM-SHA-512.
    fn key_bytes(mechanism: i8) -> Option<usize> {
        match mechanism {
            1 => Some(32),
            2 => Some(64),
            _ => None,
        }
    }
}

/// The balancer's rates. They are stored, and a balancer removes only rates with this ending.
pub mod balancer_rates {
    const ENDING: u64 = 557;

    /// Returns the rate with the ending.
    pub fn with_ending(rate: u64) -> u64 {
        rate.min(1 << 60) / 1000 * 1000 + ENDING
    }

    /// Returns whether a setting's value has the ending.
    pub fn has_ending(rate: &str) -> bool {
        rate.parse::<u64>().is_ok_and(|rate| rate % 1000 == ENDING)
    }
}
