//! Requests whose answers are read whole, for code that runs in a user's program.
//!
//! It does not use reqwest. Cargo would turn reqwest's TLS features on for the whole program, and the program's
//! own `reqwest::Client::new()` would then panic for want of a provider of cryptography.

mod connector;

use std::error::Error;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, LOCATION, PROXY_AUTHORIZATION};
pub use hyper::{Method, StatusCode, header};
use hyper_util::client::legacy::Client;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use klamm_net::BoxFuture;
use klamm_net::tls::{self, TlsConnector};
use percent_encoding::percent_decode_str;
pub use url::Url;

use self::connector::Connector;
use self::header::{HeaderMap, HeaderValue};

const REDIRECTS_MAX: usize = 10;

/// The rules of a [`Requester`].
pub struct Options<'o> {
    /// `None` trusts the machine's root certificates.
    pub tls: Option<&'o TlsConnector>,
    /// The time to open a TCP connection.
    pub connect_timeout: Duration,
    /// The time from the start of a request to the end of its answer.
    pub timeout: Duration,
    /// A longer answer is an error.
    pub answer_bytes_max: usize,
    /// Whether `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY` are obeyed for hosts other than loopback.
    pub obeys_proxies: bool,
    /// Whether connections are kept for later requests.
    pub keeps_connections: bool,
}

/// An HTTP/1.1 client. Clones share connections.
#[derive(Clone)]
pub struct Requester {
    client: Client<Connector, Full<Bytes>>,
    proxies: Option<Arc<Matcher>>,
    timeout: Duration,
    answer_bytes_max: usize,
}

/// A request. The `user:password@` of its URL becomes a basic login, unless a header has another one.
#[derive(Clone)]
#[allow(missing_docs)]
pub struct Request {
    pub method: Method,
    pub url: Url,
    pub headers: HeaderMap,
    pub body: Vec<u8>,
}

/// An answer of any status.
pub struct Answer {
    /// The URL that answered, without its login.
    pub url: Url,
    /// The status.
    pub status: StatusCode,
    /// The target of a redirect.
    pub moved_to: Option<Url>,
    /// The whole body.
    pub body: Vec<u8>,
}

/// Why a request got no whole answer. It does not name the URL, which may hold secrets.
#[derive(Debug, thiserror::Error)]
pub enum NoAnswer {
    /// The answer is longer than this bound.
    #[error("the response is larger than {0} bytes")]
    TooLong(usize),
    /// The root cause of any other failure.
    #[error("{0}")]
    Failed(String),
}

impl Request {
    /// Returns a request without headers and body.
    pub fn new(method: Method, url: Url) -> Self {
        Self {
            method,
            url,
            headers: HeaderMap::new(),
            body: Vec::new(),
        }
    }

    /// Moves the login from the URL into a header.
    fn take_login(&mut self) {
        if self.url.username().is_empty() && self.url.password().is_none() {
            return;
        }

        let login = format!(
            "{}:{}",
            self.url.username(),
            self.url.password().unwrap_or_default()
        );
        let login = BASE64_STANDARD.encode(percent_decode_str(&login).collect::<Vec<_>>());
        let mut login =
            HeaderValue::try_from(format!("Basic {login}")).expect("Base64 fits into a header");
        login.set_sensitive(true);
        self.headers.entry(AUTHORIZATION).or_insert(login);

        // These fail only for a URL that cannot have a login.
        let _ = self.url.set_username("");
        let _ = self.url.set_password(None);
    }
}

impl Requester {
    /// Returns a client without contacting anything.
    pub fn new(options: &Options<'_>) -> Self {
        let tls = options
            .tls
            .map_or_else(|| Arc::new(tls::machine_config()), TlsConnector::config);
        let proxies = options.obeys_proxies.then(|| Arc::new(Matcher::from_env()));
        Self::with_connector(
            Connector::new(tls, options.connect_timeout, proxies),
            options,
        )
    }

    fn with_connector(connector: Connector, options: &Options<'_>) -> Self {
        let mut builder = Client::builder(TokioExecutor::new());
        builder.pool_timer(TokioTimer::new());
        if !options.keeps_connections {
            builder.pool_max_idle_per_host(0);
        }
        Self {
            proxies: connector.proxies.clone(),
            client: builder.build(connector),
            timeout: options.timeout,
            answer_bytes_max: options.answer_bytes_max,
        }
    }

