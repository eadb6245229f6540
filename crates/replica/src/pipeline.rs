//! The leader's side of a fetch session with several requests in flight (docs/decisions/043-pipelined-fetches.md).
//!
//! A request names where the follower's log ends, as in Kafka. But an answer goes on where the one before it has ended, so
//! no record is sent twice, and none waits for an acknowledgement. The follower numbers each such series of answers, a
//! *run*. A new number takes the leader back to the position that the request names.
//!
//! The caller tells the machine of each request when it arrives: [`Pipeline::note_taken`], [`Pipeline::forget`] and
//! [`Pipeline::name`]. It then answers the requests in turn: [`Pipeline::take_changes`], [`Pipeline::next_read`], and the
//! `note_` methods for what the answer holds. Runs change only between two answers, so an answer has the number of the run
//! in which it was read. [`Pipeline::take_acknowledgement`] may end a turn, and spares the next one an idle partition.

use std::collections::{BTreeMap, HashMap, VecDeque};

use foldhash::fast::RandomState;

use crate::epoch_end::EpochEnd;
use crate::fetch_session::{FetchParams, PartitionKey};

/// Answers with records that may be under way, whatever the follower's window is.
const ANSWERS_UNDER_WAY_MAX: usize = 1024;

/// One partition's entry in a pipelined fetch request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PipelineEntry {
    /// The position of the follower's log.
    pub wanted: FetchParams,
    /// The number of the run.
    pub run: i32,
    /// Whether each answer has to be acknowledged before the next one is read.
    pub is_stepwise: bool,
}

/// The combined session changes of all requests since the last turn.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SessionChanges {
    /// The newest position of each partition that was named.
    pub partitions: Vec<(PartitionKey, FetchParams)>,
    /// The partitions that leave the session first. One that begins a run is among them too, so that the session
    /// does not rely on an answer that the follower has dropped.
    pub forgotten: Vec<PartitionKey>,
}

/// Tracks the data that a leader has sent to a follower, and the follower's requests since then.
#[derive(Debug, Default)]
pub struct Pipeline {
    /// The newest word on each partition since the last turn; `None` if it was forgotten.
    changes: BTreeMap<PartitionKey, Option<PipelineEntry>>,
    runs_by_key: HashMap<PartitionKey, Run, RandomState>,
    /// The number of answers so far.
    answers: i64,
    /// The answers with records that the follower has not taken yet, the oldest first.
    under_way: VecDeque<Answer>,
    under_way_bytes: usize,
    window_bytes: usize,
}

#[derive(Debug, Clone, Copy)]
struct Run {
    number: i32,
    is_stepwise: bool,
    /// Whether a request has named it since the last turn, and was counted on its arrival.
    is_counted: bool,
    state: RunState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RunState {
    /// The follower has all that was sent.
    Acknowledged,
    /// The records up to here are under way.
    Ahead(EpochEnd),
    /// An error or a divergence was sent. Each further answer would repeat it.
    Ended,
}

#[derive(Debug, Clone, Copy)]
struct Answer {
    number: i64,
    record_bytes: usize,
}

impl Pipeline {
    /// Notes how many answers the follower has taken, and how many bytes of records it lets be under way.
    pub fn note_taken(&mut self, answers: i64, window_bytes: usize) {
        self.window_bytes = window_bytes;
        while let Some(taken) = self.under_way.pop_front_if(|sent| sent.number <= answers) {
            self.under_way_bytes -= taken.record_bytes;
        }
    }

    /// Notes that a partition leaves the session.
    pub fn forget(&mut self, key: PartitionKey) {
        self.changes.insert(key, None);
    }

    /// Notes what a request says of a partition. Returns true if a fetch that waits has to be answered, because only the
    /// next one can serve the partition.
    pub fn name(&mut self, key: PartitionKey, named: PipelineEntry) -> bool {
        let is_served = self
            .runs_by_key
            .get(&key)
            .is_some_and(|run| run.number == named.run && !run.is_held());
        self.changes.insert(key, Some(named));
        !is_served
    }

