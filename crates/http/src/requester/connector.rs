//! Opens the connections of a requester: TCP, a proxy if one applies, and TLS for `https`.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::Uri;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::TokioIo;
use klamm_net::BoxFuture;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;
use tower_service::Service;

/// Idle connections are probed, so that a firewall does not forget them.
const KEEPALIVE: Duration = Duration::from_secs(15);

type Failure = Box<dyn Error + Send + Sync>;

#[derive(Clone)]
pub(super) struct Connector {
    tcp: HttpConnector,
    tls: TlsConnector,
    pub(super) proxies: Option<Arc<Matcher>>,
}

pub(super) struct Stream {
    io: Box<dyn Duplex>,
    /// Whether the peer is a proxy that needs the whole URL in each request.
    is_proxy: bool,
}

trait Duplex: Read + Write + Send + Unpin {}

impl<T: Read + Write + Send + Unpin> Duplex for T {}

impl Connector {
    pub(super) fn new(
        tls: Arc<ClientConfig>,
        timeout: Duration,
        proxies: Option<Arc<Matcher>>,
    ) -> Self {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_keepalive(Some(KEEPALIVE));
        tcp.set_connect_timeout(Some(timeout));
        Self {
            tcp,
            tls: tls.into(),
            proxies,
        }
    }

    async fn open(mut self, target: Uri) -> Result<Stream, Failure> {
        let is_secure = target.scheme_str() == Some("https");
        // `self` is a clone, which also opens the connection to the proxy. Its proxies are taken out, so that this
        // connection is a direct one.
        let stream = match self
            .proxies
            .take()
            .and_then(|proxies| super::proxy_for(&proxies, &target))
        {
            None => Stream {
                io: Box::new(self.tcp.call(target.clone()).await?),
                is_proxy: false,
            },
            Some(proxy) if !matches!(proxy.uri().scheme_str(), Some("http" | "https")) => {
                return Err("the proxy's URL does not begin with http:// or https://".into());
            }
            Some(proxy) if is_secure => {
                let mut tunnel = Tunnel::new(proxy.uri().clone(), self.clone());
                if let Some(login) = proxy.basic_auth() {
                    tunnel = tunnel.with_auth(login.clone());
                }
                tunnel.call(target.clone()).await?
            }
            Some(proxy) => Stream {
                is_proxy: true,
                ..self.call(proxy.uri().clone()).await?
            },
        };
        if !is_secure {
            return Ok(stream);
        }

        // A URL has an IPv6 address in brackets, and a TLS server name has none.
        let host = target.host().unwrap_or_default().trim_matches(['[', ']']);
        let secured = self
            .tls
            .connect(ServerName::try_from(host.to_owned())?, TokioIo::new(stream))
            .await?;
        Ok(Stream {
            io: Box::new(TokioIo::new(secured)),
            is_proxy: false,
        })
    }
}

impl Service<Uri> for Connector {
    type Response = Stream;
    type Error = Failure;
    type Future = BoxFuture<'static, Result<Stream, Failure>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Failure>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, target: Uri) -> Self::Future {
        Box::pin(self.clone().open(target))
    }
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_proxy)
    }
}

impl Read for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.io).poll_read(cx, buffer)
    }
}

impl Write for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.io).poll_shutdown(cx)
    }
}
