//! OAUTHBEARER with unsecured tokens.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_security::sasl::oauthbearer::unsecured::UnsecuredPolicy;
use klamm_security::sasl::oauthbearer::{AcceptedToken, TokenRefusal};
use klamm_security::sasl::scram::{Hash, ScramCredential};
use klamm_security::sasl::{Credentials, Mechanism, Server, Step, TokenLogin};
use serde_json::{Value, json};

fn policy(case: &Value) -> Option<UnsecuredPolicy> {
    let options = case["options"].as_object().into_iter().flatten();
    let options = options.map(|(name, value)| (name.clone(), value.as_str().unwrap().to_owned()));
    UnsecuredPolicy::from_options(&options.collect()).ok()
}

/// The outcome as the table writes it. Where Kafka throws, a refusal is as good.
fn outcome(case: &Value) -> Value {
    let now_ms = case["now_ms"].as_i64().unwrap();
    let checked = policy(case).map(|policy| policy.check(super::text(case, "token"), now_ms));
    match checked {
        Some(Ok(token)) => {
            let mut accepted = json!({
                "principal": token.principal, "lifetime_ms": token.expires_ms, "scope": token.scope
            });
            if let Some(issued_ms) = token.issued_ms {
                accepted["start_ms"] = issued_ms.into();
            }
            json!({ "accepted": accepted })
        }
        _ if case["exception"].is_string() => json!({ "exception": case["exception"] }),
        Some(Err(refusal)) => {
            json!({ "refused": serde_json::from_str::<Value>(&refusal.to_json()).unwrap() })
        }
        None => json!("the options are refused"),
    }
}

#[test]
fn unsecured_tokens() {
    super::compare(
        super::cases("oauthbearer/unsecured.jsonl")
            .iter()
            .map(|case| {
                let fields = ["accepted", "refused", "exception"].iter();
                let kafkas =
                    fields.filter_map(|field| Some((field.to_string(), case.get(field)?.clone())));
                (
                    case.to_string(),
                    outcome(case),
                    Value::Object(kafkas.collect()),
                )
            }),
    );
}

struct Tokens(UnsecuredPolicy);

impl Credentials for Tokens {
    fn is_password(&self, _: &str, _: &str) -> bool {
        false
    }

    fn scram(&self, _: Hash, _: &str) -> Option<Arc<ScramCredential>> {
        None
    }

    fn delegation_token(&self, _: Hash, _: &str) -> Option<TokenLogin> {
        None
    }

    fn decoy_key(&self) -> &[u8] {
        b"cluster"
    }

    fn bearer_token(&self, token: &str, now_ms: i64) -> Result<AcceptedToken, TokenRefusal> {
        self.0.check(token, now_ms)
    }
}

#[test]
fn exchanges() {
    let tokens = Tokens(UnsecuredPolicy::from_options(&BTreeMap::new()).unwrap());
    super::compare(
        super::cases("oauthbearer/exchanges.jsonl")
            .iter()
            .map(|case| {
                let messages = case["messages"].as_array().unwrap();
                let mut server = Server::new(Mechanism::OauthBearer, String::new());
                let (mut answers, mut user) = (Vec::new(), None);
                for message in messages.iter().step_by(2) {
                    let message = message.as_str().unwrap().as_bytes();
                    answers.push(
                        match server.respond(message, &tokens, case["now_ms"].as_i64().unwrap()) {
                            Ok(Step::Challenge(answer)) => Some(String::from_utf8(answer).unwrap()),
                            Ok(Step::Done(answer, identity)) => {
                                user = Some(identity.user.to_string());
                                Some(String::from_utf8(answer).unwrap())
                            }
                            Err(_) => None,
                        },
                    );
                }
                let kafkas = messages
                    .iter()
                    .skip(1)
                    .step_by(2)
                    .map(|answer| answer.as_str().map(str::to_owned));
                let id = case["authorization_id"].as_str().map(str::to_owned);
                (case.to_string(), (answers, user), (kafkas.collect(), id))
            }),
    );
}
