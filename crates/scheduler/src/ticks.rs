//! Writes a tick to each partition of the inbox that has a due record.
//!
//! Ticks are outside of the transactions, which would hold them back for a commit interval.
//!
//! The *inbox* is the topic of the scheduled records. A *tick* is a record with a time. The task that reads it moves
//! its *horizon* to that time, and delivers what is due by then. Its `Clock` shows its horizon and its next due time.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use klamm_backlog::schedules::format::TICK;
use klamm_client::{Delivery, Header, Producer, ProducerRecord};
use tokio::time::{Instant, timeout};

use crate::board::{Board, Cause, Clock};
use crate::config::milliseconds;
use crate::limits::{CLOCK_INTERVAL, SLOW_TICK_INTERVAL, TICK_INTERVAL};

struct Tick {
    sent_at: Instant,
    /// The due time that it was sent for.
    due_ms: i64,
    /// `None` once its outcome is known.
    delivery: Option<Delivery>,
}

pub(crate) async fn run(board: &Board, producer: &Producer) -> Infallible {
    let mut last_ticks = BTreeMap::<i32, Tick>::new();
    loop {
        for tick in last_ticks.values_mut() {
            note_outcome(board, tick);
        }
        let (clocks, may_deliver) = {
            let notes = board.notes();
            // There is no target while the topics for deliveries cannot be written.
            (notes.clocks.clone(), notes.target.is_some())
        };

        let mut pause = CLOCK_INTERVAL;
        if may_deliver {
            for (partition, clock) in clocks {
                let now_ms = board.config.now_ms();
                // The barrier holds the tick back while other partitions may have unread cancellations for this one.
                let Some(tick_ms) = tick_time(board, partition, &clock, now_ms) else {
                    continue;
                };
                match time_until_tick(clock, last_ticks.get(&partition), now_ms) {
                    Some(Duration::ZERO) => {
                        let delivery = send(board, producer, partition, tick_ms).await;
                        // `time_until_tick` has found a due time, so the fallback is never used.
                        let due_ms = clock.next_due_ms.unwrap_or(now_ms);
                        last_ticks.insert(
                            partition,
                            Tick {
                                sent_at: Instant::now(),
                                due_ms,
                                delivery,
                            },
                        );
                        pause = pause.min(TICK_INTERVAL);
                    }
                    Some(wait) => pause = pause.min(wait),
                    None => {}
                }
            }
        }

        // A task ends the pause when it publishes its clock, and so does the barrier when it advances.
        let _ = timeout(pause, board.wants_tick.notified()).await;
    }
}

/// Returns the time that a tick may carry; `None` while a tick would deliver nothing.
fn tick_time(board: &Board, partition: i32, clock: &Clock, now_ms: i64) -> Option<i64> {
    let notes = board.notes();
    if notes.own_topics.holds_task(partition) {
        return None;
    }
    if !notes.awaits_others(clock) {
        return Some(now_ms);
    }

    let lag = notes.barrier.lag(partition, Instant::now())?;
    let tick_ms = now_ms.saturating_sub(milliseconds(lag));
    (lag.is_zero() || clock.next_due_ms? <= tick_ms).then_some(tick_ms)
}

/// Returns the time until the partition's next tick; `None` if it needs none.
fn time_until_tick(clock: Clock, last: Option<&Tick>, now_ms: i64) -> Option<Duration> {
    // A task whose horizon lies ahead of the clock has seen the clock set back, and needs a tick to go on.
    let due_ms = clock
        .next_due_ms
        .filter(|due_ms| *due_ms > clock.horizon_ms || now_ms < clock.horizon_ms)?;
    let until_due = Duration::from_millis(due_ms.saturating_sub(now_ms).max(0) as u64);

    let until_allowed = last.map_or(Duration::ZERO, |last| {
        let has_helped = clock.horizon_ms >= last.due_ms && now_ms >= clock.horizon_ms;
        let interval = if has_helped {
            TICK_INTERVAL
        } else {
            SLOW_TICK_INTERVAL
        };
        interval.saturating_sub(last.sent_at.elapsed())
    });

    // One tick at a time is on its way to the broker.
    let until_written = if last.is_some_and(|last| last.delivery.is_some()) {
        TICK_INTERVAL / 5
    } else {
        Duration::ZERO
    };
    Some(until_due.max(until_allowed).max(until_written))
}

async fn send(
    board: &Board,
    producer: &Producer,
    partition: i32,
    tick_ms: i64,
) -> Option<Delivery> {
    let time = tick_ms.to_string();
    let headers = [Header {
        key: TICK.as_bytes(),
        value: Some(time.as_bytes()),
    }];
    let tick = ProducerRecord::new(board.config.inbox.name())
        .partition(partition)
        .headers(&headers)
        .timestamp_ms(tick_ms);

    match producer.send(tick).await {
        Ok(delivery) => Some(delivery),
        Err(error) => {
            report(board, Some(&error));
            None
        }
    }
}

fn note_outcome(board: &Board, tick: &mut Tick) {
    if let Some(outcome) = tick.delivery.as_ref().and_then(Delivery::try_get) {
        tick.delivery = None;
        report(
            board,
            outcome
                .as_ref()
                .err()
                .map(|error| error as &dyn std::error::Error),
        );
    }
}

fn report(board: &Board, error: Option<&dyn std::error::Error>) {
    board.set_problem(
        Cause::Ticks,
        error.map(|error| {
            format!(
                "deliveries are stalled, because the scheduler cannot write its periodic time marker to the inbox \
                 topic: {error}"
            )
        }),
    );
}
