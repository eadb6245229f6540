//! Gives a thread its producer, under a transactional id that is free.
//!
//! A transaction ends only when each of its partitions has taken its marker, and its id is busy until then. A thread
//! that can hold single tasks back does not need that partition, so it goes on under a spare id. That is as safe as a
//! takeover by another instance: the former transaction is decided, and a task starts from the stable offsets and the
//! end of its changelogs.

use klamm_client::{Admin, Consumer};
use tokio::time::sleep;

use super::StreamThread;
use crate::limits::BUSY_ID_CHECK_INTERVAL;
use crate::runtime::StreamsError;
use crate::runtime::application::Application;
use crate::runtime::sender::Sender;

/// Returns a thread's transactional id. `spare` counts those that it has left behind.
fn transactional_id(application: &Application, thread: usize, spare: u32) -> String {
    match spare {
        0 => format!("{}-{thread}", application.process_name()),
        _ => format!("{}-{thread}-{spare}", application.process_name()),
    }
}

pub(super) fn new_sender(
    application: &Application,
    thread: usize,
    spare: u32,
    consumer: &Consumer,
) -> Result<Sender, StreamsError> {
    let config = application.config.producer(
        &application.thread_name(thread),
        &transactional_id(application, thread, spare),
    )?;
    let producer = application.environment.producer(config)?;
    producer.share_coordinators(consumer);
    Ok(Sender::new(
        producer,
        application.config.is_exactly_once(),
        application.topology.has_async_calls,
    ))
}

/// Waits until the id's transaction is decided, and still waits for its markers.
async fn until_busy(admin: Admin, id: &str) {
    loop {
        sleep(BUSY_ID_CHECK_INTERVAL).await;
        let described = admin.describe_transaction(id).await;
        if described.is_ok_and(|found| matches!(&*found.state, "PrepareCommit" | "PrepareAbort")) {
            return;
        }
    }
}

impl StreamThread {
    /// Fences the thread's former producer and ends its transaction, unless that is done.
    pub(super) async fn initialize_sender(&mut self) -> Result<(), StreamsError> {
        while self.sender.is_uninitialized() && self.application.config.can_hold_tasks() {
            let id = transactional_id(&self.application, self.number, self.spare_ids);
            tokio::select! {
                biased;
                initialized = self.sender.initialize() => return initialized,
                () = until_busy(self.consumer.admin(), &id) => {}
            }

            tracing::warn!(
                thread = self.name,
                "the transaction of {id} is blocked by a partition that does not accept writes; continuing with \
                 another transactional id"
            );
            self.spare_ids += 1;
            self.replace_sender()?;
        }
        self.sender.initialize().await
    }

    pub(super) fn replace_sender(&mut self) -> Result<(), StreamsError> {
        let sender = new_sender(
            &self.application,
            self.number,
            self.spare_ids,
            &self.consumer,
        )?;
        let former = std::mem::replace(&mut self.sender, sender);
        self.sender.produced = former.produced;
        self.sender.produced_bytes = former.produced_bytes;
        Ok(())
    }
}
