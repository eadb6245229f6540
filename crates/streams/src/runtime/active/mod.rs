//! A running task and its input partitions.
//!
//! Records are processed in the order of their timestamps, so a task waits while one of its partitions
//! has records on the broker and none here. `commit` has the task's part in a commit.
//!
//! Calls are those of `map_values_async`. An operator pauses in a burst of outputs. A tick lets it go on,
//! passes the inputs' watermarks down the graph, and sends the results of windows that have closed. A
//! pipeline is a window behind a repartition topic with all inputs that lead to it.

mod commit;

use std::time::Duration;

use klamm_client::{Consumer, TopicPartition};
use tokio::time::Instant;

pub(super) use self::commit::Phase;
use self::commit::Steps;
use super::StreamsError;
use super::input::Input;
use super::plan::Part;
use super::state_dir::TaskStores;
use super::takeover::start_verifying_keys;
use super::watermarks::{Front, InputClock, Survey};
use crate::limits::{
    BACK_PRESSURE_GAP, IDLE_STEP_MAX, OUTPUTS_PER_RUN, RECORDS_PER_CLOCK_READING, RUN_MAX,
    RUN_TIME_MAX, TICK_INTERVAL, VERIFIED_PARTITIONS,
};
use crate::task::{NameHash, Outputs, PipelineId, Task};

pub(super) struct ActiveTask {
    pub task: Task,
    pub stores: TaskStores,
    pub inputs: Vec<Input>,
    pub processed: u64,
    /// Whether the task has sent records since its last commit.
    pub has_sent: bool,
    /// Whether the next commit names the offsets of topics that a pattern has found, also unchanged ones.
    pub renews_offsets: bool,
    /// Whether it has gained or lost an input partition; the task restarts after the next commit.
    pub has_new_inputs: bool,
    pub phase: Phase,
    /// The outputs that are kept until its commit, in their order.
    pub withheld: Vec<Outputs>,
    /// The reason why it waits although it has work, and the start of that wait.
    pub wait: Option<(Wait, Instant)>,
    /// Since when a store has had too many held rows that it cannot spill.
    pub overfull_since: Option<Instant>,
    part: Part,
    steps: Steps,
    ticked_at: Option<Instant>,
    /// When it was last too far ahead of a slower input.
    throttled_at: Option<Instant>,
    /// The calls that had ended when `wait` was last looked at.
    calls_ended: u64,
}

#[derive(PartialEq, Eq)]
pub(super) enum Wait {
    Calls,
    /// This input may have older records than those that are here.
    Input(TopicPartition),
    /// It is too far ahead of the slowest input of this pipeline.
    Ahead(PipelineId),
}

/// The highest timestamp that a queue's next record may have.
struct Limit {
    queue: usize,
    pipeline: PipelineId,
    time: i64,
}

impl ActiveTask {
    pub(super) fn new(task: Task, stores: TaskStores, inputs: Vec<Input>, part: &Part) -> Self {
        // A restore keeps all windows that are not sent. From here on their operators see to that.
        for store in &stores.slots {
            let name = NameHash::of(&store.stored_name);
            if !task.graph.unfinished.borrow().contains_key(&name) {
                store.keep_unsent(None);
            }
        }

        // A table that is being filled logs its rows without its store, and its task restarts afterwards.
        let is_filling = inputs.iter().any(|input| input.fill.is_some());
        if task.id().partition < VERIFIED_PARTITIONS && !is_filling {
            start_verifying_keys(&stores, &inputs, &task.graph.config);
        }

        Self {
            steps: Steps::new(&task),
            task,
            stores,
            inputs,
            processed: 0,
            has_sent: false,
            renews_offsets: false,
            has_new_inputs: false,
            phase: Phase::Working,
            withheld: Vec::new(),
            wait: None,
            overfull_since: None,
            part: part.clone(),
            ticked_at: None,
            throttled_at: None,
            calls_ended: 0,
        }
    }

