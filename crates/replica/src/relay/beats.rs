//! The beats of one leader's broker.
//!
//! Invariants:
//! - Followers learn of beats in order, and of a beat only after its object is stored or given up.
//! - A record is withheld for a bounded time: a beat that is older than [`Beats::new`] allows goes directly, and so
//!   does everything while no beat is made.
//!
//! A *beat* puts the leader's new records into one object of the store, where followers in other racks read them. Until
//! then the records are *withheld* from their fetches. Records that go *directly* are fetched as usual.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use crate::FetchKey;

/// In place of a beat's number: the follower knows of none.
pub const NO_BEAT: i64 = -1;

/// The place of a follower's section in the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pointer {
    /// The object.
    pub key: String,
    /// The section's bytes in it.
    pub bytes: Range<u64>,
    /// Their CRC-32C.
    pub checksum: u32,
}

/// The records of one partition in a beat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Span {
    /// The partition.
    pub key: FetchKey,
    /// The epoch in which this broker leads it.
    pub leader_epoch: i32,
    /// Their offsets; empty for a partition that joins the relay here.
    pub offsets: Range<i64>,
}

/// The answer to a follower that asks for pointers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct News {
    /// The follower knows of all beats up to this one now.
    pub last_beat: i64,
    /// The records of the beats up to this one are not withheld any more.
    pub direct_through_beat: i64,
    /// Its sections, with their beats.
    pub pointers: Vec<(i64, Pointer)>,
}

/// The recent beats, the partitions in them, and the followers that ask for pointers.
#[derive(Debug)]
pub struct Beats {
    patience_ms: i64,
    last_begun: i64,
    direct_through_beat: i64,
    /// The beats after `direct_through_beat`.
    recent: VecDeque<Beat>,
    partitions: BTreeMap<FetchKey, Progress>,
    /// When each follower last asked.
    listeners: BTreeMap<i32, i64>,
    ticked_ms: i64,
    /// While it is set, followers are told of no beat, and so fetch as they do for any topic.
    is_paused: bool,
}

#[derive(Debug)]
struct Beat {
    number: i64,
    began_ms: i64,
    /// By follower; `None` while the object is being stored.
    pointers: Option<BTreeMap<i32, Pointer>>,
}

#[derive(Debug)]
struct Progress {
    leader_epoch: i32,
    /// The next beat takes the records from here on.
    end_offset: i64,
    /// The number of each recent beat that has records of the partition, and the first offset in it.
    starts: VecDeque<(i64, i64)>,
}

impl Beats {
    /// Returns a machine without beats. A request to the store may take `patience_ms`, and a beat needs two of them.
    pub fn new(patience_ms: i64) -> Self {
        Self {
            patience_ms,
            last_begun: 0,
            direct_through_beat: 0,
            recent: VecDeque::new(),
            partitions: BTreeMap::new(),
            listeners: BTreeMap::new(),
            ticked_ms: i64::MIN,
            is_paused: false,
        }
    }

    /// Notes that a follower asks for pointers.
    pub fn listen(&mut self, follower_id: i32, now_ms: i64) {
        self.listeners.insert(follower_id, now_ms);
    }

    /// Gives up the beats that are too old, and returns the followers that still ask. Call it before each round of
    /// beats.
    pub fn tick(&mut self, now_ms: i64) -> BTreeSet<i32> {
        self.ticked_ms = now_ms;
        self.listeners
            .retain(|_, asked_ms| now_ms - *asked_ms <= self.patience_ms);

        let overdue = self
            .recent
            .iter()
            .take_while(|beat| now_ms - beat.began_ms > 2 * self.patience_ms);
        if let Some(number) = overdue.last().map(|beat| beat.number) {
            self.send_directly_through(number);
        }
        self.listeners.keys().copied().collect()
    }

    /// Forgets the partitions that are not relayed any more. None of their records is withheld from now on.
    pub fn retain(&mut self, is_relayed: impl Fn(&FetchKey) -> bool) {
        self.partitions.retain(|key, _| is_relayed(key));
    }

    /// Returns the offset at which the partition's next span begins; `None` if it has to join first.
    pub fn next_offset(&self, key: FetchKey, leader_epoch: i32) -> Option<i64> {
        self.progress(key, leader_epoch)
            .map(|progress| progress.end_offset)
    }

