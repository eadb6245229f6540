//! Runs Streams with the loops beside it, and starts it again when it fails.
//!
//! The *inbox* is the topic of the scheduled records, which go to the *target* when they are due. The *board* is the
//! state that the Streams tasks share with the loops.

use std::pin::{Pin, pin};
use std::sync::Arc;

use klamm_backlog::schedules;
use klamm_client::{Admin, AdminError, ConfigError};
use klamm_streams::{
    Consumed, OffsetReset, Produced, Streams, StreamsConfig, StreamsError, TimestampExtractor,
    Topology, TopologyError,
};
use tokio::time::sleep;

use crate::board::Board;
use crate::delivery::{DEAD_LETTER_SINK, TARGET_SINK};
use crate::ledger::{self, Bytes};
use crate::limits::{CHECKS_MAX, CLOSE_PATIENCE, HAND_OVER_PATIENCE, RESTART_PAUSE};
use crate::passing_on::INBOX_SINK;
use crate::task::Task;
use crate::{Config, barrier, compression, own_topics, position, purge, target, ticks};

/// Why a scheduler does not start, or has ended. It waits for a cluster that does not answer.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A setting of a client cannot be used.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The topics are not as [`schedules::create`] makes them.
    #[error("{}", .0.join("; "))]
    NotPrepared(Vec<String>),
    /// The cluster refuses a look-up.
    #[error(transparent)]
    Cluster(#[from] klamm_backlog::Error),
    /// Streams has failed in a way that a restart does not cure.
    #[error(transparent)]
    Streams(#[from] StreamsError),
}

impl Error {
    /// Returns whether another instance has the `state.dir`.
    pub fn is_folder_in_use(&self) -> bool {
        matches!(self, Self::Streams(StreamsError::StateDirLocked(_)))
    }
}

impl From<TopologyError> for Error {
    fn from(error: TopologyError) -> Self {
        Self::Streams(error.into())
    }
}

/// Serves an inbox until `stop` completes, and then commits and leaves the group.
///
/// Any number of schedulers may serve one inbox. They share its partitions, and keep standbys for each other.
pub fn run<'a>(
    config: Config,
    stop: impl Future<Output = ()> + 'a,
) -> Pin<Box<dyn Future<Output = Result<(), Error>> + 'a>> {
    run_erased(config, Box::pin(stop))
}

/// Keeps the scheduler's code in this crate, instead of in each caller's.
#[inline(never)]
fn run_erased<'a>(
    config: Config,
    mut stop: Pin<Box<dyn Future<Output = ()> + 'a>>,
) -> Pin<Box<dyn Future<Output = Result<(), Error>> + 'a>> {
    Box::pin(async move {
        schedules::check_names(&config.target, &config.inbox)?;
        let streams = config.streams()?;
        let producer = config.producer()?;
        let board = Arc::new(Board::new(config));
        let admin = producer.admin();
        tokio::select! {
            biased;
            ended = keep_running(&board, &admin, &streams, stop.as_mut()) => ended,
            never = target::watch(&board, &admin) => match never {},
            never = ticks::run(&board, &producer) => match never {},
            never = barrier::run(&board, &admin) => match never {},
            never = purge::run(&board, &admin) => match never {},
        }
    })
}

