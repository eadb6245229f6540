//! The table of routes. Those of version 3 are also served below `/kafka`, as in Confluent Server.

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use klamm_net::BoxFuture;
use percent_encoding::percent_decode_str;

use crate::call::Call;
use crate::problem::Result;
use crate::{consumers, events, metadata, produce};

type Handler = fn(Call, Body) -> BoxFuture<'static, Result<Response>>;

macro_rules! routes {
    ($($method:literal $path:literal => $handler:path,)+) => {
        &[$(($method, $path, |call, body| Box::pin($handler(call, body))),)+]
    };
}

const ROUTES: &[(&str, &str, Handler)] = routes![
    "GET" "" => metadata::root,
    "POST" "" => metadata::root,
    "GET" "brokers" => metadata::brokers,
    "GET" "topics" => metadata::topics,
    "GET" "topics/*" => metadata::topic,
    "GET" "topics/*/partitions" => metadata::partitions,
    "GET" "topics/*/partitions/*" => metadata::partition,
    "GET" "topics/*/partitions/*/offsets" => metadata::offsets,
    "GET" "topics/*/events" => events::stream,
    "POST" "topics/*" => produce::v2::produce,
    "POST" "topics/*/partitions/*" => produce::v2::produce,
    "POST" "consumers/*" => consumers::create,
    "DELETE" "consumers/*/instances/*" => consumers::delete,
    "POST" "consumers/*/instances/*/subscription" => consumers::subscribe,
    "GET" "consumers/*/instances/*/subscription" => consumers::subscription,
    "DELETE" "consumers/*/instances/*/subscription" => consumers::unsubscribe,
    "POST" "consumers/*/instances/*/assignments" => consumers::assign,
    "GET" "consumers/*/instances/*/assignments" => consumers::assignment,
    "GET" "consumers/*/instances/*/records" => consumers::read,
    "POST" "consumers/*/instances/*/offsets" => consumers::commit,
    "GET" "consumers/*/instances/*/offsets" => consumers::committed,
    "POST" "consumers/*/instances/*/positions" => consumers::seek,
    "POST" "consumers/*/instances/*/positions/beginning" => consumers::seek_to_beginning,
    "POST" "consumers/*/instances/*/positions/end" => consumers::seek_to_end,
    "GET" "v3/clusters" => metadata::clusters,
    "GET" "v3/clusters/*" => metadata::cluster,
    "POST" "v3/clusters/*/topics/*/records" => produce::v3::produce,
];

/// Returns the method and the path of every route, in which `*` stands for a parameter.
pub fn routes() -> impl Iterator<Item = (&'static str, &'static str)> {
    ROUTES.iter().map(|(method, path, _)| (*method, *path))
}

/// Returns the handler of a request, and the parameters in its path.
pub(crate) fn find(head: &Parts) -> Result<(Handler, Vec<String>)> {
    let path = head.uri.path();
    let path = path
        .strip_prefix("/kafka")
        .filter(|rest| rest.starts_with("/v3/"))
        .unwrap_or(path);

    let decoded = |segment| {
        let text = percent_decode_str(segment).decode_utf8().ok()?;
        (!text.is_empty() && !text.contains(char::is_control)).then(|| text.into_owned())
    };
    let segments: Option<Vec<_>> = path
        .trim_start_matches('/')
        .split_terminator('/')
        .map(decoded)
        .collect();
    let segments = segments.ok_or(StatusCode::BAD_REQUEST)?;

    let mut status = StatusCode::NOT_FOUND;
    for (method, pattern, handler) in ROUTES {
        let pairs = || pattern.split('/').zip(&segments);
        if pattern.split_terminator('/').count() != segments.len()
            || pairs().any(|(part, given)| part != "*" && part != given)
        {
            continue;
        }
        if *method == head.method {
            return Ok((
                *handler,
                pairs()
                    .filter(|(part, _)| *part == "*")
                    .map(|(_, given)| given.clone())
                    .collect(),
            ));
        }
        status = StatusCode::METHOD_NOT_ALLOWED;
    }
    Err(status.into())
}
