//! The brokers' trash: deleted topics, strays, and segments that were cut from a log.
//!
//! Only Klamm's brokers have one. [`list`] shows it, [`remove`] empties it, and [`Undeletion`] brings a topic back.

mod leaders;
mod undeletion;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, ErrorCode, Refusal, RequestError};
use klamm_protocol::extensions::describe_trash_response::DescribedFolder;
use klamm_protocol::extensions::{DescribeTrashRequest, DescribeTrashResponse, RemoveTrashRequest};
use klamm_protocol::{Request, Uuid};

pub use self::undeletion::Undeletion;
use crate::nodes::{Answer, Answers};

/// A broker reads the size of each file, and must not hold up the answers of the others for longer.
const LISTING_TIME_MAX: Duration = Duration::from_secs(10);

/// The trash of one broker.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Trash {
    /// The deleted topics that it can describe, also those of which it has no replica.
    pub topics: Vec<DeletedTopic>,
    /// The folders, those that stay first.
    pub folders: Vec<Folder>,
    /// The number of further folders, beyond the bound of a listing.
    pub omitted_folders: usize,
}

/// A topic that can be undeleted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeletedTopic {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: Uuid,
    /// When it was deleted.
    pub deleted_ms: i64,
    /// When it goes for good.
    pub expires_ms: i64,
}

/// A folder in a broker's trash.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Folder {
    /// Its path on the broker.
    pub path: String,
    /// The topic in its name.
    pub topic: String,
    /// The topic's id, if the folder has it.
    pub topic_id: Option<Uuid>,
    /// The partition's index.
    pub partition: i32,
    /// One of `deleted`, `moved`, `stray`, `cut` and `stuck`.
    pub kind: String,
    /// Why it is there, if that is known and the kind does not say it.
    pub reason: String,
    /// The bytes of its files.
    pub size_bytes: u64,
    /// When it was put there.
    pub since_ms: i64,
    /// When it goes. `None` if it does not expire.
    pub expires_ms: Option<i64>,
}

impl Folder {
    /// Returns the last part of its path.
    pub fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or_default()
    }
}

/// Returns each broker's trash. Without `includes_expiring` it has only the folders that stay.
#[inline(never)]
pub fn list(admin: &Admin, includes_expiring: bool) -> Operation<'_, Answers<Trash>> {
    Box::pin(async move {
        let brokers = brokers(admin).await?;
        let answers = brokers.into_iter().map(|(id, is_fenced)| async move {
            if is_fenced {
                (id, Answer::Failed("it is fenced".to_owned()))
            } else {
                (id, ask(admin, id, includes_expiring).await)
            }
        });
        Ok(join_all(answers).await.into_iter().collect())
    })
}

async fn ask(admin: &Admin, broker: i32, includes_expiring: bool) -> Answer<Trash> {
    let request = DescribeTrashRequest { includes_expiring };
    match tokio::time::timeout(LISTING_TIME_MAX, call(admin, broker, &request)).await {
        Ok(Ok(response)) => read(response),
        Ok(Err(RequestError::Unsupported { .. })) => Answer::NotAvailable,
        Ok(Err(error)) => Answer::Failed(error.to_string()),
        Err(_) => Answer::Failed(format!(
            "the request timed out after {} s",
            LISTING_TIME_MAX.as_secs()
        )),
    }
}

/// Returns the deleted topics that any broker can describe, the latest first. Each expires when it does on the first
/// broker.
pub fn deleted_topics(answers: &Answers<Trash>) -> Vec<DeletedTopic> {
    let mut by_id: BTreeMap<Uuid, DeletedTopic> = BTreeMap::new();
    let known = answers.values().filter_map(Answer::known);
    for topic in known.flat_map(|trash| &trash.topics) {
        let first = by_id.entry(topic.id).or_insert_with(|| topic.clone());
        first.expires_ms = first.expires_ms.min(topic.expires_ms);
    }

    let mut topics = Vec::from_iter(by_id.into_values());
    topics.sort_by_key(|topic| std::cmp::Reverse(topic.deleted_ms));
    topics
}

/// Removes folders and deleted topics from one broker's trash for good.
#[inline(never)]
pub fn remove<'a>(
    admin: &'a Admin,
    broker: i32,
    paths: &'a [String],
    topic_ids: &'a [Uuid],
) -> Operation<'a, ()> {
    Box::pin(async move {
        let request = RemoveTrashRequest {
            paths: paths.iter().map(|path| path.as_str().into()).collect(),
            topic_ids: topic_ids.to_vec(),
        };
        let response = call(admin, broker, &request).await?;
        let message = response.error_message.map(String::from);
        check(&format!("broker {broker}"), response.error_code, message)
    })
}

/// Returns whether each registered broker is fenced.
async fn brokers(admin: &Admin) -> Result<BTreeMap<i32, bool>, Error> {
    let nodes = admin.describe_cluster(true).await?.brokers;
    // A client can connect only to the brokers that its metadata names.
    admin.describe_topics([""; 0]).await?;
    let nodes = nodes.into_iter();
    Ok(nodes.map(|node| (node.broker.id, node.is_fenced)).collect())
}

/// These requests wait for the disk, so they must not hold up others on a shared connection.
async fn call<R: Request>(
    admin: &Admin,
    broker: i32,
    request: &R,
) -> Result<R::Response<'static>, RequestError> {
    let connection = admin.dedicated_connection(broker).await?;
    connection.call(request).await
}

fn check(item: &str, code: ErrorCode, message: Option<String>) -> Result<(), Error> {
    if code.is_error() {
        let refusal = Refusal { code, message };
        return Err(Error::Refused(vec![(item.to_owned(), refusal)]));
    }
    Ok(())
}

fn read(response: DescribeTrashResponse<'_>) -> Answer<Trash> {
    match response.error_code {
        ErrorCode::NONE => {}
        ErrorCode::CLUSTER_AUTHORIZATION_FAILED => return Answer::Denied,
        other => return Answer::Failed(other.to_string()),
    }

    let topics = response.topics.into_iter().map(|topic| DeletedTopic {
        name: topic.name.into(),
        id: topic.topic_id,
        deleted_ms: topic.deleted_ms,
        expires_ms: topic.expires_ms,
    });
    Answer::Known(Trash {
        topics: topics.collect(),
        folders: response.folders.into_iter().map(folder).collect(),
        omitted_folders: usize::try_from(response.omitted_folders).unwrap_or(0),
    })
}

fn folder(folder: DescribedFolder<'_>) -> Folder {
    Folder {
        path: folder.path.into(),
        topic: folder.topic.into(),
        topic_id: Some(folder.topic_id).filter(|id| !id.is_zero()),
        partition: folder.partition_index,
        kind: folder.kind.into(),
        reason: folder.reason.into(),
        size_bytes: u64::try_from(folder.size_bytes).unwrap_or(0),
        since_ms: folder.since_ms,
        expires_ms: Some(folder.expires_ms).filter(|ms| *ms >= 0),
    }
}
