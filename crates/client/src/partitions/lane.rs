//! A partition's window behind a lock, which its stream, its acknowledgements and the dispatcher share.
//!
//! A lane outlives a revocation while records of it still run. The next assignment takes the same
//! lane as its next *turn*, and so knows of those records.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::news::News;
use super::window::{Phase, Ticket, Window, Work};
use crate::TopicPartition;

pub(super) struct Lane {
    partition: TopicPartition,
    news: Arc<News>,
    state: Mutex<LaneState>,
    phase_changed: Notify,
}

struct LaneState {
    window: Window,
    /// The number of the turn that the window is of.
    turn: u64,
    reader: Option<Waker>,
}

/// One assignment of a partition.
#[derive(Clone)]
pub(super) struct Turn {
    lane: Arc<Lane>,
    number: u64,
}

impl Lane {
    pub(super) fn new(partition: TopicPartition, window: Window, news: Arc<News>) -> Arc<Self> {
        Arc::new(Self {
            partition,
            news,
            state: Mutex::new(LaneState {
                window,
                turn: 0,
                reader: None,
            }),
            phase_changed: Notify::new(),
        })
    }

    /// Begins the next turn. The one before must have been cancelled.
    pub(super) fn next_turn(self: Arc<Self>) -> Turn {
        let mut state = self.state.lock();
        state.window.begin_again();
        state.turn += 1;
        let number = state.turn;
        drop(state);
        Turn { lane: self, number }
    }

    /// Changes the window, and wakes the tasks that the change concerns.
    fn change<T>(
        &self,
        mut state: MutexGuard<'_, LaneState>,
        change: impl FnOnce(&mut Window) -> T,
    ) -> T {
        let window = &mut state.window;
        let phase = window.phase();
        let was_drained = window.is_drained();
        let wanted_refill = window.wants_refill();
        let result = change(window);

        if window.phase() != phase {
            self.phase_changed.notify_waiters();
        }
        if (!was_drained && window.is_drained()) || (!wanted_refill && window.wants_refill()) {
            self.news.progress.notify_one();
        }

        let reader = state.reader.take();
        drop(state);
        if let Some(reader) = reader {
            reader.wake();
        }
        result
    }
}

impl Turn {
    pub(super) fn partition(&self) -> &TopicPartition {
        &self.lane.partition
    }

    pub(super) fn news(&self) -> &News {
        &self.lane.news
    }

    /// Reads the window, which is that of the latest turn.
    pub(super) fn read<T>(&self, read: impl FnOnce(&Window) -> T) -> T {
        read(&self.lane.state.lock().window)
    }

    /// Changes the window; `None` if a later turn has it.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut Window) -> T) -> Option<T> {
        let state = self.lane.state.lock();
        (state.turn == self.number).then(|| self.lane.change(state, change))
    }

    /// Ends a running record with `end`. Returns the phase that the turn was in.
    pub(super) fn finish(&self, ticket: &Ticket, end: fn(&mut Window, &Ticket)) -> Phase {
        let state = self.lane.state.lock();
        let phase = self.phase_in(&state);
        let is_latest = state.turn == self.number;
        let end = if is_latest {
            end
        } else {
            Window::outdated_ended
        };
        self.lane.change(state, |window| end(window, ticket));
        phase
    }

    /// Hands out the next record; `None` once the turn ends.
    pub(super) fn poll_take(&self, cx: &Context<'_>) -> Poll<Option<Work>> {
        let mut state = self.lane.state.lock();
        if self.phase_in(&state) != Phase::Reading {
            return Poll::Ready(None);
        }

        let wanted_refill = state.window.wants_refill();
        let work = state.window.take();
        if !wanted_refill && state.window.wants_refill() {
            self.lane.news.progress.notify_one();
        }

        if work.is_none() {
            state.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(work)
    }

    pub(super) fn phase(&self) -> Phase {
        self.phase_in(&self.lane.state.lock())
    }

    /// Waits until the turn is in this phase or a later one. Cancel safe.
    pub(super) async fn reached(&self, phase: Phase) {
        loop {
            // Made before the look, so that a change in between ends the wait.
            let changed = self.lane.phase_changed.notified();
            if self.phase() >= phase {
                return;
            }
            changed.await;
        }
    }

    fn phase_in(&self, state: &LaneState) -> Phase {
        if state.turn == self.number {
            state.window.phase()
        } else {
            Phase::Cancelled
        }
    }
}