    /// Returns the end of the records that are still under way to a follower at this position, if there are any.
    pub fn sent_end_offset(&self, key: &PartitionKey, named: &PipelineEntry) -> Option<i64> {
        match self.runs_by_key.get(key)?.state_after(named) {
            RunState::Ahead(sent) => Some(sent.end_offset),
            RunState::Acknowledged | RunState::Ended => None,
        }
    }

    /// Whether the window has no room for another answer with records. It has room while nothing is under way.
    pub fn is_full(&self) -> bool {
        self.under_way_bytes >= self.window_bytes.max(1)
            || self.under_way.len() >= ANSWERS_UNDER_WAY_MAX
    }

    /// Begins a request's turn, and returns what it has to change in the session.
    pub fn take_changes(&mut self) -> SessionChanges {
        let mut changes = SessionChanges::default();
        for (key, named) in std::mem::take(&mut self.changes) {
            let Some(named) = named else {
                self.runs_by_key.remove(&key);
                changes.forgotten.push(key);
                continue;
            };

            let known = self.runs_by_key.get(&key).copied();
            if known.is_some_and(|run| run.number != named.run) {
                changes.forgotten.push(key.clone());
            }

            let run = Run {
                number: named.run,
                is_stepwise: named.is_stepwise,
                is_counted: true,
                state: known.map_or(RunState::Acknowledged, |run| run.state_after(&named)),
            };
            self.runs_by_key.insert(key.clone(), run);
            changes.partitions.push((key, named.wanted));
        }
        changes
    }

    /// Returns the position from which the next answer reads a partition that the follower has at `wanted`; `None` if the
    /// answer leaves it out.
    pub fn next_read(&self, key: &PartitionKey, wanted: FetchParams) -> Option<FetchParams> {
        let run = self.runs_by_key.get(key)?;
        if self.is_full() || run.is_held() {
            return None;
        }

        Some(match run.state {
            RunState::Ahead(sent) => FetchParams {
                fetch_offset: sent.end_offset,
                last_fetched_epoch: sent.epoch,
                ..wanted
            },
            RunState::Acknowledged | RunState::Ended => wanted,
        })
    }

    /// Returns whether this turn has to tell the leader machine of a partition's position, which it then reads from.
    /// That keeps an idle follower caught up. A position that a request has named counts only once, or the follower would
    /// pass for one that makes no progress.
    pub fn must_count(&mut self, key: &PartitionKey) -> bool {
        // A request on another thread may have come since the turn began. The turn's position is then outdated.
        if self.changes.contains_key(key) {
            return false;
        }

        self.runs_by_key.get_mut(key).is_some_and(|run| {
            let was_counted = std::mem::take(&mut run.is_counted);
            !was_counted && run.state == RunState::Acknowledged
        })
    }

    /// Returns the number of a partition's run, 0 if it has none.
    pub fn run(&self, key: &PartitionKey) -> i32 {
        self.runs_by_key.get(key).map_or(0, |run| run.number)
    }

    /// Notes that the answer has a partition's records up to `end`.
    pub fn note_records(&mut self, key: &PartitionKey, end: EpochEnd) {
        if let Some(run) = self.runs_by_key.get_mut(key) {
            run.state = RunState::Ahead(end);
        }
    }

    /// Notes that the answer has an error or a divergence for a partition, which ends its run.
    pub fn note_refusal(&mut self, key: &PartitionKey) {
        if let Some(run) = self.runs_by_key.get_mut(key) {
            run.state = RunState::Ended;
        }
    }

    /// Takes a partition's change if it only acknowledges all that was sent, at the position `read_from` from which
    /// this turn has read. The result is as if it had arrived before the turn. Returns true if the caller has to put
    /// that position into the session.
    pub fn take_acknowledgement(&mut self, key: &PartitionKey, read_from: FetchParams) -> bool {
        let Some(&Some(named)) = self.changes.get(key) else {
            return false;
        };
        let Some(run) = self.runs_by_key.get_mut(key) else {
            return false;
        };

        let expected = PipelineEntry {
            wanted: read_from,
            run: run.number,
            is_stepwise: run.is_stepwise,
        };
        if named != expected || run.state_after(&named) != RunState::Acknowledged {
            return false;
        }

        run.state = RunState::Acknowledged;
        run.is_counted = false;
        self.changes.remove(key);
        true
    }

