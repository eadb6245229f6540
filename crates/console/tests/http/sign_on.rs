//! Single sign-on at a stand-in provider, through two consoles behind one address. `proof/systems/console` has real
//! providers.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::IntoResponse;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use klamm_backlog::time::now_ms;
use klamm_console::{Access, BrokerToken, Config, OpenId};
use klamm_embedded::Broker;
use klamm_http::server::Handler;
use parking_lot::Mutex;
use reqwest::{Method, RequestBuilder, Response, Url};
use ring::digest::{SHA256, digest};
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};

use crate::{Page, Visitor, client};

/// Every access token is stale at once, and every refresh token works once.
struct Provider {
    issuer: String,
    /// The claims in which access tokens differ from a good one; `null` makes them opaque.
    access: Value,
    /// The number in the one valid refresh token.
    grants: usize,
}

struct Stage {
    provider: Arc<Mutex<Provider>>,
    broker: Broker,
}

/// A browser whose requests go to the consoles in turn.
#[derive(Clone)]
struct Browser {
    consoles: Vec<Visitor>,
    cookies: BTreeMap<String, String>,
}

fn key() -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[1; 32]).unwrap()
}

impl Provider {
    fn answer(&mut self, path: &str, form: &HashMap<String, String>) -> (StatusCode, Value) {
        let (issuer, field) = (self.issuer.clone(), |name: &str| {
            form.get(name).map_or("", String::as_str)
        });
        // The code is the nonce and the challenge of its login.
        let (nonce, challenge) = field("code").split_once(' ').unwrap_or_default();
        let is_valid = challenge
            == BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, field("code_verifier").as_bytes()))
            || field("refresh_token") == self.grants.to_string();
        let answer = match path {
            "/keys" => {
                json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "k", "x": BASE64_URL_SAFE_NO_PAD.encode(key().public_key())}]})
            }
            "/token" if !is_valid => {
                return (
                    StatusCode::BAD_REQUEST,
                    json!({"error": "invalid_grant", "error_description": "E7008:\r\nspent"}),
                );
            }
            "/token" | "/revoke" => {
                self.grants += 1;
                json!({
                    "access_token": if self.access.is_null() { "opaque".to_owned() } else { self.token(&self.access) },
                    "id_token": self.token(&json!({"aud": "console", "nonce": nonce})),
                    "refresh_token": self.grants.to_string(),
                    "expires_in": 0,
                })
            }
            _ => json!({
                "issuer": issuer, "authorization_endpoint": format!("{issuer}/login"), "jwks_uri": format!("{issuer}/keys"),
                "token_endpoint": format!("{issuer}/token"), "revocation_endpoint": format!("{issuer}/revoke"),
            }),
        };
        (StatusCode::OK, answer)
    }

    fn token(&self, changes: &Value) -> String {
        let mut claims = json!({"iss": self.issuer, "aud": "kafka", "sub": "ada", "exp": now_ms() / 1000 + 3600});
        claims
            .as_object_mut()
            .unwrap()
            .extend(changes.as_object().unwrap().clone());
        let parts = [json!({"alg": "EdDSA", "kid": "k"}), claims];
        let signed = parts
            .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()))
            .join(".");
        format!(
            "{signed}.{}",
            BASE64_URL_SAFE_NO_PAD.encode(key().sign(signed.as_bytes()))
        )
    }
}

impl Stage {
    async fn new() -> Self {
        let socket = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = format!("http://{}", socket.local_addr().unwrap());
        let provider = Arc::new(Mutex::new(Provider {
            issuer: issuer.clone(),
            access: json!({}),
            grants: 0,
        }));
        let shared = provider.clone();
        let handler: Handler = Arc::new(move |request| {
            let (provider, (head, body)) = (shared.clone(), request.into_parts());
            Box::pin(async move {
                let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
                let (status, answer) = provider.lock().answer(
                    head.uri.path(),
                    &form_urlencoded::parse(&body).into_owned().collect(),
                );
                (status, answer.to_string()).into_response()
            })
        });
        tokio::spawn(klamm_http::server::serve(socket, None, handler));
        // The broker fetches the keys while it starts, so this thread has to stay free.
        let start = move || {
            Broker::start_with(&[
                (
                    "listener.security.protocol.map",
                    "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
                ),
                ("inter.broker.listener.name", "PLAINTEXT"),
                ("sasl.enabled.mechanisms", "PLAIN,OAUTHBEARER"),
                ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
                (
                    "listener.name.plaintext.plain.sasl.jaas.config",
                    "PlainLoginModule required username=a password=a user_a=a;",
                ),
                (
                    "sasl.oauthbearer.jwks.endpoint.url",
                    &format!("{issuer}/keys"),
                ),
                ("sasl.oauthbearer.expected.issuer", &issuer),
                ("sasl.oauthbearer.expected.audience", "kafka,console"),
                ("klamm.sasl.oauthbearer.groups.claim.name", "groups"),
            ])
        };
        Self {
            provider,
            broker: tokio::task::spawn_blocking(start).await.unwrap().unwrap(),
        }
    }

