//! What a broker does around a shard, with a log in memory.

use klamm_coordinator::{
    Moment, RequestContext, RequestId, ShareStateAnswer, ShareStateRecord, ShareStateResult,
    ShareStateSettings, ShareStateShard, ShareStateStep,
};
use klamm_protocol::Writer;

pub(crate) const SETTINGS: ShareStateSettings = ShareStateSettings {
    updates_per_snapshot: 500,
    write_timeout_ms: 5_000,
    cold_snapshot_interval_ms: 300_000,
};

/// Key and value as they are stored.
pub(crate) type StoredRecord = (Vec<u8>, Option<Vec<u8>>);

/// A shard and its log.
pub(crate) struct Driver {
    pub(crate) shard: ShareStateShard,
    pub(crate) now_ms: i64,
    pub(crate) log: Vec<StoredRecord>,
    pub(crate) holds_commits: bool,
    next_request: u64,
}

impl Driver {
    pub(crate) fn new(settings: ShareStateSettings) -> Self {
        let mut shard = ShareStateShard::new(settings);
        shard.start_loading();
        shard.finish_loading(0, Moment::default());
        Self {
            shard,
            now_ms: 0,
            log: Vec::new(),
            holds_commits: false,
            next_request: 0,
        }
    }

    pub(crate) fn now(&self) -> Moment {
        Moment {
            monotonic_ms: self.now_ms,
            wall_ms: self.now_ms,
        }
    }

    /// The result of a request, `None` while it waits.
    pub(crate) fn call(
        &mut self,
        request: impl FnOnce(&mut ShareStateShard, &RequestContext<'_>) -> ShareStateStep,
    ) -> Option<ShareStateResult> {
        self.next_request += 1;
        let context = RequestContext {
            request: RequestId(self.next_request),
            api_version: 0,
            client_id: "",
            client_host: "/127.0.0.1",
            now: self.now(),
        };
        let step = request(&mut self.shard, &context);
        let answers = self.drive(step);
        let own = answers
            .into_iter()
            .find(|answer| answer.request == context.request);
        own.map(|answer| answer.result)
    }

    /// Does with a step what the shard's head asks for.
    pub(crate) fn drive(&mut self, step: ShareStateStep) -> Vec<ShareStateAnswer> {
        let mut answers = step.answers;
        if let Some(write) = step.write {
            let base_offset = self.log.len() as i64;
            self.log.extend(write.records.iter().map(stored));
            let sizes = self.log[base_offset as usize..].iter();
            let bytes: usize = sizes
                .map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len))
                .sum();
            assert!(
                bytes < 1 << 20,
                "a batch of {bytes} bytes is more than a log takes by default"
            );
            self.shard.appended(write, base_offset, self.now());
            if !self.holds_commits {
                answers.extend(self.shard.committed(self.log.len() as i64));
            }
        }
        self.shard.check_invariants();
        answers
    }

    /// Does everything that is due.
    pub(crate) fn run_timers(&mut self) {
        while self
            .shard
            .next_deadline_ms()
            .is_some_and(|deadline| deadline <= self.now_ms)
        {
            let step = self.shard.on_timer(self.now());
            assert!(self.drive(step).is_empty());
        }
    }

    /// A shard that has replayed the log from `start_offset` on.
    pub(crate) fn replayed(
        &self,
        settings: ShareStateSettings,
        start_offset: i64,
    ) -> ShareStateShard {
        let mut shard = ShareStateShard::new(settings);
        shard.start_loading();
        for (offset, (key, value)) in (0..).zip(&self.log).skip(start_offset as usize) {
            shard
                .replay_bytes(offset, key, value.as_deref())
                .expect("what was written can be read");
        }
        shard.finish_loading(self.log.len() as i64, self.now());
        shard.check_invariants();
        shard
    }
}

pub(crate) fn stored(record: &ShareStateRecord) -> StoredRecord {
    let (mut key, mut value) = (Writer::new(), Writer::new());
    record.encode_key(&mut key).expect("a key can be written");
    let has_value = record
        .encode_value(&mut value)
        .expect("a value can be written");
    (key.into_bytes(), has_value.then(|| value.into_bytes()))
}
