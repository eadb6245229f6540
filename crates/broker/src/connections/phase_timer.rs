//! Times the phases of a sample of a connection's requests. Timing all would cost each four more readings of the
//! clock.

use klamm_protocol::ApiKey;
use tokio::time::Instant;

use crate::metrics::PhaseTimes;

/// The requests that are skipped after a timed one. Every seventh is timed, so that a client which alternates
/// between a few APIs has all of them sampled.
const SKIPPED_REQUESTS: u8 = 6;

/// Follows one request at a time.
pub(super) struct PhaseTimer {
    requests_to_skip: u8,
    timed: Option<TimedRequest>,
}

struct TimedRequest {
    /// Its arrival, and the end of each phase that it has completed. The others are still the arrival.
    marks: [Instant; 5],
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Handling,
    /// It has this position among the unanswered requests.
    Unanswered {
        position: usize,
    },
    /// So many bytes have to be sent before its response is out.
    Sending {
        api: ApiKey,
        bytes: usize,
    },
}

const BEGUN: usize = 1;
const HANDLED: usize = 2;
const READY: usize = 3;
const QUEUED: usize = 4;

impl PhaseTimer {
    /// Connections begin at different requests. Otherwise short ones would only ever have their handshake timed.
    pub(super) fn new(connection_id: u64) -> Self {
        Self {
            requests_to_skip: (connection_id % u64::from(SKIPPED_REQUESTS + 1)) as u8,
            timed: None,
        }
    }

    /// Call this before a request is handled.
    pub(super) fn begin(&mut self, received_at: Instant) {
        if self.requests_to_skip > 0 {
            self.requests_to_skip -= 1;
        } else if self.timed.is_none() {
            self.requests_to_skip = SKIPPED_REQUESTS;
            let mut marks = [received_at; 5];
            marks[BEGUN] = Instant::now();
            let stage = Stage::Handling;
            self.timed = Some(TimedRequest { marks, stage });
        }
    }

    /// `position` is the number of earlier requests that are unanswered, or `None` if this one gets no response.
    pub(super) fn handled(&mut self, position: Option<usize>) {
        let Some(timed) = self
            .timed
            .as_mut()
            .filter(|timed| timed.stage == Stage::Handling)
        else {
            return;
        };
        let Some(position) = position else {
            self.timed = None;
            return;
        };

        timed.marks[HANDLED..=READY].fill(Instant::now());
        timed.stage = Stage::Unanswered { position };
    }

    /// The unanswered request at this position has finished waiting.
    pub(super) fn ready(&mut self, position: usize) {
        if let Some(timed) = &mut self.timed
            && timed.stage == (Stage::Unanswered { position })
        {
            timed.marks[READY] = Instant::now();
        }
    }

    /// The oldest unanswered request's response is now the last of `unsent_bytes`.
    pub(super) fn queued(&mut self, api: ApiKey, unsent_bytes: usize) {
        let Some(timed) = &mut self.timed else { return };
        match &mut timed.stage {
            Stage::Unanswered { position: 0 } => {
                timed.marks[QUEUED] = Instant::now();
                timed.stage = Stage::Sending {
                    api,
                    bytes: unsent_bytes,
                };
            }
            Stage::Unanswered { position } => *position -= 1,
            Stage::Handling | Stage::Sending { .. } => {}
        }
    }

    /// Returns the timed request's phases if these bytes complete its response.
    pub(super) fn sent(&mut self, sent_bytes: usize) -> Option<(ApiKey, PhaseTimes)> {
        let TimedRequest {
            marks,
            stage: Stage::Sending { api, bytes },
        } = self.timed.as_mut()?
        else {
            return None;
        };
        *bytes = bytes.saturating_sub(sent_bytes);
        if *bytes > 0 {
            return None;
        }

        let end = |phase: usize| marks.get(phase + 1).copied().unwrap_or_else(Instant::now);
        let phases = (*api, std::array::from_fn(|phase| end(phase) - marks[phase]));
        self.timed = None;
        Some(phases)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_request_behind_another_has_all_five_phases() {
        let pass = |ms| advance(Duration::from_millis(ms));
        let mut timer = PhaseTimer::new(0);
        let received_at = Instant::now();
        pass(1).await;
        timer.begin(received_at);
        pass(2).await;
        timer.handled(Some(1));
        timer.begin(received_at);
        timer.handled(Some(2));
        pass(3).await;
        timer.ready(1);
        pass(4).await;
        timer.ready(0);
        timer.queued(ApiKey::Fetch, 100);
        timer.queued(ApiKey::Produce, 130);
        timer.queued(ApiKey::Metadata, 200);
        assert_eq!(timer.sent(129), None);
        pass(5).await;

        let phases = [1, 2, 3, 4, 5].map(Duration::from_millis);
        assert_eq!(timer.sent(1), Some((ApiKey::Produce, phases)));
        assert_eq!(timer.sent(70), None);
    }

    #[test]
    fn every_seventh_request_is_timed_unless_it_has_no_response() {
        let mut timer = PhaseTimer::new(0);
        let mut is_timed = |request: &usize| {
            timer.begin(Instant::now());
            timer.handled((*request != 7).then_some(0));
            timer.queued(ApiKey::Produce, 1);
            timer.sent(1).is_some()
        };
        assert_eq!(Vec::from_iter((0..22).filter(&mut is_timed)), [0, 14, 21]);
    }
}
