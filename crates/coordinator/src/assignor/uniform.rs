//! The uniform assignor where all members subscribe to the same topics: any partition can go to any member,
//! so counting is enough.

use std::collections::BTreeSet;

use klamm_protocol::Uuid;

use super::{Partitions, Subscribers};

/// Lets each member keep its partitions up to its share, and then fills the shares with the free ones. The caller
/// has checked that there is a member.
pub(super) fn assign(subscribers: &Subscribers) -> Vec<Partitions> {
    let members = &subscribers.members;
    let topics = &members[0].topics;
    let total: usize = topics
        .iter()
        .map(|topic| subscribers.partitions_of(*topic).len())
        .sum();
    let mut free = unassigned(subscribers, topics);
    let share = total / members.len();
    let mut extra = total % members.len();

    let mut assigned = Vec::with_capacity(members.len());
    let mut wanted = Vec::with_capacity(members.len());
    for (index, member) in members.iter().enumerate() {
        let may_have_extra = extra > 0;
        let (kept, mut room) = keep(
            &member.assigned,
            topics,
            share + usize::from(may_have_extra),
            &mut free,
        );

        // A member gets one more than its share only if it holds that many already, or if too few
        // members are left to take the extra partitions.
        let has_extra = may_have_extra && (room == 0 || members.len() - index <= extra);
        if may_have_extra && !has_extra {
            room -= 1;
        }
        extra -= usize::from(has_extra);

        assigned.push(kept);
        wanted.push(room);
    }

    let mut free = free.into_iter();
    for (partitions, room) in assigned.iter_mut().zip(wanted) {
        for (topic, partition) in free.by_ref().take(room) {
            partitions.entry(topic).or_default().insert(partition);
        }
    }
    assigned
}

fn unassigned(subscribers: &Subscribers, topics: &BTreeSet<Uuid>) -> Vec<(Uuid, i32)> {
    let assigned: BTreeSet<(Uuid, i32)> = subscribers
        .members
        .iter()
        .flat_map(|member| member.assigned.iter())
        .filter(|(topic, _)| topics.contains(topic))
        .flat_map(|(topic, partitions)| partitions.iter().map(|partition| (*topic, *partition)))
        .collect();
    let all = topics.iter().flat_map(|&topic| {
        subscribers
            .partitions_of(topic)
            .map(move |index| (topic, index))
    });
    all.filter(|partition| !assigned.contains(partition))
        .collect()
}

/// Returns the partitions that a member keeps, and the room that it has left. Its surplus is added
/// to `free`.
fn keep(
    assigned: &Partitions,
    topics: &BTreeSet<Uuid>,
    room: usize,
    free: &mut Vec<(Uuid, i32)>,
) -> (Partitions, usize) {
    let mut room = room;
    let mut kept = Partitions::new();
    for (topic, partitions) in assigned.iter().filter(|(topic, _)| topics.contains(topic)) {
        let staying: BTreeSet<i32> = partitions.iter().take(room).copied().collect();
        free.extend(
            partitions
                .iter()
                .skip(staying.len())
                .map(|partition| (*topic, *partition)),
        );
        room -= staying.len();
        if !staying.is_empty() {
            kept.insert(*topic, staying);
        }
    }
    (kept, room)
}
