//! After a failure of the store, records go directly without waiting for it, until a probe succeeds.

/// The time between the end of a failed request and the next probe.
const PROBE_PAUSE_MS: i64 = 500;

/// The use that may be made of the store now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Permit {
    /// Records wait for the request.
    Relied,
    /// The request is made only to see whether the store works again. Its records go directly.
    Probe,
    /// No request is made.
    Denied,
}

/// The trust in a store, for one kind of request.
#[derive(Debug, Default)]
pub struct Breaker {
    /// `None` while the store is trusted. `i64::MAX` while a probe is under way.
    next_probe_ms: Option<i64>,
}

impl Breaker {
    /// Returns the permit for one request. The outcome of a probe must be told, or no other is made.
    pub fn permit(&mut self, now_ms: i64) -> Permit {
        match &mut self.next_probe_ms {
            None => Permit::Relied,
            Some(due_ms) if now_ms >= *due_ms => {
                *due_ms = i64::MAX;
                Permit::Probe
            }
            Some(_) => Permit::Denied,
        }
    }

    /// Notes the outcome of a request.
    pub fn ended(&mut self, permit: Permit, has_succeeded: bool, now_ms: i64) {
        // Requests from before a failure may end in any order, so only a probe restores the trust.
        if permit == Permit::Probe || self.next_probe_ms.is_none() {
            self.next_probe_ms = (!has_succeeded).then_some(now_ms + PROBE_PAUSE_MS);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Permit::{Denied, Probe, Relied};
    use super::*;

    #[test]
    fn one_probe_at_a_time_follows_a_failure() {
        let mut breaker = Breaker::default();
        assert_eq!(breaker.permit(0), Relied);
        breaker.ended(Relied, false, 0);
        breaker.ended(Relied, true, 0);
        assert_eq!(
            [499, 500, 9000].map(|now_ms| breaker.permit(now_ms)),
            [Denied, Probe, Denied]
        );
        breaker.ended(Probe, false, 9000);
        assert_eq!(breaker.permit(9500), Probe);
        breaker.ended(Probe, true, 9600);
        assert_eq!(breaker.permit(9600), Relied);
    }
}
