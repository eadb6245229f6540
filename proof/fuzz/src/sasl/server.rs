//! A client's messages against Klamm's server. A login succeeds only with the secret, and only as the user that it names.

use klamm_security::sasl::oauthbearer::text_claim;
use klamm_security::sasl::scram::Hash;
use klamm_security::sasl::{Mechanism, Refusal, Server, Step, claimed_user};

use super::accounts::{Account, Accounts, PASSWORD, TOKEN_ID, TOKEN_OWNER};
use super::proof::{Exchange, attribute, bare};
use super::text;

pub(super) const NONCE: &str = "server+nonce";

pub(super) fn start(mechanism: Mechanism) -> Server {
    Server::new(mechanism, NONCE.to_owned())
}

pub(super) fn respond(server: &mut Server, message: &[u8]) -> Result<Step, Refusal> {
    server.respond(message, &Accounts, 0)
}

pub(super) fn plain(message: &[u8]) -> bool {
    let claimed = claimed_user(Mechanism::Plain, message);
    let Ok(Step::Done(_, identity)) = respond(&mut start(Mechanism::Plain), message) else {
        return false;
    };

    let user = &*identity.user;
    let right = ["", user].map(|acting_as| format!("{acting_as}\0{user}\0{PASSWORD}"));
    assert!(right.iter().any(|right| right.as_bytes() == message));
    assert!(!user.is_empty());
    assert_eq!(claimed.as_deref(), Some(user));
    true
}

pub(super) fn oauthbearer(first: &[u8], second: &[u8]) -> bool {
    let mut server = start(Mechanism::OauthBearer);
    match respond(&mut server, first) {
        Ok(Step::Done(_, identity)) => {
            let user = &*identity.user;
            let mut pairs = text(first).split('\u{1}');
            let header = pairs.next().unwrap_or_default();
            assert!(
                header == "n,," || header == format!("n,a={user},"),
                "{header}"
            );

            let mut tokens =
                pairs.filter_map(|pair| pair.strip_prefix("auth=")?.rsplit(' ').next());
            assert!(tokens.any(|token| text_claim(token, "sub").as_deref() == Some(user)));
            true
        }
        // This challenge is a refusal. No answer to it gets a second try.
        Ok(Step::Challenge(_)) => {
            assert!(respond(&mut server, second).is_err());
            false
        }
        Err(_) => false,
    }
}

/// With `adds_proof` the final message gets the right proof here, so that its changes reach the checks around the proof.
pub(super) fn scram(hash: Hash, first: &[u8], last: &[u8], adds_proof: bool) -> bool {
    let mechanism = Mechanism::Scram(hash);
    let claimed = claimed_user(mechanism, first);
    let mut server = start(mechanism);
    let challenge = match respond(&mut server, first) {
        Ok(Step::Challenge(challenge)) => challenge,
        Ok(Step::Done(..)) => panic!("a login without a proof"),
        Err(_) => {
            assert!(respond(&mut server, last).is_err());
            return false;
        }
    };

    // The audit log names this user if the proof is wrong.
    let client_first = text(first);
    let escaped = attribute(bare(client_first), "n").expect("a name");
    let name = escaped.replace("=2C", ",").replace("=3D", "=");
    assert_eq!(claimed.as_ref(), Some(&name));

    let mut attributes = bare(client_first).split(',');
    let is_token = attributes.any(|attribute| attribute.eq_ignore_ascii_case("tokenauth=true"));
    let keys = &Account::of(hash, is_token).keys;
    let given = String::from_utf8_lossy(last);
    let exchange = Exchange {
        client_first,
        server_first: text(&challenge),
        without_proof: match given.rsplit_once(",p=") {
            Some((before, _)) if !adds_proof => before,
            _ => &given,
        },
    };
    let right = keys.client_final(&exchange);
    let sent = if adds_proof { right.as_bytes() } else { last };

    let step = respond(&mut server, sent);
    assert!(
        respond(&mut server, right.as_bytes()).is_err(),
        "a second try"
    );
    let Ok(Step::Done(answer, identity)) = step else {
        return false;
    };

    assert_eq!(text(sent), right);
    assert_eq!(text(&answer), keys.server_final(&exchange));
    let nonce = attribute(bare(client_first), "r").expect("a nonce");
    let repeated = attribute(&right, "r").expect("a nonce");
    assert!(repeated.ends_with(&format!("{nonce}{NONCE}")), "{right}");
    assert_eq!(identity.by_delegation_token, is_token);
    if is_token {
        assert_eq!(name, TOKEN_ID);
        assert_eq!(&*identity.user, TOKEN_OWNER);
    } else {
        assert_eq!(*identity.user, name);
    }

    // A user's password does not open a token, nor the other way round.
    let wrong = Account::of(hash, !is_token).keys.client_final(&exchange);
    let mut server = start(mechanism);
    respond(&mut server, first).expect("the same challenge");
    assert!(respond(&mut server, wrong.as_bytes()).is_err());
    true
}