    /// Begins a beat, and returns its number. It has to end by [`Beats::stored`] or [`Beats::failed`].
    pub fn begin(&mut self, spans: impl IntoIterator<Item = Span>, now_ms: i64) -> i64 {
        self.last_begun += 1;
        let number = self.last_begun;

        for Span {
            key,
            leader_epoch,
            offsets,
        } in spans
        {
            let joining = || Progress {
                leader_epoch,
                end_offset: offsets.start,
                starts: VecDeque::new(),
            };
            let progress = self.partitions.entry(key).or_insert_with(joining);
            // The offsets of a beat count only in their leader epoch.
            if progress.leader_epoch != leader_epoch {
                *progress = joining();
            }

            // Beats that go directly withhold nothing, so their offsets are no longer needed.
            progress
                .starts
                .retain(|(beat, _)| *beat > self.direct_through_beat);
            progress.starts.push_back((number, offsets.start));
            progress.end_offset = offsets.end;
        }

        self.recent.push_back(Beat {
            number,
            began_ms: now_ms,
            pointers: None,
        });
        number
    }

    /// Ends a beat. A follower without a pointer gets its records directly.
    pub fn stored(&mut self, number: i64, pointers: BTreeMap<i32, Pointer>) {
        // A beat that was given up meanwhile is gone, so nobody is pointed to a late object.
        if let Some(beat) = self.recent.iter_mut().find(|beat| beat.number == number) {
            beat.pointers = Some(pointers);
        }
    }

    /// Ends a beat whose object could not be stored. Earlier ones are not waited for either.
    pub fn failed(&mut self, number: i64) {
        self.send_directly_through(number);
    }

    /// Gives up all beats, and has every follower fetch at once.
    pub fn hurry(&mut self) {
        self.last_begun += 1;
        self.send_directly_through(self.last_begun);
    }

    /// Withholds nothing from now on, and lets the followers wait at the leader, until [`Beats::resume`].
    pub fn pause(&mut self) {
        self.is_paused = true;
        self.partitions.clear();
        self.hurry();
    }

    /// Tells the followers of beats again. Each partition has to join anew.
    pub fn resume(&mut self) {
        self.is_paused = false;
    }

    /// Returns the news for a follower that knows of the beats up to `after`; `None` if there is none.
    pub fn news(&self, follower_id: i32, after: i64) -> Option<News> {
        if self.is_paused {
            return (after != NO_BEAT).then_some(News {
                last_beat: NO_BEAT,
                direct_through_beat: self.direct_through_beat,
                pointers: Vec::new(),
            });
        }

        let ended = self
            .recent
            .iter()
            .map_while(|beat| Some((beat.number, beat.pointers.as_ref()?)));
        let last_beat = ended
            .clone()
            .last()
            .map_or(self.direct_through_beat, |(number, _)| number);

        let new = ended.filter(|(number, _)| *number > after);
        let pointers = new
            .filter_map(|(number, pointers)| Some((number, pointers.get(&follower_id)?.clone())));
        let direct_through_beat = self.direct_through_beat;
        (last_beat != after).then(|| News {
            last_beat,
            direct_through_beat,
            pointers: pointers.collect(),
        })
    }

    /// Returns the offset from which records are withheld from a follower that has finished the beats up to
    /// `finished_beat`; `None` if it gets all of them directly.
    pub fn offered_end(
        &self,
        key: FetchKey,
        leader_epoch: i32,
        finished_beat: i64,
        now_ms: i64,
    ) -> Option<i64> {
        let is_beating = now_ms.saturating_sub(self.ticked_ms) <= self.patience_ms;
        if !is_beating {
            return None;
        }
        let progress = self.progress(key, leader_epoch)?;
        let finished_beat = finished_beat.max(self.direct_through_beat);
        let awaited = progress
            .starts
            .iter()
            .find(|(beat, _)| *beat > finished_beat);
        Some(awaited.map_or(progress.end_offset, |(_, start_offset)| *start_offset))
    }

    fn progress(&self, key: FetchKey, leader_epoch: i32) -> Option<&Progress> {
        self.partitions
            .get(&key)
            .filter(|progress| progress.leader_epoch == leader_epoch)
    }

    fn send_directly_through(&mut self, number: i64) {
        self.direct_through_beat = self.direct_through_beat.max(number);
        self.recent.retain(|beat| beat.number > number);
    }
}