    /// Notes that the answer leaves, with so many bytes of records.
    pub fn note_answer(&mut self, record_bytes: usize) {
        self.answers += 1;
        if record_bytes > 0 {
            self.under_way_bytes += record_bytes;
            self.under_way.push_back(Answer {
                number: self.answers,
                record_bytes,
            });
        }
    }
}

impl Run {
    /// Whether nothing is sent until the follower names the partition again.
    fn is_held(&self) -> bool {
        match self.state {
            RunState::Acknowledged => false,
            RunState::Ahead(_) => self.is_stepwise,
            RunState::Ended => true,
        }
    }

    fn state_after(&self, named: &PipelineEntry) -> RunState {
        match self.state {
            _ if named.run != self.number => RunState::Acknowledged,
            RunState::Ahead(sent) if named.wanted.fetch_offset >= sent.end_offset => {
                RunState::Acknowledged
            }
            state => state,
        }
    }
}

#[cfg(test)]
mod tests {
    use klamm_protocol::Uuid;

    use super::*;
    use crate::fetch_session::TopicKey;

    const KEY: PartitionKey = PartitionKey {
        topic: TopicKey::Id(Uuid([7; 16])),
        partition: 0,
    };

    fn at(run: i32, fetch_offset: i64) -> PipelineEntry {
        let wanted = FetchParams {
            fetch_offset,
            max_bytes: 1000,
            current_leader_epoch: 5,
            last_fetched_epoch: 4,
            log_start_offset: 0,
            high_watermark: i64::MAX,
        };
        PipelineEntry {
            wanted,
            run,
            is_stepwise: false,
        }
    }

    /// Sends 100 bytes of records of epoch 5.
    fn send_up_to(pipeline: &mut Pipeline, end_offset: i64) {
        let end = EpochEnd {
            epoch: 5,
            end_offset,
        };
        pipeline.note_records(&KEY, end);
        pipeline.note_answer(100);
    }

    /// A follower at `first`, to which the records up to 20 are under way.
    fn ahead(first: PipelineEntry) -> Pipeline {
        let mut pipeline = Pipeline::default();
        pipeline.note_taken(0, 1000);
        assert!(pipeline.name(KEY, first));
        assert_eq!(pipeline.take_changes().partitions, [(KEY, first.wanted)]);
        assert_eq!(pipeline.next_read(&KEY, first.wanted), Some(first.wanted));
        send_up_to(&mut pipeline, 20);
        pipeline
    }

    fn next_offset(pipeline: &Pipeline, named: PipelineEntry) -> Option<i64> {
        Some(pipeline.next_read(&KEY, named.wanted)?.fetch_offset)
    }

    #[test]
    fn an_answer_goes_on_where_the_last_one_has_ended() {
        let mut pipeline = ahead(at(1, 10));
        let read = pipeline.next_read(&KEY, at(1, 10).wanted).unwrap();
        assert_eq!((read.fetch_offset, read.last_fetched_epoch), (20, 5));
        send_up_to(&mut pipeline, 30);

        assert!(!pipeline.name(KEY, at(1, 20)));
        assert_eq!(pipeline.sent_end_offset(&KEY, &at(1, 20)), Some(30));
        assert_eq!(pipeline.sent_end_offset(&KEY, &at(1, 30)), None);
        assert_eq!(pipeline.take_changes().forgotten, []);
        assert_eq!(next_offset(&pipeline, at(1, 20)), Some(30));
    }

    #[test]
    fn a_new_run_goes_back_to_the_followers_position_at_the_next_turn() {
        let mut pipeline = ahead(at(1, 10));
        assert!(pipeline.name(KEY, at(2, 7)));
        assert_eq!(pipeline.sent_end_offset(&KEY, &at(2, 7)), None);
        assert_eq!(pipeline.run(&KEY), 1, "the waiting fetch has read in it");

        let changes = SessionChanges {
            partitions: vec![(KEY, at(2, 7).wanted)],
            forgotten: vec![KEY],
        };
        assert_eq!(pipeline.take_changes(), changes);
        assert_eq!(pipeline.run(&KEY), 2);
        assert_eq!(next_offset(&pipeline, at(2, 7)), Some(7));
    }

