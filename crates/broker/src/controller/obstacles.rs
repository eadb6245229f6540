//! Says why this node does not take part in the quorum, once that has lasted.

use klamm_protocol::ErrorCode;
use klamm_quorum::message::EpochInfo;
use klamm_quorum::{LostEnd, Quorum};

use super::driver::Driver;
use crate::events::{Event, EventKind};
use crate::limits::{OBSTACLE_REPEAT_MS, OBSTACLE_SILENCE_MS};

/// An answer that keeps this node from following.
#[derive(Clone, Copy)]
enum Refusal {
    /// A leader is in an earlier epoch than this node.
    EarlierEpoch {
        leader_id: i32,
        epoch: i32,
    },
    OtherCluster,
}

/// The problems that keep this node out of the quorum, and when they began.
#[derive(Default)]
pub(super) struct Obstacles {
    /// The latest refusal since the last Fetch that has worked, and its time.
    refusal: Option<(Refusal, i64)>,
    /// When the obstacle is told next. `None` without one.
    due_ms: Option<i64>,
    had_loss: bool,
    /// When an unusable answer of a leader was last logged.
    bad_answer_ms: Option<i64>,
}

impl Obstacles {
    pub(super) fn on_fetched(&mut self, own_id: i32, info: EpochInfo, now_ms: i64) {
        match (info.error, info.leader_id) {
            (ErrorCode::NONE, _) => self.refusal = None,
            // A voter that still takes this node for the leader is merely behind.
            (ErrorCode::UNKNOWN_LEADER_EPOCH, Some(leader_id)) if leader_id != own_id => {
                let epoch = info.epoch;
                self.refusal = Some((Refusal::EarlierEpoch { leader_id, epoch }, now_ms));
            }
            _ => {}
        }
    }

    /// Whether an unusable answer is worth a line. A leader that does not check its log repeats it many times a second.
    pub(super) fn is_bad_answer_news(&mut self, now_ms: i64) -> bool {
        let is_news = self
            .bad_answer_ms
            .is_none_or(|at_ms| now_ms - at_ms >= OBSTACLE_SILENCE_MS);
        if is_news {
            self.bad_answer_ms = Some(now_ms);
        }
        is_news
    }

    pub(super) fn on_other_cluster(&mut self, now_ms: i64) {
        self.refusal = Some((Refusal::OtherCluster, now_ms));
    }
}

impl Driver {
    /// Puts the obstacle into the node's status, from which the errors of the start and the registration quote it. An
    /// obstacle that lasts also gets a warning event, which is repeated.
    pub(super) fn tell_obstacles(&mut self, now_ms: i64) {
        let quorum = &self.parts.quorum;
        let own_id = quorum.local().key.id;
        // A loss means that this node's files lack records or a vote that they once had.
        let has_loss = !quorum.loss().is_none();
        if std::mem::replace(&mut self.obstacles.had_loss, has_loss) && !has_loss {
            let text = "the metadata log is intact again";
            let event = Event::new(EventKind::Repair, own_id, text);
            self.parts.events.tell(self.timestamp_ms(), event);
        }

        let is_recent = |(_, at_ms): &(Refusal, i64)| {
            !quorum.is_leader() && now_ms - at_ms < OBSTACLE_SILENCE_MS
        };
        let obstacle = match self.obstacles.refusal.filter(is_recent) {
            Some((refusal, _)) => Some(self.refusal_text(refusal)),
            None => loss_text(quorum),
        };
        self.parts.status.set_obstacle(obstacle.clone());

        let Some(text) = obstacle else {
            self.obstacles.due_ms = None;
            return;
        };
        let due_ms = self
            .obstacles
            .due_ms
            .get_or_insert(now_ms + OBSTACLE_SILENCE_MS);
        if now_ms >= *due_ms {
            *due_ms = now_ms + OBSTACLE_REPEAT_MS;
            self.tell_of_repair(&text);
        }
    }

    fn refusal_text(&self, refusal: Refusal) -> String {
        match refusal {
            Refusal::EarlierEpoch { leader_id, epoch } => format!(
                "controller {leader_id} leads the metadata quorum in epoch {epoch}, but this node has seen epoch {}, \
                 and does not follow that controller. {}",
                self.parts.quorum.epoch(),
                self.parts.log.last_copy_advice()
            ),
            Refusal::OtherCluster => format!(
                "a controller rejected this node, because the controller's cluster id is not {}. Compare cluster.id \
                 in the meta.properties of both nodes, and check the controllers' addresses",
                self.outbound.config().cluster_id
            ),
        }
    }
}

fn loss_text(quorum: &Quorum) -> Option<String> {
    let loss = quorum.loss();
    let lacking = match loss.end {
        Some(LostEnd::At { end, .. }) => format!(
            "lacks the metadata records from offset {} to {}, and votes only for a controller that has them",
            quorum.log().end_offset,
            end.offset - 1
        ),
        Some(LostEnd::Unknown) => {
            "has lost metadata records, and does not vote until it has caught up with a leader"
                .to_owned()
        }
        None if loss.is_vote_lost => {
            "has lost its quorum-state file, and does not vote until the other voters have responded"
                .to_owned()
        }
        None => return None,
    };
    Some(format!(
        "this controller {lacking}. Start the other voters. If their copies are damaged or lost too, stop all nodes and \
         run `klamm quorum recover`"
    ))
}
