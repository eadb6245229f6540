//! The HTTP server: its socket, and the way of a request to its page.

mod answer;
mod guard;
mod live;
mod login;
mod site;

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use klamm_http::server::Handler;
use klamm_net::BoxFuture;
use klamm_net::tls::TlsAcceptor;
use tokio::net::TcpListener;

use self::site::Site;
use crate::visit::ScansAllowed;
use crate::{Config, ServerError};

/// A console whose port is open.
pub struct Server {
    socket: std::net::TcpListener,
    address: SocketAddr,
    tls: Option<TlsAcceptor>,
    site: Arc<Site>,
}

impl Server {
    /// Checks the settings and opens the port. The cluster need not run yet.
    pub fn bind(config: Config) -> Result<Self, ServerError> {
        let tls = config.tls.as_ref().map(TlsAcceptor::new).transpose()?;
        let failed = |error| ServerError::Listen(config.listener.clone(), error);
        let socket = std::net::TcpListener::bind(&config.listener).map_err(failed)?;
        let address = socket
            .set_nonblocking(true)
            .and(socket.local_addr())
            .map_err(failed)?;
        let site = Site::new(&config, address.port())?;

        // A public address with HTTPS means that a reverse proxy encrypts.
        let is_secure = tls.is_some()
            || site
                .public
                .as_ref()
                .is_some_and(|url| url.scheme() == "https");
        // Each cluster has a console. `everybody` is the shared user of one without a login.
        if site
            .consoles
            .iter()
            .any(|console| console.sessions.everybody.is_some())
            && !address.ip().is_loopback()
        {
            tracing::warn!(
                "the console on {address} does not require a login; anyone who can reach it can use the cluster"
            );
        } else if !is_secure && !address.ip().is_loopback() {
            tracing::warn!(
                "the console on {address} receives credentials unencrypted; serve it over HTTPS"
            );
        }

        Ok(Self {
            socket,
            address,
            tls,
            site: Arc::new(site),
        })
    }

    /// Returns the address for a browser.
    pub fn url(&self) -> String {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        format!(
            "{scheme}://{}{}",
            self.address, self.site.consoles[0].path_prefix.base
        )
    }

    /// Serves on the current runtime. Dropping the future closes the port, and each connection once its
    /// request is answered.
    // The future is erased, so that callers do not compile the pages again.
    #[inline(never)]
    pub fn serve(self) -> BoxFuture<'static, io::Result<Infallible>> {
        Box::pin(async move {
            let socket = TcpListener::from_std(self.socket)?;
            let site = self.site;
            let _scans = ScansAllowed(site.budgets.clone());
            let handler: Handler =
                Arc::new(move |request| Box::pin(answer::answer(site.clone(), request)));
            klamm_http::server::serve(socket, self.tls.as_ref(), handler).await
        })
    }
}
