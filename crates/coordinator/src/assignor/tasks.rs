//! The assignor of streams groups, which Kafka calls `sticky`.
//!
//! An active task stays with the member that runs it, or goes to one that has a copy of its state.
//! The remaining tasks go to the process with the least load for its number of members. Standby
//! tasks keep further copies, each in another process. Stickiness never gives a member more than
//! its fair share.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use super::order::{DEFAULT_CAPACITY, LeastLoaded, of_hash_map};

/// A subtopology, and the number of the partition that the task reads of all its topics.
pub type TaskId = (Arc<str>, i32);

/// A member of a streams group as the assignor sees it.
#[derive(Debug, Clone)]
pub struct TaskRunner {
    /// Its id.
    pub id: Arc<str>,
    /// The process it runs in, which shares its disk with all its members.
    pub process_id: Arc<str>,
    /// The tasks that it runs now.
    pub active: BTreeSet<TaskId>,
    /// The tasks that it keeps copies of now.
    pub standby: BTreeSet<TaskId>,
    /// The offset that it reports for each task's state on its disk.
    pub offsets: BTreeMap<TaskId, i64>,
}

/// A subtopology and its tasks.
#[derive(Debug, Clone)]
pub struct TaskSource {
    /// The subtopology's id.
    pub subtopology: Arc<str>,
    /// How many tasks it has.
    pub tasks: i32,
    /// Whether the tasks have state, of which copies are worth keeping.
    pub is_stateful: bool,
}

/// The tasks to assign, and the members that can run them.
#[derive(Debug, Clone)]
pub struct TaskGroup {
    /// The members, in the order of their ids.
    pub members: Vec<TaskRunner>,
    /// The subtopologies, in the order of their ids.
    pub sources: Vec<TaskSource>,
    /// How many copies of a task's state are wanted beside the one in use.
    pub standby_replicas: usize,
}

/// The tasks of one member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AssignedTasks {
    /// The tasks that the member runs.
    pub active: BTreeSet<TaskId>,
    /// The tasks that the member keeps copies of.
    pub standby: BTreeSet<TaskId>,
}

impl TaskGroup {
    /// Returns the tasks of each member, in the order of the members.
    #[must_use]
    pub fn assign(&self) -> Vec<AssignedTasks> {
        if self.members.is_empty() {
            return Vec::new();
        }

        let mut assignment = Assignment::new(self);
        assignment.assign_active(self.tasks(|_| true));
        if self.standby_replicas > 0 {
            assignment.assign_standby(
                self.tasks(|source| source.is_stateful),
                self.standby_replicas,
            );
        }
        assignment.assigned
    }

    fn tasks(&self, is_wanted: impl Fn(&TaskSource) -> bool) -> Vec<TaskId> {
        let sources = self.sources.iter().filter(|source| is_wanted(source));
        sources
            .flat_map(|source| {
                (0..source.tasks).map(|index| (Arc::clone(&source.subtopology), index))
            })
            .collect()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Active,
    Standby,
}

/// The fair share of the members that have not reached theirs yet.
struct Quota {
    tasks: i64,
    members: i64,
    share: i64,
}

impl Quota {
    fn new(tasks: i64, members: usize) -> Self {
        let members = members as i64;
        Self {
            tasks,
            members,
            share: share(tasks, members),
        }
    }

    /// Notes that a member now has `count` tasks.
    fn note(&mut self, count: i64) {
        if count == self.share {
            self.members -= 1;
            self.tasks -= count;
            self.share = share(self.tasks, self.members);
        }
    }
}

fn share(tasks: i64, members: i64) -> i64 {
    if members == 0 {
        0
    } else {
        tasks / members + i64::from(tasks % members > 0)
    }
}

struct Process {
    members: Vec<usize>,
    tasks: HashSet<TaskId>,
    task_count: usize,
    /// The members by their number of tasks. It is dropped when a member is given a task directly.
    by_load: Option<LeastLoaded<i64>>,
}

impl Process {
    fn load(&self) -> f64 {
        self.task_count as f64 / self.members.len() as f64
    }
}

struct Assignment<'g> {
    members: &'g [TaskRunner],
    processes: Vec<Process>,
    /// The processes in the order in which Kafka looks at them.
    process_order: Vec<usize>,
    /// By member.
    process_of: Vec<usize>,
    /// By member: how many tasks it has.
    counts: Vec<i64>,
    assigned: Vec<AssignedTasks>,
    /// The member that ran each task until now.
    previous: HashMap<&'g TaskId, usize>,
    /// The members that have a copy of each task's state, the best first.
    copies: HashMap<&'g TaskId, Vec<usize>>,
    active_quota: Quota,
    /// The share of active and standby tasks together.
    quota: Quota,
}

