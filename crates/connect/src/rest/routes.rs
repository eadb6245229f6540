//! The table of routes, and the answers to requests that fit none.

use axum::http::{Method, StatusCode};
use axum::response::Response;
use futures_util::future::BoxFuture;

use super::{
    Answer, JSON, Request, connectors, error, lifecycle, offsets, path, plugins, set_header, text, worker,
};

struct Route {
    method: &'static str,
    /// `*` stands for one segment.
    path: &'static str,
    handler: fn(&Request) -> BoxFuture<'_, Answer>,
}

macro_rules! routes {
    ($($method:ident $path:literal $handler:path,)*) => {
        &[$(Route { method: stringify!($method), path: $path, handler: |request| Box::pin($handler(request)) },)*]
    };
}

const ROUTES: &[Route] = routes! {
    GET    ""                                    worker::root,
    GET    "health"                              worker::health,
    GET    "metrics"                             worker::metrics,
    GET    "admin/loggers"                       worker::loggers,
    GET    "admin/loggers/*"                     worker::logger,
    PUT    "admin/loggers/*"                     worker::set_level,
    GET    "connector-plugins"                   plugins::list,
    GET    "connector-plugins/*/config"          plugins::definition,
    PUT    "connector-plugins/*/config/validate" plugins::validate,
    GET    "connectors"                          connectors::list,
    POST   "connectors"                          connectors::create,
    GET    "connectors/*"                        connectors::describe,
    DELETE "connectors/*"                        connectors::delete,
    GET    "connectors/*/config"                 connectors::config,
    PUT    "connectors/*/config"                 connectors::put_config,
    PATCH  "connectors/*/config"                 connectors::patch_config,
    GET    "connectors/*/tasks"                  connectors::tasks,
    GET    "connectors/*/topics"                 connectors::topics,
    PUT    "connectors/*/topics/reset"           connectors::reset_topics,
    GET    "connectors/*/status"                 lifecycle::status,
    PUT    "connectors/*/pause"                  lifecycle::pause,
    PUT    "connectors/*/resume"                 lifecycle::resume,
    PUT    "connectors/*/stop"                   lifecycle::stop,
    POST   "connectors/*/restart"                lifecycle::restart,
    GET    "connectors/*/tasks/*/status"         lifecycle::task_status,
    POST   "connectors/*/tasks/*/restart"        lifecycle::restart_task,
    POST   "connectors/*/tasks"                  lifecycle::put_tasks,
    PUT    "connectors/*/fence"                  lifecycle::fence,
    GET    "connectors/*/offsets"                offsets::list,
    PATCH  "connectors/*/offsets"                offsets::alter,
    DELETE "connectors/*/offsets"                offsets::reset,
};

/// Whether only workers send this request, with a signature instead of credentials.
pub(super) fn is_internal(method: &Method, path: &[String]) -> bool {
    (method == Method::POST && matches("connectors/*/tasks", path))
        || (method == Method::PUT && matches("connectors/*/fence", path))
}

pub(super) async fn dispatch(request: &Request) -> Answer {
    let routes: Vec<_> = ROUTES.iter().filter(|route| matches(route.path, &request.path)).collect();
    let method = request.head.method.as_str();
    let content_type = request.header("content-type");
    let has_other_body = method != "GET" && content_type.map_or(!request.body.is_empty(), |it| !is_json(it));
    let accepts_json = request.header("accept").is_none_or(|list| list.split(',').any(is_json));
    Ok(match route_for(&routes, method) {
        None if routes.is_empty() => http_error(StatusCode::NOT_FOUND),
        None if method == "OPTIONS" => options(&routes),
        None => http_error(StatusCode::METHOD_NOT_ALLOWED),
        Some(_) if content_type.is_some_and(|it| !it.contains('/')) => {
            path::bad_request(&request.head.method, "Bad Request")
        }
        Some(_) if has_other_body => http_error(StatusCode::UNSUPPORTED_MEDIA_TYPE),
        Some(route) if !accepts_json && route.path != "metrics" => http_error(StatusCode::NOT_ACCEPTABLE),
        Some(route) => (route.handler)(request).await?,
    })
}

pub(super) fn http_error(status: StatusCode) -> Response {
    error(status.as_u16(), &format!("HTTP {status}"))
}

fn matches(pattern: &str, path: &[String]) -> bool {
    let parts = pattern.split_terminator('/');
    parts.clone().count() == path.len()
        && parts.zip(path).all(|(part, segment)| part == "*" || part == segment)
}

fn route_for(routes: &[&'static Route], method: &str) -> Option<&'static Route> {
    routes.iter().copied().find(|route| route.method == if method == "HEAD" { "GET" } else { method })
}

fn is_json(media_type: &str) -> bool {
    let essence = media_type.split(';').next().unwrap_or_default().trim().to_lowercase();
    [JSON, "application/*", "*/*"].contains(&&*essence)
}

fn options(routes: &[&'static Route]) -> Response {
    let mut methods = vec!["HEAD", "DELETE", "POST", "GET", "OPTIONS", "PUT", "PATCH"];
    methods.retain(|method| *method == "OPTIONS" || route_for(routes, method).is_some());
    let mut response = text(200, "text/plain", methods.join(", "));
    set_header(&mut response, "allow", &methods.join(","));
    response
}
