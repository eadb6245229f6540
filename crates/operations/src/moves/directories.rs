//! Replicas on their way between the log directories of a broker.

use std::collections::BTreeMap;

use klamm_backlog::error::all;
use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, LogDir, TopicPartition};

use super::{LOOK, Progress, Watcher};

/// Replicas of one broker, and a directory for each.
pub type Places = BTreeMap<TopicPartition, String>;

/// Returns the directory that each replica is served from.
pub fn places(directories: &[LogDir]) -> Places {
    places_of_kind(directories, /* is_future */ false)
}

/// Returns the directory that each moving replica is being copied to.
pub fn future_places(directories: &[LogDir]) -> Places {
    places_of_kind(directories, /* is_future */ true)
}

fn places_of_kind(directories: &[LogDir], is_future: bool) -> Places {
    let mut places = Places::new();
    for directory in directories {
        let replicas = directory
            .replicas
            .iter()
            .filter(|replica| replica.is_future == is_future);
        places.extend(replicas.map(|replica| (replica.partition.clone(), directory.path.clone())));
    }
    places
}

/// Fails if the broker has no log directory of this name.
pub fn check_directory(broker: i32, directories: &[LogDir], path: &str) -> Result<(), Error> {
    if directories.iter().any(|directory| directory.path == path) {
        return Ok(());
    }
    let known = directories
        .iter()
        .map(|directory| directory.path.clone())
        .collect();
    Err(Error::NoSuchDirectory {
        broker,
        path: path.to_owned(),
        known,
    })
}

/// Moves replicas to these directories, and waits until they are there.
#[inline(never)]
pub fn move_to<'a>(
    admin: &'a Admin,
    broker: i32,
    targets: &Places,
    watcher: Watcher<'a>,
) -> Operation<'a, ()> {
    let mut moving = targets.clone();
    Box::pin(async move {
        let before = places(&admin.describe_log_dirs(broker).await?);
        moving.retain(|partition, to| before.get(partition) != Some(to));
        if moving.is_empty() {
            return Ok(());
        }

        all(
            admin.alter_replica_log_dirs(broker, &moving).await?,
            ToString::to_string,
        )?;
        wait(admin, broker, &moving, watcher).await
    })
}

/// Waits until every replica is in its new directory. A replica that was deleted meanwhile is not
/// waited for.
async fn wait(
    admin: &Admin,
    broker: i32,
    moving: &Places,
    mut watcher: Watcher<'_>,
) -> Result<(), Error> {
    let mut was_idle = false;
    loop {
        let directories = admin.describe_log_dirs(broker).await?;
        let now = places(&directories);
        let is_left = |(partition, to): &(&TopicPartition, &String)| {
            now.get(*partition).is_some_and(|at| at != *to)
        };
        let left = moving.iter().filter(is_left).count();
        if left == 0 {
            return Ok(());
        }

        // A replica that has neither arrived nor a future replica has stopped moving. One answer may show that just as
        // the future replica takes over, so it takes two in a row.
        let is_idle = !is_copying(&directories, moving);
        if is_idle && was_idle {
            return Err(Error::NotMoved {
                broker,
                count: left,
            });
        }
        was_idle = is_idle;

        if let Some(watcher) = &mut watcher {
            watcher(Progress {
                noun: "replicas",
                total: moving.len(),
                open: left,
                // Bytes are counted only for moves between brokers.
                copied: None,
            });
        }
        tokio::time::sleep(LOOK).await;
    }
}

fn is_copying(directories: &[LogDir], moving: &Places) -> bool {
    let mut replicas = directories.iter().flat_map(|directory| &directory.replicas);
    replicas.any(|replica| replica.is_future && moving.contains_key(&replica.partition))
}
