//! The table of routes, and the answers to requests that fit none.

use axum::http::{Method, StatusCode};
use axum::response::Response;
use futures_util::future::BoxFuture;
use klamm_client::AclOperation::{self, Alter, AlterConfigs, Delete, Describe, DescribeConfigs};

use self::Needs::{Cluster, Connector, Login, Nothing, Signature};
use super::java::Java;
use super::{
    Answer, JSON, Request, connectors, dead_letters, error, lifecycle, offsets, path, plugins,
    set_header, text, worker,
};
use crate::herder::Refusal;

struct Route {
    method: &'static str,
    /// `*` stands for one segment.
    path: &'static str,
    needs: Needs,
    handler: fn(&Request) -> BoxFuture<'_, Answer>,
}

/// The right that a route needs on a worker that checks rights.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Needs {
    Nothing,
    /// Only workers send the request, and its handler checks their signature.
    Signature,
    /// The handler leaves out what the caller may not see, or finds the connector's name in the body.
    Login,
    Cluster(AclOperation),
    /// A right on the connector that the path names.
    Connector(AclOperation),
}

macro_rules! routes {
    ($($method:ident $path:literal $needs:expr => $handler:path,)*) => {
        &[$(Route {
            method: stringify!($method),
            path: $path,
            needs: $needs,
            handler: |request| Box::pin($handler(request)),
        },)*]
    };
}

const ROUTES: &[Route] = routes! {
    GET    ""                                    Login                      => worker::root,
    GET    "health"                              Nothing                    => worker::health,
    GET    "metrics"                             Cluster(Describe)          => worker::metrics,
    GET    "admin/loggers"                       Cluster(DescribeConfigs)   => worker::loggers,
    GET    "admin/loggers/*"                     Cluster(DescribeConfigs)   => worker::logger,
    PUT    "admin/loggers/*"                     Cluster(AlterConfigs)      => worker::set_level,
    GET    "connector-plugins"                   Login                      => plugins::list,
    GET    "connector-plugins/*/config"          Login                      => plugins::definition,
    PUT    "connector-plugins/*/config/validate" Login                      => plugins::validate,
    GET    "connectors"                          Login                      => connectors::list,
    POST   "connectors"                          Login                      => connectors::create,
    GET    "connectors/*"                        Connector(DescribeConfigs) => connectors::describe,
    DELETE "connectors/*"                        Connector(Delete)          => connectors::delete,
    GET    "connectors/*/config"                 Connector(DescribeConfigs) => connectors::config,
    PUT    "connectors/*/config"                 Connector(AlterConfigs)    => connectors::put_config,
    PATCH  "connectors/*/config"                 Connector(AlterConfigs)    => connectors::patch_config,
    GET    "connectors/*/tasks"                  Connector(AlterConfigs)    => connectors::tasks,
    GET    "connectors/*/topics"                 Connector(Describe)        => connectors::topics,
    PUT    "connectors/*/topics/reset"           Connector(Alter)           => connectors::reset_topics,
    GET    "connectors/*/status"                 Connector(Describe)        => lifecycle::status,
    PUT    "connectors/*/pause"                  Connector(Alter)           => lifecycle::pause,
    PUT    "connectors/*/resume"                 Connector(Alter)           => lifecycle::resume,
    PUT    "connectors/*/stop"                   Connector(Alter)           => lifecycle::stop,
    POST   "connectors/*/restart"                Connector(Alter)           => lifecycle::restart,
    GET    "connectors/*/tasks/*/status"         Connector(Describe)        => lifecycle::task_status,
    POST   "connectors/*/tasks/*/restart"        Connector(Alter)           => lifecycle::restart_task,
    POST   "connectors/*/tasks"                  Signature                  => lifecycle::put_tasks,
    PUT    "connectors/*/fence"                  Signature                  => lifecycle::fence,
    GET    "connectors/*/offsets"                Connector(DescribeConfigs) => offsets::list,
    PATCH  "connectors/*/offsets"                Connector(Alter)           => offsets::alter,
    DELETE "connectors/*/offsets"                Connector(Alter)           => offsets::reset,
    GET    "klamm/dead-letters"                  Login                      => dead_letters::list,
};

