//! A routed request: its parameters, query and body, read as Confluent's registry reads them.

use axum::http::StatusCode;
use klamm_formats::footprint::check_json;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::error::{Refusal, Result};
use super::routes::Path;
use super::{Registry, Request, Rights, media};
use crate::limits::PARSED_BYTES_MAX;
use crate::store::subject::{self, GLOBAL};
use crate::store::{LATEST, Store};

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

pub(super) struct Call<'a> {
    pub(super) registry: &'a Registry,
    pub(super) store: &'a Store,
    pub(super) request: &'a Request,
    pub(super) rights: &'a Rights,
    pub(super) path: Path,
    query: Vec<(String, String)>,
}

impl<'a> Call<'a> {
    pub(super) fn new(
        registry: &'a Registry,
        request: &'a Request,
        rights: &'a Rights,
        path: Path,
    ) -> Self {
        let (_, query) = request.target.split_once('?').unwrap_or_default();
        let query = url::form_urlencoded::parse(query.as_bytes())
            .into_owned()
            .collect();
        Self {
            registry,
            store: &registry.store,
            request,
            rights,
            path,
            query,
        }
    }

    /// Returns a name within the path's context.
    pub(super) fn qualified(&self, name: &str) -> String {
        subject::beside(self.path.scope.as_deref().unwrap_or_default(), name)
    }

    /// Returns the subject in the path as it is named, or the context if there is none.
    pub(super) fn named_subject(&self) -> String {
        self.qualified(self.path.parameters.first().map_or("", String::as_str))
    }

    /// Returns the subject in the path, or the one that it is an alias of.
    pub(super) fn subject(&self) -> String {
        let named = self.named_subject();
        self.store.aliased(&named).unwrap_or(named)
    }

    /// Returns the subjects that a read tries, and that the caller may see.
    pub(super) fn namesakes(&self, name: &str) -> Vec<String> {
        let all = self.store.namesakes(name).into_iter();
        all.filter(|subject| {
            subject == name || (self.store.has_subject(subject, true) && self.rights.sees(subject))
        })
        .collect()
    }

    pub(super) fn version_number(&self) -> Result<i32> {
        let text = &self.path.parameters[1];
        match text.trim().parse() {
            _ if text.trim().eq_ignore_ascii_case("latest") => Ok(LATEST),
            Ok(number @ (LATEST | 1..)) => Ok(number),
            _ => {
                let allowed = "Allowed values are between [1, 2^31-1] and the string \"latest\"";
                Err(Refusal::new(
                    42202,
                    format!("The specified version '{text}' is not a valid version id. {allowed}"),
                ))
            }
        }
    }

    pub(super) fn all(&self, name: &str) -> Vec<&str> {
        self.query
            .iter()
            .filter(|(given, _)| given == name)
            .map(|(_, value)| value.as_str())
            .collect()
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.all(name).first().copied()
    }

    pub(super) fn flag(&self, name: &str) -> bool {
        self.text(name)
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Returns the items that `offset` and `limit` ask for.
    pub(super) fn page(&self, items: &mut dyn Iterator<Item = Value>) -> Result<Value> {
        let count = |name| {
            self.text(name)
                .filter(|text| !text.is_empty())
                .map_or(Ok(0), integer)
                .map(|count| count.max(0) as usize)
        };
        let limit = Some(count("limit")?)
            .filter(|limit| *limit > 0)
            .unwrap_or(usize::MAX);
        Ok(items.skip(count("offset")?).take(limit).collect())
    }

    /// Returns the body, a JSON object. A missing one is reported under Confluent's name of the operation.
    pub(super) fn body(&self, operation: &str) -> Result<Value> {
        if !media::is_readable(self.request.content_type.as_deref()) {
            return Err(Refusal::http(StatusCode::UNSUPPORTED_MEDIA_TYPE));
        }

        let body = self
            .request
            .body
            .strip_prefix(BYTE_ORDER_MARK)
            .unwrap_or(&self.request.body);
        if matches!(body.trim_ascii(), b"" | b"null") {
            return Err(Refusal::new(
                422,
                format!("{operation}.request must not be null (was null)"),
            ));
        }

        check_json(body, PARSED_BYTES_MAX)
            .map_err(|why| Refusal::new(413, format!("The request body was rejected; {why}")))?;
        let object = serde_json::from_slice::<Map<_, _>>(body).map(Value::from);
        object.map_err(|error| {
            Refusal::new(
                400,
                format!("The body must be a JSON object in UTF-8: {error}"),
            )
        })
    }

    /// Returns `otherwise`, unless the whole subject is missing.
    pub(super) fn missing(&self, subject: &str, with_deleted: bool, otherwise: Refusal) -> Refusal {
        if self.store.has_subject(subject, with_deleted) {
            otherwise
        } else {
            Refusal::no_subject(subject)
        }
    }
}

/// Reads a member of a body; `None` if it is missing or null. Numbers and booleans may be quoted.
pub(super) fn member<T: DeserializeOwned>(body: &Value, name: &str) -> Result<Option<T>> {
    let read = <Option<T> as serde::Deserialize>::deserialize;
    let unquoted = body[name]
        .as_str()
        .filter(|text| text.len() < 12)
        .and_then(|text| text.parse::<Value>().ok());
    let value = read(&body[name]).or_else(|error| unquoted.as_ref().map_or(Err(error), read));
    value.map_err(|error| Refusal::new(400, format!("{name}: {error}")))
}

pub(super) fn integer(text: &str) -> Result<i32> {
    text.parse()
        .map_err(|_| Refusal::http(StatusCode::NOT_FOUND))
}

/// Refuses reserved names. The global context has settings and no schemas.
pub(super) fn check_name(name: &str, is_for_schema: bool) -> Result<()> {
    let is_reserved =
        matches!(subject::split(name).1, "__GLOBAL" | "__EMPTY") || name.starts_with(":*:");
    if is_reserved || (is_for_schema && name.starts_with(GLOBAL)) {
        return Err(Refusal::new(
            42208,
            format!("The specified subject '{name}' is not a valid."),
        ));
    }
    Ok(())
}
