//! Says what is wrong or risky in a cluster, why that matters, and how to fix it.
//!
//! Each file beside this one asks the cluster about one subject, and judges the answers with pure
//! functions. A subject that cannot be examined is never taken for healthy. A failure is a finding.
//! A missing right, or a fact that the brokers do not report, is listed in [`Report::unchecked`].
//!
//! Futures are boxed and their functions not inlined, so that calling crates do not compile them again.

mod connections;
mod connectors;
mod copies;
mod disks;
mod groups;
mod growth;
mod internal_topics;
mod node_setup;
mod operations;
mod partitions;
mod relay;
mod schedules;
mod services;
mod settings;
mod shares;
mod skew;
#[cfg(test)]
mod tests;
mod tier;
mod topic_rules;
mod transactions;
mod trash;
mod version_dependent;
mod wildcards;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use klamm_backlog::{Error, Operation, time};
use klamm_client::unstable::kind_of_code;
use klamm_client::{Admin, AdminError, ErrorCode, ErrorKind, LogDir, Quorum, RequestError};
use tokio::time::timeout;

pub use self::services::{judge_connect, judge_registry};
use crate::backups::{self, State};
use crate::health::{self, Expectations, Picture};
use crate::names::names;
use crate::nodes::Answers;

/// The time for one subject, in addition to [`Options::sample`].
const EXAMINATION_TIME_MAX: Duration = Duration::from_secs(30);
/// The time for one request that a hanging node, or a quorum without a leader, would never answer.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);
/// The names of all checks. Scripts select findings by them.
const CHECKS: &[&str] = &[
    "no-controller",
    "voter-behind",
    "broker-fenced",
    "partitions-offline",
    "partitions-below-minimum",
    "partitions-out-of-sync",
    "node-sick",
    "disk-offline",
    "disk-nearly-full",
    "disk-filling",
    "certificate-expires",
    "group-behind",
    "group-overtaken",
    "group-flapping",
    "transaction-hanging",
    "transaction-long",
    "brokers-uneven",
    "leaders-displaced",
    "partitions-uneven",
    "single-broker",
    "single-replica",
    "minimum-too-low",
    "minimum-too-high",
    "unclean-election",
    "voter-count",
    "too-few-brokers",
    "open-listener",
    "data-in-tmp",
    "throttle-left",
    "backup",
    "not-examined",
    "group-ahead",
    "broker-draining",
    "broker-maintenance",
    "move-stalled",
    "restore-unfinished",
    "switch-unfinished",
    "topic-fenced",
    "inbox-unserved",
    "inbox-failing",
    "inbox-late",
    "inbox-dead-letters",
    "producer-ids",
    "compaction-waits",
    "relay-fails",
    "records-lost",
    "clocks-differ",
    "compaction-fails",
    "capture-gap",
    "look-ups-fail",
    "listener-fails",
    "tier-fails",
    "replicas-suspect",
    "offsets-lost",
    "election-waits",
    "scrub-overdue",
    "coordinator-unloadable",
    "trash-stays",
    "topic-breaks-rule",
    "topic-rule-faulty",
    "wildcard-grants",
    "config-topic-open",
    "acl-host-spelling",
    "principal-rule-unanchored",
    "dead-letters-unwritten",
    "dead-letter-topic",
    "share-group-paused",
    "share-group-uncommitted",
    "connector-failed",
    "connection-limit",
    "node-login-fails",
    "node-formats-itself",
    "log-lines-dropped",
    "voter-replaced",
    "service-fails",
];

/// Returns the name of every check.
pub fn checks() -> Vec<&'static str> {
    CHECKS.to_vec()
}

/// How urgent a finding is, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Severity {
    /// Clients fail, or will within hours.
    Critical,
    /// One more fault or some days would make it critical.
    Warning,
    /// It may be intended.
    Notice,
}

/// Something that is wrong or risky.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// How urgent it is.
    pub severity: Severity,
    /// The name of its check. In an examination, it is one of [`checks`].
    pub check: &'static str,
    /// The fact, without a full stop.
    pub what: String,
    /// Its cause or its consequence, in whole sentences.
    pub why: String,
    /// The fix, as lines for a shell. A step that has no command begins with `# `.
    pub mend: Vec<String>,
}

