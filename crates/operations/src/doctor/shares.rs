//! Share groups whose dead letters are not written, that have paused, or that get aborted records.
//!
//! A letter is the record that a partition's leader writes to the dead-letter topic when the group gives a record up.
//! An unfinished record is ready for a member, running at one, waiting for its retry, or has an unwritten letter.

use klamm_backlog::Error;
use klamm_backlog::error::all;
use klamm_backlog::schedules::Inbox;
use klamm_backlog::shares::{self, Counts, States};
use klamm_client::{Admin, ConfigResource, TopicPartition};

use super::Severity::{Critical, Warning};
use super::{Finding, Patient, Report, end_of_options, names, serving, topic_option, word};
use crate::definitions::Settings;
use crate::lag::GroupLag;

const LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
const LOSSLESS: &str = "klamm.share.dead.letters.lossless";
const TAKES_LETTERS: &str = "errors.deadletterqueue.group.enable";
const PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";
const CREATES_TOPICS: &str = "errors.deadletterqueue.auto.create.topics.enable";
const ISOLATION: &str = "share.isolation.level";

/// The settings that decide whether a group's dead letters can be written.
pub(super) struct LetterSettings<'a> {
    pub(super) group: &'a Settings,
    pub(super) broker: &'a Settings,
    /// `None` if the group's dead-letter topic does not exist.
    pub(super) topic: Option<&'a Settings>,
}

/// Judges the share groups among `lags`, and moves their positions on to the records that are ready. A record that
/// runs or waits for its retry is no sign of too few members.
pub(super) async fn examine(patient: &Patient<'_>, lags: &mut [GroupLag], report: &mut Report) {
    for lag in lags {
        if lag.group.protocol_type != shares::PROTOCOL_TYPE || lag.error.is_some() {
            continue;
        }
        let group = lag.group.id.clone();
        let states = match shares::read(patient.admin, &group).await {
            Ok(states) => states,
            Err(error) => {
                report.missed(&format!("share group {group}"), Some(error));
                continue;
            }
        };

        report.findings.extend(judge_letters(&group, &states));
        report.findings.extend(judge_pause(&group, &states));
        for position in &mut lag.positions {
            if let Some(state) = states.get(&position.partition) {
                position.offset = Some(state.first_ready_offset());
                // More members would not help a partition that is held up, so it must not also be reported for its lag.
                let ready = if state.is_held_up() {
                    0
                } else {
                    state.counts().ready
                };
                // Transaction markers and aborted records count as ready until a member has passed them, so the
                // broker's lag may be the lower number.
                position.lag = Some(position.lag.map_or(ready, |lag| lag.min(ready)));
            }
        }

        let read: Vec<_> = lag
            .positions
            .iter()
            .map(|position| &position.partition)
            .collect();
        match examine_settings(patient, &group, &read).await {
            Ok(findings) => report.findings.extend(findings),
            Err(error) => {
                report.missed(&format!("the settings of share group {group}"), Some(error))
            }
        }
    }
}

/// Checks a group's isolation level and its dead-letter topic. `read` has the partitions that the group reads.
async fn examine_settings(
    patient: &Patient<'_>,
    id: &str,
    read: &[&TopicPartition],
) -> Result<Vec<Finding>, Error> {
    let admin = patient.admin;
    let exists = |name: &str| {
        patient
            .picture
            .topics
            .iter()
            .any(|topic| &*topic.name == name)
    };
    let group = settings(admin, ConfigResource::group(id)).await?;

    // A scheduler delivers delayed records from a topic's inbox, in transactions. The inbox's own dead-letter topic
    // shows that a topic has one.
    let mut topics = read.iter().map(|partition| &*partition.topic);
    let scheduled = topics.find(|topic| exists(&Inbox::of_target(topic).dead_letters()));
    let mut findings =
        Vec::from_iter(scheduled.and_then(|topic| judge_isolation(id, &group, topic)));

    let mut broker = Settings::new();
    let mut topic = None;
    if let Some(name) = group.get(LETTER_TOPIC).filter(|name| !name.is_empty()) {
        let any_broker = serving(&patient.picture).first().copied();
        broker = settings(admin, ConfigResource::broker(any_broker)).await?;
        // `exists` would take a topic that this user may not see for a missing one. The error code tells them apart.
        topic = match settings(admin, ConfigResource::topic(name)).await {
            Err(Error::Refused(items))
                if items.iter().all(|(_, refusal)| is_missing(refusal.code)) =>
            {
                None
            }
            described => Some(described?),
        };
    }

    let settings = LetterSettings {
        group: &group,
        broker: &broker,
        topic: topic.as_ref(),
    };
    findings.extend(judge_letter_topic(id, &settings));
    Ok(findings)
}

