//! OAUTHBEARER against an identity provider that runs in the test.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::{Instant, SystemTime};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use rcgen::{KeyPair, PKCS_ED25519, SigningKey};
use serde_json::{Value, json};

use super::site::{PATIENCE, Site};

const BEARER: &str = "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\n";
const UNSECURED: &str = "sasl.jaas.config=OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=alice \
    unsecuredLoginStringClaim_iss=provider unsecuredLoginListClaim_aud=\",kafka\" unsecuredLoginListClaim_scope=\",a,b\";";

struct Provider {
    key: KeyPair,
    tokens_issued: usize,
}

impl Provider {
    fn new() -> Self {
        Self {
            key: KeyPair::generate_for(&PKCS_ED25519).unwrap(),
            tokens_issued: 0,
        }
    }

    fn serve() -> (Arc<Mutex<Self>>, String) {
        let (provider, listener) = (
            Arc::new(Mutex::new(Self::new())),
            TcpListener::bind("127.0.0.1:0").unwrap(),
        );
        let (serving, url) = (
            provider.clone(),
            format!("http://{}", listener.local_addr().unwrap()),
        );
        std::thread::spawn(move || {
            listener
                .incoming()
                .for_each(|socket| serving.lock().unwrap().answer(socket.unwrap()))
        });
        (provider, url)
    }

    /// The scope that a client asks for becomes the token's audience.
    fn answer(&mut self, mut socket: TcpStream) {
        let mut reader = BufReader::new(&socket);
        let head: Vec<_> = reader
            .by_ref()
            .lines()
            .map(Result::unwrap)
            .take_while(|line| !line.is_empty())
            .collect();
        let length = head
            .iter()
            .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let form = std::io::read_to_string(reader.take(length.unwrap_or(0))).unwrap();
        let is_known = head.contains(&format!(
            "authorization: Basic {}",
            STANDARD.encode("shop:shop-secret")
        ));
        if head[0].contains(" /moved ") {
            return socket
                .write_all(b"HTTP/1.0 301 -\r\nLocation: /keys\r\n\r\n")
                .unwrap();
        }
        let key = self.key_id();
        let (status, body) = match form.strip_prefix("grant_type=client_credentials&scope=") {
            None => (
                200,
                json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": key, "x": key}]}),
            ),
            Some(audience) if is_known => (200, json!({"access_token": self.token(audience)})),
            Some(_) => (401, json!({"error": "invalid_client"})),
        };
        socket
            .write_all(format!("HTTP/1.0 {status} -\r\n\r\n{body}").as_bytes())
            .unwrap();
    }

    fn key_id(&self) -> String {
        URL_SAFE_NO_PAD.encode(self.key.public_key_raw())
    }

    fn token(&mut self, audience: &str) -> String {
        self.tokens_issued += 1;
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
        let claims = json!({"sub": "shop", "iss": "provider", "aud": audience, "iat": now, "exp": now + 3600});
        let encode = |part: Value| URL_SAFE_NO_PAD.encode(part.to_string());
        let signed = [json!({"alg": "EdDSA", "kid": self.key_id()}), claims]
            .map(encode)
            .join(".");
        format!(
            "{signed}.{}",
            URL_SAFE_NO_PAD.encode(self.key.sign(signed.as_bytes()).unwrap())
        )
    }
}

