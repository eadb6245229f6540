//! Serves HTTP: turns each request into a [`Request`] for the node, and its [`Response`] back.

use std::net::IpAddr;
use std::sync::{Arc, Weak};

use axum::body::Body;
use axum::http::header::{
    ACCEPT, AUTHORIZATION, CONTENT_TYPE, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode};
use klamm_http::exposition::{self, Kind, Page};
use klamm_http::guard::Guard;
use klamm_http::server::{Bodies, charge_connection};

use super::ServerError;
use super::access::Access;
use super::login::{Login, is_open};
use super::node::Node;
use crate::api::Refusal;
use crate::limits::REQUEST_BYTES_MAX;
use crate::{Config, Request, Response};
use klamm_callers::LOGIN_AGE_MAX;
use klamm_callers::PermissionCache;
use klamm_callers::{Audit, Deed};
use klamm_callers::{Callers, NoCaller, challenge, host_of};

/// The handler of all listeners. Requests in flight outlive the server, so they hold the node
/// weakly.
pub(super) struct Api {
    node: Weak<Node>,
    login: Option<Login>,
    callers: Option<Callers<PermissionCache>>,
    open_paths: Vec<String>,
    audit: Audit,
    guard: Guard,
    bodies: Bodies,
}

impl Api {
    pub(super) fn new(
        config: &Config,
        node: Weak<Node>,
        login: Option<Login>,
        callers: Option<Callers<PermissionCache>>,
    ) -> Self {
        let mut hosts = config.allowed_hosts.clone();
        hosts.extend(
            config
                .listeners
                .iter()
                .map(|(_, address)| address.host.clone()),
        );
        hosts.extend(config.host_name.clone());

        Self {
            node,
            login,
            callers,
            open_paths: config.login.open_paths.clone(),
            audit: Audit::new("registry"),
            guard: Guard::new(&hosts, &config.allowed_origins),
            bodies: Bodies::default(),
        }
    }

    pub(super) async fn serve(
        self: Arc<Self>,
        request: axum::extract::Request,
    ) -> axum::response::Response {
        let of_cluster = challenge(
            request
                .headers()
                .get(AUTHORIZATION)
                .map(HeaderValue::as_bytes),
        );
        let mut response = encode(answer(&self, request).await.unwrap_or_else(Response::from));
        if response.status() == StatusCode::UNAUTHORIZED {
            let of_cluster = HeaderValue::from_static(of_cluster);
            let challenge = self
                .login
                .as_ref()
                .map_or(of_cluster, |login| login.challenge.clone());
            response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
        }
        response
    }

    /// Never returns.
    pub(super) async fn keep_forgetting_callers(self: Arc<Self>) -> ServerError {
        loop {
            tokio::time::sleep(LOGIN_AGE_MAX).await;
            if let Some(callers) = &self.callers {
                callers.forget_idle();
            }
        }
    }

    /// Returns the user's name, if there is a login, and the source of its rights.
    async fn admit(&self, head: &Parts, host: IpAddr) -> Result<(Option<String>, Access), Refusal> {
        let header = head.headers.get(AUTHORIZATION);
        let is_open = is_open(&self.open_paths, head.uri.path());
        match (&self.callers, &self.login) {
            (Some(_), _) if is_open && header.is_none() => Ok((None, Access::Nobody)),
            (Some(callers), _) => {
                match callers
                    .identify(header.and_then(|header| header.to_str().ok()), host)
                    .await
                {
                    Ok(caller) => Ok((
                        Some(caller.name.clone().unwrap_or_default()),
                        Access::Of(caller),
                    )),
                    Err(error @ NoCaller::Refused) => Err(Refusal::new(401, error.to_string())),
                    Err(error @ NoCaller::Unavailable(_)) => {
                        Err(Refusal::new(503, error.to_string()))
                    }
                }
            }
            (None, Some(login)) if !is_open => {
                Ok((Some(login.check(header)?.to_owned()), Access::Unchecked))
            }
            (None, _) => Ok((None, Access::Unchecked)),
        }
    }
}