fn is_missing(code: klamm_client::ErrorCode) -> bool {
    code == klamm_client::ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
}

async fn settings(admin: &Admin, resource: ConfigResource) -> Result<Settings, Error> {
    let described = admin.describe_configs(&[resource], false).await?;
    let described = all(described, |resource| resource.name.clone())?;
    let entries = described.into_iter().flat_map(|(_, entries)| entries);
    Ok(entries
        .filter_map(|entry| Some((entry.name, entry.value?)))
        .collect())
}

pub(super) fn judge_letters(id: &str, states: &States) -> Option<Finding> {
    // A letter without a problem is on its way.
    let failing = states
        .iter()
        .filter(|(_, state)| state.dead_letter_problem.is_some());
    let (partitions, failing): (Vec<_>, Vec<_>) = failing.unzip();
    // The first partition's problem serves as the example. Without one there is no finding.
    let problem = failing.first()?.dead_letter_problem.as_deref()?;
    let counts: Counts = failing.iter().map(|state| state.counts()).sum();

    let (severity, consequence) = if failing.iter().any(|state| state.is_held_up()) {
        (
            Critical,
            "The records that are waiting to be dead-lettered hold all available record locks, so no new records are \
             delivered",
        )
    } else {
        (
            Warning,
            "The original records are kept, unless retention deletes them first",
        )
    };
    let what = format!(
        "Share group {id} cannot write dead-letter records for {} ({} in total)",
        names(&partitions),
        counts.unwritten
    );
    Some(
        Finding::new(severity, "dead-letters-unwritten", what)
            .because(format!("The leader reports: {problem}. {consequence}."))
            .step("fix the dead-letter topic, and the leader retries automatically; to see which topic it is:")
            .run(format!("klamm config describe {}", group_option(id))),
    )
}

pub(super) fn judge_pause(id: &str, states: &States) -> Option<Finding> {
    let paused = states
        .iter()
        .filter(|(_, state)| state.is_held_up() && state.dead_letter_problem.is_none());
    let (partitions, paused): (Vec<_>, Vec<_>) = paused.unzip();
    let counts: Counts = paused.iter().map(|state| state.counts()).sum();
    if counts.waiting == 0 {
        return None;
    }

    let what = format!(
        "Share group {id} receives no new records from {}",
        names(&partitions)
    );
    let why = format!(
        "{} failed records are waiting for redelivery, and hold all available record locks. {} other records are \
         ready.",
        counts.waiting, counts.ready
    );
    Some(
        Finding::new(Warning, "share-group-paused", what)
            .because(why)
            .run(format!(
                "klamm group describe {}{}",
                end_of_options(id),
                word(id)
            ))
            .step(
                "check the members' logs to see why the records fail; adding members will not help",
            ),
    )
}

/// Reports a dead-letter topic that the brokers would not write to. Only a lossless group must have one, since it keeps
/// each record until its letter is written.
pub(super) fn judge_letter_topic(id: &str, settings: &LetterSettings<'_>) -> Option<Finding> {
    let is_on = |settings: &Settings, name| settings.get(name).is_some_and(|value| value == "true");
    let is_lossless = is_on(settings.group, LOSSLESS);
    let name = settings.group.get(LETTER_TOPIC).map_or("", String::as_str);
    // `dlq.` is the setting's default.
    let prefix = settings.broker.get(PREFIX).map_or("dlq.", String::as_str);

    let another = || {
        vec![
            format!("klamm topic create {prefix}NAME --config {TAKES_LETTERS}=true"),
            format!(
                "klamm config set {} {LETTER_TOPIC}={prefix}NAME",
                group_option(id)
            ),
        ]
    };
    let (fault, commands) = match settings.topic {
        _ if name.is_empty() && !is_lossless => return None,
        _ if name.is_empty() => ("has no dead-letter topic".to_owned(), another()),
        _ if !name.starts_with(prefix) => (
            format!("has the dead-letter topic {name}, whose name does not begin with {prefix}"),
            another(),
        ),
        None if is_on(settings.broker, CREATES_TOPICS) => return None,
        None => (
            format!("has the dead-letter topic {name}, which does not exist"),
            vec![format!(
                "klamm topic create {} --config {TAKES_LETTERS}=true",
                word(name)
            )],
        ),
        Some(topic) if is_on(topic, TAKES_LETTERS) => return None,
        Some(_) => (
            format!("has the dead-letter topic {name}, which does not accept dead-letter records"),
            vec![format!(
                "klamm config set {} {TAKES_LETTERS}=true",
                topic_option(name)
            )],
        ),
    };

    let why = "Records that cannot be processed remain unacknowledged.";
    let finding = Finding::new(
        Warning,
        "dead-letter-topic",
        format!("Share group {id} {fault}"),
    );
    Some(finding.because(why).run_all(commands))
}

