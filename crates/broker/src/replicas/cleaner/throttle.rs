//! `log.cleaner.io.max.bytes.per.second`: one limit for all rounds of compaction, which take turns.

use super::Topics;
use crate::limits::CLEANER_BURST_MS;

/// The limit of both lanes. The internal topics come first, and users' topics get what they leave.
pub(super) struct Throttles {
    all: Throttle,
    internal: Throttle,
}

impl Throttles {
    pub(super) fn new(now_ms: i64) -> Self {
        Self {
            all: Throttle::new(now_ms),
            internal: Throttle::new(now_ms),
        }
    }

    /// Counts bytes, and returns a ticket for them.
    pub(super) fn spend(&mut self, topics: Topics, bytes: u64) -> u64 {
        let ticket = self.all.spend(bytes);
        match topics {
            Topics::Users => ticket,
            Topics::Internal => self.internal.spend(bytes),
        }
    }

    /// Whether the round with this ticket may go on.
    pub(super) fn allows(
        &mut self,
        topics: Topics,
        ticket: u64,
        bytes_per_second: f64,
        now_ms: i64,
    ) -> bool {
        // The time counts for all in any case, or the internal topics would leave a debt to the next user's round.
        let is_allowed = self.all.allows(ticket, bytes_per_second, now_ms);
        match topics {
            Topics::Users => is_allowed,
            Topics::Internal => self.internal.allows(ticket, bytes_per_second, now_ms),
        }
    }
}

/// Counts the bytes that rounds have used, and those that the time has allowed.
struct Throttle {
    spent: u64,
    allowed: f64,
    at_ms: i64,
}

impl Throttle {
    fn new(now_ms: i64) -> Self {
        Self {
            spent: 0,
            allowed: 0.0,
            at_ms: now_ms,
        }
    }

    /// Counts bytes, and returns a ticket for them. Tickets are allowed in their order, so a busy round cannot
    /// starve another.
    fn spend(&mut self, bytes: u64) -> u64 {
        self.spent += bytes;
        self.spent
    }

    /// Whether the round with this ticket may go on. Kafka's default is no limit, and neither is one of 0 or less.
    fn allows(&mut self, ticket: u64, bytes_per_second: f64, now_ms: i64) -> bool {
        // A round that waits asks often. So a longer time is one in which nothing was compacted, and is not saved up.
        let elapsed_ms = (now_ms - self.at_ms).clamp(0, CLEANER_BURST_MS as i64);
        self.at_ms = now_ms;

        let is_limited = bytes_per_second > 0.0 && bytes_per_second < f64::MAX;
        self.allowed = if is_limited {
            let bytes_per_ms = bytes_per_second / 1000.0;
            let allowed_max = self.spent as f64 + bytes_per_ms * CLEANER_BURST_MS as f64;
            allowed_max.min(self.allowed + bytes_per_ms * elapsed_ms as f64)
        } else {
            self.spent as f64
        };
        self.allowed >= ticket as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Asks every 10 ms from `from_ms` on, and returns when the ticket is allowed.
    fn allowed_at(throttle: &mut Throttle, ticket: u64, from_ms: i64) -> i64 {
        let mut times = (from_ms..).step_by(10);
        times
            .find(|now_ms| throttle.allows(ticket, 1000.0, *now_ms))
            .unwrap()
    }

    #[test]
    fn rounds_share_the_limit_in_their_order() {
        let mut throttle = Throttle::new(0);
        let first = throttle.spend(2000);
        let second = throttle.spend(500);
        assert_eq!(allowed_at(&mut throttle, first, 0), 2000);

        let third = throttle.spend(2000);
        assert_eq!(allowed_at(&mut throttle, second, 2000), 2500);
        assert_eq!(allowed_at(&mut throttle, third, 2500), 4500);
    }

    #[test]
    fn internal_topics_pass_a_waiting_round_whose_next_turn_pays_for_them() {
        let mut throttles = Throttles::new(0);
        throttles.spend(Topics::Users, 5000);
        let internal = throttles.spend(Topics::Internal, 1000);
        let user = throttles.spend(Topics::Users, 1000);

        let mut times = (0..).step_by(10);
        let mut allowed_at =
            |topics, ticket| times.find(|now_ms| throttles.allows(topics, ticket, 1000.0, *now_ms));
        assert_eq!(allowed_at(Topics::Internal, internal), Some(1000));
        assert_eq!(allowed_at(Topics::Users, user), Some(7000));
    }

    #[test]
    fn an_idle_time_is_not_saved_up() {
        let mut throttle = Throttle::new(0);
        let ticket = throttle.spend(1000);
        assert_eq!(allowed_at(&mut throttle, ticket, 60_000), 60_900);
    }

    #[test]
    fn a_lifted_limit_frees_a_waiting_round_and_leaves_no_debt() {
        for no_limit in [f64::MAX, 0.0, -1.0] {
            let mut throttle = Throttle::new(0);
            let ticket = throttle.spend(1 << 30);
            assert!(!throttle.allows(ticket, 1.0, 0));
            assert!(throttle.allows(ticket, no_limit, 0));

            let ticket = throttle.spend(1000);
            assert_eq!(allowed_at(&mut throttle, ticket, 0), 1000);
        }
    }
}
