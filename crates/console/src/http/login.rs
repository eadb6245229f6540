//! Logging in and out. The login stands in for any page until the visitor has a session.

use axum::http::header::SET_COOKIE;
use axum::http::request::Parts;
use axum::http::{HeaderName, StatusCode};
use axum::response::{AppendHeaders, IntoResponse, Redirect, Response};
use maud::html;
use reqwest::Url;

use super::guard::header;
use super::site::Site;
use crate::address::{Fields, path, segments};
use crate::limits::{LOGIN_NEXT_BYTES_MAX, LOGIN_TIME_MAX};
use crate::openid::{self, Attempt};
use crate::problem::{Problem, Result, no_such_page};
use crate::view::{alert, form, layout};
use crate::visit::sessions::{Cookie, Token, cookie, random};
use crate::visit::{Console, audit};

/// Returns the login page. `next` is the address to open after the login, and `problem` the failure of the last
/// attempt.
pub(super) fn form(
    console: &Console,
    fields: &Fields,
    next: &str,
    problem: Option<&Problem>,
) -> Response {
    // The menu of clusters leads to their overviews, whose section has no name.
    let section = "";
    let body = html! {
        p.muted {
            @if console.sessions.provider().is_some() {
                "Use your organisation's account. The console acts with that account's permissions."
            } @else {
                "Use your Kafka user. The console acts with that user's permissions."
            }
        }
        (layout::clusters(console, section))
        @if let Some(problem) = problem { (alert(problem)) }
        @if console.sessions.provider().is_some() {
            // A link, because the page's policy keeps forms from leading to another site.
            a.button.primary href={ "/login/start" (Fields::default().query_with(&[("next", next)])) } {
                "Log in with single sign-on"
            }
        } @else {
            form.stack method="post" action="/login" {
                (form::hidden("next", next))
                label {
                    "User" input name="user" value=(fields.get("user")) autocomplete="username"
                        autocapitalize="none" required autofocus;
                }
                label { "Password" input name="password" type="password" autocomplete="current-password" required; }
                @match console.sessions.mechanisms() {
                    [mechanism] => (form::hidden("mechanism", mechanism)),
                    all => (form::select(fields, "mechanism", "Mechanism", all.iter().map(|mechanism| (*mechanism, *mechanism)))),
                }
                button.primary { "Log in" }
            }
        }
    };

    (
        problem.map_or(StatusCode::UNAUTHORIZED, |problem| problem.status),
        layout::bare("Log in", body),
    )
        .into_response()
}

pub(super) async fn log_in(console: &Console, request: &Parts, fields: &Fields) -> Response {
    let user = fields.get("user").trim();
    let token = console
        .sessions
        .log_in(user, fields.get("password"), fields.get("mechanism"))
        .await;
    audit::session(console, request, "login", user, token.as_ref().err());
    enter(console, request, fields, fields.get("next"), token).await
}

/// Sends the visitor to the OpenID provider. Each login has a cookie of its own, so several tabs can log in.
pub(super) async fn start(console: &Console, request: &Parts, fields: &Fields) -> Result<Response> {
    let provider = console.sessions.provider().ok_or_else(no_such_page)?;
    let state = format!(
        "{:032x}.{}",
        random()?,
        console.name.as_deref().unwrap_or_default()
    );
    let secret = format!("{:032x}", random()?);
    let address = provider
        .login_address(&Attempt {
            state: &state,
            secret: &secret,
        })
        .await
        .inspect_err(log_failure)?;

    let next =
        Some(own_address(fields.get("next"))).filter(|next| next.len() <= LOGIN_NEXT_BYTES_MAX);
    let value = format!("{secret}{}", next.unwrap_or_default());
    let cookie = attempt_cookie(console, request, &state, &value, LOGIN_TIME_MAX.as_secs());
    Ok(([(SET_COOKIE, cookie)], Redirect::to(address.as_str())).into_response())
}

/// Returns the cluster whose login the provider's answer belongs to.
pub(super) fn cluster_of_state(fields: &Fields) -> &str {
    fields.get("state").split_once('.').unwrap_or_default().1
}

/// Takes the visitor back from the provider.
pub(super) async fn finish(
    console: &Console,
    request: &Parts,
    fields: &Fields,
) -> Result<Response> {
    let provider = console.sessions.provider().ok_or_else(no_such_page)?;
    let state = fields.get("state");
    let Some(value) = cookie(request, &format!("klamm-login-{state}")) else {
        let problem = openid::refused(
            "This login has expired, or was started in another browser. Try again.",
        );
        let unknown_user = "";
        audit::session(console, request, "login", unknown_user, Some(&problem));
        return Ok(form(console, &Fields::default(), "/", Some(&problem)));
    };

    // `start` has stored the secret and then the address to return to, which begins with a slash.
    let (secret, next) = value.split_at(value.find('/').unwrap_or(value.len()));
    let grant = if fields.has("code") {
        provider
            .redeem(
                &Attempt { state, secret },
                fields.get("code"),
                fields.get("iss"),
            )
            .await
    } else {
        // The cookie has proved the state, so these words are the provider's.
        Err(openid::of_provider(
            fields.get("error"),
            fields.get("error_description"),
        ))
    };

    let user = grant
        .as_ref()
        .map(|grant| grant.name.clone())
        .unwrap_or_default();
    // `admit` opens a session if the brokers accept the provider's tokens, the grant. The block catches the error
    // of either step for the audit line.
    let token = async { console.sessions.admit(provider, grant?).await }
        .await
        .inspect_err(log_failure);
    audit::session(console, request, "login", &user, token.as_ref().err());

    // An age of 0 deletes the attempt's cookie.
    let spent = AppendHeaders([(SET_COOKIE, attempt_cookie(console, request, state, "", 0))]);
    Ok((
        spent,
        enter(console, request, &Fields::default(), next, token).await,
    )
        .into_response())
}