fn judge_isolation(id: &str, group: &Settings, target: &str) -> Option<Finding> {
    group
        .get(ISOLATION)
        .filter(|level| *level != "read_committed")?;
    let what = format!("Share group {id} reads aborted records of {target}");
    Some(
        Finding::new(Warning, "share-group-uncommitted", what)
            .because("A scheduler writes to that topic in transactions, so a record may be delivered more than once.")
            .run(format!("klamm config set {} {ISOLATION}=read_committed", group_option(id))),
    )
}

fn group_option(id: &str) -> String {
    let separator = if id.starts_with('-') { '=' } else { ' ' };
    format!("--group{separator}{}", word(id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_backlog::shares::{PartitionState, Range, Standing};

    fn settings(text: &str) -> Settings {
        let pairs = text
            .split_whitespace()
            .filter_map(|pair| pair.split_once('='));
        pairs
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect()
    }

    fn states(standing: Standing, is_full: bool, problem: Option<&str>) -> States {
        let mut state = PartitionState::default();
        state.end_offset = 100;
        state.ranges = vec![Range::new(0, 9, standing, 1)];
        state.is_full = is_full;
        state.dead_letter_problem = problem.map(str::to_owned);
        States::from([(TopicPartition::new("jobs", 0), state)])
    }

    #[test]
    fn a_letter_that_fails_is_named_with_its_cause_and_one_on_its_way_is_not() {
        let judge =
            |is_full, problem| judge_letters("w", &states(Standing::Unwritten, is_full, problem));
        assert_eq!(judge(false, None), None);

        let finding = judge(false, Some("it is too large")).unwrap();
        assert_eq!(finding.severity, Warning);
        assert!(finding.why.contains("it is too large"), "{finding:?}");
        assert_eq!(
            judge(true, Some("it is too large")).unwrap().severity,
            Critical
        );
    }

    #[test]
    fn only_waits_that_take_all_locks_are_a_pause() {
        assert!(judge_pause("w", &states(Standing::Waiting, true, None)).is_some());
        assert_eq!(
            judge_pause("w", &states(Standing::Waiting, false, None)),
            None
        );
        assert_eq!(
            judge_pause("w", &states(Standing::Running, true, None)),
            None
        );
    }

    #[test]
    fn a_dead_letter_topic_that_cannot_work_is_found_before_its_first_letter() {
        let named = format!("{LETTER_TOPIC}=dlq.jobs");
        let takes = format!("{TAKES_LETTERS}=true");
        let cases = [
            ("", "", None, None),
            (&named, "", Some(&*takes), None),
            (&named, &format!("{CREATES_TOPICS}=true"), None, None),
            (
                &format!("{LOSSLESS}=true"),
                "",
                None,
                Some("has no dead-letter topic"),
            ),
            (&named, "", None, Some("does not exist")),
            (
                &named,
                "",
                Some(""),
                Some("does not accept dead-letter records"),
            ),
            (
                &named,
                &format!("{PREFIX}=dead."),
                Some(&*takes),
                Some("begin with dead."),
            ),
        ];
        for (group, broker, topic, expected) in cases {
            let topic = topic.map(settings);
            let of_letters = LetterSettings {
                group: &settings(group),
                broker: &settings(broker),
                topic: topic.as_ref(),
            };
            let found = judge_letter_topic("w", &of_letters).map(|finding| finding.what);
            assert_eq!(found.is_some(), expected.is_some(), "{found:?}");
            assert!(
                found
                    .unwrap_or_default()
                    .contains(expected.unwrap_or_default())
            );
        }
    }
}