    fn browser(&self, token: BrokerToken) -> Browser {
        let mut openid = OpenId::new(&self.provider.lock().issuer, "console");
        (openid.token, openid.session_secret) = (token, Some("s".repeat(32)));
        let mut client = client(self.broker.bootstrap_servers());
        client.security.set("security.protocol", "SASL_PLAINTEXT");
        let mut config = Config::new("127.0.0.1:0", client, Access::OpenId(Box::new(openid)));
        config.public_url = Some("http://localhost".to_owned());
        Browser {
            consoles: vec![Visitor::of(config.clone()), Visitor::of(config)],
            cookies: BTreeMap::new(),
        }
    }
}

impl Browser {
    async fn send(&mut self, request: impl FnOnce(&Visitor) -> RequestBuilder) -> Response {
        self.consoles.rotate_left(1);
        let cookie = Vec::from_iter(
            self.cookies
                .iter()
                .map(|(name, value)| format!("{name}={value}")),
        )
        .join("; ");
        let response = request(&Visitor {
            cookie,
            ..self.consoles[0].clone()
        })
        .send()
        .await
        .unwrap();
        for header in response.headers().get_all("set-cookie") {
            assert!(header.len() <= 4096, "browsers drop such a cookie");
            match header
                .to_str()
                .unwrap()
                .split(';')
                .next()
                .unwrap()
                .split_once('=')
                .unwrap()
            {
                (name, "") => self.cookies.remove(name),
                (name, value) => self.cookies.insert(name.to_owned(), value.to_owned()),
            };
        }
        response
    }

    async fn get(&mut self, address: &str) -> Page {
        let response = self
            .send(|console| console.request(Method::GET, address))
            .await;
        Page {
            status: response.status().as_u16(),
            html: response.text().await.unwrap(),
        }
    }

    /// Returns the start of the callback's address, and a good code.
    async fn begin(&mut self) -> (String, String) {
        let response = self
            .send(|console| console.request(Method::GET, "/login/start"))
            .await;
        let address = Url::parse(response.headers()["location"].to_str().unwrap()).unwrap();
        let asked: HashMap<_, _> = address.query_pairs().collect();
        (
            format!("/login/callback?state={}", asked["state"]),
            format!("{}+{}", asked["nonce"], asked["code_challenge"]),
        )
    }

    async fn log_in(&mut self) -> Page {
        let (callback, code) = self.begin().await;
        self.get(&format!("{callback}&code={code}")).await
    }
}

#[tokio::test]
async fn a_login_and_its_session_move_between_consoles() {
    let stage = Stage::new().await;
    // The second token is too large for the cookies, so each console fetches its own.
    for access in [json!({}), json!({"groups": vec!["g".repeat(40); 500]})] {
        stage.provider.lock().access = access;
        let mut browser = stage.browser(BrokerToken::Auto);
        browser.log_in().await.is(303);
        let before = stage.provider.lock().grants;
        for _ in 0..4 {
            browser.get("/new-topic").await.is(200).has("ada");
        }
        assert_eq!(stage.provider.lock().grants, before + 4);

        // A stream could not hand a new cookie over, so it refreshes nothing after its start.
        browser
            .send(|console| console.form("/new-topic", &[("name", "t")]))
            .await;
        let events = browser
            .send(|console| {
                console
                    .request(Method::GET, "/topics/t")
                    .header("accept", "text/event-stream")
            })
            .await;
        assert!(events.text().await.unwrap().contains("event: renew"));
        browser.get("/new-topic").await.is(200);

        let mut copy = browser.clone();
        browser.send(|console| console.form("/logout", &[])).await;
        assert!(browser.cookies.is_empty());
        for _ in 0..2 {
            copy.get("/new-topic").await.is(401);
        }
    }
}

#[tokio::test]
async fn an_opaque_access_token_gives_way_to_the_id_token_and_a_logout_is_remembered() {
    let stage = Stage::new().await;
    stage.provider.lock().access = Value::Null;
    for token in [BrokerToken::Auto, BrokerToken::Id] {
        let mut browser = stage.browser(token);
        browser.log_in().await.is(303);
        for _ in 0..2 {
            browser.get("/topics").await.is(200).has("ada");
        }
        let mut copy = browser.clone();
        browser.send(|console| console.form("/logout", &[])).await;
        copy.get("/topics").await.is(401);
    }
    stage
        .browser(BrokerToken::Access)
        .log_in()
        .await
        .is(401)
        .has("is opaque")
        .has("klamm.console.oidc.token=id");
}

#[tokio::test]
async fn each_cause_of_a_failed_login_has_its_own_words() {
    let stage = Stage::new().await;
    let mut browser = stage.browser(BrokerToken::Auto);
    for (access, words) in [
        (json!({"aud": "mail"}), "the audience &quot;mail&quot;"),
        (
            json!({"_claim_names": {"groups": "src1"}}),
            "too many groups",
        ),
        (json!({"exp": 1000}), "has already expired"),
    ] {
        stage.provider.lock().access = access;
        browser.log_in().await.is(401).has(words);
    }
    let (callback, _) = browser.begin().await;
    browser
        .get(&format!("{callback}&code=wrong"))
        .await
        .is(401)
        .has("invalid_grant")
        .has("E7008: spent");
    let error = "&error=access_denied&error_description=E50105+not+assigned";
    let (callback, _) = browser.begin().await;
    browser
        .get(&format!("{callback}{error}"))
        .await
        .is(401)
        .has("access_denied")
        .has("E50105 not assigned");
    browser
        .get(&format!("/login/callback?state=forged{error}"))
        .await
        .is(401)
        .lacks("E50105");
}
