//! The messages of OAUTHBEARER, and both sides of the exchange.
//!
//! The client sees the text of a `Refusal::Told`. That of a `Refusal::Untold` is only for the log.

use crate::sasl::ClientError;
use crate::sasl::scram::unescape_name;
use crate::sasl::server::{Credentials, Identity, Refusal, Step};

/// Separates the parts of a message. As a message of its own, it confirms a refusal.
const SEPARATOR: char = '\u{1}';

/// Returns the client's first message, which has the token.
pub(in crate::sasl) fn first_message(token: &str, extensions: &[(String, String)]) -> Vec<u8> {
    let mut text = format!("n,,{SEPARATOR}auth=Bearer {token}{SEPARATOR}");
    for (name, value) in extensions {
        text.extend([name, "=", value, "\u{1}"]);
    }
    text.push(SEPARATOR);
    text.into_bytes()
}

/// Returns the authorization id and the token of the client's first message.
fn parse(message: &str) -> Option<(&str, &str)> {
    let (authorization, pairs) = message.strip_prefix("n,")?.split_once(',')?;
    let authorization_id = match authorization {
        "" => "",
        named => named
            .strip_prefix("a=")
            .filter(|name| !name.is_empty() && unescape_name(name).is_some())?,
    };

    let pairs = pairs.strip_prefix(SEPARATOR)?.strip_suffix(SEPARATOR)?;
    let pairs = pairs
        .split_terminator(SEPARATOR)
        .map(pair)
        .collect::<Option<Vec<_>>>()?;
    let (_, credential) = pairs.into_iter().rfind(|(name, _)| *name == "auth")?;

    let (scheme, token) = credential.split_once(' ')?;
    let token = token.trim_start_matches(' ');
    let is_token = !token.trim_end_matches('=').is_empty()
        && token
            .trim_end_matches('=')
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b"-_~+/.".contains(&b));
    (scheme.eq_ignore_ascii_case("bearer") && is_token).then_some((authorization_id, token))
}

fn pair(text: &str) -> Option<(&str, &str)> {
    let (name, value) = text.split_once('=')?;
    let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphabetic());
    let is_value = !value.is_empty()
        && value
            .bytes()
            .all(|b| matches!(b, 0x20..=0x7e | b'\t' | b'\r' | b'\n'));
    (is_name && is_value).then_some((name, value))
}

/// The server of one exchange.
#[derive(Debug, Default)]
pub struct Server {
    /// The refusal that the client was sent. The exchange fails with it at the next message.
    refusal: Option<String>,
}

impl Server {
    pub(in crate::sasl) fn respond(
        &mut self,
        message: &[u8],
        credentials: &dyn Credentials,
        now_ms: i64,
    ) -> Result<Step, Refusal> {
        if let Some(refusal) = self.refusal.take() {
            return Err(Refusal::Told(refusal));
        }

        let text = std::str::from_utf8(message).ok().and_then(parse);
        let (authorization_id, token) =
            text.ok_or(Refusal::Untold("the first message is invalid"))?;
        let accepted = match credentials.bearer_token(token, now_ms) {
            Ok(accepted) => accepted,
            Err(refusal) => {
                // RFC 7628 sends the error as a challenge, which the client confirms before the login fails.
                let json = refusal.to_json();
                self.refusal = Some(json.clone());
                return Ok(Step::Challenge(json.into_bytes()));
            }
        };

        if !authorization_id.is_empty() && authorization_id != accepted.principal {
            return Err(Refusal::Told(format!(
                "Authentication failed: Client requested an authorization id ({authorization_id}) that is different from the token's principal name ({})",
                accepted.principal
            )));
        }

        let user = accepted.principal.into();
        let identity = Identity {
            user,
            expires_ms: Some(accepted.expires_ms),
            by_delegation_token: false,
            groups: accepted.groups,
        };
        Ok(Step::Done(Vec::new(), identity))
    }
}

/// The client of one exchange, after its first message.
#[derive(Debug)]
pub struct Client;

impl Client {
    /// An answer with text is a refusal. The client confirms it, and the server then ends the login with
    /// that text as its error.
    pub(in crate::sasl) fn respond(
        &mut self,
        challenge: &[u8],
    ) -> Result<Option<Vec<u8>>, ClientError> {
        Ok((!challenge.is_empty()).then(|| vec![SEPARATOR as u8]))
    }
}
