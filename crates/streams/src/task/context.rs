//! What an operator can do while it handles a record: forward, read and write stores, look at the
//! clocks.

use std::rc::Rc;

use super::failure::{self, FailedStep};
use super::flow::Flow;
use super::graph::TaskGraph;
use super::notes::{NameHash, Unfinished};
use super::punctuation::{PunctuationId, PunctuationType};
use crate::error::{OperatorError, ProcessError, ProcessResult};
use crate::limits::NEWER_ROW_MS;
use crate::record::Headers;
use crate::task::state::StoreSlot;

/// One operator's view of its task, for one record. It is two references and two numbers, so it is
/// passed around freely.
#[derive(Clone, Copy)]
pub(crate) struct Context<'t> {
    pub graph: &'t TaskGraph,
    /// Index of the operator.
    pub node: usize,
    /// The record's timestamp, which changelogs and dead letters get.
    pub timestamp: i64,
    pub headers: &'t Headers,
}

impl<'t> Context<'t> {
    /// The node of a caller that is no operator; it sees all stores.
    pub(crate) const OUTSIDE: usize = usize::MAX;
    /// The node of a caller that is no operator and must not change the stores.
    pub(crate) const READER: usize = usize::MAX - 1;

    /// Gives the record to all children, one after the other.
    pub(crate) fn forward(&self, flow: Flow<'_>) -> ProcessResult {
        for &child in self.children() {
            self.graph.process(child, flow)?;
        }
        Ok(())
    }

    /// Gives the record to the child of that name alone.
    pub(crate) fn forward_to(&self, child: &str, flow: Flow<'_>) -> ProcessResult {
        let children = self.children();
        let Some(&found) = children
            .iter()
            .find(|&&index| self.graph.nodes[index].name == child)
        else {
            return Err(OperatorError::UnknownChild {
                node: self.node_name().into(),
                child: child.into(),
            }
            .into());
        };
        self.graph.process(found, flow)
    }

