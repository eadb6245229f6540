//! The slow facts that several pages show.
//!
//! `slow.get` runs a look-up in the background and caches its result under a name, for at least the given time. It
//! returns `None` until it has a result. The look-up may outlive its request, so it owns a clone of the visit.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use klamm_backlog::tables::{self, Table};
use klamm_client::AclOperation;
use klamm_operations::nodes::{self, Answers, Event};
use klamm_operations::policies::{self, Policies};
use maud::{Html, html};
use reqwest::Method;

use crate::connect::{items, text};
use crate::limits::{CONNECT_CALLS_MAX, MAPPED_CONNECTORS_MAX};
use crate::problem::Result;
use crate::view::empty;
use crate::visit::Visit;

pub(super) const BRIEF: Duration = Duration::from_secs(1);
pub(super) const LASTING: Duration = Duration::from_secs(15);

/// The states of Connect. It has no trace and no setting, since these can hold secrets and records.
#[derive(Default)]
pub(super) struct Connectors {
    pub(super) all: Vec<Connector>,
    pub(super) tables: Vec<Table>,
}

pub(super) struct Connector {
    pub(super) name: String,
    pub(super) is_source: bool,
    /// `FAILED` if any of its tasks has.
    pub(super) state: String,
}

/// Returns the states of all connectors, and the Iceberg tables that they report. Without Connect both are empty.
pub(super) async fn connectors(visit: &Visit) -> Result<Option<Arc<Connectors>>> {
    if visit.console.connect.is_none() {
        return Ok(Some(Arc::default()));
    }

    let own = visit.clone();
    let find = async move {
        let connect = own.connect(AclOperation::Describe).await?;
        // The query asks for each connector's status and settings.
        let answer = connect
            .call(Method::GET, &["connectors"], Some(tables::QUERY))
            .await?;
        let all = answer
            .as_object()
            .into_iter()
            .flatten()
            .map(|(name, connector)| {
                let status = &connector["status"];
                let has_failed = items(&status["tasks"])
                    .iter()
                    .any(|task| task["state"] == "FAILED");
                let state = if has_failed {
                    "FAILED"
                } else {
                    text(&status["connector"]["state"])
                };
                Connector {
                    name: name.clone(),
                    is_source: status["type"] == "source",
                    state: state.to_owned(),
                }
            });
        Ok(Connectors {
            all: all.collect(),
            tables: tables::of_connectors(&answer),
        })
    };
    visit.cluster.slow.get("connectors", BRIEF, find).await
}

/// Returns why the schema registry does not respond. A refusal is a response.
pub(super) async fn registry_error(visit: &Visit) -> Option<String> {
    let registry = visit.registry()?;
    let find = async move { Ok(registry.outage().await) };
    let found = visit
        .cluster
        .slow
        .get("registry's outage", LASTING, find)
        .await;
    Option::clone(&*found.ok()??)
}

/// Returns pairs of a connector and a topic that it has used.
pub(super) async fn connector_topics(visit: &Visit) -> Result<Option<Arc<Vec<(String, String)>>>> {
    if visit.console.connect.is_none() {
        return Ok(Some(Arc::default()));
    }

    let own = visit.clone();
    let find = async move {
        let connect = &own.connect(AclOperation::Describe).await?;
        // Without a query, the last argument, Connect lists only the names.
        let names = connect.call(Method::GET, &["connectors"], None).await?;
        let names: Vec<_> = items(&names)
            .iter()
            .take(MAPPED_CONNECTORS_MAX)
            .map(|name| text(name).to_owned())
            .collect();
        let calls = stream::iter(names).map(|name| async move {
            // A worker may have the tracking of topics turned off.
            let answer = connect
                .call(Method::GET, &["connectors", &name, "topics"], None)
                .await
                .unwrap_or_default();
            Vec::from_iter(
                items(&answer[&name]["topics"])
                    .iter()
                    .map(|topic| (name.clone(), text(topic).to_owned())),
            )
        });
        Ok(calls.buffered(CONNECT_CALLS_MAX).concat().await)
    };
    visit
        .cluster
        .slow
        .get("connectors' topics", LASTING, find)
        .await
}

pub(super) async fn policies(visit: &Visit) -> Result<Option<Arc<Policies>>> {
    let cluster = visit.cluster.clone();
    let find = async move {
        let names: Vec<_> = cluster
            .topics()
            .await?
            .iter()
            .map(|topic| topic.name.to_string())
            .collect();
        Ok(policies::of_topics(&cluster.background, &names).await?)
    };
    visit.cluster.slow.get("policies", BRIEF, find).await
}

pub(super) async fn events(visit: &Visit) -> Result<Option<Arc<Answers<Vec<Event>>>>> {
    let own = visit.clone();
    let find = async move {
        own.require(AclOperation::DescribeConfigs).await?;
        Ok(nodes::events(&own.cluster.background).await?)
    };
    visit.cluster.slow.get("events", BRIEF, find).await
}

/// Stands in for a fact that is still being found.
pub(super) fn pending() -> Html {
    empty(
        "Querying the cluster…",
        html! { "The result will appear here. " a href="" { "Reload" } },
    )
}

/// Names the brokers whose facts are missing, so that an empty list is not taken for a quiet cluster.
pub(super) fn gaps<T>(answers: &Answers<T>) -> Html {
    html! {
        @for (id, reason) in answers.iter().filter_map(|(id, answer)| Some((id, answer.why_unknown()?))).take(5) {
            p.notice.warning { "Broker " (id) " " (reason) "." }
        }
    }
}
