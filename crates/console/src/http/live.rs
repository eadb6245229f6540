//! Server-sent events. A page's own address is also that of its stream.
//!
//! The event `page` carries the page rendered again, `rows` new records, and `problem` a text. After
//! `renew` the browser opens the stream again. A stream does its work only while the browser reads it, and ends with
//! its session.

use std::convert::Infallible;
use std::sync::Arc;

use axum::response::sse::{Event, KeepAlive};
use axum::response::{IntoResponse, Response, Sse};
use klamm_http::budget::Share;
use maud::Html;

use crate::pages;
use crate::problem::{Problem, Result};
use crate::records::Tail;
use crate::text::without_controls;
use crate::visit::Visit;
use crate::visit::place::PathPrefix;
use crate::visit::sessions::{SessionState, Token, random};

struct LiveStream {
    visit: Visit,
    token: Option<Token>,
    /// A random number from 0 to 1. It spreads the times at which the streams of one browser ask for fresh tokens.
    delay: f64,
    /// The reader of new records, on the page `/topics/TOPIC`. Any other page is rendered again as a whole.
    tail: Option<Tail>,
    /// Counts the stream against the limit of live pages until it is dropped.
    _share: Share,
}

enum Step {
    Next(Event),
    Last(Event),
    End,
}

/// A browser that reconnects sends the id of its last event, which is a tail's position.
pub(super) async fn stream(visit: Visit, token: Option<Token>, last_id: &str) -> Result<Response> {
    let _share = visit.take(&visit.console.budgets.live_pages)?;
    let delay = f64::from(random()? as u32) / f64::from(u32::MAX);
    let tail = match visit.segments()[..] {
        ["topics", topic] => Some(Tail::open(&visit, topic, last_id).await?),
        _ => None,
    };

    // The state is `None` after the last event, which ends the stream.
    let events = futures_util::stream::unfold(
        Some(LiveStream {
            visit,
            token,
            delay,
            tail,
            _share,
        }),
        |live| async {
            let mut live = live?;
            let (event, live) = match live.next().await {
                Ok(Step::Next(event)) => (event, Some(live)),
                Ok(Step::Last(event)) => (event, None),
                Ok(Step::End) => return None,
                // The text has no links, so it needs no path prefix.
                Err(problem) => (
                    event(
                        "problem",
                        &PathPrefix::default(),
                        maud::html! { (problem.text) },
                    ),
                    None,
                ),
            };
            Some((Ok::<_, Infallible>(event), live))
        },
    );
    Ok((
        // nginx would otherwise hold the events back.
        [("x-accel-buffering", "no")],
        Sse::new(events).keep_alive(KeepAlive::new()),
    )
        .into_response())
}

impl LiveStream {
    /// Waits for the next update. The session is checked after the wait, so that nothing is sent once it has ended.
    async fn next(&mut self) -> Result<Step> {
        let path_prefix = &self.visit.console.path_prefix;
        let update = match self.tail.take() {
            Some(tail) => {
                let (tail, news) = tail.next(&self.visit).await?;
                let cursor = self.tail.insert(tail).cursor();
                let topic = &self.visit.path[1];
                event("rows", path_prefix, pages::tail_rows(topic, &news)).id(cursor)
            }
            None => {
                // A page changes with the next reading of the cluster, or with the result of a look-up in the
                // background.
                tokio::select! {
                    () = self.visit.cluster.next_sample() => {}
                    () = self.visit.cluster.slow.news.notified() => {}
                }
                let render = async {
                    let page = pages::show(&self.visit).await?;
                    Ok::<_, Problem>(event(
                        "page",
                        path_prefix,
                        page.problem.map_or(Ok(page.body), Err)?,
                    ))
                };
                // The updates of all streams take turns with pauses, which leaves the thread time for requests.
                self.visit.paced(render).await?
            }
        };

        let user = match self
            .visit
            .console
            .sessions
            .standing(self.token, self.delay)
            .await?
        {
            SessionState::Valid(user) => user,
            // The tokens are due for a refresh, which needs a new request. The update is dropped: the browser has
            // not seen its position, so a tail reads its records again.
            SessionState::Stale => {
                return Ok(Step::Last(event("renew", path_prefix, Html::default())));
            }
            SessionState::Ended => return Ok(Step::End),
        };

        // `view` counts as a visit, which keeps the sampling alive. After a new token it returns other connections.
        let before = std::mem::replace(&mut self.visit.cluster, user.view());
        // After a new token the tail needs a new connection too. It has to release its share of the
        // budget first.
        if !Arc::ptr_eq(&before, &self.visit.cluster)
            && let Some(cursor) = self.tail.take().map(|tail| tail.cursor())
        {
            let topic = &self.visit.path[1];
            self.tail = Some(Tail::open(&self.visit, topic, &cursor).await?);
        }
        Ok(Step::Next(update))
    }
}

/// Browsers drop an event without data, so a space follows the markup.
fn event(name: &str, path_prefix: &PathPrefix, markup: Html) -> Event {
    Event::default().event(name).data(
        without_controls(&path_prefix.markup(&markup.into_string())).replace('\r', "&#13;") + " ",
    )
}
