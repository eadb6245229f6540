//! Runs a scheduler for each inbox, also for those that appear later.
//!
//! An inbox is a topic whose records a scheduler delivers to a target topic when they are due. The usual inbox of
//! `orders` is `orders.scheduled`. The target may be the topic of a job queue.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use klamm_backlog::schedules::{self, Inbox, NewInbox};
use klamm_client::{Admin, AdminConfig};
use klamm_operations::queues::{DEV_SCHEDULER_CLIENT_ID, Queue};
use klamm_scheduler::Config;
use tokio::sync::SetOnce;
use tokio::time::{sleep, timeout};

/// A record of a new inbox is late by up to this time, plus the start of its scheduler.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// The pause before the scheduler of an inbox is started again after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// Returns once `stop` is set and all schedulers have left their groups.
pub(super) async fn run(broker: &str, data: &Path, stop: &SetOnce<()>) {
    let settings = [
        ("bootstrap.servers", broker),
        ("client.id", super::CLIENT_ID),
    ];
    // Only a malformed address fails here. The services use the same one, and their failure ends the command.
    let Ok(config) = AdminConfig::from_properties(settings) else {
        return;
    };
    let admin = Admin::new(config);
    let mut running = FuturesUnordered::new();
    let mut served = BTreeSet::new();
    let mut last_errors = BTreeMap::new();

    // A failed look finds nothing, and the next one tries again. The future lives outside of the loop, so that a
    // scheduler's end does not restart it.
    let look = || async {
        sleep(LOOK_INTERVAL).await;
        schedules::list(&admin).await.unwrap_or_default()
    };
    let mut looking = Box::pin(look());

    loop {
        tokio::select! {
            biased;
            _ = stop.wait() => break,
            Some((inbox, error)) = running.next() => {
                // The next look starts the scheduler again. An error that repeats is logged only once.
                served.remove(&inbox);
                if let Some(error) = error && last_errors.get(&inbox) != Some(&error) {
                    tracing::warn!(
                        target: "klamm::dev::schedulers",
                        "nothing is delivered from {}: {error}",
                        Inbox::name(&inbox)
                    );
                    last_errors.insert(inbox, error);
                }
            }
            inboxes = &mut looking => {
                // Only a usual name tells the target. Any other inbox needs `klamm schedule run`.
                for inbox in inboxes.into_iter().filter(|inbox| inbox.usual_target().is_some()) {
                    if served.insert(inbox.clone()) {
                        running.push(serve(&admin, broker, state_dir(data), inbox, stop));
                    }
                }
                looking = Box::pin(look());
            }
        }
    }

    while running.next().await.is_some() {}
}

/// Returns the inbox when its scheduler has ended, with the reason if that has failed.
async fn serve(
    admin: &Admin,
    broker: &str,
    state_dir: PathBuf,
    inbox: Inbox,
    stop: &SetOnce<()>,
) -> (Inbox, Option<String>) {
    // `run` passes only inboxes with a usual name.
    let target = inbox.usual_target().unwrap_or_default();
    let mut config = Config::new(target, broker);
    config.settings.push((
        "state.dir".to_owned(),
        state_dir.to_string_lossy().into_owned(),
    ));
    config
        .settings
        .push(("client.id".to_owned(), DEV_SCHEDULER_CLIENT_ID.to_owned()));

    // `klamm queue delete` deletes the queue's topic first, and then waits for this scheduler to leave.
    let queue = Queue::named(target);
    let stopped = async {
        while timeout(LOOK_INTERVAL, stop.wait()).await.is_err() {
            tokio::select! {
                _ = stop.wait() => break,
                is_deleted = is_being_deleted(admin, &queue) => {
                    if is_deleted {
                        break;
                    }
                }
            }
        }
    };

    let served = async {
        if is_being_deleted(admin, &queue).await {
            return Ok(());
        }

        // `check` lists missing changelogs and wrong settings, and `create` fixes them. It would also bring a deleted
        // target back, so it is not called for a sound inbox.
        if !schedules::check(admin, &inbox).await?.is_empty() {
            schedules::create(admin, &NewInbox::of(target)).await?;
        }
        klamm_scheduler::run(config, stopped).await
    };

    let error = served.await.err().map(|error| error.to_string());
    let _ = timeout(RETRY_PAUSE, stop.wait()).await;
    (inbox, error)
}

/// Returns whether a queue still has its dead letters, and no longer its topic.
async fn is_being_deleted(admin: &Admin, queue: &Queue) -> bool {
    let topics = admin.list_topics(false).await.unwrap_or_default();
    let names: BTreeSet<&str> = topics.iter().map(|topic| &*topic.name).collect();
    names.contains(&*queue.dead_letters()) && !names.contains(queue.name())
}

fn state_dir(data: &Path) -> PathBuf {
    data.join("scheduler")
}
