//! Connectors that have failed, and those with gaps: changes of their database that their topics lack.
//!
//! A task reports its gaps in its status, and so does a connector that has no task. Connect keeps
//! the statuses in a topic. The cluster does not say which topic that is, so the topics with
//! `status` in their name are tried, and their keys decide.

use std::collections::{BTreeMap, BTreeSet};

use klamm_backlog::topics::Reader;
use klamm_client::{CompactedLogError, Record, Topic};
use serde::Deserialize;
use tokio::time::timeout;

use super::Severity::Warning;
use super::{ANSWER_TIME_MAX, Finding, Patient, Report, end_of_options, word};
use crate::Error;
use crate::names::names;

const KEY_START: &[u8] = b"status-";
const TASK_KEY_START: &str = "status-task-";
const CONNECTOR_KEY_START: &str = "status-connector-";
/// A partition of statuses is compacted, and far smaller.
const PARTITION_BYTES_MAX: usize = 256 << 20;
const SHOWN_WARNINGS_MAX: usize = 3;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    state: String,
    facts: Facts,
    warnings: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Facts {
    gaps: usize,
}

/// Reports the connectors that have failed or have gaps. `patient` is the cluster under examination.
pub(super) async fn examine(patient: &Patient<'_>) -> Result<Report, Error> {
    let mut report = Report::default();
    let mut has_statuses = false;
    for topic in patient
        .picture
        .topics
        .iter()
        .filter(|topic| topic.name.to_lowercase().contains("status"))
    {
        // Connect's status topic is always compacted.
        if !is_compacted(patient, topic).await {
            continue;
        }

        match statuses(patient, topic).await {
            Ok(Some(statuses)) => {
                // A connector that has just been stopped or resumed may have its gaps in two statuses.
                let open = statuses.iter().filter(|(_, status)| status.facts.gaps > 0);
                let by_connector: BTreeMap<_, _> = open
                    .filter_map(|(key, status)| Some((connector_of(key)?, status)))
                    .collect();
                report.findings.extend(
                    by_connector
                        .into_iter()
                        .map(|(name, status)| judge_gaps(name, status)),
                );

                let failed = statuses
                    .iter()
                    .filter(|(_, status)| status.state == "FAILED");
                let failed = BTreeSet::from_iter(failed.filter_map(|(key, _)| connector_of(key)));
                report
                    .findings
                    .extend(failed.into_iter().map(judge_failure));
            }
            Ok(None) => continue,
            Err(error) => report.missed(
                &format!("the gaps and failures of the connectors in {}", topic.name),
                Some(error),
            ),
        }
        // An unreadable topic counts too, since it has just been reported.
        has_statuses = true;
    }

    // Workers without a known status topic must not pass for healthy. A failure to list the groups is reported by the
    // examination of the groups.
    let listed = timeout(
        ANSWER_TIME_MAX,
        patient.admin.list_groups(/* states */ &[], /* kinds */ &[]),
    )
    .await;
    let groups = listed.ok().and_then(Result::ok).unwrap_or_default();
    let workers: Vec<_> = groups
        .iter()
        .filter(|group| group.protocol_type == "connect")
        .map(|group| &group.id)
        .collect();
    if !has_statuses && !workers.is_empty() {
        let reason = "no visible topic with `status` in its name has their statuses";
        report.unchecked.push(format!(
            "the gaps and failures of the connectors of {}: {reason}",
            names(&workers)
        ));
    }
    Ok(report)
}

/// A topic whose settings are withheld may be compacted.
async fn is_compacted(patient: &Patient<'_>, topic: &Topic) -> bool {
    !matches!(
        patient.admin.check_compacted(&topic.name).await,
        Err(CompactedLogError::NotCompacted(_))
    )
}

/// Returns the last status of each key; `None` if the topic has other records than Connect's statuses.
async fn statuses(
    patient: &Patient<'_>,
    topic: &Topic,
) -> Result<Option<BTreeMap<String, Status>>, Error> {
    let mut statuses = BTreeMap::new();
    for reader in Reader::of_topic(patient.admin, topic).await? {
        let offsets = reader.start_offset..reader.end_offset;
        let mut is_foreign = false;
        let mut look = |record: &Record<'_>| {
            is_foreign |= !record.key.is_some_and(|key| key.starts_with(KEY_START));
        };
        // A read stops once it exceeds its limit, so this makes one fetch. That tells whose topic it is.
        reader
            .read(offsets.clone(), /* bytes_max */ 0, &mut look)
            .await?;
        if is_foreign {
            return Ok(None);
        }

        let mut note = |record: &Record<'_>| {
            let key = String::from_utf8_lossy(record.key.unwrap_or_default());
            // A tombstone, or a value that is no status, counts as a status without gaps.
            let status: Status = record
                .value
                .and_then(|json| serde_json::from_slice(json).ok())
                .unwrap_or_default();
            if connector_of(&key).is_none() {
                return;
            }

            // A connector or task that is between two workers still has the gaps of its previous status.
            let known: &mut Status = statuses.entry(key.into_owned()).or_default();
            if status.state == "UNASSIGNED" {
                known.state = status.state;
            } else {
                *known = status;
            }
        };
        if reader.read(offsets, PARTITION_BYTES_MAX, &mut note).await? > PARTITION_BYTES_MAX {
            return Err(Error::Obstacles(vec![format!(
                "{} is too large to be read",
                topic.name
            )]));
        }
    }
    Ok(Some(statuses))
}

/// `None` for a key that is neither a connector's nor a task's. A task's key ends with a hyphen and its number.
fn connector_of(key: &str) -> Option<&str> {
    key.strip_prefix(CONNECTOR_KEY_START)
        .or_else(|| Some(key.strip_prefix(TASK_KEY_START)?.rsplit_once('-')?.0))
}

fn judge_failure(connector: &str) -> Finding {
    let what = format!("The connector {connector} or one of its tasks has failed");
    Finding::new(Warning, "connector-failed", what)
        .because("A failed task moves no records.")
        .step("with the --url of a worker, this shows the error:")
        .run(describe_command(connector))
}

fn describe_command(connector: &str) -> String {
    format!(
        "klamm connect describe {}{}",
        end_of_options(connector),
        word(connector)
    )
}

fn judge_gaps(
    connector: &str,
    Status {
        facts: Facts { gaps },
        warnings,
        ..
    }: &Status,
) -> Finding {
    // The connector's count includes the tables that it has stopped capturing.
    let count = if *gaps == 1 {
        "a gap or a stopped table".to_owned()
    } else {
        format!("{gaps} gaps or stopped tables")
    };
    let reported: String = warnings
        .iter()
        .take(SHOWN_WARNINGS_MAX)
        .map(|warning| format!(" It reports: {warning}."))
        .collect();

    let finding = Finding::new(
        Warning,
        "capture-gap",
        format!("The connector {connector} has {count}"),
    );
    finding
        .because(format!(
            "Its topics lack changes of the database, so their copies may be wrong.{reported}"
        ))
        .step("with the --url of a worker, this names each one and how to close it:")
        .run(describe_command(connector))
}
