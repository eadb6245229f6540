//! A secured broker with a registry and a proxy. `admin` may do everything, `ann` what a test gives her, and `eve`
//! nothing.

use std::time::Duration;

use klamm_client::{
    Acl, AclOperation, AclResourceType, Admin, AdminConfig, NewTopic, PatternType, Permission,
};
use klamm_embedded::Broker;
use serde_json::Value;

pub(crate) const ORDER: &str =
    r#"{"type":"record","name":"Order","fields":[{"name":"note","type":["null","string"]}]}"#;
/// The broker takes tokens without a signature, also for a minute after they have expired.
const TOKENS: &str =
    "OAuthBearerLoginModule required unsecuredValidatorAllowableClockSkewMs=\"60000\";";

pub(crate) struct Stage {
    pub(crate) rest: String,
    pub(crate) registry: String,
    pub(crate) admin: Admin,
    pub(crate) http: reqwest::Client,
    _servers: (klamm_rest::Server, klamm_registry::Server),
    _broker: Broker,
}

impl Stage {
    pub(crate) async fn start(settings: &[(&str, &str)]) -> Self {
        let own = r#"PlainLoginModule required username="admin" password="secret""#;
        let users = format!(r#"{own} user_admin="secret" user_ann="secret" user_eve="secret";"#);
        let broker = Broker::start_with(&[
            (
                "listener.security.protocol.map",
                "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            ),
            ("inter.broker.listener.name", "PLAINTEXT"),
            ("sasl.enabled.mechanisms", "PLAIN,OAUTHBEARER"),
            (
                "listener.name.plaintext.oauthbearer.sasl.jaas.config",
                TOKENS,
            ),
            ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
            ("listener.name.plaintext.plain.sasl.jaas.config", &users),
            (
                "authorizer.class.name",
                "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            ),
            ("super.users", "User:admin"),
            ("auto.create.topics.enable", "false"),
            ("connection.failed.authentication.delay.ms", "0"),
        ]);
        let (broker, own) = (broker.unwrap(), format!("{own};"));
        let client = [
            ("bootstrap.servers", broker.bootstrap_servers()),
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", "PLAIN"),
            ("sasl.jaas.config", &own),
        ];
        let mut config = klamm_registry::Config::default();
        client
            .iter()
            .for_each(|(name, value)| config.set(&format!("kafkastore.{name}"), value).unwrap());
        config.set("listeners", "127.0.0.1:0").unwrap();
        config.set("klamm.authorization", "acls").unwrap();
        let registry = klamm_registry::Server::start(config).await.unwrap();
        let mut config = klamm_rest::Config::default();
        client[..3]
            .iter()
            .for_each(|(name, value)| config.set(&format!("client.{name}"), value).unwrap());
        let urls = registry.urls();
        let own = [("listeners", "127.0.0.1:0"), ("schema.registry.url", &urls)];
        own.iter()
            .chain(settings)
            .for_each(|(name, value)| config.set(name, value).unwrap());
        let rest = klamm_rest::Server::start(config).await.unwrap();
        Self {
            rest: rest.urls(),
            registry: registry.urls(),
            admin: Admin::new(AdminConfig::from_properties(client).unwrap()),
            http: klamm_http::client_builder()
                .no_proxy()
                .timeout(Duration::from_secs(120))
                .build()
                .unwrap(),
            _servers: (rest, registry),
            _broker: broker,
        }
    }

    pub(crate) async fn create(&self, topic: &str) {
        self.admin
            .create_topics(&[NewTopic::new(topic)], false)
            .await
            .unwrap()
            .remove(0)
            .1
            .unwrap();
    }

    /// Gives `ann` a right on the topic resources with a prefix. The one broker has it when it answers.
    pub(crate) async fn allow(&self, operation: AclOperation, prefix: &str) {
        let resource = (AclResourceType::Topic, PatternType::Prefixed, prefix);
        let acl = Acl::new(
            Permission::Allow,
            "User:ann".parse().unwrap(),
            "*",
            operation,
            resource,
        );
        self.admin
            .create_acls(&[acl])
            .await
            .unwrap()
            .remove(0)
            .1
            .unwrap();
    }

    /// `line` is a method and a whole URL, or a path of the proxy.
    pub(crate) fn request(
        &self,
        user: &str,
        line: &str,
        media_type: &str,
        body: impl ToString,
    ) -> reqwest::RequestBuilder {
        let (method, target) = line.split_once(' ').unwrap();
        let url = if target.starts_with('/') {
            format!("{}{target}", self.rest)
        } else {
            target.to_owned()
        };
        let media_type = match media_type {
            "" => "application/json".to_owned(),
            format => format!("application/vnd.kafka.{format}.v2+json"),
        };
        let request = self
            .http
            .request(method.parse().unwrap(), url)
            .header("Content-Type", media_type);
        let request = request.body(
            Some(body.to_string())
                .filter(|body| body != "null")
                .unwrap_or_default(),
        );
        if user.is_empty() {
            request
        } else {
            request.basic_auth(user, Some("secret"))
        }
    }

    pub(crate) async fn call(
        &self,
        user: &str,
        line: &str,
        media_type: &str,
        body: impl ToString,
    ) -> (u16, Value) {
        let (status, text) = send(self.request(user, line, media_type, body)).await;
        (status, text.parse().unwrap_or(Value::String(text)))
    }

    /// Sends a request as `admin`, which has to succeed.
    pub(crate) async fn ok(&self, line: &str, media_type: &str, body: impl ToString) -> Value {
        let (status, answer) = self.call("admin", line, media_type, body).await;
        assert!(status < 300, "{line}: {status} {answer}");
        answer
    }

    /// Reads until a consumer has given `count` records.
    pub(crate) async fn read(&self, consumer: &str, count: usize) -> Vec<Value> {
        let mut records = Vec::new();
        while records.len() < count {
            let more = self
                .ok(&format!("GET {consumer}/records?timeout=60000"), "", "")
                .await;
            assert_ne!(more, Value::Array(Vec::new()));
            records.extend(more.as_array().unwrap().iter().cloned());
        }
        records
    }
}

pub(crate) async fn send(request: reqwest::RequestBuilder) -> (u16, String) {
    let response = request.send().await.unwrap();
    assert!(
        !response
            .headers()
            .contains_key("access-control-allow-origin")
    );
    (response.status().as_u16(), response.text().await.unwrap())
}
