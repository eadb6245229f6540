//! Topics that break a rule for topics, and stored rules that have no effect.

use std::collections::BTreeMap;

use klamm_backlog::Error;

use super::{Finding, Patient, Report, Severity, have};
use crate::names::names;
use crate::topic_rules::{Survey, survey};

pub(super) async fn examine(patient: &Patient<'_>) -> Result<Report, Error> {
    let survey = survey(patient.admin).await?;
    let mut report = Report::default();
    if !survey.unread.is_empty() {
        let topics = names(&survey.unread);
        report.unchecked.push(format!(
            "compliance of {topics} with the topic rules: their settings could not be read"
        ));
    }

    report.findings.extend(survey.faults.iter().map(|fault| {
        Finding::new(Severity::Warning, "topic-rule-faulty", format!("A topic rule is invalid: {fault}"))
            .because("The invalid part has no effect. Apache Kafka and earlier Klamm releases store rules without \
                validating them.")
            .step("correct it with klamm config set --cluster; to see the stored rules:")
            .run("klamm config describe --cluster")
    }));
    report.findings.extend(judge_topics(&survey));
    Ok(report)
}

/// Returns one finding for each clause. It has no command that changes a topic, since that could delete records.
fn judge_topics(survey: &Survey) -> Vec<Finding> {
    let mut by_clause = BTreeMap::<_, Vec<&str>>::new();
    for violation in &survey.violations {
        let topics = by_clause.entry((&violation.rule, &violation.demand));
        topics.or_default().push(&violation.topic);
    }

    let findings = by_clause.into_iter().map(|((rule, demand), mut topics)| {
        topics.dedup();
        let what = format!("{} violated rule '{rule}' ({demand}): {}", have(topics.len(), "topic"), names(&topics));
        Finding::new(Severity::Notice, "topic-breaks-rule", what)
            .because("The rule or a default changed after the topic was created. The topic keeps working, and \
                changes that bring it closer to the rule are allowed.")
            .step("change each topic, or add it to the rule's except clause; to list them all:")
            .run("klamm topic rules")
    });
    findings.collect()
}