    /// Gives the task its turn. Returns the number of records that it has processed.
    pub(super) fn process(&mut self, now_ms: i64) -> Result<usize, StreamsError> {
        // A task on its way to a commit takes no input. It only flushes its caches and collects its calls.
        if self.phase != Phase::Working {
            return self.settle(now_ms).map(|()| 0);
        }
        if self.is_filling() {
            return self.fill_tables();
        }

        // Work that has begun comes before new records.
        self.task.collect_results(now_ms)?;
        let is_tick_due = self
            .ticked_at
            .is_none_or(|at| at.elapsed() >= TICK_INTERVAL);
        if (is_tick_due || self.task.graph.has_paused.get()) && !self.awaits_calls() {
            self.ticked_at = Some(Instant::now());
            self.set_clocks();
            self.task.tick(now_ms)?;
            let is_overfull = self.stores.slots.iter().any(|store| store.is_overfull());
            let since = self.overfull_since.or(self.ticked_at);
            self.overfull_since = if is_overfull { since } else { None };
        }
        if !self.is_backed_up() {
            self.task.punctuate(now_ms)?;
        }

        let (count, wait) = self.run(now_ms)?;
        self.processed += count as u64;
        // The next run's limits and the thread's next survey of watermarks use the clocks of external
        // topics. Those of repartition topics can wait for the next tick.
        for input in &mut self.inputs {
            if matches!(input.main_clock(), Some(InputClock::Source(_))) {
                input.advance_clocks(&self.task);
            }
        }
        // A wait is reported as a stall when it lasts. A task that has processed a record is not stalled,
        // unless it only moves at the pace of a slower input.
        self.note_wait(wait.filter(|wait| count == 0 || matches!(wait, Wait::Ahead(_))));
        Ok(count)
    }

    /// Processes one run of records. Returns their number, and what the next one has to wait for.
    fn run(&mut self, now_ms: i64) -> Result<(usize, Option<Wait>), StreamsError> {
        if self.is_backed_up() {
            return Ok((0, self.task.has_calls().then_some(Wait::Calls)));
        }

        let began = Instant::now();
        let limits = self.limits();
        let mut count = 0;
        loop {
            let awaited = self.fill_queues()?;
            if !self.task.has_records() {
                return Ok((count, self.task.has_calls().then_some(Wait::Calls)));
            }
            if let Some(awaited) = awaited {
                return Ok((
                    count,
                    Some(Wait::Input(self.inputs[awaited].partition.clone())),
                ));
            }

            // This counts the queues with records. One that runs empty has to be refilled first, since its
            // next record may be the oldest.
            let filled = self.task.filled_queues();
            while self.task.filled_queues() == filled {
                if let Some(wait) = self.wait_of_next(&limits) {
                    return Ok((count, Some(wait)));
                }
                self.task.process(now_ms)?;
                count += 1;
                if self.is_run_over(count, began) {
                    return Ok((count, None));
                }
            }
        }
    }

    /// Returns the limits of the inputs that are far ahead of a slower one.
    fn limits(&self) -> Vec<Limit> {
        let mut limits = Vec::new();
        for input in &self.inputs {
            for (&pipeline, clock) in &input.clocks {
                if let InputClock::Source(clock) = clock
                    && let Some(time) = clock.limit()
                {
                    limits.push(Limit {
                        queue: input.queue,
                        pipeline,
                        time,
                    });
                }
            }
        }
        limits
    }

    fn wait_of_next(&self, limits: &[Limit]) -> Option<Wait> {
        if self.task.next_awaits_calls() {
            return Some(Wait::Calls);
        }
        let exceeded = limits.iter().find(|limit| {
            let next = self.task.next_record();
            next.is_some_and(|(queue, time)| queue == limit.queue && time > limit.time)
        })?;
        Some(Wait::Ahead(exceeded.pipeline))
    }

    fn note_wait(&mut self, wait: Option<Wait>) {
        let is_throttled = matches!(wait, Some(Wait::Ahead(_)));
        if is_throttled {
            self.throttled_at = Some(Instant::now());
        } else if self
            .throttled_at
            .is_some_and(|at| at.elapsed() < BACK_PRESSURE_GAP)
        {
            return;
        }

        let calls_ended = self.task.graph.calls_ended.get();
        let has_moved = std::mem::replace(&mut self.calls_ended, calls_ended) != calls_ended;
        if (has_moved && !is_throttled)
            || self.wait.as_ref().map(|(known, _)| known) != wait.as_ref()
        {
            self.wait = wait.map(|wait| (wait, Instant::now()));
        }
    }

    /// Returns whether an async operator is full. The task then waits, and the thread starts the
    /// calls of other tasks.
    fn awaits_calls(&self) -> bool {
        self.task.graph.awaits_calls()
    }

    /// Returns whether the task takes no record, because earlier ones still cause work.
    fn is_backed_up(&self) -> bool {
        self.awaits_calls() || self.task.graph.has_paused.get() || self.steps.is_full
    }

    /// Returns whether an operator has paused, and can go on as soon as its outputs are taken.
    pub(super) fn can_go_on(&self) -> bool {
        self.task.graph.has_paused.get() && self.phase == Phase::Working && !self.awaits_calls()
    }