/// The result of an examination.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The findings, the most urgent first.
    pub findings: Vec<Finding>,
    /// Each subject that was left out, with the reason.
    pub unchecked: Vec<String>,
}

/// The limits of an examination.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// A group is behind if its oldest unread record is older.
    pub lag_ms_max: i64,
    /// A transaction is reported if it has been open for longer.
    pub transaction_ms_max: i64,
    /// How long disks and groups are watched. Without it, their history is what Klamm's nodes remember.
    pub sample: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            lag_ms_max: 5 * 60_000,
            transaction_ms_max: 15 * 60_000,
            sample: Duration::ZERO,
        }
    }
}

/// The cluster under examination, with the facts that several subjects need.
struct Patient<'a> {
    admin: &'a Admin,
    options: &'a Options,
    now_ms: i64,
    /// The brokers, the quorum, the topics and the moves, which are the reassignments under way.
    picture: Picture,
    /// Whether the controller has listed the moves. Otherwise the picture has none.
    knows_moves: bool,
    /// The log directories of the brokers that showed them.
    directories: BTreeMap<i32, Vec<LogDir>>,
}

/// Examines a cluster. It changes nothing, and fails only if no broker answers.
#[inline(never)]
pub fn examine<'a>(admin: &'a Admin, options: &'a Options) -> Operation<'a, Report> {
    Box::pin(async move {
        let mut report = Report::default();
        let (picture, knows_moves) = picture(admin, &mut report).await?;
        let mut directories = BTreeMap::new();
        for (id, answer) in log_directories(admin, &picture).await {
            match answer {
                Some(Ok(found)) => {
                    directories.insert(id, found);
                }
                failed => report.missed(
                    &format!("the disks of broker {id}"),
                    failed.and_then(Result::err),
                ),
            }
        }

        let patient = Patient {
            admin,
            options,
            now_ms: time::now_ms(),
            picture,
            knows_moves,
            directories,
        };

        // These two need no further request. The other subjects run concurrently, each with its own timeout.
        report
            .findings
            .extend(partitions::judge(&patient.picture, &patient.directories));
        report
            .findings
            .extend(skew::of_partitions(&patient.directories));

        let subjects: [(&str, Operation<'_, Report>); 11] = [
            ("the nodes", Box::pin(disks::examine(&patient))),
            ("the replicas", Box::pin(copies::examine(&patient))),
            ("the trash", Box::pin(trash::examine(&patient))),
            ("the topic rules", Box::pin(topic_rules::examine(&patient))),
            ("the groups", Box::pin(groups::examine(&patient))),
            (
                "the transactions",
                Box::pin(transactions::examine(&patient)),
            ),
            ("the settings", Box::pin(settings::examine(&patient))),
            ("the balance", Box::pin(skew::examine(&patient))),
            ("the backups", Box::pin(examine_backups(&patient))),
            ("the inboxes", Box::pin(schedules::examine(&patient))),
            ("the connectors", Box::pin(connectors::examine(&patient))),
        ];

        // Without a controller (leader -1), a lost node's partitions and coordinators get no new leader, so a long wait
        // does not help.
        let patience = if patient.picture.quorum.leader < 0 {
            ANSWER_TIME_MAX
        } else {
            EXAMINATION_TIME_MAX
        };
        let patience = patience.saturating_add(options.sample);
        let subjects = subjects
            .map(|(name, examination)| async move { (name, timeout(patience, examination).await) });
        for (name, outcome) in join_all(subjects).await {
            match outcome {
                Ok(Ok(part)) => {
                    report.findings.extend(part.findings);
                    report.unchecked.extend(part.unchecked);
                }
                failed => report.missed(name, failed.ok().and_then(Result::err)),
            }
        }

        // Scripts select findings by the names in `checks`, so none may be missing there.
        debug_assert!(
            report
                .findings
                .iter()
                .all(|finding| checks().contains(&finding.check))
        );
        report.findings.sort_by_key(|finding| finding.severity);
        Ok(report)
    })
}

/// Unlike [`Picture::take`], it does without the parts that only a controller knows. Also returns
/// whether the moves are known.
async fn picture(admin: &Admin, report: &mut Report) -> Result<(Picture, bool), Error> {
    // The first request fails if no broker answers, and must not count against the quorum's time.
    admin.describe_cluster(/* include_fenced */ false).await?;
    let quorum = timeout(ANSWER_TIME_MAX, health::quorum(admin)).await;
    let topics = admin.list_topics(/* include_internal */ true).await?;
    let cluster = admin.describe_cluster(/* include_fenced */ true).await?;

    // Only the active controller lists moves. It is not asked if there is none, or if the quorum did not answer.
    let moves = match quorum {
        Ok(Ok(Quorum { leader: ..0, .. })) | Err(_) => None,
        Ok(_) => timeout(
            ANSWER_TIME_MAX,
            admin.list_partition_reassignments(/* partitions */ None),
        )
        .await
        .ok(),
    };

    let quorum = match quorum.map(|answer| answer.map_err(Error::from)) {
        Ok(Ok(quorum)) => quorum,
        // A missing right must not look like a missing controller, so the cluster's description supplies a leader.
        Ok(Err(error)) if is_withheld(&error) => {
            report.missed("the metadata quorum", Some(error));
            health::unknown_quorum(cluster.controller.unwrap_or(-1))
        }
        _ => health::unknown_quorum(/* leader */ -1),
    };

    let moves = moves.and_then(Result::ok);
    let knows_moves = moves.is_some();
    let moves = moves.unwrap_or_default();
    // A throttle counts as forgotten only if it is known that nothing moves.
    if !knows_moves {
        report.unchecked.push(
            "leftover throttles: the controller did not list the ongoing reassignments".to_owned(),
        );
    }

    let expectations = Expectations {
        min_isr: health::min_isr(admin, &topics).await?,
        moves,
    };
    Ok((
        Picture {
            cluster,
            quorum,
            topics,
            expectations,
        },
        knows_moves,
    ))
}

/// Asks all serving brokers at once. One that is silent has `None`.
async fn log_directories(
    admin: &Admin,
    picture: &Picture,
) -> Vec<(i32, Option<Result<Vec<LogDir>, Error>>)> {
    let ask = |id| async move {
        (
            id,
            timeout(ANSWER_TIME_MAX, admin.describe_log_dirs(id))
                .await
                .ok()
                .map(|answer| answer.map_err(Error::from)),
        )
    };
    join_all(serving(picture).into_iter().map(ask)).await
}

/// Warns of each backup that fails or is overdue, with the age of its newest restore point.
async fn examine_backups(patient: &Patient<'_>) -> Result<Report, Error> {
    let findings = backups::list(patient.admin)
        .await?
        .into_iter()
        .filter_map(|backup| {
            let state = Some(backup.state(patient.now_ms))
                .filter(|state| matches!(state, State::Failing | State::Overdue))?;
            let loss = backup.age_ms(patient.now_ms).map_or_else(
                || "It has no restore point.".to_owned(),
                |ms| {
                    format!(
                        "A restore would lose the records of the last {}.",
                        time::shown_duration(ms)
                    )
                },
            );

            let finding = Finding::new(
                Severity::Warning,
                "backup",
                format!("The backup to {} is {}", backup.place, state.name()),
            );
            let cause = backup
                .problems
                .first()
                .map(|problem| format!(" It reports: {problem}."))
                .unwrap_or_default();
            Some(
                finding
                    .because(loss + &cause)
                    .step("to see each cause and its fix:")
                    .run("klamm backup status"),
            )
        });
    Ok(Report {
        findings: findings.collect(),
        unchecked: Vec::new(),
    })
}

impl Severity {
    /// Returns `critical`, `warning` or `notice`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Notice => "notice",
        }
    }
}

