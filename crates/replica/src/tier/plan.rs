//! Decides a replica's next step: retention, eviction from the local disk, copying and removal.
//!
//! A log's *history*, or lineage, is its leader epochs with their offsets. A remote segment counts only as far as its
//! epochs agree with that history, and this part is its *span*. `spans` lists them from an offset up to the first gap.
//! `spans_beyond` lists all by their segments' ends, so they may overlap or leave gaps.

use std::ops::Range;
use std::sync::Arc;

use klamm_protocol::Uuid;

use super::{Epochs, Lineage, RemoteLog, RemoteSegment, SegmentState, Span, Transition};

/// Segments that one plan marks, and that it removes.
const CHANGES_MAX: usize = 64;
/// Copying pauses while this many failed copies wait for removal, so an outage does not fill the metadata
/// topic.
const UNFINISHED_MAX: usize = 4;

/// An age and a size; a negative one is no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limit {
    /// The age.
    pub ms: i64,
    /// The size.
    pub bytes: i64,
}

impl Limit {
    /// No limit.
    pub const NONE: Self = Self { ms: -1, bytes: -1 };

    /// Returns the oldest segments that are too old, or without which the rest still has the size.
    fn passed(
        self,
        segments: &[LocalSegment],
        age_ms: impl Fn(&LocalSegment) -> i64,
    ) -> &[LocalSegment] {
        let mut rest: u64 = segments.iter().map(|segment| segment.bytes).sum();
        let is_passed = |segment: &&LocalSegment| {
            rest -= segment.bytes;
            (0..age_ms(segment)).contains(&self.ms) || (0..=rest as i64).contains(&self.bytes)
        };
        &segments[..segments.iter().take_while(is_passed).count()]
    }
}

/// A topic's settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Policy {
    /// `remote.storage.enable`. Without it all remote segments are removed.
    pub is_tiered: bool,
    /// `retention.*`, for both tiers together.
    pub retention: Limit,
    /// `local.retention.*`.
    pub local_retention: Limit,
    /// `remote.copy.lag.*`: a segment is copied once it is beyond this. [`Limit::NONE`] copies nothing.
    pub copy_lag: Limit,
}

/// A segment on the local disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalSegment {
    /// From its base offset to the next segment's, or to the log end.
    pub offsets: Range<i64>,
    /// Its size.
    pub bytes: u64,
    /// The time by which total retention judges it.
    pub max_timestamp: i64,
    /// The time by which it is copied and evicted, which never lies in the future.
    pub written_ms: i64,
}

/// A replica's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalLog {
    /// The first offset of both tiers.
    pub log_start_offset: i64,
    /// The high watermark.
    pub high_watermark: i64,
    /// The last stable offset.
    pub last_stable_offset: i64,
    /// The leader epochs.
    pub epochs: Epochs,
    /// The segments, of which the last is active.
    pub segments: Vec<LocalSegment>,
    /// The offset in the cluster metadata at which this replica leads; `None` for a follower.
    pub leads_at: Option<i64>,
}

impl LocalLog {
    /// Returns the log's history.
    pub fn lineage(&self) -> Lineage<'_> {
        Lineage {
            epochs: &self.epochs,
            end_offset: self.segments.last().map_or(0, |last| last.offsets.end),
        }
    }

    fn local_start(&self) -> i64 {
        self.segments
            .first()
            .map_or(0, |first| first.offsets.start)
            .max(self.log_start_offset)
    }

    fn closed(&self) -> &[LocalSegment] {
        self.segments.split_last().map_or(&[], |(_, closed)| closed)
    }
}

/// A number of segments and their size.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Backlog {
    /// The number.
    pub segments: u64,
    /// The size.
    pub bytes: u64,
}

impl FromIterator<u64> for Backlog {
    fn from_iter<I: IntoIterator<Item = u64>>(sizes: I) -> Self {
        sizes.into_iter().fold(Self::default(), |sum, size| Self {
            segments: sum.segments + 1,
            bytes: sum.bytes + size,
        })
    }
}

/// A replica's next step, to be carried out in the order of the fields.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// Epochs to put before those that the log knows.
    pub earlier_epochs: Epochs,
    /// The new log start. Segments below it are marked by a later plan, when nobody can ask for them.
    pub log_start_offset: Option<i64>,
    /// Whether to close the active segment.
    pub roll: bool,
    /// The offset below which local segments are deleted.
    pub evict_below: Option<i64>,
    /// The remote copies of those records, in order. Eviction stops before the first that the driver does not
    /// find in its store.
    pub evicted_copies: Vec<Span>,
    /// Records to write.
    pub changes: Vec<(Uuid, Transition)>,
    /// Segments whose objects are to be removed, before [`Transition::Removed`] is written.
    pub remove: Vec<Arc<RemoteSegment>>,
    /// The segment to announce, upload and finish.
    pub copy: Option<LocalSegment>,
    /// The remote segment before that one. A store that lacks it is another store, and gets no copy.
    pub copy_follows: Option<Arc<RemoteSegment>>,
    /// The offset from which a leader has not copied its closed segments.
    pub copied_to: Option<i64>,
    /// The first offset that is neither local nor in a readable segment, for the operator.
    pub unlisted_offset: Option<i64>,
}

