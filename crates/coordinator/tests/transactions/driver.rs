//! A shard with a log in memory, as a broker drives it.

use std::collections::BTreeMap;

use klamm_coordinator::{
    InitTransactionalProducer, Moment, RequestContext, RequestId, TransactionAnswer,
    TransactionMarkers, TransactionResponse, TransactionSettings, TransactionShard,
    TransactionStep, TransactionWrite, TransactionalProducer, WrittenMarkers,
};
use klamm_protocol::{ErrorCode, Writer};

/// A record's key and value.
type StoredRecord = (Vec<u8>, Option<Vec<u8>>);

pub(crate) struct Coordinator {
    pub(crate) shard: TransactionShard,
    pub(crate) log: Vec<StoredRecord>,
    pub(crate) now_ms: i64,
    /// By how much the wall clock has been set back.
    pub(crate) set_back_ms: i64,
    /// Whether what is appended is committed at once.
    pub(crate) commits: bool,
    /// What the next appends fail with.
    pub(crate) append_error: Option<ErrorCode>,
    pub(crate) version: i16,
    /// The transaction timeout that producers ask for.
    pub(crate) timeout_ms: i32,
    settings: TransactionSettings,
    leader_epoch: i32,
    requests: u64,
    producer_ids: i64,
    answers: BTreeMap<u64, TransactionResponse>,
    waiting_sender: Option<u64>,
}

impl Coordinator {
    pub(crate) fn new(version: i16) -> Self {
        let settings = TransactionSettings::default();
        let mut coordinator = Self {
            shard: TransactionShard::new(settings.clone()),
            log: Vec::new(),
            now_ms: 1_000_000_000_000,
            set_back_ms: 0,
            commits: true,
            append_error: None,
            version,
            timeout_ms: 60_000,
            settings,
            leader_epoch: 0,
            requests: 0,
            producer_ids: 1_000,
            answers: BTreeMap::new(),
            waiting_sender: None,
        };
        coordinator.fail_over();
        coordinator
    }

    pub(crate) fn moment(&self) -> Moment {
        Moment {
            monotonic_ms: self.now_ms,
            wall_ms: self.now_ms - self.set_back_ms,
        }
    }

    /// Another broker replays the log. What was not committed may be lost.
    pub(crate) fn fail_over(&mut self) {
        let answers = self.shard.unload();
        self.note(answers);
        self.leader_epoch += 1;
        self.shard = TransactionShard::new(self.settings.clone());
        self.shard.set_transaction_version(self.version);
        self.shard.start_loading(self.leader_epoch);
        for (key, value) in &self.log {
            self.shard.replay_bytes(key, value.as_deref()).unwrap();
        }
        self.shard
            .finish_loading(self.log.len() as i64, self.moment());
        self.shard.check_invariants();
    }

    fn note(&mut self, answers: Vec<TransactionAnswer>) {
        for answer in answers {
            let earlier = self.answers.insert(answer.request.0, answer.response);
            assert_eq!(earlier, None, "answered twice");
        }
    }

    fn carry_out(&mut self, step: TransactionStep) {
        self.note(step.answers);
        if let Some(write) = step.write {
            match self.append_error {
                Some(error) => {
                    let answers = self.shard.append_failed(write, error, self.moment());
                    self.note(answers);
                }
                None => self.append(write),
            }
        }
        self.shard.check_invariants();
    }

