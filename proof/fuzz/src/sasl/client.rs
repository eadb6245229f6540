//! A server's messages against Klamm's client, and Klamm's client against Klamm's server.

use base64::prelude::{BASE64_STANDARD, Engine};
use klamm_security::sasl::scram::{Hash, ITERATIONS_MAX, ITERATIONS_MIN};
use klamm_security::sasl::{Login, Mechanism, Step};

use super::accounts::{PASSWORD, TOKEN_ID, TOKEN_OWNER, password};
use super::proof::{Exchange, Keys, attribute};
use super::{server, text};

pub(super) const NONCE: &str = "client+nonce";
pub(super) const USER: &str = "alice";
/// The client accepts so many iterations, and they would take nearly all of the fuzzer's time.
const SLOW_ITERATIONS: std::ops::RangeInclusive<u32> = ITERATIONS_MAX + 1..=1_000_000;

pub(super) fn scram_login(hash: Hash, user: &str, password: &str) -> Login {
    Login::Scram {
        hash,
        user: user.to_owned(),
        password: password.to_owned(),
        is_token: user == TOKEN_ID,
    }
}

/// The client sends a proof only for its own nonce and enough iterations, and trusts only a server that knows the password.
pub(super) fn scram(hash: Hash, first: &[u8], last: &[u8]) -> bool {
    let server_first = String::from_utf8_lossy(first);
    let iterations = attribute(&server_first, "i").and_then(|count| count.parse::<u32>().ok());
    if iterations.is_some_and(|count| SLOW_ITERATIONS.contains(&count)) {
        return false;
    }

    let (mut client, client_first) = scram_login(hash, USER, PASSWORD).start(NONCE);
    let Ok(answer) = client.respond(first) else {
        assert!(client.respond(last).is_err());
        return false;
    };
    let answer = answer.expect("the server has proved nothing yet");
    let iterations = iterations.expect("a number of iterations");
    assert!((ITERATIONS_MIN..=ITERATIONS_MAX).contains(&iterations));
    let nonce = attribute(&server_first, "r").expect("a nonce");
    assert!(nonce.starts_with(NONCE) && nonce != NONCE, "{nonce}");

    if client.respond(last).is_err() {
        return false;
    }
    let salt = BASE64_STANDARD.decode(attribute(&server_first, "s").expect("a salt"));
    let iterations = iterations.try_into().expect("some iterations");
    let keys = Keys::new(hash, PASSWORD, &salt.expect("base64"), iterations);
    let exchange = Exchange {
        client_first: text(&client_first),
        server_first: &server_first,
        without_proof: &format!("c=biws,r={nonce}"),
    };
    assert_eq!(text(&answer), keys.client_final(&exchange));
    assert_eq!(
        text(last).split(',').next(),
        Some(&*keys.server_final(&exchange))
    );
    true
}

/// No name or password makes the server see another user, and each name of printable ASCII can log in.
pub(super) fn with_password(mechanism: Mechanism, user: &str, given: &str) -> bool {
    let login = match mechanism {
        Mechanism::Scram(hash) => scram_login(hash, user, given),
        _ => Login::Plain {
            user: user.to_owned(),
            password: given.to_owned(),
        },
    };
    let is_token = mechanism != Mechanism::Plain && user == TOKEN_ID;
    let right = password(is_token);

    let Some(accepted) = log_in(&login) else {
        let is_printable = !user.is_empty() && user.bytes().all(|byte| matches!(byte, b' '..=b'~'));
        assert!(!is_printable || given != right, "{user}");
        return false;
    };
    assert_eq!(accepted, if is_token { TOKEN_OWNER } else { user });
    // HMAC fills a short key with zeros, so SCRAM cannot tell these passwords apart.
    assert_eq!(given.trim_end_matches('\0'), right);
    true
}

/// An extension that RFC 7628 allows changes nothing about a login.
pub(super) fn with_token(token: &str, extension: &str) -> bool {
    let (name, value) = extension.split_once('=').unwrap_or((extension, ""));
    let log_in_with = |extensions| {
        let token = token.to_owned();
        log_in(&Login::OauthBearer { token, extensions })
    };
    let user = log_in_with(vec![(name.to_owned(), value.to_owned())]);

    let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphabetic());
    let is_value = !value.is_empty() && value.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    if is_name && is_value && name != "auth" {
        assert_eq!(user, log_in_with(Vec::new()));
    }
    user.is_some()
}

/// Returns the user that the server has accepted.
fn log_in(login: &Login) -> Option<String> {
    let mut server = server::start(login.mechanism());
    let (mut client, mut message) = login.start(NONCE);
    for _ in 0..2 {
        match server::respond(&mut server, &message).ok()? {
            Step::Challenge(challenge) => {
                let answer = client.respond(&challenge).ok()?;
                message = answer.expect("the client has finished before the server");
            }
            Step::Done(last, identity) => {
                assert_eq!(client.respond(&last), Ok(None));
                return Some(identity.user.to_string());
            }
        }
    }
    panic!("no mechanism has more than two rounds");
}
