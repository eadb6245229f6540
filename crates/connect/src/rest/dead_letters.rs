//! Tells a caller the sources of the dead-letter topics that the caller can see.
//!
//! Klamm's web console masks sensitive fields by topic, and applies a topic's masks to its dead letters too. So it
//! needs the sinks' `topics`, even for a user who may read the dead letters but has no right on the connector.

use axum::http::StatusCode;
use klamm_client::AclOperation;
use serde_json::{Value, json};

use super::connectors::catch_up;
use super::java::Java;
use super::{Answer, Request, reply, routes};
use crate::config::Settings;
use crate::unstable::items;
use crate::validation::DEAD_LETTERS;

/// A sink with a topic of dead letters.
struct Feed {
    target: String,
    /// The setting `topics`; empty if the sink has a pattern.
    sources: String,
}

/// Answers with `sinks`, which has the two settings of each, and `complete`, which says whether none is left out.
pub(super) async fn list(request: &Request) -> Answer {
    // A worker that checks no rights shows all settings anyway, so it does not have this route.
    let Some(rights) = &request.rights else {
        return Ok(routes::http_error(StatusCode::NOT_FOUND));
    };

    // This reads the config topic to its end, since another worker may just have stored a connector.
    catch_up(&request.herder).await;
    let feed = |settings: &Settings| {
        let target = settings
            .get(DEAD_LETTERS)
            .map(|name| name.trim())
            .filter(|name| !name.is_empty())?;
        Some(Feed {
            target: target.to_owned(),
            sources: settings.get("topics").cloned().unwrap_or_default(),
        })
    };
    let mut all: Vec<_> = request
        .herder
        .configs
        .state()
        .connectors
        .values()
        .filter_map(|connector| feed(&connector.settings))
        .collect();
    // The sinks of the attached Java worker count too, if there is one.
    if let Some(java) = Java::of(request)? {
        all.extend(java.all_settings().await?.iter().filter_map(feed));
    }

    let allowed = rights
        .on_topics(all.iter().map(|feed| feed.target.clone()).collect())
        .await?;
    let (mut shown, mut hidden): (Vec<_>, Vec<_>) = all
        .into_iter()
        .partition(|feed| allowed.on_topic(AclOperation::Describe, &feed.target));

    // A source may hold dead letters itself, and then their sources count too.
    // `shown` grows during the loop, which thus follows chains of any length.
    let mut next = 0;
    while let Some(sources) = shown.get(next).map(|feed| feed.sources.clone()) {
        shown.extend(hidden.extract_if(.., |feed| {
            items(&sources).any(|source| source == feed.target)
        }));
        next += 1;
    }

    let sinks: Value = shown
        .iter()
        .map(|feed| json!({ "topics": feed.sources, DEAD_LETTERS: feed.target }))
        .collect();
    reply(
        200,
        json!({ "sinks": sinks, "complete": hidden.is_empty() }),
    )
}
