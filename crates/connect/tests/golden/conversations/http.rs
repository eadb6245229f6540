//! Sends a request exactly as it was recorded; a real client would normalize its path and add headers.

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::text;

/// Returns the status, the headers with lower-case names, and the parsed body.
pub(crate) async fn exchange(address: &str, request: &Value) -> Value {
    let body = text(&request["body"]);
    let mut headers =
        json!({ "Host": address, "Connection": "close", "Content-Length": body.len().to_string() });
    match request["headers"].as_object() {
        Some(own) => headers.as_object_mut().unwrap().extend(own.clone()),
        None if request["body"].is_string() => headers["Content-Type"] = json!("application/json"),
        None => {}
    }
    let headers: String = headers
        .as_object()
        .unwrap()
        .iter()
        .map(|(name, value)| format!("{name}: {}\r\n", text(value)))
        .collect();
    let sent = format!(
        "{} {} HTTP/1.1\r\n{headers}\r\n{body}",
        text(&request["method"]),
        text(&request["path"])
    );
    let (mut socket, mut answer) = (TcpStream::connect(address).await.unwrap(), String::new());
    socket.write_all(sent.as_bytes()).await.unwrap();
    socket.read_to_string(&mut answer).await.unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    let headers: Value = head
        .lines()
        .filter_map(|line| line.split_once(": "))
        .collect();
    json!({ "status": head[9..12].parse::<u16>().unwrap(), "headers": headers, "body": parse_body(body) })
}

pub(super) fn parse_body(body: &str) -> Value {
    let title = body
        .split_once("<title>")
        .and_then(|(_, rest)| rest.split_once("</title>"));
    body.parse().unwrap_or_else(|_| {
        title.map_or(json!(body), |(title, _)| json!(format!("<html: {title}>")))
    })
}
