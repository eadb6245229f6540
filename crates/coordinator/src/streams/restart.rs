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

use klamm_protocol::messages::StreamsGroupHeartbeatRequest;

use super::draft::Draft;
use super::member::{JOINING_EPOCH, Member};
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
}
