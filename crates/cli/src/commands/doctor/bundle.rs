//! `klamm doctor --bundle`: the state of a cluster in one archive, for a bug report.
//!
//! It has names, settings, offsets and the nodes' own reports. It reads no record, credential or ACL, and masks
//! whatever could quote a secret. A part that cannot be collected holds its error, since a broken cluster is the usual
//! reason for a bundle.

use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::future::{LocalBoxFuture, join_all};
use klamm_client::{Admin, ConfigEntry, ConfigResource, LogDir, Partition};
use klamm_operations::copies;
use klamm_operations::doctor::Report;
use klamm_operations::lag::{GroupLag, Position};
use klamm_operations::nodes::{self, Answer, Answers};
use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::commands::quorum;
use crate::connection::service::without_login;
use crate::files;
use crate::terminal::failure::{Context, Failure, note};

const DIRECTORY: &str = "klamm-bundle";
const PART_TIMEOUT: Duration = Duration::from_secs(30);
const HIDDEN: &str = "[hidden]";
/// Settings whose names contain one of these are hidden, even if the broker does not call them sensitive.
const SECRET_WORDS: [&str; 6] = [
    "password",
    "secret",
    "jaas",
    "credential",
    "user.info",
    "keystore.key",
];
/// The checks whose explanation quotes a connector, which may name the key of a row.
const QUOTING_CHECKS: [&str; 1] = ["capture-gap"];

type Part<'a> = LocalBoxFuture<'a, Result<Value, Failure>>;

