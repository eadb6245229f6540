//! The verification that a copy's source task starts by itself.

use std::sync::Arc;
use std::time::Duration;

use klamm_backlog::time::now_ms;
use klamm_connect_api::Error;
use klamm_connect_api::unstable::{
    CopyConnectors, TableDifference, TableVerdict, VerdictsFuture, VerificationRequest,
};

use super::{
    Access, ComparisonEvent, Damage, Finding, TargetComparison, TargetRequest, default_targets,
    find,
};
use crate::{Login, Options, Verdict};

/// An Iceberg sink may commit only every few minutes.
const PATIENCE: Duration = Duration::from_secs(15 * 60);

/// Compares the requested tables with each target of their copy. This is the worker's `VerifyFn`.
pub fn verify_in_background(
    connectors: Arc<dyn CopyConnectors>,
    request: VerificationRequest,
) -> VerdictsFuture {
    Box::pin(async move { verify(&*connectors, &request).await })
}

async fn verify(
    connectors: &dyn CopyConnectors,
    request: &VerificationRequest,
) -> Result<Vec<TableVerdict>, Error> {
    let copy = find(connectors, &request.copy).await?;
    let mut tables = copy.status(now_ms()).tables;
    tables.retain(|table| request.tables.contains(&table.name()));

    // The differences in one target are worth repairing even if the other one is unreachable.
    let mut findings = Vec::new();
    let mut failure = None;
    for role in default_targets(&copy) {
        let access = |context| Access {
            login: Login::default(),
            context,
        };
        let target = TargetRequest {
            role,
            tables: tables.clone(),
            options: Options {
                patience: PATIENCE,
                awaits_repair: false,
            },
            source: access("the source"),
            target: access("the SQL target"),
            lists_other_tables: false,
            allowance: Some(request.allowance.clone()),
        };
        let comparison = TargetComparison::start(connectors, &copy, target)?;
        if let Err(error) = collect(comparison, &mut findings).await {
            failure = Some(error.to_string());
        }
    }

    let damages = Damage::of(&findings, copy.engine());
    let verdict_on = |name: &String| {
        let own = Vec::from_iter(findings.iter().filter(|found| found.table.name() == *name));
        match damages.iter().find(|damage| damage.table.name() == *name) {
            Some(damage) => TableVerdict::Differs(difference(&own, damage)),
            None => match failure.clone().or_else(|| obstacle(&own)) {
                Some(reason) => TableVerdict::Inconclusive(reason),
                None => TableVerdict::Equal,
            },
        }
    };
    Ok(request.tables.iter().map(verdict_on).collect())
}

async fn collect(
    mut comparison: TargetComparison<'_>,
    findings: &mut Vec<Finding>,
) -> Result<(), Error> {
    while let Some(event) = comparison.next().await? {
        if let ComparisonEvent::Finding(finding) = event {
            findings.push(*finding);
        }
    }
    Ok(())
}

fn difference(findings: &[&Finding], damage: &Damage) -> TableDifference {
    let mut difference = TableDifference {
        condition: damage.condition.clone(),
        ..TableDifference::default()
    };
    let mut summaries = Vec::new();
    for finding in findings {
        if let Verdict::Differs(rows) = &finding.report.verdict {
            summaries.push(format!("{rows} rows in the {} target", finding.target()));
            difference.has_extra_rows |= rows.extra > 0;
            // A comparison that has stopped early may have missed either kind.
            difference.has_outdated_rows |= rows.changed + rows.missing > 0 || rows.is_cut;
        }
    }
    difference.summary = summaries.join(", and ");
    difference
}

/// Returns why the findings on a table without differences do not prove that it is equal.
fn obstacle(findings: &[&Finding]) -> Option<String> {
    if findings.is_empty() {
        return Some("the source connector has not reported the table yet".to_owned());
    }
    findings
        .iter()
        .find_map(|finding| match &finding.report.verdict {
            Verdict::Behind { reason, .. } | Verdict::Failed(reason) => Some(reason.clone()),
            Verdict::Equal | Verdict::Differs(_) => None,
        })
}
