//! Inboxes whose records are not delivered.
//!
//! An inbox is a topic of records for later delivery. A scheduler reads them, keeps them as pending, and writes each to
//! the target topic when it is due.

use klamm_backlog::Error;
use klamm_backlog::offsets::look_up;
use klamm_backlog::schedules::{self, Inbox, Schedule, State};
use klamm_backlog::time::shown_duration;
use klamm_client::{IsolationLevel, OffsetSpec, TopicPartition};

use super::Severity::{Critical, Notice, Warning};
use super::{Finding, Patient, Report, end_of_options, word};

/// Older dead letters have been seen by now.
const DEAD_LETTER_AGE_MS_MAX: i64 = 24 * 60 * 60 * 1000;

pub(super) async fn examine(patient: &Patient<'_>) -> Result<Report, Error> {
    let mut report = Report::default();
    for inbox in schedules::list(patient.admin).await? {
        match schedules::describe(patient.admin, &inbox, patient.now_ms).await {
            Ok(schedule) => {
                report.findings.extend(judge(&schedule));
                if schedule.dead_letters > 0 && has_recent_dead_letters(patient, &inbox).await {
                    report.findings.push(dead_letters(&inbox));
                }
            }
            Err(error) => report.missed(&format!("the inbox {}", inbox.name()), Some(error)),
        }
    }
    Ok(report)
}

fn judge(schedule: &Schedule) -> Option<Finding> {
    let inbox = &schedule.inbox;
    let names = arguments(schedule);
    // `faults` are missing or misconfigured topics, which `create` corrects. `problems` are what the scheduler reports,
    // and recent losses.
    let correction =
        (!schedule.faults.is_empty()).then(|| format!("klamm schedule create {names}"));

    match schedule.state() {
        State::Ok => None,
        State::Unserved => {
            // It is critical once a pending record is overdue, or an unread one may be.
            let is_holding_back = schedule.lateness_ms > 0 || schedule.unread > 0;
            let severity = if is_holding_back { Critical } else { Warning };
            let finding = Finding::new(
                severity,
                "inbox-unserved",
                format!("No scheduler is running for the inbox {inbox}"),
            );
            let why = format!(
                "No records are being delivered. Pending records: {}; unread offsets: {}.",
                schedule.pending, schedule.unread
            );
            Some(
                finding
                    .because(why)
                    .run_all(correction)
                    .step("start a scheduler, and keep it running:")
                    .run(format!("klamm schedule run {names}")),
            )
        }
        State::Late => {
            let late = shown_duration(schedule.lateness_ms.max(schedule.unread_age_ms));
            let finding = Finding::new(
                Warning,
                "inbox-late",
                format!("The scheduler of {inbox} is {late} behind"),
            );
            let why = "The scheduler is restoring its state, has more due records than its rate limit or a quota \
                allows, or is waiting for an open transaction in the inbox.";
            Some(
                finding
                    .because(why)
                    .run(format!("klamm schedule describe {names}"))
                    .run("klamm transaction list"),
            )
        }
        // `State::Failing`. The enum is non-exhaustive, and a new state must not pass as healthy.
        _ => {
            let reasons = [&schedule.problems[..], &schedule.faults]
                .concat()
                .join("; ");
            let finding = Finding::new(
                Critical,
                "inbox-failing",
                format!("The inbox {inbox} has a problem"),
            );
            Some(
                finding
                    .because(format!("It reports: {reasons}."))
                    .run_all(correction)
                    .run(format!("klamm schedule describe {names}")),
            )
        }
    }
}

/// Returns the words that name the inbox to `klamm schedule`.
fn arguments(schedule: &Schedule) -> String {
    let target = schedule.target.as_deref().unwrap_or("TARGET");
    let is_usual = Inbox::of_target(target).name() == schedule.inbox;
    let inbox = if is_usual {
        String::new()
    } else {
        format!("--inbox={} ", word(&schedule.inbox))
    };
    format!("{inbox}{}{}", end_of_options(target), word(target))
}

async fn has_recent_dead_letters(patient: &Patient<'_>, inbox: &Inbox) -> bool {
    let since = OffsetSpec::Timestamp(patient.now_ms - DEAD_LETTER_AGE_MS_MAX);
    let partitions = patient
        .picture
        .topics
        .iter()
        .filter(|topic| *topic.name == *inbox.dead_letters());
    let partitions: Vec<_> = partitions
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|partition| TopicPartition::new(&topic.name, partition.index))
        })
        .collect();

    // Dead letters whose age is unknown are reported.
    !look_up(
        patient.admin,
        &partitions,
        since,
        IsolationLevel::ReadCommitted,
    )
    .await
    .is_ok_and(|found| found.is_empty())
}

fn dead_letters(inbox: &Inbox) -> Finding {
    let topic = inbox.dead_letters();
    Finding::new(
        Notice,
        "inbox-dead-letters",
        format!(
            "Records of {} could not be delivered within the last day",
            inbox.name()
        ),
    )
    .because(format!(
        "The undelivered records are in {topic}, each with its reason in a header."
    ))
    .run(format!(
        "klamm consume --from-beginning --until-end --json {}{}",
        end_of_options(&topic),
        word(&topic)
    ))
}