impl Finding {
    pub(crate) fn new(severity: Severity, check: &'static str, what: impl Into<String>) -> Self {
        Self {
            severity,
            check,
            what: what.into(),
            why: String::new(),
            mend: Vec::new(),
        }
    }

    pub(crate) fn because(self, why: impl Into<String>) -> Self {
        Self {
            why: why.into(),
            ..self
        }
    }

    pub(crate) fn run(self, command: impl Into<String>) -> Self {
        self.run_all([command.into()])
    }

    pub(crate) fn run_all(mut self, commands: impl IntoIterator<Item = String>) -> Self {
        self.mend.extend(commands);
        self
    }

    pub(crate) fn step(self, step: impl AsRef<str>) -> Self {
        self.run(format!(
            "# {}",
            step.as_ref().replace(char::is_control, " ")
        ))
    }
}

impl Report {
    /// Notes a subject that could not be examined. Without an error, the time ran out.
    fn missed(&mut self, subject: &str, error: Option<Error>) {
        match error {
            Some(error) if is_withheld(&error) => {
                self.unchecked.push(format!("{subject}: {error}"))
            }
            _ => {
                let reason = error.map_or_else(
                    || "the request timed out".to_owned(),
                    |error| error.to_string(),
                );
                let finding = Finding::new(
                    Severity::Warning,
                    "not-examined",
                    format!("Could not check {subject}"),
                );
                let finding = finding.because(format!(
                    "Problems in this area would go undetected: {reason}."
                ));
                self.findings.push(
                    finding
                        .step("fix the other findings, then run the doctor again")
                        .run("klamm doctor"),
                );
            }
        }
    }

