//! The login form, which stands in for any page until the visitor has a session.

use axum::http::StatusCode;
use axum::http::header::SET_COOKIE;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Redirect, Response};
use maud::html;

use super::address::segments;
use super::guard::header;
use super::{Console, Fields, path};
use crate::problem::Problem;
use crate::view::{alert, form, layout};

pub(super) fn form(console: &Console, fields: &Fields, next: &str, problem: Option<&Problem>) -> Response {
    let body = html! {
        p.muted { "Use your Kafka user. The console acts with its rights." }
        @if let Some(problem) = problem { (alert(problem)) }
        form.stack method="post" action="/login" {
            (form::hidden("next", next))
            label {
                "User" input name="user" value=(fields.get("user")) autocomplete="username"
                    autocapitalize="none" required autofocus;
            }
            label { "Password" input name="password" type="password" autocomplete="current-password" required; }
            @match console.sessions.mechanisms() {
                [mechanism] => (form::hidden("mechanism", mechanism)),
                all => (form::select(fields, "mechanism", "Mechanism", all.iter().map(|it| (*it, *it)))),
            }
            button.primary { "Log in" }
        }
    };
    (problem.map_or(StatusCode::UNAUTHORIZED, |it| it.status), layout::bare("Log in", body)).into_response()
}

pub(super) async fn log_in(console: &Console, request: &Parts, fields: &Fields) -> Response {
    let sessions = &console.sessions;
    match sessions.log_in(fields.get("user").trim(), fields.get("password"), fields.get("mechanism")).await {
        Ok(token) => {
            // Behind a proxy only the browser knows that it speaks HTTPS.
            let is_secure = console.config.tls.is_some() || header(request, "origin").starts_with("https:");
            let cookie = [(SET_COOKIE, sessions.cookie(Some(token), is_secure))];
            (cookie, Redirect::to(&own_address(fields.get("next")))).into_response()
        }
        Err(problem) => form(console, fields, fields.get("next"), Some(&problem)),
    }
}

pub(super) fn log_out(console: &Console, request: &Parts) -> Response {
    if let Some(token) = console.sessions.token(request) {
        console.sessions.log_out(token);
    }
    ([(SET_COOKIE, console.sessions.cookie(None, false))], Redirect::to("/")).into_response()
}

/// Takes an address apart and builds it anew, so that it cannot lead to another site.
fn own_address(next: &str) -> String {
    let (wanted, query) = next.split_once('?').unwrap_or((next, ""));
    path(&segments(wanted).iter().map(String::as_str).collect::<Vec<_>>())
        + &Fields::parse(query, b"").query_with(&[])
}
