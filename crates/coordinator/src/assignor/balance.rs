//! The uniform assignor where members subscribe to different topics.
//!
//! Members keep their partitions of the topics that they still subscribe to. The remaining
//! partitions go, topic by topic, to the least loaded member. Then partitions move from the most
//! loaded members to the least loaded, in rounds over all topics, until nothing changes or the
//! rounds are used up. Several rounds are needed because subscriptions may overlap only partly:
//! moving a partition of one topic can make room for another.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use klamm_protocol::Uuid;

use super::{Partitions, Subscribers};

/// The most rounds over all topics. One round is enough if subscriptions are equal, and each later
/// one about halves the difference that is left.
const ROUNDS_MAX: usize = 16;

struct Topic {
    id: Uuid,
    /// Indexes of the members that subscribe to it.
    subscribers: Vec<usize>,
    /// By partition: the index of the member that has it.
    owners: Vec<Option<usize>>,
}

struct Balance {
    topics: Vec<Topic>,
    /// By member: how many partitions it has.
    loads: Vec<usize>,
}

pub(super) fn assign(subscribers: &Subscribers) -> Vec<Partitions> {
    let mut balance = Balance::new(subscribers);
    balance.give_away_the_rest();
    balance.even_out();
    balance.into_assignment()
}

impl Balance {
    /// Starts with the partitions that each member keeps from its previous assignment.
    fn new(subscribers: &Subscribers) -> Self {
        let mut subscribed: BTreeMap<Uuid, Vec<usize>> = BTreeMap::new();
        for (index, member) in subscribers.members.iter().enumerate() {
            for topic in member.topics.iter() {
                subscribed.entry(*topic).or_default().push(index);
            }
        }

        let mut loads = vec![0; subscribers.members.len()];
        let topic = |(id, members): (Uuid, Vec<usize>)| {
            let mut owners = vec![None; subscribers.partitions_of(id).len()];
            for &member in &members {
                for &partition in subscribers.members[member]
                    .assigned
                    .get(&id)
                    .into_iter()
                    .flatten()
                {
                    // A previous partition that the topic does not have is dropped.
                    if let Some(owner) = usize::try_from(partition)
                        .ok()
                        .and_then(|at| owners.get_mut(at))
                    {
                        *owner = Some(member);
                        loads[member] += 1;
                    }
                }
            }
            Topic {
                id,
                subscribers: members,
                owners,
            }
        };
        let mut topics: Vec<Topic> = subscribed.into_iter().map(topic).collect();

        // Topics with the most partitions per subscriber come first, then those with the fewest
        // subscribers. The two ratios are cross-multiplied, which compares them exactly.
        topics.sort_by(|left, right| {
            let left_weight = left.owners.len() * right.subscribers.len();
            let right_weight = right.owners.len() * left.subscribers.len();
            let by_weight = right_weight.cmp(&left_weight);
            by_weight
                .then(left.subscribers.len().cmp(&right.subscribers.len()))
                .then(left.id.cmp(&right.id))
        });
        Self { topics, loads }
    }

    fn give_away_the_rest(&mut self) {
        for topic in &mut self.topics {
            let mut waiting = least_loaded_first(&topic.subscribers, &self.loads);
            for owner in topic.owners.iter_mut().filter(|owner| owner.is_none()) {
                let Some(Reverse((load, place, member))) = waiting.pop() else {
                    break;
                };
                *owner = Some(member);
                self.loads[member] += 1;
                waiting.push(Reverse((load + 1, place, member)));
            }
        }
    }

    fn even_out(&mut self) {
        let shared: Vec<usize> = (0..self.topics.len())
            .filter(|&index| self.topics[index].subscribers.len() > 1)
            .collect();

        let mut last_moved = None;
        for _ in 0..ROUNDS_MAX {
            for &index in &shared {
                if last_moved == Some(index) {
                    return;
                }
                let has_moved = self.even_out_topic(index);
                // A full round without a move ends at the topic that moved last.
                if has_moved || last_moved.is_none() {
                    last_moved = Some(index);
                }
            }
        }
    }