    /// Returns the operator's children. A caller that is no operator has none.
    fn children(&self) -> &'t [usize] {
        self.graph
            .nodes
            .get(self.node)
            .map_or(&[], |node| &node.children)
    }

    pub(crate) fn node_name(&self) -> &'t str {
        self.graph
            .nodes
            .get(self.node)
            .map_or("", |node| &node.name)
    }

    /// Finds a store that is connected to this operator, or a global one.
    pub(crate) fn store(&self, name: &str) -> Result<&'t Rc<StoreSlot>, OperatorError> {
        let connected = match self.graph.nodes.get(self.node) {
            Some(node) => node.stores.iter().any(|store| store == name),
            None => true,
        };
        let own = self
            .graph
            .stores
            .iter()
            .find(|store| connected && store.spec.name == name);
        let found = own.or_else(|| {
            self.graph
                .global_stores
                .iter()
                .find(|store| store.spec.name == name)
        });

        found.ok_or_else(|| OperatorError::StoreNotConnected {
            node: self.node_name().to_owned(),
            store: name.to_owned(),
        })
    }

    /// Asks the processing error handler about another record than the one in process.
    pub(crate) fn handle_error(&self, flow: Flow<'_>, error: ProcessError) -> ProcessResult {
        failure::handle(self, FailedStep::Record(flow), error)
    }

    /// Returns the context of another operator of this task, to forward in its place.
    pub(crate) fn of(&self, name: &str) -> Result<Self, OperatorError> {
        let node = self.graph.nodes.iter().position(|node| node.name == name);
        let unknown = || OperatorError::UnknownChild {
            node: self.node_name().into(),
            child: name.into(),
        };
        Ok(Self {
            node: node.ok_or_else(unknown)?,
            ..*self
        })
    }

    /// Counts a record that the operator does not process, and warns of it.
    pub(crate) fn drop_record(&self, reason: &'static str) {
        self.graph.dropped.update(|count| count + 1);
        self.warn_of_drop(reason);
    }

    /// Gives a record whose windows have all closed to the stream of late records. Returns false if
    /// the operator has none.
    pub(crate) fn forward_late(&self, flow: Flow<'_>) -> ProcessResult<bool> {
        match self.graph.nodes[self.node].late_child {
            Some(child) => self.graph.process(child, flow).map(|()| true),
            None => Ok(false),
        }
    }

    /// Returns the time by which the operator closes windows, given the highest timestamp that it has seen.
    pub(crate) fn closing_time(&self, observed: i64) -> i64 {
        self.graph.closing_time(self.node, observed)
    }

    /// Reports a record whose window closed when the operator's time reached `closed_at`.
    pub(crate) fn note_late(&self, closed_at: i64) {
        if self.graph.is_on_time_in_java(self.node, closed_at) {
            self.graph.eager_late_records.update(|count| count + 1);
            self.warn(
                "a record that Java Kafka Streams would accept is treated as late, because its window was closed \
                 eagerly, as in Klamm 0.3; with klamm.window.closing=watermark, later windows wait for such records",
            );
        }
    }

    /// Reports a record that a source has read from beyond its horizon.
    pub(super) fn note_future_record(&self) {
        let slot = &self.graph.nodes[self.node];
        if slot.clock.is_some()
            && !slot.is_behind_repartition
            && self.graph.config.uses_watermarks()
        {
            self.graph.future_records.update(|count| count + 1);
            self.warn(
                "a record's timestamp is in the future, so it does not advance the watermark; if such \
                 timestamps are correct, raise klamm.input.future.ms or the source's `future_limit`",
            );
        }
    }

    /// Notes that the operator has stopped in sending a store's rows. A tick lets it go on.
    pub(crate) fn pause(&self, store: &StoreSlot, place: Unfinished) {
        self.graph.has_paused.set(true);
        let mut unfinished = self.graph.unfinished.borrow_mut();
        unfinished.insert(NameHash::of(&store.stored_name), place);
    }

    /// Returns where the operator has stopped, in this process or before the task's last commit.
    pub(crate) fn take_unfinished(&self, store: &StoreSlot) -> Option<Unfinished> {
        let mut unfinished = self.graph.unfinished.borrow_mut();
        if unfinished.is_empty() {
            return None;
        }
        unfinished.remove(&NameHash::of(&store.stored_name))
    }

    /// Counts a record that a later one replaces, as Kafka does. Nothing is lost, so there is no warning.
    pub(crate) fn skip_superseded(&self) {
        self.graph.dropped.update(|count| count + 1);
    }

    /// Counts a join with a row that is far newer than the record, and warns of it. Behind a repartition
    /// topic the table's input does not wait for the stream, so a backlog gets other rows than live traffic.
    pub(crate) fn note_joined_row(&self, row_timestamp: i64) {
        const REASON: &str = "a record downstream of a repartition topic was joined with a newer table row; to join \
             with the row as of the record's timestamp, make the table versioned and give the join a grace period";
        let Self { graph, node, .. } = *self;
        let slot = &graph.nodes[node];
        let newer_ms = row_timestamp.saturating_sub(self.timestamp);
        // A global table is none of the operator's stores, and is never in step with a stream.
        if newer_ms < NEWER_ROW_MS || !slot.is_behind_repartition || slot.stores.is_empty() {
            return;
        }

        graph.newer_row_joins.update(|count| count + 1);
        let now_ms = graph.wall_clock.get();
        if let Some(total) = graph.drop_warnings.borrow_mut().note(node, REASON, now_ms) {
            tracing::warn!(task = %graph.id, node = self.node_name(), newer_ms, total, "{REASON}");
        }
    }

    /// Warns of a dropped record, unless the operator has just done so for the same reason.
    pub(crate) fn warn_of_drop(&self, reason: &'static str) {
        self.warn_with("dropped a record: ", reason);
    }

    fn warn(&self, message: &'static str) {
        self.warn_with("", message);
    }

    fn warn_with(&self, prefix: &str, reason: &'static str) {
        let Self { graph, node, .. } = *self;
        let now_ms = graph.wall_clock.get();
        let Some(total) = graph.drop_warnings.borrow_mut().note(node, reason, now_ms) else {
            return;
        };

        let source = graph.source.borrow();
        tracing::warn!(
            task = %graph.id,
            node = self.node_name(),
            topic = source.topic.as_deref(),
            offset = source.offset,
            total,
            "{prefix}{reason}"
        );
    }

    /// Schedules calls of this operator's `punctuate`.
    pub(crate) fn schedule(&self, interval_ms: i64, kind: PunctuationType) -> PunctuationId {
        let first = match kind {
            PunctuationType::StreamTime => 0,
            PunctuationType::WallClockTime => self.graph.wall_clock.get() + interval_ms,
        };
        self.graph.punctuations.borrow_mut().schedule(
            self.node,
            kind,
            first,
            interval_ms,
            /* is_anchored */ false,
        )
    }

    /// Schedules calls on the grid that starts at `start`.
    pub(crate) fn schedule_from(
        &self,
        start: i64,
        interval_ms: i64,
        kind: PunctuationType,
    ) -> PunctuationId {
        let now = match kind {
            PunctuationType::StreamTime => self.closing_time(self.graph.stream_time.get()),
            PunctuationType::WallClockTime => self.graph.wall_clock.get(),
        };
        let first = if start < now {
            super::punctuation::next_on_grid(start, interval_ms.max(1), now)
        } else {
            start
        };
        self.graph.punctuations.borrow_mut().schedule(
            self.node,
            kind,
            first,
            interval_ms,
            /* is_anchored */ true,
        )
    }

    /// Returns this context with the timestamp and headers of an earlier record.
    pub(crate) fn at<'n>(self, timestamp: i64, headers: &'n Headers) -> Context<'n>
    where
        't: 'n,
    {
        Context {
            timestamp,
            headers,
            ..self
        }
    }
}