/// Whether only workers send this request, with a signature instead of credentials.
pub(super) fn is_internal(method: &Method, path: &[String]) -> bool {
    needs_of(method, path) == Some(Signature)
}

/// Browsers send `OPTIONS` without credentials.
pub(super) fn needs_login(method: &Method, path: &[String]) -> bool {
    method != Method::OPTIONS && !matches!(needs_of(method, path), Some(Nothing | Signature))
}

/// Finds the request's route, checks its media types and the caller's right, and calls the handler.
pub(super) async fn dispatch(request: &Request) -> Answer {
    let routes: Vec<_> = ROUTES
        .iter()
        .filter(|route| matches(route.path, &request.path))
        .collect();
    let method = request.head.method.as_str();
    let content_type = request.header("content-type");
    // A body without a content type does not count as JSON.
    let has_other_body = method != "GET"
        && content_type.map_or(!request.body.is_empty(), |media_type| !is_json(media_type));
    let accepts_json = request
        .header("accept")
        .is_none_or(|list| list.split(',').any(is_json));

    Ok(match route_for(&routes, method) {
        None if routes.is_empty() => http_error(StatusCode::NOT_FOUND),
        None if method == "OPTIONS" => options(&routes),
        None => http_error(StatusCode::METHOD_NOT_ALLOWED),
        // A media type without a slash is malformed, rather than unsupported.
        Some(_) if content_type.is_some_and(|media_type| !media_type.contains('/')) => {
            path::bad_request(&request.head.method, "Bad Request")
        }
        Some(_) if has_other_body => http_error(StatusCode::UNSUPPORTED_MEDIA_TYPE),
        // Metrics are in Prometheus's text format.
        Some(route) if !accepts_json && route.path != "metrics" => {
            http_error(StatusCode::NOT_ACCEPTABLE)
        }
        Some(route) => {
            check_right(route.needs, request).await?;
            // A connector that this worker lacks may run in the attached Java worker, whose answer is then relayed.
            if let Connector(_) = route.needs
                && let Some(java) = Java::of(request)?
                && let Some(response) = java.answer_for_connector().await?
            {
                return Ok(response);
            }
            (route.handler)(request).await?
        }
    })
}

async fn check_right(needs: Needs, request: &Request) -> Result<(), Refusal> {
    match (needs, &request.rights) {
        (Nothing | Signature, _) | (Login, Some(_)) => Ok(()),
        (_, None) if request.herder.settings.checks_rights => {
            Err(Refusal::new(401, "Unauthorized"))
        }
        (_, None) => Ok(()),
        (Cluster(operation), Some(rights)) => rights.require_on_cluster(operation).await,
        (Connector(operation), Some(rights)) => rights.require(operation, request.name()).await,
    }
}

fn needs_of(method: &Method, path: &[String]) -> Option<Needs> {
    let routes: Vec<_> = ROUTES
        .iter()
        .filter(|route| matches(route.path, path))
        .collect();
    route_for(&routes, method.as_str()).map(|route| route.needs)
}

pub(super) fn http_error(status: StatusCode) -> Response {
    error(status.as_u16(), &format!("HTTP {status}"))
}

fn matches(pattern: &str, path: &[String]) -> bool {
    let parts = pattern.split_terminator('/');
    parts.clone().count() == path.len()
        && parts
            .zip(path)
            .all(|(part, segment)| part == "*" || part == segment)
}

fn route_for(routes: &[&'static Route], method: &str) -> Option<&'static Route> {
    routes
        .iter()
        .copied()
        .find(|route| route.method == if method == "HEAD" { "GET" } else { method })
}

fn is_json(media_type: &str) -> bool {
    let essence = media_type
        .split(';')
        .next()
        .unwrap_or_default()
        .trim()
        .to_lowercase();
    [JSON, "application/*", "*/*"].contains(&&*essence)
}

fn options(routes: &[&'static Route]) -> Response {
    let mut methods = vec!["HEAD", "DELETE", "POST", "GET", "OPTIONS", "PUT", "PATCH"];
    methods.retain(|method| *method == "OPTIONS" || route_for(routes, method).is_some());
    let mut response = text(200, "text/plain", methods.join(", "));
    set_header(&mut response, "allow", &methods.join(","));
    response
}