pub(super) async fn write(admin: &Admin, report: &Report, path: &Path) -> Result<(), Failure> {
    let parts: [(&str, Part<'_>); 11] = [
        ("cluster", Box::pin(cluster(admin))),
        (
            "quorum",
            Box::pin(async { Ok(quorum::as_json(&admin.describe_quorum().await?)) }),
        ),
        ("topics", Box::pin(topics(admin))),
        ("settings", Box::pin(settings(admin))),
        ("log-dirs", Box::pin(log_directories(admin))),
        ("groups", Box::pin(groups(admin))),
        (
            "events",
            Box::pin(async { Ok(by_node(nodes::events(admin).await?)) }),
        ),
        (
            "conditions",
            Box::pin(async { Ok(by_node(nodes::conditions(admin).await?)) }),
        ),
        (
            "replicas",
            Box::pin(async { Ok(json!(copies::survey(&copies::of_brokers(admin).await?))) }),
        ),
        (
            "topic-traffic",
            Box::pin(async { Ok(by_node(nodes::topic_traffic(admin).await?)) }),
        ),
        (
            "client-traffic",
            Box::pin(async { Ok(by_node(nodes::client_traffic(admin).await?)) }),
        ),
    ];
    let collected = parts.map(|(name, part)| async move {
        let error = match timeout(PART_TIMEOUT, part).await {
            Ok(Ok(value)) => return (name, value),
            Ok(Err(failure)) => failure.to_string(),
            Err(_) => "timed out".to_owned(),
        };
        note(&format!("the bundle is missing {name}.json: {error}"));
        (name, json!({ "error": error }))
    });
    let mut documents = join_all(collected).await;
    documents.push(("doctor", findings(report)));

    let archive = archive(documents).context(|| "cannot create the bundle".to_owned())?;
    files::write(path, 0o600, &archive)?;
    note(&format!(
        "wrote {}; it contains the names of hosts, users, topics and groups, so check it before you share it",
        path.display()
    ));
    Ok(())
}

fn archive(documents: Vec<(&str, Value)>) -> io::Result<Vec<u8>> {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    for (name, mut document) in documents {
        mask_urls(&mut document);
        let text = format!("{document:#}\n");

        let mut header = tar::Header::new_ustar();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(now.as_secs());
        archive.append_data(
            &mut header,
            format!("{DIRECTORY}/{name}.json"),
            text.as_bytes(),
        )?;
    }
    archive.into_inner()?.finish()
}

fn findings(report: &Report) -> Value {
    let mut report = report.clone();
    for finding in &mut report.findings {
        if QUOTING_CHECKS.contains(&finding.check) {
            HIDDEN.clone_into(&mut finding.why);
        }
    }
    super::as_json(&report)
}

async fn cluster(admin: &Admin) -> Result<Value, Failure> {
    let cluster = admin.describe_cluster(/* include_fenced */ true).await?;
    let brokers = cluster.brokers.iter().map(|node| {
        let broker = &node.broker;
        json!({ "id": broker.id, "host": broker.host, "port": broker.port, "rack": broker.rack, "fenced": node.is_fenced })
    });
    Ok(json!({
        "collected_by": klamm_broker::version(),
        "cluster_id": cluster.cluster_id,
        "features": admin.describe_features().await?.finalized,
        "brokers": Value::from_iter(brokers),
    }))
}

async fn topics(admin: &Admin) -> Result<Value, Failure> {
    let partition = |partition: &Partition| {
        json!({
            "partition": partition.index,
            "leader": partition.leader,
            "leader_epoch": partition.leader_epoch,
            "replicas": partition.replicas,
            "isr": partition.isr,
            "offline": partition.offline,
        })
    };
    let topics = admin.list_topics(/* include_internal */ true).await?;
    let topics = topics.iter().map(|topic| {
        let partitions = Value::from_iter(topic.partitions.iter().map(partition));
        (
            &*topic.name,
            json!({ "id": topic.id.to_string(), "partitions": partitions }),
        )
    });
    Ok(topics.collect())
}

/// Returns the settings that differ from their defaults.
async fn settings(admin: &Admin) -> Result<Value, Failure> {
    let topics = admin.list_topics(/* include_internal */ true).await?;
    let topics = topics
        .iter()
        .map(|topic| ConfigResource::topic(&*topic.name));
    let brokers = serving_brokers(admin).await?.into_iter();
    let brokers = brokers.map(|id| ConfigResource::broker(Some(id)));
    Ok(json!({
        "brokers": settings_of(admin, &Vec::from_iter(brokers)).await?,
        "topics": settings_of(admin, &Vec::from_iter(topics)).await?,
    }))
}

async fn settings_of(admin: &Admin, resources: &[ConfigResource]) -> Result<Value, Failure> {
    let described = admin
        .describe_configs(resources, /* with_synonyms */ false)
        .await?;
    let described = described.into_iter().map(|(resource, entries)| {
        let settings = match entries {
            Ok(entries) => entries
                .iter()
                .filter(|entry| entry.is_set())
                .map(setting)
                .collect(),
            Err(refusal) => json!({ "error": refusal.to_string() }),
        };
        (resource.name, settings)
    });
    Ok(described.collect())
}

fn setting(entry: &ConfigEntry) -> (&str, Value) {
    let is_secret = entry.is_sensitive || SECRET_WORDS.iter().any(|word| entry.name.contains(word));
    let value = if is_secret {
        json!(HIDDEN)
    } else {
        json!(entry.value)
    };
    (&entry.name, value)
}

async fn log_directories(admin: &Admin) -> Result<Value, Failure> {
    let directory = |directory: &LogDir| {
        let sizes = directory.replicas.iter();
        let sizes = sizes.map(|replica| (replica.partition.to_string(), replica.size_bytes));
        json!({
            "path": directory.path,
            "error": directory.state.as_ref().err().map(ToString::to_string),
            "total_bytes": directory.total_bytes,
            "usable_bytes": directory.usable_bytes,
            "replica_bytes": Value::from_iter(sizes),
        })
    };
    let of_broker = |id: i32| async move {
        let found = match admin.describe_log_dirs(id).await {
            Ok(directories) => directories.iter().map(directory).collect(),
            Err(error) => json!({ "error": error.to_string() }),
        };
        (id.to_string(), found)
    };
    let brokers = serving_brokers(admin).await?;
    Ok(join_all(brokers.into_iter().map(of_broker))
        .await
        .into_iter()
        .collect())
}

async fn groups(admin: &Admin) -> Result<Value, Failure> {
    let position = |position: &Position| {
        let offsets = json!({ "offset": position.offset, "end": position.end });
        (position.partition.to_string(), offsets)
    };
    let listed = admin.list_groups(/* states */ &[], /* kinds */ &[]).await?;
    let groups = GroupLag::of(admin, listed).await?.into_iter().map(|lag| {
        let details = json!({
            "type": lag.group.kind,
            "state": lag.group.state,
            "coordinator": lag.group.coordinator,
            "offsets": Value::from_iter(lag.positions.iter().map(position)),
            "error": lag.error,
        });
        (lag.group.id, details)
    });
    Ok(groups.collect())
}

async fn serving_brokers(admin: &Admin) -> Result<Vec<i32>, Failure> {
    let cluster = admin.describe_cluster(/* include_fenced */ false).await?;
    Ok(cluster.brokers.iter().map(|node| node.broker.id).collect())
}

fn by_node<T: Serialize>(answers: Answers<T>) -> Value {
    let shown = |answer: &Answer<T>| match answer.known() {
        Some(facts) => json!(facts),
        None => json!({ "error": answer.why_unknown() }),
    };
    answers
        .iter()
        .map(|(id, answer)| (id.to_string(), shown(answer)))
        .collect()
}

/// Hides the login and the query of every URL. Settings and error messages can contain them.
fn mask_urls(document: &mut Value) {
    match document {
        Value::String(text) if text.contains("://") => {
            // A password may contain a space, so the logins go before the text is split into words.
            let (before, urls) = text.split_once("://").unwrap_or_default();
            let urls = without_login(urls);
            let words = format!("{before}://{urls}");
            *text = Vec::from_iter(words.split(' ').map(without_query)).join(" ");
        }
        Value::Array(items) => items.iter_mut().for_each(mask_urls),
        Value::Object(fields) => fields.values_mut().for_each(mask_urls),
        _ => {}
    }
}

fn without_query(word: &str) -> String {
    match word.split_once('?') {
        Some((url, _)) if url.contains("://") => format!("{url}?{HIDDEN}"),
        _ => word.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_lose_their_logins_and_queries_wherever_they_are() {
        let mut document = json!({
            "setting": "https://ann:s3,cret@a:8081,https://bob:p w@b:8081",
            "events": ["ann@example.org cannot reach s3://bucket/tier?sig=abc for now"],
        });
        mask_urls(&mut document);
        let expected = json!({
            "setting": "https://a:8081,https://b:8081",
            "events": ["ann@example.org cannot reach s3://bucket/tier?[hidden] for now"],
        });
        assert_eq!(document, expected);
    }
}
