//! The context of one input: the state that it may change besides its group, and the outputs that it
//! collects.

use std::sync::Arc;

use klamm_protocol::messages::{JoinGroupResponse, SyncGroupResponse};

use crate::answer::{Answer, ParkedRequest, RequestId, Response};
use crate::completion::Completion;
use crate::moment::Moment;
use crate::record::CoordinatorRecord;
use crate::settings::GroupSettings;
use crate::timer::{Guards, Timer, TimerKey, TimerQueue};

/// One input's time, settings and timers, and the outputs that become its step.
pub(crate) struct Turn<'t> {
    pub(crate) now: Moment,
    pub(crate) settings: &'t GroupSettings,
    pub(crate) timers: &'t mut TimerQueue,
    answers: Vec<Answer>,
    written: Option<PendingRecords>,
}

/// The records of one input, and what waits for them.
pub(crate) struct PendingRecords {
    pub(crate) records: Vec<CoordinatorRecord<'static>>,
    pub(crate) completion: Completion,
}

impl<'t> Turn<'t> {
    pub(crate) fn new(
        now: Moment,
        settings: &'t GroupSettings,
        timers: &'t mut TimerQueue,
    ) -> Self {
        Self {
            now,
            settings,
            timers,
            answers: Vec::new(),
            written: None,
        }
    }

    pub(crate) fn into_outputs(self) -> (Vec<Answer>, Option<PendingRecords>) {
        (self.answers, self.written)
    }

    /// The answers of an input that writes nothing.
    pub(crate) fn into_answers(self) -> Vec<Answer> {
        debug_assert!(
            self.written.is_none(),
            "the outcome of a write is no reason to write"
        );
        self.answers
    }

    pub(crate) fn answer(&mut self, request: RequestId, response: Response) {
        self.answers.push(Answer { request, response });
    }

    pub(crate) fn answer_join(
        &mut self,
        parked: ParkedRequest,
        mut response: JoinGroupResponse<'static>,
    ) {
        // A missing protocol is null from version 7 on, and an empty name before.
        let name = response.protocol_name.filter(|name| !name.is_empty());
        response.protocol_name = if parked.api_version < 7 {
            name.or(Some("".into()))
        } else {
            name
        };
        self.answer(parked.request, Response::JoinGroup(response));
    }

    pub(crate) fn answer_sync(
        &mut self,
        parked: ParkedRequest,
        response: SyncGroupResponse<'static>,
    ) {
        self.answer(parked.request, Response::SyncGroup(response));
    }

    /// Answers once the input's write is committed; now, if it has none.
    pub(crate) fn answer_when_committed(&mut self, request: RequestId, response: Response) {
        match &mut self.written {
            Some(write) => {
                debug_assert_eq!(
                    write.completion,
                    Completion::Nothing,
                    "the write already has a purpose"
                );
                write.completion = Completion::Answer(Answer { request, response });
            }
            None => self.answer(request, response),
        }
    }

    /// Records one input's write. An input writes at most once, so that its records share one batch.
    pub(crate) fn write(
        &mut self,
        records: Vec<CoordinatorRecord<'static>>,
        completion: Completion,
    ) {
        debug_assert!(self.written.is_none(), "an input writes at most once");
        debug_assert!(!records.is_empty(), "a write has records");
        self.written = Some(PendingRecords {
            records,
            completion,
        });
    }

    /// Arms or moves `timer` to `delay_ms` from now.
    pub(crate) fn schedule(
        &mut self,
        timer: &mut Option<Timer>,
        delay_ms: i64,
        group_id: &Arc<str>,
        guards: impl FnOnce() -> Guards,
    ) {
        let deadline_ms = self.now.monotonic_ms + delay_ms.max(0);
        self.timers.schedule(timer, deadline_ms, || TimerKey {
            group_id: Arc::clone(group_id),
            guards: guards(),
        });
    }
}
