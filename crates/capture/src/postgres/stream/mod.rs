//! Follows the replication stream, and tells PostgreSQL which part of its log it may drop.
//!
//! With `synchronous_standby_names = '*'` PostgreSQL takes any client that names a flushed position for a standby,
//! and commits would wait for it. So a status update names none, and a confirmation is withdrawn in the same packet.
//! The slot keeps what was confirmed.

pub(super) mod changes;
pub(super) mod checkpoints;
pub(super) mod chunks;
mod deferrable_keys;
mod housekeeping;
mod toast;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use klamm_connect_api::{Error, Outbox, SourceRecord};
use postgres_protocol::escape::escape_identifier;

use self::changes::Changes;
use self::checkpoints::{Checkpoints, Commit, LogDivergence};
use super::settings::Capture;
use super::wire::connection::Connection;
use super::wire::pgoutput::{Message, status_update};
use crate::limits::REQUEST_TIMEOUT;

/// Status updates also keep the connection alive while the task is paused.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
/// An announcement writes the whole identity, so it is rarer.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(10);
/// `pgoutput` has logical decoding messages from this version on.
const MESSAGES_VERSION: u32 = 14;

pub(super) struct Stream<'c> {
    capture: &'c Capture,
    changes: Changes<'c>,
    connection: Connection,
    outbox: Outbox,
    checkpoints: Checkpoints,
    confirmed_lsn: i64,
}

impl<'c> Stream<'c> {
    pub(super) fn new(
        changes: Changes<'c>,
        connection: Connection,
        outbox: Outbox,
        slot_lsn: i64,
    ) -> Self {
        let checkpoints = Checkpoints::new(slot_lsn, changes.resume.delivered);
        Self {
            capture: changes.capture,
            changes,
            connection,
            outbox,
            checkpoints,
            confirmed_lsn: slot_lsn,
        }
    }

    /// Keeps `is_stalled` true while the worker takes no records, so that the stream is not read.
    pub(super) async fn run(&mut self, version: u32, is_stalled: &AtomicBool) -> Result<(), Error> {
        self.start(version).await?;

        let mut ticks = interval(STATUS_INTERVAL);
        // The arms of the timers skip the update of `active`, since they do not show that the server answers.
        let mut active = Instant::now();
        let mut announcements = interval(ANNOUNCE_INTERVAL);
        // Without heartbeats the timer's arm is disabled, so any period will do.
        let mut heartbeats = interval(
            self.capture
                .common
                .heartbeat_interval
                .unwrap_or(REQUEST_TIMEOUT),
        );
        let has_heartbeats = self.capture.common.heartbeat_interval.is_some();

        loop {
            let has_room = self.changes.batch.has_room();
            let chunk_due = if has_room {
                self.changes.chunk_due()
            } else {
                None
            };
            tokio::select! {
                biased;
                _ = ticks.tick() => {
                    if has_room && active.elapsed() > REQUEST_TIMEOUT {
                        return Err(Error::new("PostgreSQL has not responded for five minutes"));
                    }
                    is_stalled.store(!has_room, Ordering::Relaxed);
                    // An idle second connection would hold up a smart shutdown of the server.
                    self.changes.lookup.close_if_idle().await;
                    // Stores what the checks of the catalog have found, such as new tables.
                    self.changes.store_pending_state()?;
                    if has_room {
                        // Queues the snapshots that the signal topic or `klamm database copy` asks for.
                        self.changes.obey_topic()?;
                        self.changes.follow_plan()?;
                    }
                    self.note_progress();
                    // A reply is asked for only while the stream is read.
                    self.report(has_room).await?;
                    continue;
                }
                _ = announcements.tick() => {
                    self.announce()?;
                    continue;
                }
                () = reach(chunk_due) => self.read_chunk().await?,
                bytes = self.connection.receive_copy(), if has_room => {
                    self.handle(Message::parse(bytes?)?).await?;
                    // The messages that have arrived need no look at the timers.
                    while self.changes.batch.has_room() && let Some(bytes) = self.connection.arrived_copy()? {
                        self.handle(Message::parse(bytes)?).await?;
                    }
                }
                () = self.outbox.ready(), if !self.changes.batch.is_empty() => {
                    self.outbox.send(self.changes.batch.take()).await?;
                }
                _ = heartbeats.tick(), if has_heartbeats && has_room => {
                    self.changes.beat().await;
                    continue;
                }
            }
            active = Instant::now();
        }
    }

    /// Returns the outbox and the records that it has yet to get. The state of the hidden columns comes last, since it
    /// must not be ahead of the stored position.
    pub(super) fn into_unsent(mut self) -> (Outbox, Vec<SourceRecord>) {
        let mut records = self.changes.batch.take();
        records.extend(self.changes.shared.lock().hidden.record(self.capture));
        (self.outbox, records)
    }

