//! DescribeScramKeys v0 and AlterScramKeys v0, two of Klamm's extensions: the stored keys of SCRAM users, which a
//! backup reads and a restore writes back.
//!
//! Writing needs Alter on the cluster, which can already replace every password and every ACL. For reading, the
//! permission of a backup is enough.

use klamm_metadata::MetadataImage;
use klamm_protocol::extensions::describe_scram_keys_response::DescribedKeys;
use klamm_protocol::extensions::old_spellings::alter_scram_keys;
use klamm_protocol::extensions::{AlterScramKeysRequest, DescribeScramKeysResponse};
use klamm_protocol::{ErrorCode, Reader};

use super::forwarding;
use crate::requests::RequestContext;
use crate::requests::access::may_back_up;
use crate::response::HandlerResult;

pub(crate) fn describe(context: &RequestContext<'_>, _: Reader<'_>) -> HandlerResult {
    let image = context.broker.image();
    context.respond(&match credentials(context, &image) {
        Ok(credentials) => DescribeScramKeysResponse {
            credentials,
            ..Default::default()
        },
        Err(error_code) => DescribeScramKeysResponse {
            error_code,
            ..Default::default()
        },
    })
}

/// Returns all credentials to a client that may describe the cluster's settings.
fn credentials<'i>(
    context: &RequestContext<'_>,
    image: &'i MetadataImage,
) -> Result<Vec<DescribedKeys<'i>>, ErrorCode> {
    may_back_up(context)?;
    // Without an authorizer everybody has every right, but the keys allow guessing at the passwords.
    if context.broker.security().authorizer().is_none() {
        return Err(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    }

    let credentials = image.scram.iter().map(|(key, credential)| DescribedKeys {
        user: key.user.to_string().into(),
        mechanism: key.mechanism,
        iterations: credential.iterations,
        salt: credential.salt.to_vec().into(),
        stored_key: credential.stored_key.to_vec().into(),
        server_key: credential.server_key.to_vec().into(),
    });
    Ok(credentials.collect())
}

/// The active controller checks the right and writes the audit log. It gets the old spelling, which is the only
/// one that a controller of 0.4.0 accepts from a broker.
pub(crate) fn alter(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: AlterScramKeysRequest<'_> = context.decode(&mut body)?;
    let answer = forwarding::forward_request(context, &alter_scram_keys::request(&request))?;
    context.respond_after(async move { Ok(alter_scram_keys::read_response(answer.await?)) })
}
