//! Plans a reset of a group's offsets. [`GroupOffsets::alter`](klamm_backlog::offsets::GroupOffsets::alter) carries
//! the plan out.

use klamm_backlog::offsets::{Offsets, look_up};
use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, IsolationLevel, OffsetSpec, TopicPartition};

/// The target of a reset.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Target {
    /// The log start offset.
    Earliest,
    /// The end offset.
    Latest,
    /// The committed offset, or the end if there is none.
    Current,
    /// This offset.
    Offset(i64),
    /// This many records forwards, or backwards if negative.
    ShiftBy(i64),
    /// The first record at or after a time, in milliseconds since 1970; the end if there is none.
    Time(i64),
    /// An offset for each partition. One that is not listed is treated as by `Current`.
    Listed(Offsets),
}

/// The offsets of one partition that a plan depends on.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct PartitionState {
    /// The partition.
    pub partition: TopicPartition,
    /// The group's offset.
    pub committed: Option<i64>,
    /// The log start offset.
    pub earliest: i64,
    /// The end offset.
    pub latest: i64,
    /// The first offset at or after the target's time, if the target is a time and there is such a record.
    pub at_time: Option<i64>,
}

impl PartitionState {
    /// Returns a partition without a committed offset.
    pub fn new(partition: TopicPartition, earliest: i64, latest: i64) -> Self {
        Self {
            partition,
            committed: None,
            earliest,
            latest,
            at_time: None,
        }
    }
}

/// One line of the plan.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Reset {
    /// The partition.
    pub partition: TopicPartition,
    /// The committed offset.
    pub before: Option<i64>,
    /// The new offset.
    pub after: i64,
    /// The offset that was asked for, if it is outside the partition's range.
    pub out_of_range: Option<i64>,
}

/// Looks up what [`plan`] has to know about these partitions, and returns the plan. It changes nothing.
#[inline(never)]
pub fn prepare<'a>(
    admin: &'a Admin,
    target: &'a Target,
    partitions: &'a [TopicPartition],
    committed: &'a Offsets,
) -> Operation<'a, Vec<Reset>> {
    Box::pin(async move {
        let list = |spec| look_up(admin, partitions, spec, IsolationLevel::ReadUncommitted);
        let earliest = list(OffsetSpec::Earliest).await?;
        let latest = list(OffsetSpec::Latest).await?;
        let at_time = match *target {
            // Negative timestamps have special meanings in ListOffsets: -1 would be the end.
            Target::Time(ms) => list(OffsetSpec::Timestamp(ms.max(0))).await?,
            _ => Offsets::new(),
        };

        let states = partitions.iter().map(|partition| PartitionState {
            partition: partition.clone(),
            committed: committed.get(partition).copied(),
            earliest: earliest.get(partition).copied().unwrap_or(0),
            latest: latest.get(partition).copied().unwrap_or(0),
            at_time: at_time.get(partition).copied(),
        });
        plan(target, states.collect())
    })
}

/// Returns the plan in order of topic and partition. Offsets stay within what the partitions hold. Fails if
/// a partition without a committed offset is to be shifted.
pub fn plan(target: &Target, mut partitions: Vec<PartitionState>) -> Result<Vec<Reset>, Error> {
    partitions.sort_unstable_by(|a, b| a.partition.cmp(&b.partition));
    partitions.dedup();
    partitions
        .into_iter()
        .map(|state| reset(target, state))
        .collect()
}

/// Returns the new offsets of a plan.
pub fn offsets_of(plan: &[Reset]) -> Offsets {
    let mut offsets = Offsets::new();
    offsets.extend(
        plan.iter()
            .map(|reset| (reset.partition.clone(), reset.after)),
    );
    offsets
}

fn reset(target: &Target, state: PartitionState) -> Result<Reset, Error> {
    let current = state.committed.unwrap_or(state.latest);
    let wanted = match target {
        Target::Earliest => state.earliest,
        Target::Latest => state.latest,
        Target::Current => current,
        Target::Offset(offset) => *offset,
        Target::Time(_) => state.at_time.unwrap_or(state.latest),
        Target::Listed(listed) => listed.get(&state.partition).copied().unwrap_or(current),
        Target::ShiftBy(distance) => match state.committed {
            Some(committed) => committed.saturating_add(*distance),
            None => return Err(Error::NothingToShift(state.partition)),
        },
    };

    let after = wanted.min(state.latest).max(state.earliest);
    let out_of_range = (after != wanted).then_some(wanted);
    Ok(Reset {
        partition: state.partition,
        before: state.committed,
        after,
        out_of_range,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(committed: Option<i64>, at_time: Option<i64>) -> PartitionState {
        PartitionState {
            committed,
            at_time,
            ..PartitionState::new(TopicPartition::new("t", 0), 10, 100)
        }
    }

    #[test]
    fn targets() {
        let table = [
            (Target::Earliest, state(Some(50), None), 10),
            (Target::Latest, state(None, None), 100),
            (Target::Current, state(Some(50), None), 50),
            (Target::Current, state(None, None), 100),
            (Target::Offset(42), state(None, None), 42),
            (Target::Offset(0), state(None, None), 10),
            (Target::Offset(1000), state(None, None), 100),
            (Target::ShiftBy(-5), state(Some(50), None), 45),
            (Target::ShiftBy(5), state(Some(50), None), 55),
            (Target::ShiftBy(i64::MIN), state(Some(50), None), 10),
            (Target::ShiftBy(i64::MAX), state(Some(50), None), 100),
            (Target::Time(0), state(Some(50), Some(33)), 33),
            (Target::Time(0), state(Some(50), None), 100),
            (
                Target::Listed([(TopicPartition::new("t", 0), 60)].into()),
                state(Some(50), None),
                60,
            ),
        ];
        for (target, state, after) in table {
            let reset = plan(&target, vec![state]).unwrap().remove(0);
            assert_eq!(reset.after, after, "{target:?}");
            let is_cut = matches!(
                target,
                Target::Offset(0 | 1000) | Target::ShiftBy(i64::MIN | i64::MAX)
            );
            assert_eq!(reset.out_of_range.is_some(), is_cut, "{target:?}");
        }
    }

    #[test]
    fn shifting_nothing_is_refused() {
        assert!(plan(&Target::ShiftBy(1), vec![state(None, None)]).is_err());
    }

    #[test]
    fn the_plan_is_in_order() {
        let at = |topic: &str, partition| {
            PartitionState::new(TopicPartition::new(topic, partition), 0, 0)
        };
        let plan = plan(&Target::Earliest, vec![at("b", 0), at("a", 10), at("a", 2)]).unwrap();
        let order: Vec<_> = plan
            .iter()
            .map(|reset| (&*reset.partition.topic, reset.partition.partition))
            .collect();
        assert_eq!(order, [("a", 2), ("a", 10), ("b", 0)]);
    }
}