/// The audit line cuts a long reason, and an administrator needs all of it.
fn log_failure(problem: &Problem) {
    tracing::warn!("OpenID Connect login failed: {}", problem.text);
}

/// Ends the visitor's sessions with all clusters, and then that with the provider.
pub(super) async fn log_out(site: &Site, request: &Parts) -> Response {
    let mut cookies = Vec::new();
    let mut grants = Vec::new();
    for console in &site.consoles {
        // The cookies for no session delete the browser's. They are sent even if its session cannot be read.
        let AppendHeaders(deletions) =
            set_cookies(console, request, console.sessions.cookies(None).await);
        cookies.extend(deletions);

        let token = console.sessions.token(request).await.unwrap_or_default();
        if let Some(session) = token.and_then(|token| console.sessions.log_out(token)) {
            let no_problem = None;
            audit::session(
                console,
                request,
                "logout",
                session.user.name.as_deref().unwrap_or_default(),
                no_problem,
            );
            grants.extend(console.sessions.provider().zip(session.grant));
        }
    }

    // Each refresh token is revoked, but the browser can go on to only one logout page.
    let mut onward = None;
    for (provider, grant) in grants {
        match provider.log_out(&*grant.lock().await).await {
            Ok(address) => onward = onward.or(address),
            Err(problem) => tracing::warn!(
                "could not send a logout to the OpenID provider: {}",
                problem.text
            ),
        }
    }

    (
        AppendHeaders(cookies),
        onward.map_or_else(|| Redirect::to("/").into_response(), leave),
    )
        .into_response()
}

/// Browsers apply the page's policy on forms to a redirect too, so a page leads on to the provider.
fn leave(address: Url) -> Response {
    let body =
        html! { a.button.primary href=(address) { "Also log out of your organisation's account" } };
    (
        [("refresh", format!("0; url={address}"))],
        layout::bare("Logged out", body),
    )
        .into_response()
}

async fn enter(
    console: &Console,
    request: &Parts,
    fields: &Fields,
    next: &str,
    token: Result<Token>,
) -> Response {
    match token {
        Ok(token) => {
            let cookies = set_cookies(
                console,
                request,
                console.sessions.cookies(Some(token)).await,
            );
            (cookies, Redirect::to(&own_address(next))).into_response()
        }
        Err(problem) => form(console, fields, next, Some(&problem)),
    }
}

/// Returns the headers that set or delete the cookies of a session.
pub(super) fn set_cookies(
    console: &Console,
    request: &Parts,
    cookies: Vec<Cookie>,
) -> AppendHeaders<Vec<(HeaderName, String)>> {
    let path = Some(console.path_prefix.base.as_str())
        .filter(|base| !base.is_empty())
        .unwrap_or("/");
    let header = |Cookie { name, value }| {
        let value = value.as_deref().unwrap_or("; Max-Age=0");
        (
            SET_COOKIE,
            format!(
                "{name}={value}; Path={path}; {}",
                attributes(console, request)
            ),
        )
    };
    AppendHeaders(cookies.into_iter().map(header).collect())
}

fn attempt_cookie(
    console: &Console,
    request: &Parts,
    state: &str,
    value: &str,
    seconds: u64,
) -> String {
    let base = &console.path_prefix.base;
    let attributes = attributes(console, request);
    format!(
        "klamm-login-{state}={value}; Max-Age={seconds}; Path={base}/login/callback; {attributes}"
    )
}

fn attributes(console: &Console, request: &Parts) -> &'static str {
    // Behind a proxy without a public address, only the browser knows that it speaks HTTPS.
    if console.config.is_secure
        || header(request, "origin")
            .to_lowercase()
            .starts_with("https:")
    {
        "HttpOnly; SameSite=Lax; Secure"
    } else {
        "HttpOnly; SameSite=Lax"
    }
}

/// Takes an address apart and builds it again, so that it cannot lead to another site.
fn own_address(next: &str) -> String {
    let (wanted, query) = next.split_once('?').unwrap_or((next, ""));
    path(
        &segments(wanted)
            .iter()
            .map(String::as_str)
            .collect::<Vec<_>>(),
    ) + &Fields::parse(query, b"").query_with(&[])
}