impl<'g> Assignment<'g> {
    fn new(group: &'g TaskGroup) -> Self {
        let members = &group.members;
        let ids: Vec<&str> = members.iter().map(|member| &*member.id).collect();
        // Kafka breaks ties by the iteration order of its hash maps. `of_hash_map` returns that order for a map's
        // keys and initial capacity, so that the assignment is the same as Kafka's.
        let order = of_hash_map(&ids, DEFAULT_CAPACITY);

        let mut process_ids: Vec<&str> = Vec::new();
        let mut known: HashMap<&str, usize> = HashMap::new();
        let mut process_of = vec![0; members.len()];
        let mut processes: Vec<Process> = Vec::new();
        for &member in &order {
            let process_id = &*members[member].process_id;
            let process = *known.entry(process_id).or_insert_with(|| {
                process_ids.push(process_id);
                processes.push(Process {
                    members: Vec::new(),
                    tasks: HashSet::new(),
                    task_count: 0,
                    by_load: None,
                });
                processes.len() - 1
            });
            processes[process].members.push(member);
            process_of[member] = process;
        }

        let active: i64 = group
            .sources
            .iter()
            .map(|source| i64::from(source.tasks))
            .sum();
        let stateful = group.sources.iter().filter(|source| source.is_stateful);
        let stateful_tasks: i64 = stateful.map(|source| i64::from(source.tasks)).sum();

        Self {
            members,
            process_order: of_hash_map(&process_ids, members.len()),
            processes,
            process_of,
            counts: vec![0; members.len()],
            assigned: vec![AssignedTasks::default(); members.len()],
            previous: previous(members, &order),
            copies: ranked_copies(members, &order),
            active_quota: Quota::new(active, members.len()),
            quota: Quota::new(
                active + stateful_tasks * group.standby_replicas as i64,
                members.len(),
            ),
        }
    }

    /// Offers each task to its previous owner, then to a member with a copy of its state. The rest
    /// go to the least loaded processes.
    fn assign_active(&mut self, mut tasks: Vec<TaskId>) {
        tasks.sort_by(|left, right| (left.1, &left.0).cmp(&(right.1, &right.0)));
        let mut without_owner = Vec::new();
        for task in tasks {
            let previous = self.previous.get(&task).copied();
            if !self.give_within_share(previous, &task) {
                without_owner.push(task);
            }
        }

        let mut left_over = Vec::new();
        for task in without_owner {
            let copy = self.least_loaded_copy(&task, Role::Active);
            if !self.give_within_share(copy, &task) {
                left_over.push(task);
            }
        }

        left_over.sort();
        let mut queue = self.processes_by_load();
        for task in left_over {
            let Some(process) = queue.pop() else { return };
            self.give_to_process(process, &task, Role::Active);
            queue.push(self.processes[process].load(), process);
        }
    }

    /// Gives the member the active task if it is below its fair share. Returns whether it did.
    fn give_within_share(&mut self, member: Option<usize>, task: &TaskId) -> bool {
        let Some(member) = member.filter(|&member| self.counts[member] < self.active_quota.share)
        else {
            return false;
        };
        self.give_directly(member, task, Role::Active);
        true
    }

    fn assign_standby(&mut self, mut tasks: Vec<TaskId>, replicas: usize) {
        tasks.sort_by(|left, right| (right.1, &right.0).cmp(&(left.1, &left.0)));
        let mut left_over = Vec::new();
        for task in tasks {
            let mut given = 0;
            while given < replicas && self.give_copy_to_owner(&task) {
                given += 1;
            }
            if given < replicas {
                left_over.push((task, replicas - given));
            }
        }

        left_over.sort_by(|(left, _), (right, _)| right.cmp(left));
        let mut queue = self.processes_by_load();
        for (task, missing) in left_over {
            for _ in 0..missing {
                if !self.give_copy_to_least_loaded(&mut queue, &task) {
                    break;
                }
            }
        }
    }

    /// Gives a standby task to a member that has the state already. Returns whether there was one.
    fn give_copy_to_owner(&mut self, task: &TaskId) -> bool {
        let previous = self.previous.get(task).copied();
        let previous = previous.filter(|&member| self.may_take(member, task, Role::Standby));
        let copy = || self.least_loaded_copy(task, Role::Standby);
        let Some(member) = previous.or_else(copy) else {
            return false;
        };
        self.give_directly(member, task, Role::Standby);
        true
    }

