//! `kafka-leader-election`.

use klamm_client::{AdminError, ElectionType, ErrorCode, Outcomes, TopicPartition};

use super::exceptions::exception;
use super::flags::Flags;
use super::{print, print_deprecation};
use crate::terminal::failure::Failure;
use crate::terminal::{output, plan_file};

pub(super) const OPTIONS: &str =
    "election-type= all-topic-partitions topic= partition= path-to-json-file= admin.config=";

pub(super) async fn run(flags: &Flags) -> Result<(), Failure> {
    output::outlive_reader();
    flags.note_ignored_words();
    let kind = flags.required("election-type")?.to_uppercase();
    let election = match kind.as_str() {
        "PREFERRED" => ElectionType::Preferred,
        "UNCLEAN" => ElectionType::Unclean,
        _ => return Err(Failure::new("--election-type must be preferred or unclean")),
    };
    let partitions = chosen(flags)?;
    print_deprecation(flags, "admin.config")?;

    let outcomes = flags
        .admin()?
        .elect_leaders(election, partitions.as_deref())
        .await;
    match &outcomes {
        Err(AdminError::Refused { refusal, .. })
            if refusal.code == ErrorCode::CLUSTER_AUTHORIZATION_FAILED =>
        {
            print(["Not authorized to perform leader election"])?;
        }
        Err(AdminError::Request(error)) if error.is_retriable() => {
            print(["Timeout waiting for election results"])?;
        }
        _ => {}
    }
    report(&kind, outcomes?)
}

/// Returns the partitions that the options name; `None` for all.
fn chosen(flags: &Flags) -> Result<Option<Vec<TopicPartition>>, Failure> {
    flags.action(&["topic", "all-topic-partitions", "path-to-json-file"])?;
    flags.only_with(&["partition"], &["topic"])?;
    flags.only_with(&["topic"], &["partition"])?;

    if let Some(file) = flags.value("path-to-json-file")? {
        let partitions = plan_file::read(file, |text| plan_file::partitions(text, |_, _| Ok(())))?;
        return Ok(Some(partitions.into_keys().collect()));
    }
    let named = flags.value("topic")?.zip(flags.number::<i32>("partition")?);
    Ok(named.map(|(topic, index)| vec![TopicPartition::new(topic, index)]))
}

fn report(kind: &str, mut outcomes: Outcomes<TopicPartition, ()>) -> Result<(), Failure> {
    outcomes.sort_by_key(|(partition, _)| partition.clone());
    let mut elected = Vec::new();
    let mut needless = Vec::new();
    let mut errors = Vec::new();
    for (partition, outcome) in outcomes {
        match outcome {
            Ok(()) => elected.push(partition.to_string()),
            Err(refusal) if refusal.code == ErrorCode::ELECTION_NOT_NEEDED => {
                needless.push(partition.to_string())
            }
            Err(refusal) => errors.push(format!(
                "Error completing leader election ({kind}) for partition: {partition}: {}",
                exception(&refusal)
            )),
        }
    }

    if !elected.is_empty() {
        print([format!(
            "Successfully completed leader election ({kind}) for partitions {}",
            elected.join(", ")
        )])?;
    }
    if !needless.is_empty() {
        print([format!(
            "Valid replica already elected for partitions {}",
            needless.join(", ")
        )])?;
    }
    print(&errors)?;

    match errors.len() {
        0 => Ok(()),
        count => Err(Failure::new(format!(
            "{count} replica(s) could not be elected"
        ))),
    }
}
