//! A person accepts lost offsets, or gives up offsets whose repair waits for a broker that will not return.
//!
//! Invariant: a plan leaves out every replica whose repair is under way. A broker gives up all missing offsets of a
//! replica at once, and another replica is about to deliver those.

use std::collections::{BTreeMap, BTreeSet};

use klamm_backlog::{Operation, error};
use klamm_client::{Admin, TopicPartition};
use klamm_protocol::extensions::AlterCopiesRequest;
use klamm_protocol::extensions::alter_copies_request::AcceptedLoss;

use super::{Flaw, Survey, alter};

/// What accepting the losses of some partitions would do.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Plan {
    /// The offsets that are lost already, and those whose repair waits and would be given up.
    pub accepted: Vec<Flaw>,
    /// The flaws of the replicas that are left alone, because their repair is under way.
    pub under_repair: Vec<Flaw>,
}

/// Plans to accept the losses of the partitions that `is_wanted` selects.
pub fn plan(survey: &Survey, is_wanted: &dyn Fn(&TopicPartition) -> bool) -> Plan {
    let replica_of = |flaw: &Flaw| (flaw.name(), flaw.broker);
    let progressing = survey.suspects.iter().filter(|flaw| !flaw.is_waiting());
    let progressing: BTreeSet<_> = progressing.map(replica_of).collect();

    let mut flaws: Vec<Flaw> = survey
        .losses
        .iter()
        .chain(&survey.suspects)
        .cloned()
        .collect();
    flaws.retain(|flaw| is_wanted(&flaw.name()));
    flaws.sort_by_cached_key(|flaw| (replica_of(flaw), flaw.start_offset));

    let (under_repair, accepted) = flaws
        .into_iter()
        .partition(|flaw| progressing.contains(&replica_of(flaw)));
    Plan {
        accepted,
        under_repair,
    }
}

/// Has each broker accept its part of a plan. That cannot be undone.
#[inline(never)]
pub fn accept<'a>(admin: &'a Admin, plan: &'a Plan) -> Operation<'a, ()> {
    Box::pin(async move {
        let names: BTreeSet<&str> = plan.accepted.iter().map(|flaw| &*flaw.topic).collect();
        let described = admin.describe_topics(names).await?;
        let topics = error::all(described, |name| format!("topic {name}"))?;

        let mut requests = BTreeMap::<i32, AlterCopiesRequest>::new();
        for (_, topic) in &topics {
            let flaws = plan
                .accepted
                .iter()
                .filter(|flaw| *flaw.topic == *topic.name);
            let replicas: BTreeSet<_> = flaws.map(|flaw| (flaw.broker, flaw.partition)).collect();
            for (broker, partition_index) in replicas {
                let request = requests.entry(broker).or_default();
                request.accepted_losses.push(AcceptedLoss {
                    topic_id: topic.id,
                    partition_index,
                });
            }
        }

        for (broker, request) in &requests {
            alter(admin, *broker, request).await?;
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copies::tests::{flaw, survey_of};

    #[test]
    fn a_replica_whose_repair_goes_on_is_left_alone() {
        let flaws = [
            flaw(1, "t", "lost", &[]),
            flaw(2, "t", "missing", &[3]),
            flaw(3, "t", "lost", &[]),
            flaw(3, "t", "missing", &[]),
            flaw(1, "other", "lost", &[]),
        ];
        let plan = plan(&survey_of(&flaws), &|partition| &*partition.topic == "t");

        assert_eq!(plan.accepted, flaws[..2]);
        assert_eq!(plan.under_repair, flaws[2..4]);
    }
}
