//! Answers as a REST catalog for the tables in a folder. It changes nothing and asks for no login.

use std::convert::Infallible;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::extract::Request;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures_util::future::BoxFuture;
use klamm_http::guard::Guard;
use percent_encoding::percent_decode_str;
use serde_json::json;
use tokio::net::TcpListener;

use super::TableName;
use super::folder::Folder;

/// The property of `GET /v1/config` that names the folder. Sinks write to that, since the server is read-only.
pub const FOLDER_PROPERTY: &str = "klamm.folder";

const ENDPOINTS: [&str; 6] = [
    "GET /v1/{prefix}/namespaces",
    "GET /v1/{prefix}/namespaces/{namespace}",
    "HEAD /v1/{prefix}/namespaces/{namespace}",
    "GET /v1/{prefix}/namespaces/{namespace}/tables",
    "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}",
];

/// Serves the tables in a folder, given by its absolute path, until the future is dropped. Browsers may use the
/// names in `hosts`, besides those of the machine.
pub fn serve_folder(
    socket: TcpListener,
    folder: PathBuf,
    hosts: &[String],
) -> BoxFuture<'static, Infallible> {
    // The guard refuses requests that a browser may have sent for a page of another site.
    let trusted_origins = [];
    let shared = Arc::new((Folder(folder), Guard::new(hosts, &trusted_origins)));
    let handler = move |request: Request| -> BoxFuture<'static, Response> {
        let shared = Arc::clone(&shared);
        let (head, _) = request.into_parts();
        let answering = tokio::task::spawn_blocking(move || {
            let (folder, guard) = &*shared;
            let answer = match (guard.check_head(&head), &head.method) {
                (Err(foreign), _) => refusal(403, "Forbidden", &foreign.to_string()),
                (_, &Method::GET | &Method::HEAD) => answer(
                    folder,
                    head.uri.path(),
                    head.uri.query().unwrap_or_default(),
                )
                .unwrap_or_else(|error| refusal(500, "ServiceFailure", &error.to_string())),
                _ => refusal(403, "Forbidden", "this catalog is read-only"),
            };

            // Iceberg's API answers a check for existence with 204.
            let (status, _) = answer;
            if head.method == Method::HEAD && status == 200 {
                (204, String::new())
            } else {
                answer
            }
        });

        Box::pin(async move {
            let (status, body) = answering.await.unwrap_or((500, String::new()));
            let status = StatusCode::from_u16(status).unwrap_or_default();
            (status, [(header::CONTENT_TYPE, "application/json")], body).into_response()
        })
    };

    let tls = None;
    klamm_http::server::serve(socket, tls, Arc::new(handler))
}

fn answer(folder: &Folder, path: &str, query: &str) -> io::Result<(u16, String)> {
    let steps: Vec<String> = path
        .split('/')
        .skip(1)
        .map(|step| percent_decode_str(step).decode_utf8_lossy().into())
        .collect();
    let steps: Vec<&str> = steps.iter().map(String::as_str).collect();

    // The folder is made on first use, because Apache Kafka refuses a data folder with others in it.
    std::fs::create_dir_all(&folder.0)?;
    // Only names from a listing become paths, so no request leaves the folder.
    let namespaces = folders_in(&folder.0)?;

    let body = match steps[..] {
        ["v1", "config"] => {
            json!({ "defaults": { FOLDER_PROPERTY: folder.0 }, "overrides": {}, "endpoints": ENDPOINTS })
        }
        ["v1", "namespaces"] => {
            // Each folder is a namespace of one level, so no namespace has children.
            let has_parent = form_urlencoded::parse(query.as_bytes())
                .any(|(name, value)| name == "parent" && !value.is_empty());
            let children = if has_parent {
                Vec::new()
            } else {
                namespaces.iter().map(|namespace| [namespace]).collect()
            };
            json!({ "namespaces": children })
        }
        ["v1", "namespaces", namespace, ref rest @ ..]
            if namespaces.iter().any(|known| known == namespace) =>
        {
            return answer_within(folder, namespace, rest);
        }
        // In this arm and the next, the namespace does not exist.
        ["v1", "namespaces", _, "tables", _] => return Ok(no_table()),
        ["v1", "namespaces", ..] => {
            return Ok(refusal(
                404,
                "NoSuchNamespace",
                "there is no such namespace",
            ));
        }
        _ => return Ok(refusal(404, "NotFound", "there is no such route")),
    };
    Ok((200, body.to_string()))
}

/// Answers for a namespace that exists. `steps` are the segments of the path after it.
fn answer_within(folder: &Folder, namespace: &str, steps: &[&str]) -> io::Result<(u16, String)> {
    let tables = folders_in(&folder.0.join(namespace))?;
    let current = |name: &str| {
        folder.current(&TableName {
            namespace: vec![namespace.to_owned()],
            name: name.to_owned(),
        })
    };

    let body = match *steps {
        [] => json!({ "namespace": [namespace], "properties": {} }).to_string(),
        ["tables"] => {
            // A folder without metadata is no table. One whose metadata cannot be read is still listed.
            let existing = tables
                .iter()
                .filter(|name| !matches!(current(name), Ok(None)));
            let names: Vec<_> = existing
                .map(|name| json!({ "namespace": [namespace], "name": name }))
                .collect();
            json!({ "identifiers": names }).to_string()
        }
        ["tables", name]
            if tables.iter().any(|table| table == name)
                && let Some(version) = current(name)? =>
        {
            // The metadata is JSON already, and is inserted without being parsed.
            let location = json!(format!("file://{}", version.path.display()));
            format!(
                r#"{{"metadata-location":{location},"metadata":{},"config":{{}}}}"#,
                version.json
            )
        }
        _ => return Ok(no_table()),
    };
    Ok((200, body))
}

fn folders_in(folder: &Path) -> io::Result<Vec<String>> {
    let entries = std::fs::read_dir(folder)?.collect::<io::Result<Vec<_>>>()?;
    let mut names: Vec<_> = entries
        .iter()
        .filter(|entry| entry.path().is_dir())
        .filter_map(|entry| entry.file_name().into_string().ok())
        .collect();
    names.sort();
    Ok(names)
}

fn no_table() -> (u16, String) {
    refusal(404, "NoSuchTable", "there is no such table")
}

fn refusal(status: u16, kind: &str, message: &str) -> (u16, String) {
    (
        status,
        json!({ "error": { "message": message, "type": format!("{kind}Exception"), "code": status } })
            .to_string(),
    )
}