async fn answer(api: &Arc<Api>, request: axum::extract::Request) -> Result<Response, Refusal> {
    let (head, body) = request.into_parts();
    let advice = "see klamm.allowed.origins and klamm.allowed.hosts, or klamm.console.hosts if the registry is \
        embedded in a broker";
    // This refuses a request that a browser may have sent for a page of another site.
    api.guard
        .check_head(&head)
        .map_err(|foreign| Refusal::new(403, format!("{foreign}; {advice}")))?;

    let host = host_of(&head);
    let (user, access) = api.admit(&head, host).await?;
    // Each user may have only so many requests under way. This one counts until its answer has been sent.
    let charged = match (&access, &user) {
        (Access::Of(caller), _) => caller.charge(&head),
        (_, Some(name)) => charge_connection(&head.extensions, Some(name)),
        (_, None) => Ok(()),
    };
    charged.map_err(|spent| Refusal::new(429, spent.to_string()))?;

    // Large bodies take turns, which bounds their memory. The turn is held until the request is answered.
    let (body, _turn) = api
        .bodies
        .read(body, REQUEST_BYTES_MAX)
        .await
        .map_err(Refusal::http)?;

    let header =
        |name| Some(String::from_utf8_lossy(head.headers.get(name)?.as_bytes()).into_owned());
    let target = head
        .uri
        .path_and_query()
        .map(ToString::to_string)
        .unwrap_or_default();
    let request = Request {
        method: head.method.to_string(),
        target,
        content_type: header(CONTENT_TYPE),
        accept: header(ACCEPT),
        body,
    };

    let node = api
        .node
        .upgrade()
        .ok_or_else(|| Refusal::http(StatusCode::SERVICE_UNAVAILABLE))?;
    if head.method == Method::GET && head.uri.path() == "/metrics" {
        return Ok(metrics());
    }

    let request = Arc::new(request);
    // A node sets this header when it passes a change on to the leader. Such a request is not forwarded again.
    let is_forwarded = head.headers.contains_key("X-Forward");
    let api = api.clone();
    let authorization = head.headers.get(AUTHORIZATION).cloned();

    // A task of its own, so that a caller cannot keep its change out of the audit log by hanging up.
    let answering = tokio::spawn(async move {
        let (response, is_change) = node
            .answer(&request, &access, is_forwarded, authorization.as_ref())
            .await?;

        let deed = Deed {
            user: user.as_deref(),
            host,
            method: &request.method,
            target: &request.target,
            is_forwarded,
        };
        if response.status == 403 {
            api.audit.refused(&deed, &response.body);
        } else if is_change {
            api.audit.change(&deed, response.status);
        }
        Ok(response)
    });
    // The task itself fails only if it panics, or the runtime shuts down.
    answering
        .await
        .unwrap_or_else(|_| Err(Refusal::http(StatusCode::INTERNAL_SERVER_ERROR)))
}

/// Prometheus needs one series to recognize a registry, so that it can alert when the registry is down.
fn metrics() -> Response {
    let mut page = Page::default();
    page.family(
        "klamm_registry_build_info",
        Kind::Gauge,
        "The version, in a label.",
    );
    page.sample(&[("version", env!("CARGO_PKG_VERSION"))], &1);
    Response {
        status: StatusCode::OK.as_u16(),
        content_type: Some(exposition::CONTENT_TYPE),
        body: page.into_string(),
        records: Vec::new(),
    }
}

fn encode(response: Response) -> axum::response::Response {
    let mut encoded = axum::response::Response::new(Body::from(response.body));
    *encoded.status_mut() =
        StatusCode::from_u16(response.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    encoded
        .headers_mut()
        .insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if let Some(content_type) = response.content_type {
        encoded
            .headers_mut()
            .insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    }
    encoded
}