    /// Gives a standby task to the process with the least load that has nothing of the task yet.
    fn give_copy_to_least_loaded(&mut self, queue: &mut LeastLoaded<f64>, task: &TaskId) -> bool {
        let mut seen = Vec::new();
        let mut is_given = false;
        while let Some(process) = queue.pop() {
            seen.push(process);
            if !self.processes[process].tasks.contains(task) {
                self.give_to_process(process, task, Role::Standby);
                is_given = true;
                break;
            }
        }

        for process in seen.into_iter().rev() {
            queue.push(self.processes[process].load(), process);
        }
        is_given
    }

    /// Whether the member is below its fair share, and its process has no such task yet.
    fn may_take(&self, member: usize, task: &TaskId, role: Role) -> bool {
        let quota = match role {
            Role::Active => &self.active_quota,
            Role::Standby => &self.quota,
        };
        self.counts[member] < quota.share
            && !self.processes[self.process_of[member]].tasks.contains(task)
    }

    /// Returns a member that has a copy of the task's state and may take the task. A later one
    /// replaces an earlier one only if both its process and the member itself are less loaded.
    fn least_loaded_copy(&self, task: &TaskId, role: Role) -> Option<usize> {
        let mut best: Option<(usize, f64, i64)> = None;
        for &member in self.copies.get(task)? {
            if !self.may_take(member, task, role) {
                continue;
            }
            let load = self.processes[self.process_of[member]].load();
            let count = self.counts[member];
            if best.is_none_or(|(_, best_load, best_count)| load < best_load && count < best_count)
            {
                best = Some((member, load, count));
            }
        }
        best.map(|(member, _, _)| member)
    }

    fn processes_by_load(&self) -> LeastLoaded<f64> {
        LeastLoaded::of(
            self.process_order
                .iter()
                .map(|&process| (self.processes[process].load(), process)),
        )
    }

    fn give_directly(&mut self, member: usize, task: &TaskId, role: Role) {
        self.give(member, task, role);
        self.processes[self.process_of[member]].by_load = None;
    }

    fn give_to_process(&mut self, process: usize, task: &TaskId, role: Role) {
        let kept = self.processes[process].by_load.take();
        let members = &self.processes[process].members;
        if let [member] = members[..] {
            return self.give(member, task, role);
        }

        let mut by_load = kept.unwrap_or_else(|| {
            let ids: Vec<&str> = members
                .iter()
                .map(|&member| &*self.members[member].id)
                .collect();
            let order = of_hash_map(&ids, DEFAULT_CAPACITY)
                .into_iter()
                .map(|place| members[place]);
            LeastLoaded::of(order.map(|member| (self.counts[member], member)))
        });

        if let Some(member) = by_load.pop() {
            self.give(member, task, role);
            by_load.push(self.counts[member], member);
        }
        self.processes[process].by_load = Some(by_load);
    }

    fn give(&mut self, member: usize, task: &TaskId, role: Role) {
        let process = &mut self.processes[self.process_of[member]];
        process.task_count += 1;
        process.tasks.insert(task.clone());
        self.counts[member] += 1;

        let assigned = &mut self.assigned[member];
        if role == Role::Active {
            assigned.active.insert(task.clone());
            self.active_quota.note(self.counts[member]);
        } else {
            assigned.standby.insert(task.clone());
        }
        self.quota.note(self.counts[member]);
    }
}

fn previous<'g>(members: &'g [TaskRunner], order: &[usize]) -> HashMap<&'g TaskId, usize> {
    let runs = |&member: &usize| {
        members[member]
            .active
            .iter()
            .map(move |task| (task, member))
    };
    order.iter().flat_map(runs).collect()
}

/// Ranks the members that have each task's state. A standby task ranks above state that a member
/// found on its disk. After that, the higher offset ranks first.
fn ranked_copies<'g>(
    members: &'g [TaskRunner],
    order: &[usize],
) -> HashMap<&'g TaskId, Vec<usize>> {
    // An entry has whether the state was only found on disk, the negated offset, and the member. So the best sorts
    // first, and ties stay in `order`. A standby task without a report counts as at offset 0.
    let mut copies: HashMap<&TaskId, Vec<(bool, i64, usize)>> = HashMap::new();
    for &place in order {
        let member = &members[place];
        for task in &member.standby {
            let offset = member.offsets.get(task).copied().unwrap_or_default();
            copies
                .entry(task)
                .or_default()
                .push((false, -offset, place));
        }
        for (task, offset) in member
            .offsets
            .iter()
            .filter(|(task, _)| !member.standby.contains(task))
        {
            copies.entry(task).or_default().push((true, -offset, place));
        }
    }

    let rank = |mut ranked: Vec<(bool, i64, usize)>| {
        ranked.sort_by_key(|(is_found, offset, _)| (*is_found, *offset));
        ranked.into_iter().map(|(_, _, member)| member).collect()
    };
    copies
        .into_iter()
        .map(|(task, ranked)| (task, rank(ranked)))
        .collect()
}
