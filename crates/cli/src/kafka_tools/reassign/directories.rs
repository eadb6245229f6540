//! The `log_dirs` of a plan: starts the moves between directories, and finds how they stand.

use std::time::Duration;

use klamm_client::{Admin, ErrorCode, TopicPartition};
use klamm_operations::moves::directories::{future_places, places};
use tokio::time::{Instant, sleep};

use super::plural;
use super::stop::Stop;
use crate::commands::partition::reassign::plan::Directories;
use crate::kafka_tools::print;
use crate::terminal::advice::explain;
use crate::terminal::failure::Failure;

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A replica for which the plan names a directory.
pub(super) struct Replica {
    pub(super) broker: i32,
    pub(super) partition: TopicPartition,
    target: String,
    /// The directory that it is served from, if the broker has it.
    pub(super) current: Option<String>,
    /// The directory that it is being copied to.
    pub(super) future: Option<String>,
}

impl Replica {
    /// Whether it is on its broker and does not move, be it in the planned directory or not.
    pub(super) fn is_at_rest(&self) -> bool {
        self.current.is_some() && self.future.is_none()
    }

    /// Returns its line in the output of `--verify`.
    pub(super) fn status(&self) -> String {
        let Self {
            broker,
            partition,
            target,
            ..
        } = self;
        match (&self.current, &self.future) {
            (None, _) => format!(
                "Partition {partition} is not found in any live log dir on broker {broker}. \
                 There is likely an offline log directory on the broker."
            ),
            (_, Some(future)) if future == target => {
                format!("Reassignment of replica {partition}-{broker} is still in progress.")
            }
            (_, Some(future)) => format!(
                "Partition {partition} on broker {broker} is being moved to log dir {future} instead of {target}."
            ),
            (Some(current), None) if current == target => {
                format!("Reassignment of replica {partition}-{broker} completed successfully.")
            }
            (Some(current), None) => format!(
                "Partition {partition} on broker {broker} is not being moved from log dir {current} to {target}."
            ),
        }
    }
}

/// Asks the brokers where these replicas are.
pub(super) async fn find(admin: &Admin, planned: &Directories) -> Result<Vec<Replica>, Failure> {
    let mut replicas = Vec::new();
    for (&broker, targets) in planned {
        let directories = admin.describe_log_dirs(broker).await?;
        let current = places(&directories);
        let future = future_places(&directories);
        replicas.extend(targets.iter().map(|(partition, target)| Replica {
            broker,
            partition: partition.clone(),
            target: target.clone(),
            current: current.get(partition).cloned(),
            future: future.get(partition).cloned(),
        }));
    }
    Ok(replicas)
}

/// Starts the moves. A broker that has yet to create its replica is asked again until `timeout`.
pub(super) async fn start(
    admin: &Admin,
    mut open: Directories,
    timeout: Duration,
) -> Result<(), Stop> {
    let began = Instant::now();
    loop {
        ask_once(admin, &mut open).await?;
        if open.is_empty() {
            return Ok(());
        }
        if began.elapsed() >= timeout {
            break;
        }
        sleep(RETRY_PAUSE).await;
    }

    let mut names = Vec::new();
    for (broker, targets) in &open {
        names.extend(
            targets
                .keys()
                .map(|partition| format!("{partition}-{broker}")),
        );
    }
    Err(Stop::Refused(format!(
        "Timed out before log directory move{} could be started for: {}",
        plural(names.len()),
        names.join(",")
    )))
}

/// Asks each broker for its moves, and takes those that have started out of `open`.
async fn ask_once(admin: &Admin, open: &mut Directories) -> Result<(), Failure> {
    for (&broker, targets) in open.iter_mut() {
        let mut outcomes = admin.alter_replica_log_dirs(broker, targets).await?;
        outcomes.sort_by_key(|(partition, _)| partition.clone());

        for (partition, outcome) in outcomes {
            match outcome {
                Ok(()) => {
                    let target = targets.remove(&partition);
                    print(target.map(|target| started(&partition, broker, &target)))?;
                }
                Err(refusal) if refusal.code == ErrorCode::REPLICA_NOT_AVAILABLE => {}
                Err(refusal) => {
                    let reason = match targets.get(&partition) {
                        Some(target) if refusal.code == ErrorCode::LOG_DIR_NOT_FOUND => {
                            format!("'{target}' is neither 'any' nor one of the broker's log.dirs")
                        }
                        _ => explain(&refusal),
                    };
                    return Err(Failure::new(format!(
                        "Failed to alter dir for {partition}-{broker}: {reason}"
                    )));
                }
            }
        }
    }
    open.retain(|_, targets| !targets.is_empty());
    Ok(())
}

/// Returns the line for a move that has begun. It ends with a blank, as Kafka's does.
fn started(partition: &TopicPartition, broker: i32, target: &str) -> String {
    format!(
        "Successfully started moving log directory to {target} for replica {partition} with broker {broker} "
    )
}
