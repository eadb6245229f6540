//! Counts the producer ids that each client takes. A program that opens a producer for each request makes every
//! partition that it writes to remember millions of them.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::limits::PRODUCER_ID_TAKERS_MAX;

const HOUR_MS: i64 = 3_600_000;

/// A run of hexadecimal digits and dashes counts as random from this length on.
const RANDOM_CHARS_MIN: usize = 8;

/// A user's name, and the [`stem`] of a client id.
type Name = (String, String);

/// The clients that have taken producer ids here.
#[derive(Default)]
pub(crate) struct ProducerIdTakers(Mutex<BTreeMap<Name, IdUsage>>);

/// The ids of one client in its present hour, which begins with its first id.
#[derive(Clone, Copy, Default)]
struct IdUsage {
    since_ms: i64,
    count: i64,
    /// The count of the hour before.
    former_count: i64,
    refused: i64,
}

/// A client has had all ids of its hour.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TooManyIds {
    /// Only the first refusal of an hour is worth an event.
    pub(crate) is_first: bool,
}

/// A client, as the doctor shows it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Taker {
    pub(crate) user: String,
    pub(crate) client_id: String,
    /// The ids of its present hour or of the one before, whichever are more.
    pub(crate) per_hour: i64,
    pub(crate) refused: i64,
}

impl IdUsage {
    /// Returns the counts for the hour that `now_ms` lies in.
    fn at(self, now_ms: i64) -> Self {
        match (now_ms - self.since_ms) / HOUR_MS {
            0 => self,
            1 => Self {
                since_ms: self.since_ms + HOUR_MS,
                former_count: self.count,
                ..Self::default()
            },
            _ => Self {
                since_ms: now_ms,
                ..Self::default()
            },
        }
    }

    fn per_hour(self) -> i64 {
        self.count.max(self.former_count)
    }
}

impl ProducerIdTakers {
    /// Counts one id, unless the client has had `per_hour_max`; 0 is no limit. The time is monotonic.
    pub(crate) fn take(
        &self,
        user: &str,
        client_id: &str,
        per_hour_max: i64,
        now_ms: i64,
    ) -> Result<(), TooManyIds> {
        let name = (user.to_owned(), stem(client_id));
        let mut takers = self.0.lock();
        // A full table forgets the client with the fewest ids, so many new names cannot push a greedy one out.
        if takers.len() >= PRODUCER_ID_TAKERS_MAX && !takers.contains_key(&name) {
            let least = takers
                .iter()
                .min_by_key(|(_, taken)| taken.at(now_ms).per_hour());
            if let Some(least) = least.map(|(name, _)| name.clone()) {
                takers.remove(&least);
            }
        }

        let taken = takers.entry(name).or_insert(IdUsage {
            since_ms: now_ms,
            ..IdUsage::default()
        });
        *taken = taken.at(now_ms);
        if per_hour_max > 0 && taken.count >= per_hour_max {
            taken.refused += 1;
            return Err(TooManyIds {
                is_first: taken.refused == 1,
            });
        }

        taken.count += 1;
        // Earlier refusals no longer count, since the limit may have been raised.
        taken.refused = 0;
        Ok(())
    }

    /// Returns the clients that take the most, in that order.
    pub(crate) fn greediest(&self, count_max: usize, now_ms: i64) -> Vec<Taker> {
        let taker = |((user, client_id), taken): (&Name, &IdUsage)| {
            let taken = taken.at(now_ms);
            let user = user.clone();
            let client_id = client_id.clone();
            Taker {
                user,
                client_id,
                per_hour: taken.per_hour(),
                refused: taken.refused,
            }
        };

        let mut all: Vec<_> = self
            .0
            .lock()
            .iter()
            .map(taker)
            .filter(|taker| taker.per_hour > 0)
            .collect();
        all.sort_by_key(|taker| std::cmp::Reverse(taker.per_hour));
        all.truncate(count_max);
        all
    }
}

/// Returns the part of a client id that all producers of a program share. It has `*` in place of a UUID or a hash, and
/// no number at its end, where Java counts its producers.
fn stem(client_id: &str) -> String {
    let may_be_random = |char: char| char.is_ascii_hexdigit() || char == '-';
    let mut stem = String::new();
    for piece in client_id.split_inclusive(|char| !may_be_random(char)) {
        let run = piece.trim_end_matches(|char| !may_be_random(char));
        let is_random =
            run.len() >= RANDOM_CHARS_MIN && run.contains(|char: char| char.is_ascii_digit());
        stem.extend([if is_random { "*" } else { run }, &piece[run.len()..]]);
    }
    stem.trim_end_matches(|last: char| last.is_ascii_digit())
        .to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_random_parts_of_client_ids_do_not_count() {
        let ids = [
            "app-6fa459ea-ee8a-3ca4-894e-db77e160355e",
            "sink_0123abcd_x",
            "producer-12",
            "décade-feed",
        ];
        assert_eq!(
            ids.map(stem),
            ["app*", "sink_*_x", "producer-", "décade-feed"]
        );
    }

    #[test]
    fn numbered_producers_share_a_limit_that_ends_with_the_hour() {
        let takers = ProducerIdTakers::default();
        let refused = |is_first| Err(TooManyIds { is_first });
        let taken =
            [1, 2, 3, 4].map(|number| takers.take("alice", &format!("producer-{number}"), 2, 1000));
        assert_eq!(taken, [Ok(()), Ok(()), refused(true), refused(false)]);
        assert_eq!(takers.take("bob", "producer-5", 2, 1000), Ok(()));
        let alice = |refused| Taker {
            user: "alice".into(),
            client_id: "producer-".into(),
            per_hour: 2,
            refused,
        };
        assert_eq!(takers.greediest(1, 1000), [alice(2)]);
        assert_eq!(
            takers.take("alice", "producer-6", 2, 1000 + HOUR_MS),
            Ok(())
        );
        assert_eq!(takers.greediest(1, 1000 + HOUR_MS), [alice(0)]);
        assert_eq!(takers.greediest(9, 1000 + 3 * HOUR_MS), []);
    }

    #[test]
    fn many_names_do_not_push_the_greediest_out() {
        let takers = ProducerIdTakers::default();
        (0..2).for_each(|_| takers.take("a", "greedy", 0, 0).unwrap());
        (0..2 * PRODUCER_ID_TAKERS_MAX)
            .for_each(|number| takers.take(&number.to_string(), "c", 0, 0).unwrap());
        let all = takers.greediest(usize::MAX, 0);
        assert_eq!(
            (all.len(), &*all[0].client_id),
            (PRODUCER_ID_TAKERS_MAX, "greedy")
        );
    }
}