impl Plan {
    /// Whether there is nothing to do.
    pub fn is_idle(&self) -> bool {
        *self
            == Self {
                copied_to: self.copied_to,
                unlisted_offset: self.unlisted_offset,
                ..Self::default()
            }
    }
}

/// Returns the replica's next step. It must have no copy in flight, and `remote` must be at least as new as
/// any state from which the replica evicted segments.
pub fn plan(remote: &RemoteLog, local: &LocalLog, policy: &Policy, now_ms: i64) -> Plan {
    // A segment from newer metadata may be a newer leader's.
    let leads = local
        .leads_at
        .is_some_and(|offset| offset >= remote.metadata_offset);
    let mut plan = Plan::default();
    if !policy.is_tiered {
        if leads {
            // Every segment lies below this log start, and none is kept.
            plan_removals(&mut plan, remote, i64::MAX, |_| false);
        }
        return plan;
    }

    // Lost epochs are restored before anything else, since all later steps compare histories by
    // them.
    plan.earlier_epochs = earlier_epochs(remote, local);
    if !plan.earlier_epochs.is_empty() {
        return plan;
    }

    // Every replica evicts the local segments that it no longer wants and that the store has.
    let copied_to = remote.copied_to(local.local_start(), local.lineage());
    let age_ms = |segment: &LocalSegment| now_ms.saturating_sub(segment.written_ms);
    let passed = end_of(
        policy.local_retention.passed(&local.segments, age_ms),
        local.high_watermark,
    );
    let passed = passed.max(local.log_start_offset);
    // `end_of` returns 0 if no segment can go.
    plan.evict_below =
        Some(end_of(local.closed(), passed.min(copied_to))).filter(|offset| *offset > 0);
    let is_evicted = |span: &Span| {
        plan.evict_below
            .is_some_and(|offset| span.offsets.start < offset)
    };
    plan.evicted_copies = remote
        .spans(local.local_start(), local.lineage())
        .take_while(is_evicted)
        .collect();

    // Only the last segment left is rolled, so an outage of the store does not create many tiny
    // segments.
    plan.roll =
        matches!(&local.segments[..], [active] if active.bytes > 0 && active.offsets.end <= passed);

    // Only the leader applies total retention, removes remote segments and copies.
    if !leads {
        return plan;
    }
    // The remote metadata may show that an earlier leader has moved the log start further than this log knows.
    let start = remote.known_start(local.log_start_offset..local.local_start(), local.lineage());
    let start = retained_from(
        remote,
        local,
        start.min(local.high_watermark),
        policy.retention,
        now_ms,
    );
    plan.log_start_offset = Some(start).filter(|start| *start > local.log_start_offset);
    plan.unlisted_offset = unlisted(remote, local, &(start..i64::MAX));

    // If the record that finished a copy was lost, its objects are all that is left of evicted records.
    let may_be_last_copy =
        |segment: &RemoteSegment| unlisted(remote, local, &segment.offsets).is_some();
    plan_removals(&mut plan, remote, local.log_start_offset, may_be_last_copy);

    // The next segment to copy is the first closed one that the store lacks, once it is due.
    let copied_to = copied_to.max(plan.log_start_offset.unwrap_or(0));
    let mut waiting = local
        .closed()
        .iter()
        .filter(|segment| segment.offsets.end > copied_to);
    plan.copied_to = Some(copied_to);
    let due = policy.copy_lag.passed(&local.segments, |segment| {
        // `passed` wants an age above the limit. The added millisecond makes a lag of 0 due at once.
        age_ms(segment).max(0).saturating_add(1)
    });
    let due = end_of(due, local.last_stable_offset);
    let unfinished = remote
        .segments()
        .filter(|(_, state)| *state == SegmentState::Abandoned)
        .count();
    plan.copy = waiting
        .next()
        .filter(|next| next.offsets.end <= due && unfinished < UNFINISHED_MAX)
        .cloned();

    // The first segment of the retained log follows none.
    if plan.copy.is_some() && copied_to > start {
        plan.copy_follows = remote
            .spans(copied_to - 1, local.lineage())
            .next()
            .map(|span| span.segment);
    }
    plan
}