async fn keep_running(
    board: &Arc<Board>,
    admin: &Admin,
    config: &StreamsConfig,
    mut stop: Pin<&mut (dyn Future<Output = ()> + '_)>,
) -> Result<(), Error> {
    // Wrong topics end the first start at once. Later they are checked again, since they may just be growing.
    let mut checks_left = 0;
    loop {
        let prepared = tokio::select! {
            biased;
            () = &mut stop => return Ok(()),
            prepared = prepare(board, admin) => prepared,
        };
        let error = match prepared {
            Ok(()) => {
                checks_left = CHECKS_MAX;
                match run_streams(board, admin, config.clone(), stop.as_mut()).await {
                    Ok(CloseReason::Stopped) => return Ok(()),
                    Ok(CloseReason::CodecFound) => continue,
                    Err(error) => error,
                }
            }
            Err(error) => error,
        };

        board.config.readiness.set(false);
        match &error {
            Error::NotPrepared(_) if checks_left > 0 => checks_left -= 1,
            _ if is_passing(&error) => {}
            _ => return Err(error),
        }

        tracing::warn!(
            "restarting the scheduler of {}: {error}",
            board.config.inbox.name()
        );
        tokio::select! {
            biased;
            () = &mut stop => return Ok(()),
            () = sleep(RESTART_PAUSE) => {}
        }
    }
}

async fn prepare(board: &Board, admin: &Admin) -> Result<(), Error> {
    let faults = match schedules::check(admin, &board.config.inbox).await {
        Err(klamm_backlog::Error::Obstacles(faults)) => faults,
        checked => checked?,
    };
    if !faults.is_empty() {
        return Err(Error::NotPrepared(faults));
    }

    own_topics::look_up(board, admin)
        .await
        .map_err(klamm_backlog::Error::from)?;
    compression::recall(board, admin).await?;
    Ok(position::reconcile(board, admin).await?)
}

/// Why Streams was closed.
enum CloseReason {
    Stopped,
    /// It is to start again with the codec of the inbox's producers.
    CodecFound,
}

async fn run_streams(
    board: &Arc<Board>,
    admin: &Admin,
    mut config: StreamsConfig,
    stop: Pin<&mut (dyn Future<Output = ()> + '_)>,
) -> Result<CloseReason, Error> {
    // Deliveries use the codec of the inbox's producers, once `compression::discover` has found one.
    let codec = board.notes().codec.name.clone();
    board.notes().is_compressing = codec.is_some() || board.config.compresses();
    if let Some(codec) = codec {
        config.set("compression.type", &codec)?;
    }

    let watched = board.clone();
    // A refused delivery does not end Streams: `on_failure` slows or pauses the deliveries, and the thread tries again.
    config.set_retry_handler(move |error| target::on_failure(&watched, error));
    let watched = board.clone();
    // A task pauses while it could not write its changelogs.
    config.set_task_hold(move |task| watched.notes().own_topics.holds_task(task.partition));

    // In a simulation the stream thread is a future, which is polled below.
    let (streams, thread) = match &board.config.environment {
        Some(environment) => {
            let (streams, thread) =
                Streams::on_this_thread(topology(board)?, config, environment.clone())?;
            (streams, Some(thread))
        }
        None => (Streams::spawn(topology(board)?, config)?, None),
    };

    let thread = pin!(async {
        if let Some(thread) = thread {
            thread.await;
        }
    });
    let ended = async {
        let ending = tokio::select! {
            biased;
            // Nobody has asked Streams to end. Without an error of its own, `Fenced` makes the caller start it again.
            ended = streams.wait() => return ended.and(Err(StreamsError::Fenced)),
            never = board.config.readiness.follow(&streams) => match never {},
            () = stop => {
                board.config.readiness.set(false);
                streams.hand_over(HAND_OVER_PATIENCE).await;
                CloseReason::Stopped
            }
            () = compression::discover(board, admin) => CloseReason::CodecFound,
        };

        // Whatever a scheduler could not commit, the next one does again.
        if let Err(error) = streams.close_within(CLOSE_PATIENCE).await {
            tracing::warn!(
                "the scheduler of {} has stopped: {error}",
                board.config.inbox.name()
            );
        }
        Ok(ending)
    };

    let ((), result) = tokio::join!(biased; thread, ended);
    Ok(result?)
}

fn topology(board: &Arc<Board>) -> Result<Topology, TopologyError> {
    const INBOX: &str = "inbox";
    const TASK: &str = "scheduler";
    let config = &board.config;
    // A record from before the inbox had LogAppendTime may have no timestamp, and must not be skipped for that.
    let timestamps = TimestampExtractor::Custom(Arc::new(|record, partition_time| {
        if record.timestamp >= 0 {
            record.timestamp
        } else {
            partition_time.max(0)
        }
    }));
    let consumed = Consumed::<Bytes, Bytes>::new()
        .timestamps(timestamps)
        .offset_reset(OffsetReset::Earliest);

    let for_tasks = board.clone();
    // A task notes the partition on the board before it forwards a record. `None` leaves the choice to the producer.
    // One note serves all tasks: `num.stream.threads` is fixed at 1, and the partitioner runs within the forward.
    let as_chosen = || {
        let board = board.clone();
        Produced::<Bytes, Bytes>::new().partitioner(Arc::new(move |_, count| {
            // Streams may not know of new partitions yet. `Removal::send` sees from the cleared note that its
            // cancellation has missed its partition, and the task sends it again later.
            let mut notes = board.notes();
            notes.chosen_partition = notes.chosen_partition.filter(|chosen| *chosen < count);
            notes.chosen_partition
        }))
    };

    let mut topology = Topology::new();
    topology
        .add_source_with(INBOX, config.inbox.name(), consumed)?
        .add_processor(TASK, move || Task::new(for_tasks.clone()), &[INBOX])?
        .add_sink_with(TARGET_SINK, config.target.as_str(), as_chosen(), &[TASK])?
        .add_sink_with(
            DEAD_LETTER_SINK,
            config.inbox.dead_letters(),
            as_chosen(),
            &[TASK],
        )?
        // The record that is cancelled or replaced may be in another task's store. So a task passes a cancellation on
        // through that task's partition of the inbox.
        .add_sink_with(INBOX_SINK, config.inbox.name(), as_chosen(), &[TASK])?;
    for store in ledger::stores() {
        topology.add_state_store(store, &[TASK])?;
    }
    Ok(topology)
}

/// Returns whether a later start may succeed without an operator.
fn is_passing(error: &Error) -> bool {
    let of_admin = |error: &AdminError| match error {
        AdminError::Request(error) => error.is_retriable(),
        AdminError::Refused { refusal, .. } => refusal.code.is_retriable(),
    };
    match error {
        Error::Cluster(klamm_backlog::Error::Admin(error))
        | Error::Streams(StreamsError::Admin(error)) => of_admin(error),
        Error::Cluster(klamm_backlog::Error::Refused(items)) => {
            items.iter().all(|(_, refusal)| refusal.code.is_retriable())
        }
        // The next start counts the lost records, and must go on delivering new ones.
        Error::Streams(StreamsError::StoreTopicReplaced { .. }) => true,
        // The next start checks the topics, and names what is wrong with them.
        Error::Streams(
            StreamsError::Fenced
            | StreamsError::OffsetLost { .. }
            | StreamsError::MissingTopics(_)
            | StreamsError::PartitionCount(_)
            | StreamsError::InternalTopics(_)
            | StreamsError::Task(_)
            | StreamsError::Consume(_),
        ) => true,
        _ => false,
    }
}
