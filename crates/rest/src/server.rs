//! A running proxy: its ports, and the way of a request through guard, login and rate to its route.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::Response;
use klamm_callers::{NoCaller, challenge, host_of};
use klamm_http::budget::Budget;
use klamm_http::guard::{Foreign, Guard};
use klamm_http::server::{Bodies, Handler};
use klamm_net::SettingError;
use klamm_net::tls::TlsAcceptor;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::call::{Call, V2, reply};
use crate::instances::Instances;
use crate::limits::{STOP_TIME_MAX, SWEEP_INTERVAL};
use crate::problem::{Problem, Result};
use crate::proxy::Proxy;
use crate::rate::Rates;
use crate::users::Users;
use crate::{Config, routes};

/// A running REST proxy. Dropping it closes its ports.
pub struct Server {
    listeners: Vec<(&'static str, SocketAddr)>,
    proxy: Arc<Proxy>,
    tasks: JoinSet<()>,
}

/// Why a proxy cannot start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServerError {
    /// A listener cannot be opened.
    #[error("the REST proxy cannot listen on {0}: {1}")]
    Listen(String, io::Error),
    /// A setting of HTTPS or of the login cannot be used.
    #[error(transparent)]
    Security(#[from] SettingError),
    /// A setting of the schema registry's client cannot be used.
    #[error(transparent)]
    Registry(#[from] klamm_serdes::ConfigError),
    /// The settings of the producers do not go together.
    #[error("invalid producer setting for the REST proxy: {0}")]
    Producer(#[from] klamm_client::ConfigError),
}

impl Server {
    /// Starts a proxy on the current runtime. It needs neither the cluster nor the registry for that.
    ///
    /// # Errors
    /// If a port cannot be opened, or a setting cannot be used.
    pub async fn start(config: Config) -> std::result::Result<Self, ServerError> {
        // Producers are made on demand, so their settings are validated now.
        config.producer(&config.client.client)?;
        // The guard refuses requests under unknown host names, and from web pages that are not listed.
        let hosts = config
            .listeners
            .iter()
            .map(|(_, address)| address.host.clone());
        let hosts: Vec<_> = hosts.chain(config.allowed_hosts.iter().cloned()).collect();

        let registry = config
            .registry
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        let proxy = Arc::new(Proxy {
            registry: klamm_serdes::Client::following(registry, &config.secrets, "")?,
            users: Users::new(&config)?,
            rates: Rates::new(config.requests_per_second, config.bytes_per_second),
            instances: Instances::new(config.consumers_max),
            streams: Budget::new("streams", config.streams_max),
            bodies: Bodies::default(),
            cluster_id: tokio::sync::OnceCell::new(),
            warning_of_object_keys: std::sync::Once::new(),
            guard: Guard::new(&hosts, &config.allowed_origins),
            config,
        });

        let mut listeners = Vec::new();
        let mut tasks = JoinSet::new();
        for (has_tls, wanted) in &proxy.config.listeners {
            let refused = |error| ServerError::Listen(wanted.to_string(), error);
            let tls = has_tls
                .then(|| TlsAcceptor::new(&proxy.config.tls))
                .transpose()?;
            let socket = TcpListener::bind((wanted.host.as_str(), wanted.port))
                .await
                .map_err(refused)?;
            let scheme = if *has_tls { "https" } else { "http" };
            let proxy = proxy.clone();
            listeners.push((scheme, socket.local_addr().map_err(refused)?));
            let handler: Handler =
                Arc::new(move |request| Box::pin(proxy.clone().serve(scheme, request)));
            let serving = klamm_http::server::serve(socket, tls.as_ref(), handler);
            // Serving never ends, so its result has no value to match.
            tasks.spawn(async move { match serving.await {} });
        }

        tasks.spawn(proxy.clone().keep_sweeping());
        Ok(Self {
            listeners,
            proxy,
            tasks,
        })
    }

    /// Returns the address of the first listener.
    pub fn address(&self) -> SocketAddr {
        self.listeners[0].1
    }

    /// Returns the URLs of all listeners, separated by commas.
    pub fn urls(&self) -> String {
        Vec::from_iter(
            self.listeners
                .iter()
                .map(|(scheme, address)| format!("{scheme}://{address}")),
        )
        .join(",")
    }

    /// Closes the ports, and has the consumers leave their groups.
    pub async fn stop(mut self) {
        self.tasks.shutdown().await;
        let _ = tokio::time::timeout(STOP_TIME_MAX, self.proxy.instances.close_all()).await;
    }
}

impl Proxy {
    /// Answers a request, and adds the common headers. Only a listed origin gets those of CORS.
    async fn serve(self: Arc<Self>, scheme: &'static str, request: Request) -> Response {
        let origin = request.headers().get(header::ORIGIN).cloned();
        let origin = origin.filter(|origin| {
            origin
                .to_str()
                .is_ok_and(|text| self.guard.allows_origin(text))
        });
        // A refused token gets a Bearer challenge, and any other login a Basic one.
        let challenge = challenge(
            request
                .headers()
                .get(header::AUTHORIZATION)
                .map(HeaderValue::as_bytes),
        );

        let answer = self.answer(scheme, request, origin.is_some()).await;
        let mut response = answer
            .unwrap_or_else(|problem| reply(problem.status(), V2, problem.to_json().to_string()));

        let status = response.status();
        let mut set = |name, value| {
            response
                .headers_mut()
                .insert(name, HeaderValue::from_static(value))
        };
        set(header::X_CONTENT_TYPE_OPTIONS, "nosniff");
        set(header::CACHE_CONTROL, "no-store");
        if status == StatusCode::UNAUTHORIZED {
            set(header::WWW_AUTHENTICATE, challenge);
        }
        if let Some(origin) = origin {
            set(header::ACCESS_CONTROL_ALLOW_METHODS, "GET, POST, DELETE");
            set(
                header::ACCESS_CONTROL_ALLOW_HEADERS,
                "Authorization, Content-Type, Last-Event-ID",
            );
            response
                .headers_mut()
                .insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        }
        response
    }

    /// `is_listed` says whether the request's origin is in `klamm.allowed.origins`.
    async fn answer(
        self: Arc<Self>,
        scheme: &'static str,
        request: Request,
        is_listed: bool,
    ) -> Result<Response> {
        let (head, body) = request.into_parts();
        let advice = "see klamm.allowed.origins and klamm.allowed.hosts";
        self.check_page(&head, is_listed)
            .map_err(|foreign| Problem::new(403, format!("{foreign}; {advice}")))?;
        // A browser's CORS preflight has no credentials, so it is answered before the login.
        if head.method == Method::OPTIONS && is_listed {
            return Ok(Response::new(Body::empty()));
        }

        let authorization = head
            .headers
            .get(header::AUTHORIZATION)
            .and_then(|header| header.to_str().ok());
        let user = self.users.identify(authorization, host_of(&head)).await?;
        // Where callers log in, each has a limit on its requests in flight.
        if matches!(self.users, Users::Callers(_)) {
            user.caller
                .charge(&head)
                .map_err(|spent| Problem::new(429, spent))?;
        }

        if let Err(wait) = self.rates.admit(&user.account, Instant::now()) {
            let problem = Problem::new(
                429,
                "The rate is too high; see klamm.requests.per.second and klamm.bytes.per.second",
            );
            let mut response = reply(problem.status(), V2, problem.to_json().to_string());
            response
                .headers_mut()
                .insert(header::RETRY_AFTER, (wait.as_secs() + 1).into());
            return Ok(response);
        }

        let (handler, parameters) = routes::find(&head)?;
        let caller = user.caller.clone();
        match handler(
            Call {
                proxy: self,
                user,
                scheme,
                head,
                parameters,
            },
            body,
        )
        .await
        {
            // A broker hangs up on a token that expires during the request, which looks like an outage.
            Err(problem) if problem.status().is_server_error() && caller.has_expired() => {
                Err(NoCaller::Refused.into())
            }
            answer => answer,
        }
    }

    /// Reading advances a consumer and uses up a stream of the budget, so pages of other sites may
    /// not even send a GET.
    fn check_page(&self, head: &Parts, is_listed: bool) -> std::result::Result<(), Foreign> {
        let header = |name: &str| Some(head.headers.get(name)?.as_bytes());
        self.guard.check("POST", &header)?;
        match header("sec-fetch-site") {
            Some(b"cross-site" | b"same-site") if !is_listed => Err(Foreign::Origin),
            _ => Ok(()),
        }
    }

    async fn keep_sweeping(self: Arc<Self>) {
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;
            self.users.forget_idle();
            self.rates.forget_idle(Instant::now());
            self.instances.close_idle(self.config.instance_timeout);
        }
    }
}
