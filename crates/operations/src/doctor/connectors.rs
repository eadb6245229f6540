//! Connectors that have failed, and those with gaps: changes of their database that their topics lack.
//!
//! A task reports its gaps in its status, and so does a connector that has no task.

use std::collections::BTreeMap;

use klamm_backlog::Error;
use tokio::time::timeout;

use super::Severity::Warning;
use super::{ANSWER_TIME_MAX, Finding, Patient, Report, end_of_options, word};
use crate::health::connector_statuses::{self, Facts, Status, Statuses, connector_of};

const SHOWN_WARNINGS_MAX: usize = 3;

/// Reports the connectors that have failed or have gaps. `patient` is the cluster under examination.
pub(super) async fn examine(patient: &Patient<'_>) -> Result<Report, Error> {
    let mut report = Report::default();
    let topics = connector_statuses::read_all(patient.admin, &patient.picture.topics).await;
    let has_statuses = !topics.is_empty();
    for (topic, statuses) in topics {
        match statuses {
            Ok(statuses) => report.findings.extend(judge(&statuses)),
            Err(error) => report.missed(
                &format!(
                    "failures and missed database changes of the connectors in status topic {topic}"
                ),
                Some(error),
            ),
        }
    }

    // A failure to list the groups is reported by the examination of the groups.
    if !has_statuses
        && let Ok(Ok(Some(hidden))) =
            timeout(ANSWER_TIME_MAX, connector_statuses::hidden(patient.admin)).await
    {
        report
            .unchecked
            .push(format!("failures and missed database changes of {hidden}"));
    }
    Ok(report)
}

fn judge(statuses: &Statuses) -> Vec<Finding> {
    // A connector that has just been stopped or resumed may have its gaps in two statuses.
    let open = statuses.iter().filter(|(_, status)| status.facts.gaps > 0);
    let by_connector: BTreeMap<_, _> = open
        .filter_map(|(key, status)| Some((connector_of(key)?, status)))
        .collect();

    let gaps = by_connector
        .into_iter()
        .map(|(name, status)| judge_gaps(name, status));
    let failed = connector_statuses::failed(statuses);
    gaps.chain(failed.into_iter().map(judge_failure)).collect()
}

fn judge_failure(connector: &str) -> Finding {
    let what = format!("The connector {connector} or one of its tasks has failed");
    Finding::new(Warning, "connector-failed", what)
        .because("A failed task moves no records.")
        .step("to see the error, run this with the --url of a worker:")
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
            "Its topics are missing database changes, so downstream data may be wrong.{reported}"
        ))
        .step("to list each gap and its fix, run this with the --url of a worker:")
        .run(describe_command(connector))
}
