//! SCRAM: keys, names, and whole exchanges by both sides.

use std::num::NonZeroU32;
use std::sync::Arc;

use klamm_security::sasl::oauthbearer::{AcceptedToken, TokenRefusal};
use klamm_security::sasl::scram::{
    Hash, ScramCredential, escape_name, salted_password, unescape_name,
};
use klamm_security::sasl::{Credentials, Login, Mechanism, Server, Step, TokenLogin};
use serde_json::Value;

fn hash(case: &Value) -> Hash {
    let name = super::text(case, "mechanism");
    *Hash::ALL
        .iter()
        .find(|hash| hash.mechanism_name() == name)
        .unwrap()
}

#[test]
fn keys() {
    super::compare(super::cases("scram/keys.jsonl").iter().map(|case| {
        let (hash, password, salt) = (
            hash(case),
            super::text(case, "password"),
            super::base64(case, "salt"),
        );
        let iterations = NonZeroU32::new(case["iterations"].as_u64().unwrap() as u32).unwrap();
        let credential = ScramCredential::from_password(hash, password, &salt, iterations).ok();
        let salted = salted_password(hash, password, &salt, iterations).ok();
        let ours = credential
            .zip(salted)
            .map(|(keys, salted)| [salted, keys.stored_key, keys.server_key]);
        let fields = ["salted_password", "stored_key", "server_key"];
        let kafkas = case["error"]
            .is_null()
            .then(|| fields.map(|key| super::base64(case, key)));
        (case.to_string(), ours, kafkas)
    }));
}

#[test]
fn names() {
    super::compare(super::cases("scram/names.jsonl").iter().map(|case| {
        if case["back"].is_string() {
            let escaped = escape_name(super::text(case, "name"));
            let back = unescape_name(&escaped);
            let kafkas = (
                super::text(case, "escaped").to_owned(),
                case["back"].as_str().map(str::to_owned),
            );
            return (case.to_string(), (escaped, back), kafkas);
        }
        let escaped = super::text(case, "escaped").to_owned();
        let kafkas = (escaped.clone(), case["name"].as_str().map(str::to_owned));
        (
            case.to_string(),
            (escaped.clone(), unescape_name(&escaped)),
            kafkas,
        )
    }));
}

/// The users that a recorded exchange knows.
struct Users(Vec<(Hash, String, Arc<ScramCredential>)>);

impl Users {
    fn of(case: &Value, hash: Hash) -> Self {
        let user = |name: &str, password: &str, iterations: u32| {
            let iterations = NonZeroU32::new(iterations).unwrap();
            let salt = b"0123456789abcdef";
            let credential =
                ScramCredential::from_password(hash, password, salt, iterations).unwrap();
            (hash, name.to_owned(), Arc::new(credential))
        };
        let weak = if case["user"] == "weak" {
            Some(user("weak", "x", 4095))
        } else {
            None
        };
        let known = [user("user", "pencil", 4096), user("a,b=c", "x", 4096)];
        Self(known.into_iter().chain(weak).collect())
    }
}

impl Credentials for Users {
    fn is_password(&self, _: &str, _: &str) -> bool {
        false
    }

    fn scram(&self, hash: Hash, user: &str) -> Option<Arc<ScramCredential>> {
        let found = self
            .0
            .iter()
            .find(|(of, name, _)| *of == hash && name == user);
        found.map(|(_, _, credential)| credential.clone())
    }

    fn delegation_token(&self, _: Hash, _: &str) -> Option<TokenLogin> {
        None
    }

    fn decoy_key(&self) -> &[u8] {
        b"cluster"
    }

    fn bearer_token(&self, _: &str, _: i64) -> Result<AcceptedToken, TokenRefusal> {
        unreachable!("SCRAM has no bearer tokens")
    }
}

/// What the server answers to the client's recorded messages, an error as `None`.
fn serve(
    case: &Value,
    messages: &[Option<String>],
    hash: Hash,
) -> (Vec<Option<String>>, Option<String>) {
    let nonce = if case["server_only"] == true {
        "SRV"
    } else {
        "servernonce"
    };
    let mut server = Server::new(Mechanism::Scram(hash), nonce.to_owned());
    let (mut answers, mut user) = (Vec::new(), None);
    for message in messages.iter().step_by(2) {
        let step = server.respond(
            message.as_deref().unwrap().as_bytes(),
            &Users::of(case, hash),
            0,
        );
        let answer = match step {
            Ok(Step::Challenge(answer)) => Some(answer),
            Ok(Step::Done(answer, identity)) => {
                user = Some(identity.user.to_string());
                Some(answer)
            }
            Err(_) => None,
        };
        answers.push(answer.map(|answer| String::from_utf8(answer).unwrap()));
    }
    (answers, user)
}

