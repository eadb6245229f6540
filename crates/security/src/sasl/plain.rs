//! PLAIN: an authorization id, the user and the password, with a zero byte between them.

use super::server::{Credentials, Identity, Refusal, Step};

fn told(message: &str) -> Refusal {
    Refusal::Told(message.to_owned())
}

/// Returns the client's only message.
pub(super) fn message(user: &str, password: &str) -> Vec<u8> {
    format!("\0{user}\0{password}").into_bytes()
}

pub(super) fn respond(message: &[u8], credentials: &dyn Credentials) -> Result<Step, Refusal> {
    let text =
        std::str::from_utf8(message).map_err(|_| Refusal::Untold("the message is not UTF-8"))?;
    let parts: Vec<_> = text.splitn(5, '\0').collect();
    let &[authorization_id, user, password] = parts.as_slice() else {
        return Err(Refusal::Told(format!(
            "Invalid SASL/PLAIN response: expected 3 tokens, got {}",
            parts.len().min(4)
        )));
    };

    if user.is_empty() {
        return Err(told("Authentication failed: username not specified"));
    }
    if password.is_empty() {
        return Err(told("Authentication failed: password not specified"));
    }
    if !credentials.is_password(user, password) {
        return Err(told("Authentication failed: Invalid username or password"));
    }
    if !authorization_id.is_empty() && authorization_id != user {
        return Err(told(
            "Authentication failed: Client requested an authorization id that is different from username",
        ));
    }

    let identity = Identity::user(user);
    Ok(Step::Done(Vec::new(), identity))
}
