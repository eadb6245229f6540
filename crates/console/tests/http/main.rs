//! The console over HTTP, beside a broker in this process. `proof/systems/console` tests it in Chromium.

mod access;
mod budgets;
mod change_events;
mod changes;
mod company;
mod developer;
mod fields;
mod masks;
mod records;
mod schemas;
mod sign_on;
mod users;

use std::time::Duration;

use klamm_client::{Admin, AdminConfig, ClientConfig, Producer, ProducerConfig, ProducerRecord};
use klamm_console::{Access, Config, Server};
use klamm_embedded::Broker;
use regex::Regex;
use reqwest::{Method, RequestBuilder, Response};

/// A browser that follows no redirects.
#[derive(Clone)]
struct Visitor {
    http: reqwest::Client,
    url: String,
    cookie: String,
}

struct Page {
    status: u16,
    html: String,
}

/// A broker, a console without a login, and the topic `t` with three partitions.
struct Site {
    broker: Broker,
    visitor: Visitor,
    producer: Producer,
}

fn client(servers: &str) -> ClientConfig {
    AdminConfig::new(servers).unwrap().client
}

fn open_config(servers: &str) -> Config {
    Config::new("127.0.0.1:0", client(servers), Access::Shared)
}

impl Site {
    async fn new() -> Self {
        // Some records have old timestamps, and retention would delete them during a slow test.
        let broker = Broker::start_with(&[("log.retention.ms", "-1")]).unwrap();
        let visitor = Visitor::of(open_config(broker.bootstrap_servers()));
        visitor
            .post(
                "/new-topic",
                &[
                    ("name", "t"),
                    ("partitions", "3"),
                    ("settings", "retention.ms=-1"),
                ],
            )
            .await
            .is(303);
        let producer =
            Producer::new(ProducerConfig::new(broker.bootstrap_servers()).unwrap()).unwrap();
        Self {
            broker,
            visitor,
            producer,
        }
    }

    fn admin(&self) -> Admin {
        self.producer.admin()
    }

    /// Record `n` has the timestamp `n`. Every tenth goes to partition 1, the others to partition 0.
    async fn fill(&self, count: i64) {
        for number in 0..count {
            let (key, value) = (format!("k{}", number % 3), format!("Value-{number};"));
            let record = ProducerRecord::new("t")
                .key(&key)
                .value(&value)
                .timestamp_ms(number);
            drop(
                self.producer
                    .send(record.partition((number % 10 == 0).into()))
                    .await
                    .unwrap(),
            );
        }
        self.producer.flush().await;
    }
}

impl Visitor {
    fn of(config: Config) -> Self {
        let server = Server::bind(config).unwrap();
        let url = server.url();
        tokio::spawn(server.serve());
        let http = klamm_http::client_builder()
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none());
        Self {
            http: http.timeout(Duration::from_secs(90)).build().unwrap(),
            url,
            cookie: String::new(),
        }
    }

    fn request(&self, method: Method, address: &str) -> RequestBuilder {
        self.http
            .request(method, format!("{}{address}", self.url))
            .header("cookie", &self.cookie)
    }

    fn form(&self, address: &str, fields: &[(&str, &str)]) -> RequestBuilder {
        let body = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(fields)
            .finish();
        self.request(Method::POST, address)
            .header("origin", &self.url)
            .body(body)
    }

    async fn get(&self, address: &str) -> Page {
        Page::of(self.request(Method::GET, address)).await
    }

    async fn post(&self, address: &str, fields: &[(&str, &str)]) -> Page {
        Page::of(self.form(address, fields)).await
    }

    async fn events(&self, address: &str) -> Response {
        self.request(Method::GET, address)
            .header("accept", "text/event-stream")
            .send()
            .await
            .unwrap()
    }

    /// Follows a page's events until one has the text. Like a browser, it reconnects.
    async fn watch(&self, address: &str, text: &str) -> Page {
        let mut received = Vec::new();
        for _ in 0..10 {
            let mut events = self.events(address).await;
            while let Some(chunk) = events.chunk().await.unwrap_or_else(|error| {
                panic!(
                    "no event has {text} before {error}: {}",
                    String::from_utf8_lossy(&received)
                )
            }) {
                received.extend(chunk);
                let html = String::from_utf8_lossy(&received).into_owned();
                if html.contains(text) && html.ends_with("\n\n") {
                    return Page { status: 200, html };
                }
            }
        }
        panic!(
            "no event has {text}: {}",
            String::from_utf8_lossy(&received)
        )
    }
}

impl Page {
    async fn of(request: RequestBuilder) -> Self {
        let response = request.send().await.unwrap();
        Self {
            status: response.status().as_u16(),
            html: response.text().await.unwrap(),
        }
    }

    #[track_caller]
    fn is(self, status: u16) -> Self {
        assert_eq!(self.status, status, "{}", self.content());
        self
    }

    #[track_caller]
    fn has(self, text: &str) -> Self {
        assert!(
            self.html.contains(text),
            "{text} is missing in {}",
            self.content()
        );
        self
    }

    #[track_caller]
    fn lacks(self, text: &str) -> Self {
        assert!(!self.html.contains(text), "{text} is in {}", self.content());
        self
    }

    /// Returns the one group of each match.
    fn find(&self, pattern: &str) -> Vec<String> {
        Regex::new(pattern)
            .unwrap()
            .captures_iter(&self.html)
            .map(|it| it[1].replace("&amp;", "&"))
            .collect()
    }

    fn content(&self) -> &str {
        self.html.rsplit("<main").next().unwrap()
    }
}