/// What the client sends when it gets the server's recorded answers.
fn ask(case: &Value, messages: &[Option<String>], hash: Hash) -> Vec<Option<String>> {
    let (user, password) = (
        super::text(case, "user").to_owned(),
        super::text(case, "password").to_owned(),
    );
    let login = Login::Scram {
        hash,
        user,
        password,
        is_token: false,
    };
    let (mut client, first) = login.start("clientnonce");
    let mut sent = vec![Some(first)];
    for answer in messages.iter().skip(1).step_by(2).flatten() {
        sent.extend(client.respond(answer.as_bytes()).unwrap().map(Some));
    }
    sent.into_iter()
        .map(|message| message.map(|message| String::from_utf8(message).unwrap()))
        .collect()
}

#[test]
fn exchanges() {
    let mut results = Vec::new();
    for case in super::cases("scram/exchanges.jsonl") {
        let hash = hash(&case);
        let messages = case["messages"].as_array().unwrap().iter();
        let messages: Vec<_> = messages
            .map(|message| message.as_str().map(str::to_owned))
            .collect();
        let (answers, user) = serve(&case, &messages, hash);
        let kafkas: Vec<_> = messages.iter().skip(1).step_by(2).cloned().collect();
        let id = case["authorization_id"].as_str().map(str::to_owned);
        results.push((format!("server: {case}"), (answers, user), (kafkas, id)));
        if case["server_only"] != true {
            let kafkas = messages.iter().step_by(2).cloned().collect();
            results.push((
                format!("client: {case}"),
                (ask(&case, &messages, hash), None),
                (kafkas, None),
            ));
        }
    }
    super::compare(results);
}

#[test]
fn only_the_clients_own_nonce_may_be_repeated_in_the_final_message() {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use ring::hmac::{HMAC_SHA256, Key, sign};

    let logs_in = |password: &str, nonce: &str| {
        let users = Users::of(&Value::Null, Hash::Sha256);
        let mut server = Server::new(Mechanism::Scram(Hash::Sha256), "S".to_owned());
        let Ok(Step::Challenge(challenge)) = server.respond(b"n,,n=user,r=C", &users, 0) else {
            panic!()
        };
        let salted = salted_password(
            Hash::Sha256,
            password,
            b"0123456789abcdef",
            4096.try_into().unwrap(),
        );
        let key = sign(&Key::new(HMAC_SHA256, &salted.unwrap()), b"Client Key");
        let stored = ring::digest::digest(&ring::digest::SHA256, key.as_ref());
        let message = format!(
            "n=user,r=C,{},c=biws,r={nonce}",
            String::from_utf8(challenge).unwrap()
        );
        let signature = sign(&Key::new(HMAC_SHA256, stored.as_ref()), message.as_bytes());
        let proof: Vec<u8> = key
            .as_ref()
            .iter()
            .zip(signature.as_ref())
            .map(|(one, two)| one ^ two)
            .collect();
        let last = format!("c=biws,r={nonce},p={}", STANDARD.encode(proof));
        server.respond(last.as_bytes(), &users, 0).is_ok()
    };
    let accepted =
        ["CS", "CCS", "XCS", "CCCS", "CSC", "CC", "S"].map(|nonce| logs_in("pencil", nonce));
    assert_eq!(accepted, [true, true, false, false, false, false, false]);
    assert!(!logs_in("pen", "CCS"));
}

#[test]
fn an_unknown_name_is_challenged_like_a_user_and_fails_like_a_wrong_password() {
    for &hash in Hash::ALL {
        let users = Users::of(&Value::Null, hash);
        let mechanism = Mechanism::Scram(hash);
        let attempt = |user: &str, is_token| {
            let login = Login::Scram {
                hash,
                user: user.to_owned(),
                password: "wrong".to_owned(),
                is_token,
            };
            let (mut client, first) = login.start("C");
            let mut server = Server::new(mechanism, "S".to_owned());
            let Ok(Step::Challenge(challenge)) = server.respond(&first, &users, 0) else {
                panic!("{user} gets no challenge")
            };
            let last = client.respond(&challenge).unwrap().unwrap();
            let refusal = server.respond(&last, &users, 0).unwrap_err();
            (challenge, refusal.message(mechanism))
        };

        let (_, wrong_password) = attempt("user", false);
        for is_token in [false, true] {
            let (challenge, refusal) = attempt("nobody", is_token);
            assert_eq!(refusal, wrong_password);
            assert_eq!(challenge, attempt("nobody", is_token).0);
            assert_ne!(challenge, attempt("User", is_token).0);
        }
    }
}