    #[test]
    fn a_refusal_is_sent_once_in_a_run() {
        let mut pipeline = ahead(at(1, 10));
        pipeline.note_refusal(&KEY);
        pipeline.name(KEY, at(1, 20));
        pipeline.take_changes();
        assert_eq!(next_offset(&pipeline, at(1, 20)), None);

        pipeline.name(KEY, at(2, 20));
        pipeline.take_changes();
        assert_eq!(next_offset(&pipeline, at(2, 20)), Some(20));
    }

    #[test]
    fn a_stepwise_run_waits_for_each_acknowledgement() {
        let stepwise = |fetch_offset| PipelineEntry {
            is_stepwise: true,
            ..at(1, fetch_offset)
        };
        let mut pipeline = ahead(stepwise(10));
        assert_eq!(next_offset(&pipeline, stepwise(10)), None);

        assert!(pipeline.name(KEY, stepwise(20)));
        pipeline.take_changes();
        assert_eq!(next_offset(&pipeline, stepwise(20)), Some(20));
    }

    #[test]
    fn a_full_window_holds_records_back_until_answers_are_taken() {
        let mut pipeline = ahead(at(1, 10));
        pipeline.note_answer(0);
        send_up_to(&mut pipeline, 30);

        pipeline.note_taken(0, 200);
        assert_eq!(next_offset(&pipeline, at(1, 10)), None);
        pipeline.note_taken(2, 200);
        assert_eq!(next_offset(&pipeline, at(1, 20)), Some(30));

        pipeline.note_taken(2, 0);
        assert!(pipeline.is_full());
        pipeline.note_taken(3, 0);
        assert!(!pipeline.is_full(), "nothing is under way");
    }

    #[test]
    fn a_turn_counts_only_positions_that_the_follower_has_reached() {
        let mut pipeline = ahead(at(1, 10));
        assert!(!pipeline.must_count(&KEY));
        assert!(!pipeline.must_count(&KEY), "it reads beyond the follower");

        pipeline.name(KEY, at(1, 20));
        pipeline.take_changes();
        assert!(!pipeline.must_count(&KEY), "it has counted on its arrival");
        assert!(pipeline.must_count(&KEY));
    }

    #[test]
    fn a_turn_does_not_count_a_position_that_the_follower_has_taken_back() {
        let mut pipeline = ahead(at(1, 10));
        pipeline.name(KEY, at(1, 20));
        pipeline.take_changes();
        assert!(!pipeline.must_count(&KEY));

        pipeline.name(KEY, at(2, 7));
        assert!(!pipeline.must_count(&KEY));
    }

    #[test]
    fn an_acknowledgement_of_all_records_leaves_the_next_turn_no_change() {
        let mut pipeline = ahead(at(1, 10));
        let read_from = at(1, 20).wanted;
        assert!(!pipeline.take_acknowledgement(&KEY, read_from));

        pipeline.name(KEY, at(1, 20));
        assert!(pipeline.take_acknowledgement(&KEY, read_from));
        assert_eq!(pipeline.take_changes(), SessionChanges::default());
        assert!(pipeline.must_count(&KEY));
    }

    #[test]
    fn any_other_change_is_left_for_the_next_turn() {
        let stepwise = PipelineEntry {
            is_stepwise: true,
            ..at(1, 20)
        };
        for (named, sent_end) in [
            (at(1, 15), 20),
            (at(2, 20), 20),
            (stepwise, 20),
            (at(1, 20), 30),
        ] {
            let mut pipeline = ahead(at(1, 10));
            send_up_to(&mut pipeline, sent_end);
            pipeline.name(KEY, named);

            assert!(!pipeline.take_acknowledgement(&KEY, at(1, 20).wanted));
            assert_eq!(pipeline.take_changes().partitions, [(KEY, named.wanted)]);
        }
    }

    #[test]
    fn the_newest_word_on_a_partition_counts() {
        let mut pipeline = ahead(at(1, 10));
        pipeline.name(KEY, at(1, 20));
        pipeline.forget(KEY);

        let changes = SessionChanges {
            partitions: vec![],
            forgotten: vec![KEY],
        };
        assert_eq!(pipeline.take_changes(), changes);
        assert_eq!(pipeline.run(&KEY), 0);
    }
}
