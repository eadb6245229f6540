//! A process that was killed and has started again takes the place of its dead members.
//!
//! A process id belongs to a state directory, which only one process can lock. So a member with the same
//! process id and another start is dead, and nobody has to wait for its session to end. Should it be alive
//! after all, because the directory was copied, it is fenced like any member that was removed. It then joins
//! as one that rejoins, which replaces nobody, so the two cannot push each other out for ever.
//!
//! Klamm's own Streams library sends these client tags: `START` is a random id of this start of the process,
//! `THREADS` is its number of members, and `REJOINS` marks a thread that has been a member before.

use std::sync::Arc;

use klamm_protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupMetadataValue};

use super::draft::Draft;
use super::member::{JOINING_EPOCH, Member, Tasks};
use super::{record, tags};

impl Draft<'_> {
    /// Lets a joining member replace a dead member of its process. Returns the successor; `None` if
    /// there is no such member.
    pub(super) fn succeed_dead_member(
        &mut self,
        request: &StreamsGroupHeartbeatRequest<'_>,
    ) -> Option<Arc<Member>> {
        let is_first_join = request.member_epoch == JOINING_EPOCH
            && tags::of_request(request, tags::REJOINS).is_none()
            && !self.state.members.contains_key(&*request.member_id);
        if !is_first_join {
            return None;
        }
        let start = tags::of_request(request, tags::START)?;
        let process_id = request.process_id.as_deref()?;

        let of_process = self
            .state
            .members
            .values()
            .filter(|member| member.profile.process_id == process_id);
        let (alive, mut dead): (Vec<_>, Vec<_>) = of_process
            .cloned()
            .partition(|member| member.tag(tags::START) == Some(start));
        // A static member replaces its own instance, and any other the first dead member without an instance id.
        // The successor inherits the tasks.
        let place = dead
            .iter()
            .position(|member| member.instance_id() == request.instance_id.as_deref())?;
        let successor = self.replace_member(&dead.remove(place), &request.member_id);

        // The process may have fewer threads than before. Its last thread to join removes the
        // remaining dead members.
        let threads = tags::of_request(request, tags::THREADS).and_then(|count| count.parse().ok());
        // `alive` lacks the successor. A process that gives no count is taken to have one thread.
        if alive.len() + 1 >= threads.unwrap_or(1) {
            for member in &dead {
                for tombstone in record::member_tombstones(self.group_id, &member.id) {
                    self.write(tombstone);
                }
            }
        }
        Some(successor)
    }

    /// Makes the stored targets those of the present epoch, so that a successor in a large group
    /// gets its tasks in a new epoch without waiting for a job. Another epoch begins for that job.
    pub(super) fn carry_targets_over(&mut self, successor_id: &str) {
        let Some(successor) = self.state.members.get(successor_id) else {
            return;
        };

        // The process may have restarted with another version. So it takes on no further active
        // task before the assignor has run, and keeps only those that its version has.
        let mut target = Tasks::clone(&self.state.target(successor_id));
        target
            .active
            .retain(|task| successor.assigned.active.contains_key(task));
        for tasks in [&mut target.active, &mut target.standby, &mut target.warmup] {
            tasks.retain(|(subtopology, _)| successor.can_run(subtopology));
        }
        self.write(record::target(self.group_id, successor_id, &target));

        // The assignor has not run, so its interval does not start again.
        let epoch = self.state.group.epoch;
        let assigned_ms = self.state.assigned_ms;
        self.write(record::target_epoch(self.group_id, epoch, assigned_ms));

        let next = StreamsGroupMetadataValue {
            epoch: epoch + 1,
            ..self.state.group.clone()
        };
        self.write(record::group(self.group_id, next));
    }
}