    /// Notes the serving brokers that did not report these facts, once for each reason.
    fn note_untold<T>(&mut self, facts: &str, answers: &Answers<T>, picture: &Picture) {
        let mut brokers: BTreeMap<String, Vec<i32>> = BTreeMap::new();
        for id in serving(picture) {
            if let Some(why) = answers.get(&id).and_then(|answer| answer.why_unknown()) {
                brokers.entry(why).or_default().push(id);
            }
        }

        self.unchecked.extend(
            brokers
                .into_iter()
                .map(|(why, ids)| format!("{facts}: broker {} {why}", names(&ids))),
        );
    }
}

/// Whether the cluster works, and does not show something to this user or in this version.
fn is_withheld(error: &Error) -> bool {
    let is_denied = |code: ErrorCode| {
        kind_of_code(code) == ErrorKind::Authorization || code == ErrorCode::UNSUPPORTED_VERSION
    };
    match error {
        Error::Admin(AdminError::Refused { refusal, .. }) => is_denied(refusal.code),
        Error::Admin(AdminError::Request(RequestError::Refused { code, .. })) => is_denied(*code),
        Error::Admin(AdminError::Request(RequestError::Unsupported { .. })) => true,
        Error::Refused(items) => items.iter().all(|(_, refusal)| is_denied(refusal.code)),
        _ => false,
    }
}

fn serving(picture: &Picture) -> Vec<i32> {
    picture
        .cluster
        .brokers
        .iter()
        .filter(|node| !node.is_fenced)
        .map(|node| node.broker.id)
        .collect()
}

/// Returns `1 topic has` or `2 topics have`.
pub(crate) fn have(count: usize, noun: &str) -> String {
    if count == 1 {
        format!("1 {noun} has")
    } else {
        format!("{count} {noun}s have")
    }
}

/// Returns a name as one word of a shell. Clients choose the names of groups and transactions.
pub fn word(name: &str) -> String {
    let is_plain = !name.is_empty()
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "._-/:".contains(c));
    if is_plain {
        name.to_owned()
    } else {
        format!("'{}'", name.replace('\'', "'\\''"))
    }
}

/// Returns `-- ` for a name that begins with a hyphen, which would be read as an option.
pub(crate) fn end_of_options(name: &str) -> &'static str {
    if name.starts_with('-') { "-- " } else { "" }
}

/// Returns the option that names a topic, also one that begins with a hyphen.
fn topic_option(name: &str) -> String {
    format!(
        "--topic{}{name}",
        if name.starts_with('-') { '=' } else { ' ' }
    )
}