#[test]
fn only_the_providers_tokens_are_accepted_and_its_keys_may_change() {
    let (site, (provider, url)) = (Site::new(), Provider::serve());
    let settings = format!(
        "sasl.enabled.mechanisms=OAUTHBEARER
        listener.name.secured.oauthbearer.sasl.oauthbearer.jwks.endpoint.url={url}/keys
        listener.name.secured.oauthbearer.sasl.oauthbearer.expected.issuer=provider
        sasl.oauthbearer.expected.audience=kafka"
    );
    let node = site.single_node("SASL_SSL", &settings);
    let client = |settings: &str| site.client(&node, &format!("{BEARER}{settings}"));
    let grant = format!(
        "sasl.oauthbearer.token.endpoint.url={url}/token
        sasl.jaas.config=OAuthBearerLoginModule required clientId=shop clientSecret=shop-secret scope=kafka;"
    );
    client(&grant).out("topic create orders");
    assert_eq!(
        provider.lock().unwrap().tokens_issued,
        1,
        "a client's connections share a token"
    );
    client(&grant.replace("shop-", "wrong-"))
        .assert_fails("topic list", "401 Unauthorized (\"invalid_client\")");
    client(&grant.replace("=kafka", "=mail")).assert_fails("topic list", "invalid_token");
    node.wait_for("the token is for another audience");
    client(UNSECURED).assert_fails("topic list", "invalid_token");

    *provider.lock().unwrap() = Provider::new();
    site.write("token", &(provider.lock().unwrap().token("kafka") + "\r\n"));
    let (from_file, start) = (
        client("sasl.oauthbearer.token.endpoint.url=file:token"),
        Instant::now(),
    );
    while from_file.run("topic list", "").code != 0 {
        assert!(start.elapsed() < PATIENCE, "the new key is never fetched");
    }
}

#[test]
fn unsecured_tokens_work_if_the_listener_asks_for_them() {
    let site = Site::new();
    let node = site.single_node(
        "SASL_SSL",
        "sasl.enabled.mechanisms=OAUTHBEARER
        listener.name.secured.oauthbearer.sasl.jaas.config=OAuthBearerLoginModule required unsecuredValidatorRequiredScope=b;",
    );
    let settings = format!("{BEARER}{UNSECURED}");
    site.client(&node, &settings).out("topic list");
    site.client(&node, &settings.replace(",b", ""))
        .assert_fails("topic list", "insufficient_scope");
    node.wait_for("accepts unsecured bearer tokens");
}

#[test]
fn a_listener_and_a_client_of_strimzi_work_with_keys_behind_a_redirect() {
    let (site, (_provider, url)) = (Site::new(), Provider::serve());
    let settings = format!(
        "sasl.enabled.mechanisms=OAUTHBEARER
        sasl.server.callback.handler.class=io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler
        principal.builder.class=io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder
        sasl.jaas.config=OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=unused \
            oauth.jwks.endpoint.uri=\"{url}/moved\" oauth.valid.issuer.uri=provider oauth.check.audience=true \
            oauth.client.id=kafka oauth.check.access.token.type=false;"
    );
    let node = site.single_node("SASL_SSL", &settings);
    let client = |settings: &str| site.client(&node, &format!("{BEARER}{settings}"));
    let grant = format!(
        "sasl.login.callback.handler.class=io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler
        sasl.jaas.config=OAuthBearerLoginModule required oauth.token.endpoint.uri=\"{url}/token\" \
            oauth.client.id=shop oauth.client.secret=shop-secret oauth.scope=kafka;"
    );
    client(&grant).out("topic list");
    client(&grant.replace("=kafka", "=mail")).assert_fails("topic list", "invalid_token");
    let moved = "listener.name.secured.oauthbearer.sasl.jaas.config=M\trequired\toauth.jwks.endpoint.uri=file:other;";
    client(&grant).assert_fails(
        &format!("config set --broker 1 {moved}"),
        "restart the node",
    );
    client(&grant.replace("/token", "/moved"))
        .assert_fails("topic list", "/keys, which is not followed");
    client(UNSECURED).assert_fails("topic list", "invalid_token");
}

#[test]
fn keys_that_the_provider_has_withdrawn_stop_counting() {
    let (site, mut provider) = (Site::new(), Provider::new());
    let key = provider.key_id();
    site.write(
        "keys",
        &json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": key, "x": key}]}).to_string(),
    );
    site.write("token", &provider.token("kafka"));
    let node = site.single_node(
        "SASL_SSL",
        "sasl.enabled.mechanisms=OAUTHBEARER
        sasl.oauthbearer.jwks.endpoint.url=file:keys
        sasl.oauthbearer.expected.issuer=provider
        sasl.oauthbearer.expected.audience=kafka",
    );
    let client = site.client(
        &node,
        &format!("{BEARER}sasl.oauthbearer.token.endpoint.url=file:token"),
    );
    client.out("topic list");
    site.write("keys", r#"{"keys": []}"#);
    node.wait_for("so no token is accepted");
    client.assert_fails("topic list", "invalid_token");
}