#[cfg(test)]
mod tests {
    use klamm_protocol::Uuid;

    use super::*;

    const KEY: FetchKey = FetchKey {
        topic_id: Uuid([7; 16]),
        partition: 0,
    };
    const EPOCH: i32 = 3;
    const FOLLOWER: i32 = 2;
    const PATIENCE_MS: i64 = 2000;

    /// The partition has joined at offset 10 in beat 1. Beat 2 has the offsets up to 20, and beat 3 up to 30.
    fn beats() -> Beats {
        let mut beats = Beats::new(PATIENCE_MS);
        beats.tick(0);
        for offsets in [10..10, 10..20, 20..30] {
            beats.begin(
                [Span {
                    key: KEY,
                    leader_epoch: EPOCH,
                    offsets,
                }],
                0,
            );
        }
        beats.stored(1, BTreeMap::new());
        beats
    }

    fn store(beats: &mut Beats, number: i64) {
        let pointer = Pointer {
            key: number.to_string(),
            bytes: 0..1,
            checksum: 0,
        };
        beats.stored(number, [(FOLLOWER, pointer)].into());
    }

    /// Returns the last beat, the last direct one, and those with a pointer.
    fn news(beats: &Beats, after: i64) -> Option<(i64, i64, Vec<i64>)> {
        let News {
            last_beat,
            direct_through_beat,
            pointers,
        } = beats.news(FOLLOWER, after)?;
        Some((
            last_beat,
            direct_through_beat,
            pointers.into_iter().map(|(beat, _)| beat).collect(),
        ))
    }

    #[test]
    fn a_follower_is_offered_the_records_of_the_beats_that_it_has_finished() {
        let beats = beats();
        assert_eq!(
            [1, 2, 3].map(|finished| beats.offered_end(KEY, EPOCH, finished, 0)),
            [10, 20, 30].map(Some)
        );
        assert_eq!(
            beats.offered_end(KEY, EPOCH + 1, 1, 0),
            None,
            "beats count only in their epoch"
        );
        assert_eq!(
            beats.offered_end(KEY, EPOCH, 1, PATIENCE_MS + 1),
            None,
            "no beats are made"
        );
    }

    #[test]
    fn pointers_come_in_order() {
        let mut beats = beats();
        store(&mut beats, 3);
        assert_eq!(news(&beats, 1), None);
        store(&mut beats, 2);
        assert_eq!(
            [1, 2].map(|after| news(&beats, after)),
            [Some((3, 0, vec![2, 3])), Some((3, 0, vec![3]))]
        );
    }

    #[test]
    fn a_failed_beat_goes_directly_and_nobody_is_pointed_to_its_late_object() {
        let mut beats = beats();
        beats.failed(2);
        store(&mut beats, 2);
        assert_eq!(news(&beats, 1), Some((2, 2, vec![])));
        assert_eq!(beats.offered_end(KEY, EPOCH, 1, 0), Some(20));
    }

    #[test]
    fn an_old_beat_and_a_hurry_release_the_records() {
        let (mut aged, mut hurried) = (beats(), beats());
        aged.tick(2 * PATIENCE_MS + 1);
        hurried.hurry();
        assert_eq!(
            aged.offered_end(KEY, EPOCH, 1, 2 * PATIENCE_MS + 1),
            Some(30)
        );
        assert_eq!(hurried.offered_end(KEY, EPOCH, 1, 0), Some(30));
        assert_eq!(news(&hurried, 1), Some((4, 4, vec![])));
    }

    #[test]
    fn a_pause_releases_the_records_and_ends_the_followers_beats() {
        let mut beats = beats();
        beats.pause();
        assert_eq!(beats.offered_end(KEY, EPOCH, 1, 0), None);
        assert_eq!(news(&beats, 1), Some((NO_BEAT, 4, vec![])));
        assert_eq!(news(&beats, NO_BEAT), None);

        beats.resume();
        assert_eq!(news(&beats, NO_BEAT), Some((4, 4, vec![])));
    }

    #[test]
    fn a_follower_that_stops_asking_is_forgotten() {
        let mut beats = beats();
        beats.listen(FOLLOWER, 0);
        assert_eq!(
            [PATIENCE_MS, PATIENCE_MS + 1].map(|now_ms| beats.tick(now_ms).len()),
            [1, 0]
        );
    }
}
