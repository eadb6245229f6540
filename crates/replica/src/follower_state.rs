//! A leader's view of one follower.

/// The inputs of a step besides the leader's own state.
#[derive(Debug, Clone, Copy)]
pub struct LogPosition {
    /// A time that never goes back, in milliseconds.
    pub now_ms: i64,
    /// The log's high watermark.
    pub high_watermark: i64,
    /// The log end offset.
    pub end_offset: i64,
    /// Up to where the leader's own copy counts: the log's end, or what is flushed where records are to be
    /// flushed before they count.
    pub own_offset: i64,
    /// The offset up to which the leader's copy counts while no other replica is in the ISR. It is
    /// the durable offset, unless `klamm.durable.writes.enable` is off.
    pub sole_copy_offset: i64,
    /// `replica.lag.time.max.ms`.
    pub lag_time_max_ms: i64,
    /// `min.insync.replicas`.
    pub min_insync_replicas: i32,
}

/// A fetch by a follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerFetch {
    /// The follower's broker id.
    pub replica_id: i32,
    /// The incarnation of that broker, −1 where the request does not say.
    pub broker_epoch: i64,
    /// Its fetch offset, which is its log end offset.
    pub fetch_offset: i64,
    /// Its log start offset.
    pub log_start_offset: i64,
    /// The end of the records that it can have so far, if later ones are on their way through the store.
    pub offered_end_offset: Option<i64>,
    /// The end of the records that answers to its earlier fetches are still bringing, if there are any.
    pub sent_end_offset: Option<i64>,
}

/// An offset of a follower that has not fetched yet.
pub(crate) const UNKNOWN_OFFSET: i64 = -1;
/// A time before all others.
const NEVER_MS: i64 = i64::MIN;

/// A follower outside the ISR that has not fetched for this long holds no commit up.
const JOINING_SILENCE_MS_MAX: i64 = 2000;

/// A follower as its fetches show it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerState {
    /// Its log start offset, or −1 before its first fetch.
    pub log_start_offset: i64,
    /// Its log end offset, or −1 before its first fetch.
    pub end_offset: i64,
    /// When it last had all that the leader had.
    pub caught_up_ms: i64,
    /// The epoch of its broker when it fetched: −1 where it does not say, none until it fetched.
    pub(crate) fetched_epoch: Option<i64>,
    /// Its broker's epoch in the metadata. `None` while the broker may not be in the ISR.
    pub(crate) registered_epoch: Option<i64>,
    last_fetch_ms: i64,
    /// The leader's log end at `leader_end_ms`. A follower that fetches from here was caught up then.
    leader_end_offset: i64,
    /// The time of the latest fetch, or of an earlier one whose records are still on their way.
    leader_end_ms: i64,
    /// Its latest fetch asked again for records that it was offered before, as that of a full disk does.
    is_stalled: bool,
}

impl FollowerState {
    pub(crate) fn new(is_in_sync: bool, moment: LogPosition) -> Self {
        Self {
            log_start_offset: UNKNOWN_OFFSET,
            end_offset: UNKNOWN_OFFSET,
            caught_up_ms: if is_in_sync { moment.now_ms } else { NEVER_MS },
            fetched_epoch: None,
            registered_epoch: None,
            last_fetch_ms: NEVER_MS,
            leader_end_offset: UNKNOWN_OFFSET,
            leader_end_ms: NEVER_MS,
            is_stalled: false,
        }
    }

    /// Restarts the clock of the lag. An in-sync follower gets the whole of
    /// `replica.lag.time.max.ms` to fetch.
    pub(crate) fn start_epoch(&mut self, is_in_sync: bool, moment: LogPosition) {
        let since_ms = if is_in_sync { moment.now_ms } else { NEVER_MS };
        self.caught_up_ms = since_ms;
        self.last_fetch_ms = since_ms;
        self.leader_end_ms = since_ms;
        self.leader_end_offset = moment.end_offset;
    }

    /// Forgets the follower's offsets, because it may have truncated since its last fetch.
    pub(crate) fn forget_log(&mut self) {
        self.log_start_offset = UNKNOWN_OFFSET;
        self.end_offset = UNKNOWN_OFFSET;
        self.fetched_epoch = None;
    }

    /// Records a fetch. A follower that fetches from the log end is caught up. One that fetches
    /// from what was the log end at its previous fetch was caught up at that time. Without the
    /// second rule, constant writes would push every follower out of the ISR. Records that the relay
    /// withholds do not count, for the same reason.
    pub(crate) fn note_fetch(&mut self, fetch: FollowerFetch, moment: LogPosition) {
        let end_offset = fetch
            .offered_end_offset
            .map_or(moment.end_offset, |end| end.min(moment.end_offset));
        if fetch.fetch_offset >= end_offset {
            self.caught_up_ms = self.caught_up_ms.max(moment.now_ms);
        } else if fetch.fetch_offset >= self.leader_end_offset {
            self.caught_up_ms = self.caught_up_ms.max(self.leader_end_ms);
        }

        let is_behind = fetch.fetch_offset < self.leader_end_offset;
        self.is_stalled =
            is_behind && fetch.fetch_offset == self.end_offset && fetch.sent_end_offset.is_none();
        self.end_offset = fetch.fetch_offset;
        self.log_start_offset = fetch.log_start_offset;
        self.fetched_epoch = Some(fetch.broker_epoch);
        self.last_fetch_ms = moment.now_ms;

        // With several fetches in flight, the next one comes before the records of this one have arrived. A mark that
        // moved with each fetch would never be reached, so it stays while all records below it are on their way.
        let is_all_sent = fetch
            .sent_end_offset
            .is_some_and(|sent| sent >= self.leader_end_offset);
        if !(is_behind && is_all_sent) {
            self.leader_end_offset = self.leader_end_offset.max(end_offset);
            self.leader_end_ms = moment.now_ms;
        }
    }

    /// Whether the follower is at the log end, or was caught up within `replica.lag.time.max.ms`.
    pub fn is_caught_up(&self, moment: LogPosition) -> bool {
        self.end_offset == moment.end_offset
            || moment.now_ms.saturating_sub(self.caught_up_ms) <= moment.lag_time_max_ms
    }

    /// Whether the follower is caught up and still makes progress, so that waiting for it lets it
    /// join the ISR.
    pub(crate) fn is_catching_up(&self, moment: LogPosition) -> bool {
        self.is_caught_up(moment)
            && !self.is_stalled
            && moment.now_ms.saturating_sub(self.last_fetch_ms) <= JOINING_SILENCE_MS_MAX
    }

    /// Whether its broker may be in the ISR, and the last fetch came from the registered
    /// incarnation. An earlier one may have had records that a restart has lost (KIP-903).
    pub(crate) fn may_join(&self) -> bool {
        let (Some(fetched), Some(registered)) = (self.fetched_epoch, self.registered_epoch) else {
            return false;
        };
        fetched == -1 || fetched == registered
    }
}
