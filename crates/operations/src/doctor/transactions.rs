//! Transactions that hold consumers back: those that no coordinator will end, and those that take long.

use klamm_backlog::Error;
use klamm_backlog::time::shown_duration;
use klamm_client::{OpenTransaction, TransactionDescription, TransactionFilter};

use super::Severity::{Critical, Warning};
use super::{Finding, Patient, Report, end_of_options, names, word};

const CONSEQUENCE: &str =
    "Consumers with read_committed cannot read past its first record, and compaction stops there.";

pub(super) async fn examine(patient: &Patient<'_>) -> Result<Report, Error> {
    let admin = patient.admin;
    let ms_max = patient.options.transaction_ms_max;
    let mut report = Report::default();
    let led: Vec<_> = patient
        .picture
        .partitions()
        .filter(|(_, partition)| partition.leader.is_some())
        .map(|(name, _)| name)
        .collect();

    match admin
        .find_hanging_transactions(&led, ms_max, patient.now_ms)
        .await
    {
        Ok(found) => report.findings.extend(found.iter().map(hangs)),
        Err(error) => report.missed("hanging transactions", Some(error.into())),
    }

    // A failure here must not take the hanging ones with it.
    match find_long(patient).await {
        Ok(found) => report.findings.extend(found),
        Err(error) => report.missed("long transactions", Some(error)),
    }
    Ok(report)
}

async fn find_long(patient: &Patient<'_>) -> Result<Vec<Finding>, Error> {
    let admin = patient.admin;
    let ms_max = patient.options.transaction_ms_max;
    let mut findings = Vec::new();
    let open = TransactionFilter {
        states: vec!["Ongoing".to_owned()],
        ..TransactionFilter::default()
    };

    for listed in admin.list_transactions(&open).await? {
        let described = admin.describe_transaction(&listed.transactional_id).await?;
        if described.state != "Ongoing" {
            continue;
        }
        let open_ms = described.start_ms.map(|start| patient.now_ms - start);
        if let Some(ms) = open_ms
            && ms > ms_max
        {
            findings.push(takes_long(&described, ms));
        }
    }
    Ok(findings)
}

fn hangs(
    OpenTransaction {
        partition,
        producer_id,
        ..
    }: &OpenTransaction,
) -> Finding {
    Finding::new(
        Critical,
        "transaction-hanging",
        format!("Producer {producer_id} has a hanging transaction on {partition}"),
    )
    .because(format!(
        "No coordinator is tracking it, so it will never complete. {CONSEQUENCE}"
    ))
    .run(format!(
        "klamm transaction abort --producer-id {producer_id} {}{} {}",
        end_of_options(&partition.topic),
        partition.topic,
        partition.partition
    ))
}

fn takes_long(transaction: &TransactionDescription, open_ms: i64) -> Finding {
    let id = &transaction.transactional_id;
    let timeout = shown_duration(transaction.timeout_ms.into());
    let what = format!(
        "The transaction of {id} has been open for {} on {}",
        shown_duration(open_ms),
        names(&transaction.partitions)
    );
    Finding::new(Warning, "transaction-long", what)
        .because(format!(
            "Its coordinator aborts it after {timeout}. {CONSEQUENCE}"
        ))
        .step("if its producer is stuck or gone:")
        .run(format!(
            "klamm transaction abort --transactional-id={}",
            word(id)
        ))
}