    async fn start(&mut self, version: u32) -> Result<(), Error> {
        let slot = &self.capture.slot;
        let lsn = self.changes.resume.position.commit_lsn;
        let publication = escape_identifier(&self.capture.publication).replace('\'', "''");
        let start = format!("{:X}/{:X}", lsn >> 32, lsn as u32);
        let messages = if self.capture.is_debezium() && version >= MESSAGES_VERSION {
            ", messages 'true'"
        } else {
            ""
        };
        let options = format!("proto_version '1', publication_names '{publication}'{messages}");

        self.connection
            .query(&format!(
                "START_REPLICATION SLOT \"{slot}\" LOGICAL {start} ({options})"
            ))
            .await
            .map(drop)
    }

    async fn handle(&mut self, message: Message) -> Result<(), Error> {
        // Only these two advance the received position, which may release the waiting chunk.
        let may_close = matches!(message, Message::Keepalive { .. } | Message::Commit { .. });
        // `checkpoints` expects the last delivered transaction first. A log without it has diverged.
        match message {
            Message::Keepalive { lsn, wants_reply } => {
                self.checkpoints
                    .on_keepalive(lsn)
                    .map_err(|LogDivergence| self.diverged())?;
                if wants_reply {
                    // A server that shuts down asks until all is flushed. A client that names no flushed position
                    // need only have received it.
                    let no_flushed_lsn = 0;
                    let asks_for_reply = false;
                    self.connection
                        .send_copy(&[status_update(lsn, no_flushed_lsn, asks_for_reply)])
                        .await?;
                }
            }
            Message::Begin { transaction, .. } => {
                let commit = Commit {
                    lsn: transaction.commit_lsn,
                    time_us: transaction.time_us,
                };
                self.checkpoints
                    .on_begin(commit)
                    .map_err(|LogDivergence| self.diverged())?;
            }
            Message::Commit { end_lsn } => self.checkpoints.on_commit(end_lsn),
            _ => {}
        }

        self.changes.handle(message).await?;
        if may_close {
            self.changes.close_window(self.checkpoints.received_lsn());
        }
        Ok(())
    }

    /// Reads a chunk of a snapshot. The stream is not read meanwhile, but the server must still get
    /// status updates.
    async fn read_chunk(&mut self) -> Result<(), Error> {
        let received_lsn = self.checkpoints.received_lsn();
        {
            let mut reading = std::pin::pin!(self.changes.read_chunk());
            while tokio::time::timeout(STATUS_INTERVAL, &mut reading)
                .await
                .is_err()
            {
                self.connection
                    .send_copy(&[status_update(received_lsn, 0, false)])
                    .await?;
            }
        }
        self.changes.close_window(received_lsn);
        // The reply says how far the server has read, which may close the window.
        self.report(true).await
    }

    /// Updates the gauges from the end of the log, since quiet tables have no commits that show the
    /// stream's progress.
    fn note_progress(&self) {
        let received_lsn = self.checkpoints.received_lsn();
        let watched = &mut *self.changes.shared.lock();
        let coverage = &self.capture.common.coverage;
        if let Some(end) = watched.log_end.take_if(|end| end.lsn <= received_lsn) {
            coverage.set_read_until(end.time_ms);
        }
        if let Some(newest_lsn) = watched.newest_lsn {
            coverage.set_lag_bytes((newest_lsn - received_lsn).max(0) as u64);
        }
    }

    fn announce(&mut self) -> Result<(), Error> {
        self.changes.store_pending_state()?;
        if let Some(lsn) = self
            .checkpoints
            .announce(self.outbox.sent() + self.changes.batch.len() as u64)
        {
            self.changes
                .store_identity(|identity| identity.confirmed_lsn = lsn);
        }
        Ok(())
    }

    /// Sends a status update. It confirms a newly stored position first, and then withdraws it.
    async fn report(&mut self, wants_reply: bool) -> Result<(), Error> {
        let lsn = self.checkpoints.confirm(self.outbox.stored());
        let mut updates = Vec::new();
        if std::mem::replace(&mut self.confirmed_lsn, lsn) != lsn {
            updates.push(status_update(lsn, lsn, false));
        }
        updates.push(status_update(
            self.checkpoints.received_lsn(),
            0,
            wants_reply,
        ));
        self.connection.send_copy(&updates).await
    }

    fn diverged(&self) -> Error {
        self.capture.halt(
            "PostgreSQL's log lacks the last transaction that was delivered, which can happen after a restore or a \
             failover to a standby that was behind",
        )
    }
}

/// Waits until a time, or forever without one. Unlike a timer, it is ready at once if the time has passed.
async fn reach(time: Option<Instant>) {
    match time {
        Some(time) if time <= Instant::now() => {}
        Some(time) => tokio::time::sleep_until(time.into()).await,
        None => std::future::pending().await,
    }
}

fn interval(period: Duration) -> tokio::time::Interval {
    let mut interval = tokio::time::interval(period);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    interval
}