    /// Sends a request. A redirect is returned, and not followed.
    ///
    /// # Errors
    /// No whole answer came in time, or it is too long.
    pub async fn send(&self, request: Request) -> Result<Answer, NoAnswer> {
        let late = |_| NoAnswer::Failed(format!("timed out after {:?}", self.timeout));
        tokio::time::timeout(self.timeout, self.exchange_erased(request))
            .await
            .map_err(late)?
    }

    /// Sends a request and follows its redirects. A login is sent only to the origin that it was given for.
    ///
    /// # Errors
    /// As for [`Requester::send`], and after more than 10 redirects.
    pub async fn follow(&self, mut request: Request) -> Result<Answer, NoAnswer> {
        request.take_login();
        for _ in 0..=REDIRECTS_MAX {
            let mut answer = self.send(request.clone()).await?;
            let Some(next) = answer.moved_to.take() else {
                return Ok(answer);
            };

            let becomes_get = match answer.status {
                StatusCode::MOVED_PERMANENTLY | StatusCode::FOUND => request.method == Method::POST,
                status => status == StatusCode::SEE_OTHER,
            };
            if becomes_get {
                request.method = Method::GET;
                request.body.clear();
                request.headers.remove(CONTENT_TYPE);
            }
            if next.origin() != request.url.origin() {
                request.headers.remove(AUTHORIZATION);
            }
            request.url = next;
        }
        Err(NoAnswer::Failed(format!(
            "it redirects more than {REDIRECTS_MAX} times"
        )))
    }

    /// The future is erased, so that other crates do not compile hyper's client again.
    #[inline(never)]
    fn exchange_erased(&self, request: Request) -> BoxFuture<'_, Result<Answer, NoAnswer>> {
        Box::pin(self.exchange(request))
    }

    async fn exchange(&self, mut request: Request) -> Result<Answer, NoAnswer> {
        request.take_login();
        let Request {
            method,
            url,
            mut headers,
            body,
        } = request;
        if !matches!(url.scheme(), "http" | "https") {
            return Err(NoAnswer::Failed(
                "the URL does not begin with http:// or https://".to_owned(),
            ));
        }

        // A URL's fragment is never sent.
        let uri: hyper::Uri = url[..url::Position::AfterQuery]
            .parse()
            .map_err(|error| root_cause(&error))?;
        headers
            .entry(ACCEPT)
            .or_insert(HeaderValue::from_static("*/*"));

        // For https the proxy's login goes into the request for the tunnel, so that the server never sees it.
        let proxy = match self.proxies.as_ref() {
            Some(all) if url.scheme() == "http" => proxy_for(all, &uri),
            _ => None,
        };
        if let Some(login) = proxy.as_ref().and_then(|proxy| proxy.basic_auth()) {
            headers.insert(PROXY_AUTHORIZATION, login.clone());
        }

        let mut sent = hyper::Request::new(Full::new(Bytes::from(body)));
        *sent.method_mut() = method;
        *sent.uri_mut() = uri;
        *sent.headers_mut() = headers;

        let (head, mut frames) = self
            .client
            .request(sent)
            .await
            .map_err(|error| root_cause(&error))?
            .into_parts();

        let mut body = Vec::new();
        while let Some(frame) = frames.frame().await {
            // A frame without data has trailers, which are ignored.
            let Ok(data) = frame.map_err(|error| root_cause(&error))?.into_data() else {
                continue;
            };
            if body.len() + data.len() > self.answer_bytes_max {
                return Err(NoAnswer::TooLong(self.answer_bytes_max));
            }
            body.extend_from_slice(&data);
        }

        // The location may be relative. A redirect with an invalid one is returned without a target.
        let location = if head.status.is_redirection() {
            head.headers.get(LOCATION)
        } else {
            None
        };
        let moved_to = location.and_then(|location| url.join(location.to_str().ok()?).ok());
        Ok(Answer {
            url,
            status: head.status,
            moved_to,
            body,
        })
    }
}

/// Returns the proxy for a target. Loopback has none, because a proxy would take it for its own machine.
pub(crate) fn proxy_for(proxies: &Matcher, target: &hyper::Uri) -> Option<Intercept> {
    if target.host().is_some_and(is_loopback) {
        None
    } else {
        proxies.intercept(target)
    }
}

/// Whether the host of a URL is `localhost` or a loopback address.
fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|address| address.is_loopback())
}

