//! Server-sent events. A page's own address is also that of its stream.
//!
//! The event `page` carries the page rendered anew, `rows` new records, and `problem` a text. A stream does
//! its work only while the browser reads it, and ends with its session.

use std::convert::Infallible;
use std::sync::Arc;

use axum::response::sse::{Event, KeepAlive};
use axum::response::{IntoResponse, Response, Sse};
use maud::Markup;
use tokio::time::Instant;

use crate::pages;
use crate::problem::Result;
use crate::records::Tail;
use crate::text::without_controls;
use crate::visit::Visit;
use crate::visit::place::Place;
use crate::visit::sessions::Token;

struct Live {
    visit: Visit,
    token: Option<Token>,
    tail: Option<Tail>,
}

/// A browser that reconnects sends the id of its last event, which is a tail's position.
pub(super) async fn stream(visit: Visit, token: Option<Token>, last_id: &str) -> Result<Response> {
    let tail = match visit.segments()[..] {
        ["topics", topic] => Some(Tail::open(&visit, topic, last_id).await?),
        _ => None,
    };
    let events = futures_util::stream::unfold(Some(Live { visit, token, tail }), |live| async {
        let mut live = live?;
        let (event, live) = match live.next().await {
            Ok(event) => (event?, Some(live)),
            Err(problem) => (event("problem", &Place::default(), maud::html! { (problem.text) }), None),
        };
        Some((Ok::<_, Infallible>(event), live))
    });
    Ok(([("x-accel-buffering", "no")], Sse::new(events).keep_alive(KeepAlive::new())).into_response())
}

impl Live {
    /// `None` once the session has ended.
    async fn next(&mut self) -> Result<Option<Event>> {
        let place = &self.visit.console.place;
        let event = match &mut self.tail {
            Some(tail) => {
                let news = tail.next().await?;
                event("rows", place, pages::tail_rows(&self.visit.path[1], &news)).id(tail.cursor())
            }
            None => {
                tokio::select! {
                    () = self.visit.cluster.next_sample() => {}
                    () = self.visit.cluster.slow.news.notified() => {}
                }
                let page = pages::show(&self.visit).await?;
                event("page", place, page.problem.map_or(Ok(page.body), Err)?)
            }
        };
        let Some(user) = self.visit.console.sessions.user(self.token, Instant::now()).await? else {
            return Ok(None);
        };
        let before = std::mem::replace(&mut self.visit.cluster, user.view());
        // After a new token the tail needs a new connection too, and has to give its place up first.
        if !Arc::ptr_eq(&before, &self.visit.cluster)
            && let Some(cursor) = self.tail.take().map(|tail| tail.cursor())
        {
            self.tail = Some(Tail::open(&self.visit, &self.visit.path[1], &cursor).await?);
        }
        Ok(Some(event))
    }
}

/// Browsers drop an event without data, so a space follows the markup.
fn event(name: &str, place: &Place, markup: Markup) -> Event {
    Event::default().event(name).data(without_controls(&place.markup(&markup.0)).replace('\r', "&#13;") + " ")
}
