//! Connector names in paths. Ambiguous escapes are refused, as by Kafka Connect's web server.

use axum::http::Method;
use axum::response::Response;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use super::{empty, set_header, text};

const ESCAPED: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'#')
    .add(b'<')
    .add(b'>')
    .add(b'?')
    .add(b'[')
    .add(b'\\')
    .add(b']')
    .add(b'^')
    .add(b'`')
    .add(b'{')
    .add(b'|')
    .add(b'}');

/// Returns the decoded segments, or the title of the error page.
pub(super) fn segments(path: &str) -> Result<Vec<String>, &'static str> {
    path.split('/')
        .filter(|segment| !segment.is_empty())
        .map(segment)
        .collect()
}

fn segment(raw: &str) -> Result<String, &'static str> {
    if !raw.split('%').skip(1).all(starts_with_hex) {
        return Err("Bad Request");
    }
    match &*percent_decode_str(raw)
        .decode_utf8()
        .map_err(|_| "Bad UTF-8 encoding")?
    {
        "." | ".." => Err("Ambiguous URI path segment"),
        name if name.contains('/') => Err("Ambiguous URI path separator"),
        name if name.contains('%') => Err("Ambiguous URI path encoding"),
        name if name.contains(|c: char| c == '\\' || c.is_ascii_control()) => {
            Err("Suspicious Path Character")
        }
        name => Ok(name.to_owned()),
    }
}

fn starts_with_hex(text: &str) -> bool {
    text.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2
}

/// Returns the path of a connector. Escapes in its name stay as they are.
pub(super) fn location(name: &str) -> String {
    let mut path = "/connectors/".to_owned();
    for (index, part) in name.split('%').enumerate() {
        if index > 0 {
            path.push_str(if starts_with_hex(part) { "%" } else { "%25" });
        }
        path.extend(utf8_percent_encode(part, ESCAPED));
    }
    path
}

pub(super) fn bad_request(method: &Method, problem: &'static str) -> Response {
    let page = format!(
        "<html><head><title>Error 400 {problem}</title></head><body>{problem}</body></html>\n"
    );
    let has_page = [Method::GET, Method::POST, Method::HEAD].contains(method);
    let mut response = if has_page {
        text(400, "text/html;charset=iso-8859-1", page)
    } else {
        empty(400)
    };

    set_header(
        &mut response,
        "cache-control",
        "must-revalidate,no-cache,no-store",
    );
    set_header(&mut response, "connection", "close");
    response
}
