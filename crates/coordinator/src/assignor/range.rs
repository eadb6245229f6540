//! The range assignor: each topic is cut into consecutive ranges, one for each of its subscribers.

use std::collections::BTreeMap;

use klamm_protocol::Uuid;

use super::{Partitions, Subscribers};

/// The partitions of a topic that are not assigned yet.
struct Topic {
    next: i32,
    /// How many partitions every subscriber gets.
    share: i32,
    /// How many subscribers get one more.
    extra: i32,
}

pub(super) fn assign(subscribers: &Subscribers) -> Vec<Partitions> {
    let members = &subscribers.members;
    let mut subscriber_counts: BTreeMap<Uuid, i32> = BTreeMap::new();
    for topic in members.iter().flat_map(|member| member.topics.iter()) {
        *subscriber_counts.entry(*topic).or_default() += 1;
    }

    let cut = |(&topic, &count): (&Uuid, &i32)| {
        let partitions = subscribers.partitions_of(topic).end;
        (
            topic,
            Topic {
                next: 0,
                share: partitions / count,
                extra: partitions % count,
            },
        )
    };
    let mut topics: BTreeMap<Uuid, Topic> = subscriber_counts.iter().map(cut).collect();

    // Static members come first, by their instance ids, so that their place in the order survives a restart and
    // does not depend on the ids of dynamic members.
    let mut order: Vec<usize> = (0..members.len()).collect();
    order.sort_by_key(|&index| {
        let member = &members[index];
        (
            member.instance_id.is_none(),
            member.instance_id.as_ref().unwrap_or(&member.id),
        )
    });

    let mut assigned = vec![Partitions::new(); members.len()];
    for index in order {
        for id in members[index].topics.iter() {
            // `topics` was built from these subscriptions, so it has every id.
            let Some(topic) = topics.get_mut(id) else {
                continue;
            };
            let run = topic.take_run();
            if !run.is_empty() {
                assigned[index].insert(*id, run.collect());
            }
        }
    }
    assigned
}

impl Topic {
    fn take_run(&mut self) -> std::ops::Range<i32> {
        let start = self.next;
        self.next += self.share + i32::from(self.extra > 0);
        self.extra = (self.extra - 1).max(0);
        start..self.next
    }
}