fn root_cause(error: &dyn Error) -> NoAnswer {
    error
        .source()
        .map_or_else(|| NoAnswer::Failed(error.to_string()), root_cause)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio::task::JoinHandle;

    use super::*;

    const OPTIONS: Options<'static> = Options {
        tls: None,
        connect_timeout: Duration::from_secs(60),
        timeout: Duration::from_secs(60),
        answer_bytes_max: 5,
        obeys_proxies: false,
        keeps_connections: false,
    };
    const HELLO: &str = "200 OK\r\ncontent-length: 5\r\n\r\nhello";

    /// Returns the address of a server that gives these answers in turn, and the heads of its requests.
    async fn server(answers: Vec<String>) -> (String, JoinHandle<Vec<String>>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let heads = tokio::spawn(async move {
            let mut heads = Vec::new();
            for answer in answers {
                let (mut socket, mut head) = (listener.accept().await.unwrap().0, String::new());
                while !head.ends_with("\r\n\r\n") {
                    head.push(socket.read_u8().await.unwrap().into());
                }
                socket
                    .write_all(format!("HTTP/1.1 {answer}").as_bytes())
                    .await
                    .unwrap();
                heads.push(head);
            }
            heads
        });
        (address, heads)
    }

    fn get(url: &str) -> Request {
        Request::new(Method::GET, url.parse().unwrap())
    }

    #[tokio::test]
    async fn a_login_follows_a_redirect_only_within_its_origin() {
        let moved = |to: &str| format!("307 Moved\r\nlocation: {to}\r\ncontent-length: 0\r\n\r\n");
        let (other, other_heads) = server(vec![HELLO.to_owned()]).await;
        let (first, first_heads) =
            server(vec![moved("/b"), moved(&format!("http://{other}/c"))]).await;
        let answer = Requester::new(&OPTIONS)
            .follow(get(&format!("http://a:p%40@{first}/a")))
            .await
            .unwrap();
        assert_eq!(
            (answer.url.as_str(), &answer.body[..]),
            (&*format!("http://{other}/c"), &b"hello"[..])
        );
        assert!(
            first_heads
                .await
                .unwrap()
                .iter()
                .all(|head| head.contains("authorization: Basic YTpwQA==\r\n"))
        );
        assert!(!other_heads.await.unwrap()[0].contains("authorization"));
    }

    #[tokio::test]
    async fn a_long_answer_is_refused() {
        let (address, _heads) =
            server(vec!["200 OK\r\ncontent-length: 6\r\n\r\nhello!".to_owned()]).await;
        let error = Requester::new(&OPTIONS)
            .send(get(&format!("http://{address}")))
            .await
            .err()
            .unwrap();
        assert_eq!(error.to_string(), "the response is larger than 5 bytes");
    }

    #[tokio::test]
    async fn a_proxy_gets_the_whole_url_or_a_request_for_a_tunnel() {
        let target = "registry.invalid:8081";
        let (local, local_heads) = server(vec![HELLO.to_owned()]).await;
        let (proxy, heads) =
            server(vec![HELLO.to_owned(), "403 Forbidden\r\n\r\n".to_owned()]).await;
        let proxies = Arc::new(
            Matcher::builder()
                .all(format!("http://u:p@{proxy}"))
                .build_strict()
                .unwrap(),
        );
        let connector = Connector::new(
            Arc::new(tls::machine_config()),
            OPTIONS.connect_timeout,
            Some(proxies),
        );
        let requester = Requester::with_connector(connector, &OPTIONS);
        assert_eq!(
            requester
                .send(get(&format!("http://{local}/b")))
                .await
                .unwrap()
                .body,
            b"hello"
        );
        assert_eq!(
            requester
                .send(get(&format!("http://{target}/a")))
                .await
                .unwrap()
                .body,
            b"hello"
        );
        assert!(
            requester
                .send(get(&format!("https://{target}/a")))
                .await
                .is_err()
        );
        let heads = heads.await.unwrap();
        assert!(
            heads[0].starts_with(&format!("GET http://{target}/a ")),
            "{heads:?}"
        );
        assert!(
            heads[1].starts_with(&format!("CONNECT {target} ")),
            "{heads:?}"
        );
        assert!(
            heads.iter().all(|head| head.contains("Basic dTpw")),
            "{heads:?}"
        );
        let direct = &local_heads.await.unwrap()[0];
        assert!(
            direct.starts_with("GET /b ") && !direct.contains("Basic"),
            "{direct}"
        );
    }
}