    fn append(&mut self, write: TransactionWrite) {
        let base_offset = self.log.len() as i64;
        for record in &write.records {
            let (mut key, mut value) = (Writer::new(), Writer::new());
            record.encode_key(&mut key).unwrap();
            let has_value = record.encode_value(&mut value).unwrap();
            self.log
                .push((key.into_bytes(), has_value.then(|| value.into_bytes())));
        }
        let sizes = self.log[base_offset as usize..].iter();
        let bytes: usize = sizes
            .map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len))
            .sum();
        assert!(
            bytes < 1 << 20,
            "a batch of {bytes} bytes is more than a log takes by default"
        );
        self.shard.appended(write, base_offset, self.moment());
        if self.commits {
            self.commit();
        }
    }

    /// Everything in the log is committed.
    pub(crate) fn commit(&mut self) {
        self.commit_below(self.log.len());
    }

    pub(crate) fn commit_below(&mut self, end_offset: usize) {
        let answers = self.shard.committed(end_offset as i64, self.moment());
        self.note(answers);
        self.shard.check_invariants();
    }

    /// Does what is due now.
    pub(crate) fn run_timers(&mut self) {
        let mut steps = 0..1_000;
        while self
            .shard
            .next_deadline_ms()
            .is_some_and(|deadline_ms| deadline_ms <= self.now_ms)
        {
            assert!(steps.next().is_some(), "the timer stays due");
            let step = self.shard.on_timer(self.moment());
            self.carry_out(step);
        }
    }

    /// One call; returns its number.
    pub(crate) fn call(
        &mut self,
        input: impl FnOnce(&mut TransactionShard, &RequestContext<'_>) -> TransactionStep,
    ) -> u64 {
        self.requests += 1;
        let context = RequestContext {
            request: RequestId(self.requests),
            api_version: 0,
            client_id: "",
            client_host: "",
            now: self.moment(),
        };
        let step = input(&mut self.shard, &context);
        self.carry_out(step);
        self.requests
    }

    pub(crate) fn answer(&mut self, request: u64) -> Option<TransactionResponse> {
        self.answers.remove(&request)
    }

    pub(crate) fn init(
        &mut self,
        id: &str,
        expected: Option<(i64, i16)>,
    ) -> Result<(i64, i16), ErrorCode> {
        self.producer_ids += 1;
        let unused_producer_id = self
            .shard
            .wants_producer_id(id)
            .then_some(self.producer_ids);
        let init = InitTransactionalProducer {
            transactional_id: id,
            timeout_ms: self.timeout_ms,
            enable_two_phase_commit: false,
            keep_prepared: false,
            expected,
            unused_producer_id,
        };
        let request = self.call(|shard, context| shard.init_producer_id(context, &init));
        match self.answer(request) {
            Some(TransactionResponse::Producer(answer)) => answer,
            other => panic!("{other:?}"),
        }
    }

    /// Asks to add a topic's first partition; returns the call's number.
    pub(crate) fn begin_add(&mut self, id: &str, producer: (i64, i16), topic: &str) -> u64 {
        let client_version = self.version;
        self.call(|shard, context| {
            shard.add_partitions(context, &named(id, producer), [(topic, 0)], client_version)
        })
    }

    pub(crate) fn add(&mut self, id: &str, producer: (i64, i16), topic: &str) -> ErrorCode {
        let request = self.begin_add(id, producer, topic);
        match self.answer(request) {
            Some(TransactionResponse::Done(error)) => error,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn end(
        &mut self,
        id: &str,
        producer: (i64, i16),
        is_commit: bool,
    ) -> Result<(i64, i16), ErrorCode> {
        self.producer_ids += 1;
        let client_version = if self.version == 2 { 2 } else { 0 };
        let unused = self
            .shard
            .wants_producer_id(id)
            .then_some(self.producer_ids);
        let request = self.call(|shard, context| {
            shard.end_transaction(
                context,
                &named(id, producer),
                is_commit,
                client_version,
                unused,
            )
        });
        match self.answer(request) {
            Some(TransactionResponse::Producer(answer)) => answer,
            other => panic!("{other:?}"),
        }
    }

    /// The markers that are to be sent now. A call that is not answered yet is asked for again.
    pub(crate) fn take_markers(&mut self) -> Vec<TransactionMarkers> {
        let request = match self.waiting_sender.take() {
            Some(request) => request,
            None => self.call(|shard, context| shard.take_markers(context)),
        };
        match self.answer(request) {
            Some(TransactionResponse::Markers(Ok(markers))) => markers,
            Some(TransactionResponse::Markers(Err(_))) => self.take_markers(),
            None => {
                self.waiting_sender = Some(request);
                Vec::new()
            }
            other => panic!("{other:?}"),
        }
    }

    /// All of these markers are written, or none.
    pub(crate) fn write_markers(&mut self, markers: &[TransactionMarkers], succeeds: bool) {
        let outcomes = markers.iter().map(|markers| WrittenMarkers {
            transactional_id: markers.transactional_id.clone(),
            producer_id: markers.producer_id,
            producer_epoch: markers.producer_epoch,
            coordinator_epoch: markers.coordinator_epoch,
            written: if succeeds {
                markers.partitions.clone()
            } else {
                Vec::new()
            },
        });
        let outcomes = outcomes.collect();
        let request = self.call(|shard, context| shard.markers_written(context, outcomes));
        assert_eq!(
            self.answer(request),
            Some(TransactionResponse::Done(ErrorCode::NONE))
        );
    }

    pub(crate) fn state(&self, id: &str) -> &'static str {
        self.shard.describe(id).unwrap().state.name()
    }
}

fn named(
    transactional_id: &str,
    (producer_id, producer_epoch): (i64, i16),
) -> TransactionalProducer<'_> {
    TransactionalProducer {
        transactional_id,
        producer_id,
        producer_epoch,
    }
}
