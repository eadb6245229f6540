//! Tells a source that stores gaps which ids its topics have, so that it notices a topic that was deleted.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::FutureExt;
use klamm_client::{Admin, AdminError, ErrorCode};
use tokio::time::sleep;

use super::Run;
use crate::Background;
use crate::herder::Herder;
use crate::limits::GAP_CHECK_INTERVAL;
use crate::unstable::{TopicIds, WrittenTopics};

/// Checks the ids until the result is dropped. `admin` has the producer's cluster and rights.
pub(super) fn start(run: &Run, admin: Admin, written: WrittenTopics) -> Background {
    let herder = Arc::clone(&run.herder);
    let job = run.job.clone();
    let watching = async move {
        let mut missing = BTreeSet::new();
        loop {
            match look(&admin, &tracked(&herder, &job.connector), &mut missing).await {
                Ok(ids) => written.set_ids(ids),
                Err(error) => {
                    tracing::warn!("task {job} could not check the ids of its topics: {error}")
                }
            }
            sleep(GAP_CHECK_INTERVAL).await;
        }
    };
    Background::spawn(watching.boxed())
}

/// Returns the topics that a connector is known to have used.
pub(super) fn tracked(herder: &Herder, connector: &str) -> Vec<String> {
    herder
        .statuses
        .state()
        .topics
        .get(connector)
        .into_iter()
        .flatten()
        .cloned()
        .collect()
}

/// Looks up the topics' ids. A broker may not know a new topic yet, so a topic counts as deleted
/// only if it was `missing` at the last check too.
async fn look(
    admin: &Admin,
    names: &[String],
    missing: &mut BTreeSet<String>,
) -> Result<TopicIds, AdminError> {
    let cluster_id = admin.describe_cluster(false).await?.cluster_id;
    let mut topics = Vec::new();
    let missing_before = std::mem::take(missing);
    if names.is_empty() {
        return Ok(TopicIds { cluster_id, topics });
    }

    for (name, described) in admin
        .describe_topics(names.iter().map(String::as_str))
        .await?
    {
        match described {
            Ok(topic) if !topic.id.is_zero() => topics.push((name, Some(topic.id.to_string()))),
            Err(refusal) if refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
                if missing_before.contains(&name) {
                    topics.push((name.clone(), None));
                }
                missing.insert(name);
            }
            // The brokers are too old for ids, or the next look may tell.
            _ => {}
        }
    }
    Ok(TopicIds { cluster_id, topics })
}