/// Returns the last end of a segment that is at most `bound`, or 0.
fn end_of(segments: &[LocalSegment], bound: i64) -> i64 {
    segments
        .iter()
        .map(|segment| segment.offsets.end)
        .rfind(|end| *end <= bound)
        .unwrap_or(0)
}

fn plan_removals(
    plan: &mut Plan,
    remote: &RemoteLog,
    log_start_offset: i64,
    is_kept: impl Fn(&RemoteSegment) -> bool,
) {
    for (segment, state) in remote.segments() {
        match state {
            SegmentState::Copying if is_kept(segment) => {}
            SegmentState::Copying => plan.changes.push((segment.id, Transition::Abandon)),
            SegmentState::Copied if segment.offsets.end > log_start_offset => {}
            SegmentState::Copied => plan.changes.push((segment.id, Transition::Expire)),
            SegmentState::Abandoned | SegmentState::Expired => plan.remove.push(segment.clone()),
        }
    }
    plan.changes.truncate(CHANGES_MAX);
    plan.remove.truncate(CHANGES_MAX);
}

/// Returns the log's first offset within `offsets` that is neither local nor in a readable segment.
fn unlisted(remote: &RemoteLog, local: &LocalLog, offsets: &Range<i64>) -> Option<i64> {
    let start = offsets.start.max(local.log_start_offset);
    let reached = remote
        .spans(start, local.lineage())
        .last()
        .map_or(start, |span| span.offsets.end);
    (reached < offsets.end.min(local.local_start())).then_some(reached)
}

/// Returns the log start after total retention, applied to both tiers as one log. Records in both count once.
fn retained_from(
    remote: &RemoteLog,
    local: &LocalLog,
    start: i64,
    retention: Limit,
    now_ms: i64,
) -> i64 {
    // The size of a part of a segment is estimated from its share of the offsets.
    let part = |offsets: Range<i64>, of: &Range<i64>, bytes: u64, max_timestamp| {
        let share = (offsets.end - offsets.start) as f64 / (of.end - of.start).max(1) as f64;
        LocalSegment {
            offsets,
            bytes: (bytes as f64 * share) as u64,
            max_timestamp,
            written_ms: max_timestamp,
        }
    };

    let mut parts = Vec::new();
    let mut end = start;
    for span in remote.spans_beyond(start, local.lineage()) {
        if span.offsets.end > end {
            let offsets = span.offsets.start.max(end)..span.offsets.end;
            let segment = &span.segment;
            parts.push(part(
                offsets,
                &segment.offsets,
                segment.bytes(),
                segment.max_timestamp,
            ));
            end = span.offsets.end;
        }
    }

    for segment in local
        .segments
        .iter()
        .filter(|segment| segment.offsets.end > end)
    {
        let offsets = segment.offsets.start.max(end)..segment.offsets.end;
        parts.push(part(
            offsets,
            &segment.offsets,
            segment.bytes,
            segment.max_timestamp,
        ));
    }

    let passed = retention.passed(&parts, |part| now_ms.saturating_sub(part.max_timestamp));
    end_of(passed, local.high_watermark).max(start)
}

/// Returns the epochs of remote records that the log has lost, found from segment to segment backwards.
/// Without them those segments would count as another history's, and be deleted.
fn earlier_epochs(remote: &RemoteLog, local: &LocalLog) -> Epochs {
    // The search begins at the oldest known epoch. If the log knows none, any epoch may precede it.
    let (mut epoch, mut start) = local
        .epochs
        .first()
        .copied()
        .unwrap_or((i32::MAX, local.local_start()));

    let mut found = Epochs::new();
    // The record before `start` must be in the log, and no longer on the local disk.
    while start > local.log_start_offset && start <= local.local_start() {
        // The candidates hold that record in an epoch that is not newer. Only the nearest segments are examined.
        let before = remote
            .copied_beyond(start - 1)
            .take(CHANGES_MAX)
            .filter_map(|segment| {
                let last = segment
                    .lineage()
                    .epoch_at(start - 1)
                    .filter(|last| *last <= epoch)?;
                // A segment that also has the next known epoch fits best, then the one with the
                // latest epoch.
                let continues = segment.lineage().epoch_at(start) == Some(epoch);
                Some(((continues, last), segment))
            });
        let Some((_, segment)) = before.max_by_key(|(fit, _)| *fit) else {
            break;
        };

        for entry in segment
            .lineage()
            .within(&(local.log_start_offset..start))
            .into_iter()
            .rev()
        {
            // An epoch that spans several segments keeps only its earliest start.
            found.pop_if(|later| later.0 == entry.0);
            found.push(entry);
            (epoch, start) = entry;
        }
    }

    found.reverse();
    found
}