    /// Moves partitions of one topic until its subscribers differ by no more than one, as far as they have
    /// any to give.
    fn even_out_topic(&mut self, index: usize) -> bool {
        let Self { topics, loads } = self;
        let topic = &mut topics[index];
        let mut givers = Donors::new(topic, loads);
        let mut takers = least_loaded_first(&topic.subscribers, loads);
        let mut has_moved = false;

        while let Some((giver_load, partition)) = givers.next(loads) {
            let Some(Reverse((taker_load, place, taker))) = takers.pop() else {
                break;
            };
            if giver_load <= taker_load + 1 {
                break;
            }

            if let Some(giver) = topic.owners[partition].replace(taker) {
                loads[giver] -= 1;
            }
            loads[taker] += 1;
            takers.push(Reverse((taker_load + 1, place, taker)));
            has_moved = true;
        }
        has_moved
    }

    fn into_assignment(self) -> Vec<Partitions> {
        let mut assigned = vec![Partitions::new(); self.loads.len()];
        for topic in self.topics {
            for (partition, owner) in (0..).zip(topic.owners) {
                if let Some(member) = owner {
                    assigned[member]
                        .entry(topic.id)
                        .or_default()
                        .insert(partition);
                }
            }
        }
        assigned
    }
}

/// Returns a heap of `(load, initial rank, member)` with the least loaded member on top. Ties go to
/// the member that had less at first, then to the lower index.
fn least_loaded_first(
    members: &[usize],
    loads: &[usize],
) -> BinaryHeap<Reverse<(usize, usize, usize)>> {
    let places = (0..).zip(sorted_by_load(members, loads));
    places
        .map(|(place, member)| Reverse((loads[member], place, member)))
        .collect()
}

fn sorted_by_load(members: &[usize], loads: &[usize]) -> Vec<usize> {
    let mut sorted = members.to_vec();
    sorted.sort_by_key(|&member| (loads[member], member));
    sorted
}

/// The subscribers of a topic that have partitions of it to give, the most loaded first.
///
/// Members are taken in rounds. All members with the highest load give one partition each, from the
/// last to the first. Then the members with one partition less join them, and so on.
struct Donors {
    /// By load at first; those with nothing to give are moved behind `end`.
    members: Vec<usize>,
    /// The members of this round are from here on, up to `end`.
    start: usize,
    end: usize,
    /// The index after that of the member that gives next.
    next: usize,
    /// The load of this round's members at the start of the round.
    load: usize,
    /// By member: its partitions, the next to give last.
    partitions: BTreeMap<usize, Vec<usize>>,
}

impl Donors {
    fn new(topic: &Topic, loads: &[usize]) -> Self {
        let members = sorted_by_load(&topic.subscribers, loads);
        let mut partitions: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for (partition, owner) in topic.owners.iter().enumerate() {
            if let Some(owner) = *owner {
                partitions.entry(owner).or_default().push(partition);
            }
        }

        let load = members.last().map_or(0, |&member| loads[member]) + 1;
        let count = members.len();
        Self {
            members,
            start: count,
            end: count,
            next: count,
            load,
            partitions,
        }
    }

    /// Returns the load of the next giver at the start of the round, and the partition that it
    /// gives.
    fn next(&mut self, loads: &[usize]) -> Option<(usize, usize)> {
        loop {
            if self.next <= self.start {
                self.begin_round(loads);
            }

            self.next = self.next.checked_sub(1)?;
            match self
                .partitions
                .get_mut(&self.members[self.next])
                .and_then(Vec::pop)
            {
                Some(partition) => return Some((self.load, partition)),
                None => {
                    self.end -= 1;
                    self.members.swap(self.next, self.end);
                }
            }
        }
    }

    fn begin_round(&mut self, loads: &[usize]) {
        let next_load = self.start.checked_sub(1).map(|at| loads[self.members[at]]);
        self.load = match next_load {
            // Nobody of the last round had anything to give.
            Some(load) if self.end <= self.start => load,
            _ => self.load.saturating_sub(1),
        };

        while self.start > 0 && loads[self.members[self.start - 1]] == self.load {
            self.start -= 1;
        }
        self.next = self.end;
    }
}