    fn is_run_over(&mut self, count: usize, began: Instant) -> bool {
        let looks_around =
            count.is_power_of_two() || count.is_multiple_of(RECORDS_PER_CLOCK_READING);
        if looks_around {
            self.steps.note_caches(&self.task);
        }

        count >= RUN_MAX
            || self.is_backed_up()
            || self.task.graph.outputs.borrow().len() >= OUTPUTS_PER_RUN
            || self.task.graph.is_output_full()
            || (looks_around && began.elapsed() >= RUN_TIME_MAX)
    }

    /// Decodes the next batch of each empty queue. Returns the index of an input that has to be waited for.
    fn fill_queues(&mut self) -> Result<Option<usize>, StreamsError> {
        // A negative `max.task.idle.ms` means that the task never waits for an empty input.
        let idle_max = u128::try_from(self.task.graph.config.task_idle_ms_max);
        let mut awaited = None;
        for (index, input) in self.inputs.iter_mut().enumerate() {
            if !input.fill_queue(&mut self.task)?
                && let Ok(idle_max) = idle_max
                && input
                    .time_at_end()
                    .is_none_or(|idle| idle.as_millis() < idle_max)
            {
                awaited = Some(index);
            }
        }
        Ok(awaited)
    }

    /// Gives each source the time of its slowest partition.
    fn set_clocks(&mut self) {
        for input in &mut self.inputs {
            input.advance_clocks(&self.task);
        }

        for source in &self.part.timed_sources {
            let time = |input: &Input| Some(input.clocks.get(&source.pipeline)?.time().time);
            let inputs = self.inputs.iter();
            let own = inputs.filter(|input| self.task.source_of(input.queue) == source.node);
            // A source whose topics lack this task's partition must not hold the others back.
            let slowest = own.filter_map(time).min();
            if let Some(time) = slowest.or_else(|| self.inputs.iter().filter_map(time).max())
                && let Some(lane) = self.task.graph.lane(source.node, source.pipeline)
            {
                lane.advance_to(time);
            }
        }
    }

    /// Takes what a survey has found. `ignores_upstream` says that the group has no usable watermarks.
    pub(super) fn hear(&mut self, survey: &Survey, ignores_upstream: bool) {
        self.task.graph.ignore_upstream(ignores_upstream);

        let is_drained = self.inputs.iter().all(|input| {
            !matches!(input.main_clock(), Some(InputClock::Repartition(_)))
                || input.is_at_end(&self.task)
        });
        // A task that gets no turns, as while it is paused, is not waiting for records.
        let is_running = self
            .ticked_at
            .is_some_and(|at| at.elapsed() < IDLE_STEP_MAX);
        let elapsed = if is_running {
            survey.elapsed
        } else {
            Duration::ZERO
        };
        Front::inform(&mut self.task, &survey.fronts, elapsed, is_drained);

        for input in &mut self.inputs {
            input.hear(survey, &self.task);
        }
    }

    /// Returns whether a table is still filled from its topic. The task processes nothing meanwhile.
    pub(super) fn is_filling(&self) -> bool {
        self.inputs.iter().any(|input| input.fill.is_some())
    }

    fn fill_tables(&mut self) -> Result<usize, StreamsError> {
        let mut count = 0;
        for input in &mut self.inputs {
            count += input.fill_table(&self.task.graph)?;
        }
        Ok(count)
    }

    /// Returns whether the task starts again after the next commit.
    pub(super) fn must_restart(&self) -> bool {
        let mut fills = self.inputs.iter().filter_map(|input| input.fill.as_ref());
        let is_filled = self.is_filling() && fills.all(|fill| fill.is_done());
        self.has_new_inputs || is_filled || self.inputs.iter().any(|input| input.is_replaced)
    }

    /// Returns whether the offset of at least one input is known, so that a commit can be fenced.
    pub(super) fn is_positioned(&self) -> bool {
        self.inputs.iter().any(Input::is_positioned)
    }

    /// Returns whether an input has no records left here.
    pub(super) fn lacks_records(&self) -> bool {
        self.inputs
            .iter()
            .any(|input| !input.has_records(&self.task))
    }

    /// Returns the memory that its caches take.
    pub(super) fn cached_bytes(&self) -> usize {
        self.stores
            .slots
            .iter()
            .map(|store| store.cached_bytes())
            .sum()
    }

    /// Stops reading, closes the processors and returns the stores.
    pub(super) fn close(self, consumer: &Consumer) -> TaskStores {
        for input in &self.inputs {
            consumer.unassign(&input.partition);
        }
        self.task.close();
        self.stores
    }
}
