//! The table of routes. Each of them is also served below `/contexts/NAME`.

use axum::http::StatusCode;
use klamm_client::AclOperation::{self, AlterConfigs, Delete, Describe, Write};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use self::Handler::{Change, Read};
use self::Need::{ByHandler, Nothing, Settings, Subject};
use super::call::Call;
use super::error::{Refusal, Result};
use super::{
    Registry, Request, Response, Rights, associations, compatibility, delete, lookup, media, read,
    register, settings, tags,
};
use crate::store::record::Record;
use crate::store::subject;

/// A handler's value is sent as JSON, except that a string is sent as it is, and null as 204.
#[derive(Clone, Copy)]
enum Handler {
    Read(fn(&Call<'_>) -> Result<Value>),
    Change(fn(&Call<'_>, &mut Vec<Record>) -> Result<Value>),
}

/// The right that a route needs.
#[derive(Clone, Copy)]
enum Need {
    /// The answer reveals nothing about any subject.
    Nothing,
    /// This operation on the subject in the path, and on the subject that it is an alias of.
    Subject(AclOperation),
    /// This operation on the subject or context in the path. Every caller may read the defaults,
    /// since they apply to it.
    Settings(AclOperation),
    /// The handler finds the subjects: a read leaves out those that the caller may not see, and a change fails.
    ByHandler,
}

const ROUTES: &[(&str, &str, Need, Handler)] = &[
    ("GET", "", Nothing, Read(|_| Ok(json!({})))),
    ("POST", "", Nothing, Read(|_| Ok(json!({})))),
    ("GET", "subjects", ByHandler, Read(read::subjects)),
    (
        "POST",
        "subjects/*",
        Subject(Describe),
        Read(lookup::by_schema),
    ),
    (
        "DELETE",
        "subjects/*",
        Subject(Delete),
        Change(delete::subject),
    ),
    (
        "GET",
        "subjects/*/metadata",
        Subject(Describe),
        Read(lookup::by_metadata),
    ),
    (
        "GET",
        "subjects/*/versions",
        Subject(Describe),
        Read(read::versions),
    ),
    (
        "POST",
        "subjects/*/versions",
        Subject(Write),
        Change(register::register),
    ),
    (
        "GET",
        "subjects/*/versions/*",
        Subject(Describe),
        Read(read::version),
    ),
    (
        "DELETE",
        "subjects/*/versions/*",
        Subject(Delete),
        Change(delete::version),
    ),
    (
        "GET",
        "subjects/*/versions/*/schema",
        Subject(Describe),
        Read(|call| Ok(read::version(call)?["schema"].take())),
    ),
    (
        "GET",
        "subjects/*/versions/*/referencedby",
        Subject(Describe),
        Read(read::referenced_by),
    ),
    (
        "POST",
        "subjects/*/versions/*/tags",
        Subject(Write),
        Change(tags::modify),
    ),
    (
        "POST",
        "compatibility/subjects/*/versions",
        Subject(Describe),
        Read(compatibility::test),
    ),
    (
        "POST",
        "compatibility/subjects/*/versions/*",
        Subject(Describe),
        Read(compatibility::test),
    ),
    ("GET", "schemas", ByHandler, Read(read::schemas)),
    (
        "GET",
        "schemas/types",
        Nothing,
        Read(|_| Ok(json!(["JSON", "PROTOBUF", "AVRO"]))),
    ),
    ("GET", "schemas/ids/*", ByHandler, Read(read::by_id)),
    (
        "GET",
        "schemas/ids/*/schema",
        ByHandler,
        Read(|call| Ok(read::by_id(call)?["schema"].take())),
    ),
    (
        "GET",
        "schemas/ids/*/subjects",
        ByHandler,
        Read(read::subjects_of_id),
    ),
    (
        "GET",
        "schemas/ids/*/versions",
        ByHandler,
        Read(read::versions_of_id),
    ),
    ("GET", "schemas/guids/*", ByHandler, Read(read::by_guid)),
    (
        "GET",
        "schemas/guids/*/ids",
        ByHandler,
        Read(read::ids_of_guid),
    ),
    ("GET", "config", Settings(Describe), Read(settings::config)),
    (
        "GET",
        "config/*",
        Settings(Describe),
        Read(settings::config),
    ),
    (
        "PUT",
        "config",
        Settings(AlterConfigs),
        Change(settings::set_config),
    ),
    (
        "PUT",
        "config/*",
        Settings(AlterConfigs),
        Change(settings::set_config),
    ),
    (
        "DELETE",
        "config",
        Settings(AlterConfigs),
        Change(settings::delete_config),
    ),
    (
        "DELETE",
        "config/*",
        Settings(AlterConfigs),
        Change(settings::delete_config),
    ),
    ("GET", "mode", Settings(Describe), Read(settings::mode)),
    ("GET", "mode/*", Settings(Describe), Read(settings::mode)),
    (
        "PUT",
        "mode",
        Settings(AlterConfigs),
        Change(settings::set_mode),
    ),
    (
        "PUT",
        "mode/*",
        Settings(AlterConfigs),
        Change(settings::set_mode),
    ),
    (
        "DELETE",
        "mode",
        Settings(AlterConfigs),
        Change(settings::delete_mode),
    ),
    (
        "DELETE",
        "mode/*",
        Settings(AlterConfigs),
        Change(settings::delete_mode),
    ),
    ("GET", "contexts", ByHandler, Read(read::contexts)),
    ("DELETE", "contexts/*", ByHandler, Change(delete::context)),
    ("POST", "associations", ByHandler, Change(associations::put)),
    ("PUT", "associations", ByHandler, Change(associations::put)),
    (
        "GET",
        "associations/subjects/*",
        Subject(Describe),
        Read(associations::of_subject),
    ),
    (
        "GET",
        "associations/resources/*",
        ByHandler,
        Read(associations::of_resource_id),
    ),
    (
        "GET",
        "associations/resources/*/*",
        ByHandler,
        Read(associations::of_resource_name),
    ),
    (
        "DELETE",
        "associations/resources/*",
        ByHandler,
        Change(associations::delete),
    ),
    ("GET", "v1/metadata/id", Nothing, Read(read::cluster)),
    (
        "GET",
        "v1/metadata/version",
        Nothing,
        Read(|_| Ok(json!({"version": env!("CARGO_PKG_VERSION"), "commitId": "klamm"}))),
    ),
    (
        "GET",
        "v1/metadata/deployment",
        Nothing,
        Read(|_| Ok(json!({"attributes": []}))),
    ),
];

/// The parts of a path that its route leaves open.
pub(super) struct Path {
    /// The context of a path below `/contexts/NAME`, as a subject.
    pub(super) scope: Option<String>,
    pub(super) parameters: Vec<String>,
}

/// Returns the method and the path of every route, in which `*` stands for a parameter.
pub fn routes() -> impl Iterator<Item = (&'static str, &'static str)> {
    ROUTES.iter().map(|(method, path, ..)| (*method, *path))
}

pub(super) fn is_change(request: &Request) -> bool {
    matches!(route(request), Ok((_, Change(_), _)))
}

/// Checks the caller's rights, and runs the route's handler. It changes nothing: a successful response has the records
/// to append to the topic of schemas.
pub(super) fn dispatch(registry: &Registry, request: &Request, rights: &Rights) -> Response {
    // `None` if the client accepts none of the registry's media types.
    let content_type = media::negotiate(request.accept.as_deref());
    let (need, handler, path) = match route(request) {
        Ok(_) if content_type.is_none() => return unrouted(StatusCode::NOT_ACCEPTABLE),
        Ok(found) => found,
        Err(status) => return unrouted(status),
    };

    let call = Call::new(registry, request, rights, path);
    let mut records = Vec::new();
    let result = check(&call, need).and_then(|()| match handler {
        Read(handler) => handler(&call),
        Change(handler) => handler(&call, &mut records),
    });

    match result {
        Ok(Value::Null) => Response {
            status: 204,
            content_type: None,
            body: String::new(),
            records,
        },
        Ok(Value::String(body)) => Response {
            status: 200,
            content_type,
            body,
            records,
        },
        Ok(json) => Response {
            status: 200,
            content_type,
            body: json.to_string(),
            records,
        },
        Err(refusal) => Response {
            content_type,
            ..refusal.into()
        },
    }
}

fn check(call: &Call<'_>, need: Need) -> Result<()> {
    match need {
        Nothing | ByHandler => Ok(()),
        Settings(Describe) if call.named_subject().is_empty() => Ok(()),
        Settings(operation) => call.rights.require(operation, &call.named_subject()),
        Subject(operation) => {
            call.rights.require(operation, &call.named_subject())?;
            call.rights
                .require_on_all(operation, [call.subject().as_str()].into_iter())
        }
    }
}

fn route(request: &Request) -> std::result::Result<(Need, Handler, Path), StatusCode> {
    let segments = segments(&request.target).ok_or(StatusCode::BAD_REQUEST)?;
    let (scope, segments) = match &segments[..] {
        // `/contexts/NAME` is a prefix only if more follows. Alone, it is a route.
        [first, name, _, ..] if first == "contexts" => (Some(scope_named(name)), &segments[2..]),
        all => (None, all),
    };
    let wanted = if request.method == "HEAD" {
        "GET"
    } else {
        &request.method
    };

    let mut status = StatusCode::NOT_FOUND;
    for (method, pattern, need, handler) in ROUTES {
        let pairs = || pattern.split('/').zip(segments);
        // Unlike `split`, `split_terminator` gives the root's empty pattern no segment.
        if pattern.split_terminator('/').count() != segments.len()
            || pairs().any(|(part, given)| part != "*" && part != given)
        {
            continue;
        }
        if *method == wanted {
            let parameters = pairs()
                .filter(|(part, _)| *part == "*")
                .map(|(_, given)| given.clone())
                .collect();
            return Ok((*need, *handler, Path { scope, parameters }));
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
    target
        .split('?')
        .next()?
        .strip_prefix('/')?
        .split_terminator('/')
        .map(decoded)
        .collect()
}

/// Returns a context as a subject. In a path it may be `dev`, `.dev` or `:.dev:`.
pub(super) fn scope_named(name: &str) -> String {
    let name = name.trim_matches(':');
    subject::join(&format!(".{}", name.strip_prefix('.').unwrap_or(name)), "")
}

fn unrouted(status: StatusCode) -> Response {
    let response = Response {
        content_type: None,
        ..Refusal::http(status).into()
    };
    if status != StatusCode::BAD_REQUEST {
        return response;
    }
    let body = "<html><body>The path has an empty part, a control character or invalid UTF-8.</body></html>";
    Response {
        content_type: Some("text/html;charset=iso-8859-1"),
        body: body.to_owned(),
        ..response
    }
}
