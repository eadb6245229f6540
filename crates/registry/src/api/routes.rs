//! The table of routes. Each of them is also served below `/contexts/NAME`.

use axum::http::StatusCode;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use self::Handler::{Change, Read};
use super::call::Call;
use super::error::{Refusal, Result};
use super::{
    Registry, Request, Response, associations, compatibility, delete, lookup, media, read, register,
    settings, tags,
};
use crate::store::record::Record;
use crate::store::subject;

/// A handler's value is sent as JSON, except that a string is sent as it is, and null as 204.
#[derive(Clone, Copy)]
enum Handler {
    Read(fn(&Call<'_>) -> Result<Value>),
    Change(fn(&Call<'_>, &mut Vec<Record>) -> Result<Value>),
}

const ROUTES: &[(&str, &str, Handler)] = &[
    ("GET", "", Read(|_| Ok(json!({})))),
    ("POST", "", Read(|_| Ok(json!({})))),
    ("GET", "subjects", Read(read::subjects)),
    ("POST", "subjects/*", Read(lookup::by_schema)),
    ("DELETE", "subjects/*", Change(delete::subject)),
    ("GET", "subjects/*/metadata", Read(lookup::by_metadata)),
    ("GET", "subjects/*/versions", Read(read::versions)),
    ("POST", "subjects/*/versions", Change(register::register)),
    ("GET", "subjects/*/versions/*", Read(read::version)),
    ("DELETE", "subjects/*/versions/*", Change(delete::version)),
    ("GET", "subjects/*/versions/*/schema", Read(|call| Ok(read::version(call)?["schema"].take()))),
    ("GET", "subjects/*/versions/*/referencedby", Read(read::referenced_by)),
    ("POST", "subjects/*/versions/*/tags", Change(tags::modify)),
    ("POST", "compatibility/subjects/*/versions", Read(compatibility::test)),
    ("POST", "compatibility/subjects/*/versions/*", Read(compatibility::test)),
    ("GET", "schemas", Read(read::schemas)),
    ("GET", "schemas/types", Read(|_| Ok(json!(["JSON", "PROTOBUF", "AVRO"])))),
    ("GET", "schemas/ids/*", Read(read::by_id)),
    ("GET", "schemas/ids/*/schema", Read(|call| Ok(read::by_id(call)?["schema"].take()))),
    ("GET", "schemas/ids/*/subjects", Read(read::subjects_of_id)),
    ("GET", "schemas/ids/*/versions", Read(read::versions_of_id)),
    ("GET", "schemas/guids/*", Read(read::by_guid)),
    ("GET", "schemas/guids/*/ids", Read(read::ids_of_guid)),
    ("GET", "config", Read(settings::config)),
    ("GET", "config/*", Read(settings::config)),
    ("PUT", "config", Change(settings::set_config)),
    ("PUT", "config/*", Change(settings::set_config)),
    ("DELETE", "config", Change(settings::delete_config)),
    ("DELETE", "config/*", Change(settings::delete_config)),
    ("GET", "mode", Read(settings::mode)),
    ("GET", "mode/*", Read(settings::mode)),
    ("PUT", "mode", Change(settings::set_mode)),
    ("PUT", "mode/*", Change(settings::set_mode)),
    ("DELETE", "mode", Change(settings::delete_mode)),
    ("DELETE", "mode/*", Change(settings::delete_mode)),
    ("GET", "contexts", Read(read::contexts)),
    ("DELETE", "contexts/*", Change(delete::context)),
    ("POST", "associations", Change(associations::put)),
    ("PUT", "associations", Change(associations::put)),
    ("GET", "associations/subjects/*", Read(associations::of_subject)),
    ("GET", "associations/resources/*", Read(associations::of_resource_id)),
    ("GET", "associations/resources/*/*", Read(associations::of_resource_name)),
    ("DELETE", "associations/resources/*", Change(associations::delete)),
    ("GET", "v1/metadata/id", Read(read::cluster)),
    (
        "GET",
        "v1/metadata/version",
        Read(|_| Ok(json!({"version": env!("CARGO_PKG_VERSION"), "commitId": "klamm"}))),
    ),
    ("GET", "v1/metadata/deployment", Read(|_| Ok(json!({"attributes": []})))),
];

/// The parts of a path that its route leaves open.
pub(super) struct Path {
    /// The context of a path below `/contexts/NAME`, as a subject.
    pub(super) scope: Option<String>,
    pub(super) parameters: Vec<String>,
}

pub(super) fn is_change(request: &Request) -> bool {
    matches!(route(request), Ok((Change(_), _)))
}

pub(super) fn dispatch(registry: &Registry, request: &Request) -> Response {
    let content_type = media::negotiate(request.accept.as_deref());
    let (handler, path) = match route(request) {
        Ok(_) if content_type.is_none() => return unrouted(StatusCode::NOT_ACCEPTABLE),
        Ok(found) => found,
        Err(status) => return unrouted(status),
    };
    let (call, mut records) = (Call::new(registry, request, path), Vec::new());
    let result = match handler {
        Read(handler) => handler(&call),
        Change(handler) => handler(&call, &mut records),
    };
    match result {
        Ok(Value::Null) => Response { status: 204, content_type: None, body: String::new(), records },
        Ok(Value::String(body)) => Response { status: 200, content_type, body, records },
        Ok(json) => Response { status: 200, content_type, body: json.to_string(), records },
        Err(refusal) => Response { content_type, ..refusal.into() },
    }
}

fn route(request: &Request) -> std::result::Result<(Handler, Path), StatusCode> {
    let segments = segments(&request.target).ok_or(StatusCode::BAD_REQUEST)?;
    let (scope, segments) = match &segments[..] {
        [first, name, _, ..] if first == "contexts" => (Some(scope_named(name)), &segments[2..]),
        all => (None, all),
    };
    let wanted = if request.method == "HEAD" { "GET" } else { &request.method };
    let mut status = StatusCode::NOT_FOUND;
    for (method, pattern, handler) in ROUTES {
        let pairs = || pattern.split('/').zip(segments);
        if pattern.split_terminator('/').count() != segments.len()
            || pairs().any(|(part, given)| part != "*" && part != given)
        {
            continue;
        }
        if *method == wanted {
            let parameters =
                pairs().filter(|(part, _)| *part == "*").map(|(_, given)| given.clone()).collect();
            return Ok((*handler, Path { scope, parameters }));
        }
        status = StatusCode::METHOD_NOT_ALLOWED;
    }
    Err(status)
}

fn segments(target: &str) -> Option<Vec<String>> {
    let decoded = |segment| {
        let text = percent_decode_str(segment).decode_utf8().ok()?;
        (!text.is_empty() && !text.contains(char::is_control)).then(|| text.into_owned())
    };
    target.split('?').next()?.strip_prefix('/')?.split_terminator('/').map(decoded).collect()
}

/// Returns a context as a subject. In a path it may be `dev`, `.dev` or `:.dev:`.
pub(super) fn scope_named(name: &str) -> String {
    let name = name.trim_matches(':');
    subject::join(&format!(".{}", name.strip_prefix('.').unwrap_or(name)), "")
}

fn unrouted(status: StatusCode) -> Response {
    let response = Response { content_type: None, ..Refusal::http(status).into() };
    if status != StatusCode::BAD_REQUEST {
        return response;
    }
    let body = "<html><body>The path has an empty part, a control character or invalid UTF-8.</body></html>";
    Response { content_type: Some("text/html;charset=iso-8859-1"), body: body.to_owned(), ..response }
}
