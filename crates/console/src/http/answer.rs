//! From a request to its response: guards, assets, the session, then a page or a change.
//!
//! A `Site` has one `Console` for each cluster.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::http::header::{CONTENT_TYPE, LOCATION, SET_COOKIE};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Redirect, Response};
use klamm_http::server::{Turn, charge_connection};
use maud::html;
use tokio::time::{Instant, timeout};

use super::site::Site;
use super::{guard, live, login};
use crate::address::Fields;
use crate::limits::{FORM_BYTES_MAX, LOGIN_FORM_BYTES_MAX, STEP_TIMEOUT};
use crate::problem::{Problem, Result, no_such_page};
use crate::view::{Page, alert, assets, layout};
use crate::visit::place::PathPrefix;
use crate::visit::{Console, Visit, audit};
use crate::{address, pages};

const CALLBACK: &str = "/login/callback";

pub(super) async fn answer(site: Arc<Site>, request: Request) -> Response {
    let (request, body) = request.into_parts();
    let no_form = b"";
    let query = Fields::parse(request.uri.query().unwrap_or_default(), no_form);
    let (mut console, path) = site.locate(request.uri.path());
    // The OpenID provider calls one address for all clusters, so the parameter `state` names the cluster.
    if path == CALLBACK {
        console = site
            .named(login::cluster_of_state(&query))
            .unwrap_or(console);
    }

    let late = |_| {
        Err(Problem::unavailable(
            "The request took too long. A change may still take effect.",
        ))
    };
    // The future of `dispatch` is boxed, so that its state does not enlarge this one.
    let answered = timeout(
        STEP_TIMEOUT,
        Box::pin(dispatch(&site, console, path, &query, &request, body)),
    )
    .await;
    let mut response = answered.unwrap_or_else(late).unwrap_or_else(|problem| {
        let body = html! { (alert(&problem)) a href="/" { "Go to the overview" } };
        (problem.status, layout::bare(problem.title(), body)).into_response()
    });

    // A login or a logout has set the cookies itself. Any other answer may have refreshed the tokens.
    if !response.headers().contains_key(SET_COOKIE) {
        let cookies = console.sessions.renewed_cookies(&request).await;
        response = (login::set_cookies(console, &request, cookies), response).into_response();
    }

    // Every answer gets the security headers, even an error.
    guard::add_headers(response.headers_mut());
    if console.path_prefix.is_root() {
        response
    } else {
        relocate(&console.path_prefix, response).await
    }
}

/// Puts the console's base path before the addresses in a redirect and in a page.
async fn relocate(path_prefix: &PathPrefix, response: Response) -> Response {
    let (mut head, mut body) = response.into_parts();
    let location = head
        .headers
        .get(LOCATION)
        .and_then(|location| path_prefix.address(location.to_str().ok()?).parse().ok());
    if let Some(address) = location {
        head.headers.insert(LOCATION, address);
    }

    if head
        .headers
        .get(CONTENT_TYPE)
        .is_some_and(|content_type| content_type.as_bytes().starts_with(b"text/html"))
    {
        // A page is whole in memory, so this neither waits nor fails.
        let page = axum::body::to_bytes(body, usize::MAX)
            .await
            .unwrap_or_default();
        body = path_prefix.markup(&String::from_utf8_lossy(&page)).into();
    }
    Response::from_parts(head, body)
}

async fn dispatch(
    site: &Site,
    console: &Arc<Console>,
    path: &str,
    query: &Fields,
    request: &Parts,
    body: Body,
) -> Result<Response> {
    // This refuses unknown host names, and forms that another site has sent.
    guard::check(request, &site.guard)?;
    if let Some(asset) = assets::find(path) {
        return Ok(asset);
    }

    let is_post = request.method == Method::POST;
    match path {
        "/login" if is_post => {
            let (fields, _turn) = read_fields(site, request, body, LOGIN_FORM_BYTES_MAX).await?;
            return Ok(login::log_in(console, request, &fields).await);
        }
        "/logout" if is_post => return Ok(login::log_out(site, request).await),
        "/login" => return Ok(Redirect::to("/").into_response()),
        "/login/start" => return login::start(console, request, query).await,
        CALLBACK => return login::finish(console, request, query).await,
        _ => {}
    }

    let token = console.sessions.token(request).await?;
    let Some(user) = console.sessions.user(token, Instant::now()).await? else {
        // The login form stands in for the page, and leads back to this address with its query unchanged.
        let next = format!("{path}{}", query.query_with(&[]));
        let no_problem = None;
        return Ok(login::form(console, &Fields::default(), &next, no_problem));
    };
    // A user with too many requests under way is refused before the body is read.
    charge_connection(&request.extensions, user.name.as_deref())?;

    let (fields, _turn) = read_fields(site, request, body, FORM_BYTES_MAX).await?;
    let visit = Visit {
        console: console.clone(),
        cluster: user.view(),
        path: address::segments(path),
        fields,
        user,
        peer: audit::peer(request),
        details: audit::Details::default(),
    };

    if is_post {
        Ok(post(&visit).await)
    } else if guard::header(request, "accept") == "text/event-stream" {
        live::stream(visit, token, guard::header(request, "last-event-id")).await
    } else if let Some(file) = pages::download(&visit).await {
        file
    } else {
        Ok(render(&visit, pages::show(&visit).await, None))
    }
}

/// Returns the fields of the query and the form. The `Turn` is a permit that bounds the large bodies in memory, so
/// the caller keeps it as long as the fields.
async fn read_fields<'c>(
    site: &'c Site,
    request: &Parts,
    body: Body,
    bytes_max: usize,
) -> Result<(Fields, Turn<'c>)> {
    let refused = |status| match status {
        StatusCode::PAYLOAD_TOO_LARGE => {
            Problem::new(status, "The form is too large for the console.")
        }
        _ => Problem::new(status, "The form data is incomplete. Submit it again."),
    };
    let (form, turn) = site.bodies.read(body, bytes_max).await.map_err(refused)?;
    Ok((
        Fields::parse(request.uri.query().unwrap_or_default(), &form),
        turn,
    ))
}

/// A form posts to the address of its page. After a refusal that page comes back with the visitor's input.
async fn post(visit: &Visit) -> Response {
    // Anybody can send a visitor a link, so the query must not influence a change.
    let mut posted = visit.clone();
    posted.fields.forget_query();
    if let Some(page) = pages::check(&posted).await {
        return render(visit, page, None);
    }

    match change(&posted).await {
        Ok(next) => Redirect::to(&next).into_response(),
        Err(problem) => render(visit, pages::show(visit).await, Some(problem)),
    }
}

async fn change(visit: &Visit) -> Result<String> {
    let (action, call) = pages::change(visit).ok_or_else(no_such_page)?;
    let change = audit::Change::begin(visit, action);
    let outcome = if visit.console.config.is_read_only {
        Err(Problem::forbidden("This console is read-only."))
    } else {
        call.await
    };
    change.end(outcome.as_ref().err());
    if outcome.is_ok() {
        pages::settle(visit).await;
    }
    outcome
}

fn render(visit: &Visit, page: Result<Page>, refusal: Option<Problem>) -> Response {
    let mut page = page.unwrap_or_else(Page::of_problem);
    page.problem = refusal.or(page.problem);
    let status = page
        .problem
        .as_ref()
        .map_or(StatusCode::OK, |problem| problem.status);
    (status, layout::full(visit, &page)).into_response()
}
