//! A replica whose disk has lost records or its election state, and what it may still do.
//!
//! Raft counts on a voter to remember two things. A replica that has lost one keeps its promises like this:
//!
//! | It has lost | It votes | Until |
//! |---|---|---|
//! | records, up to a known end | as if it still had them | its log reaches that end |
//! | records, up to an unknown end | for nobody | it has caught up with a leader |
//! | its epoch and its vote | for nobody, and acknowledges nothing | enough voters have told it their epochs |
//!
//! It stands for election in none of these states. So a quorum in which no voter is known to have all committed records
//! elects nobody, and a person has to choose the copy to go on with.

use crate::log_state::OffsetAndEpoch;
use crate::loss::{Loss, LostEnd};
use crate::output::Output;
use crate::quorum::Quorum;
use crate::role::{Follower, Role};

impl Quorum {
    /// Returns what this replica has lost and not got back yet.
    pub fn loss(&self) -> Loss {
        self.loss
    }

    /// Returns the end that a candidate's log must reach for this replica's vote. `None` if it must not vote.
    pub(crate) fn end_to_vote_for(&self) -> Option<OffsetAndEpoch> {
        if self.loss.is_vote_lost {
            return None;
        }
        match self.loss.end {
            // Of two voters, both have every committed record.
            None | Some(LostEnd::At { voter_count: 2, .. }) => Some(self.log.end()),
            Some(LostEnd::At { end, .. }) => Some(end.max(self.log.end())),
            Some(LostEnd::Unknown) => None,
        }
    }

    /// Notes that the log has all that the leader has committed in its own epoch. That includes every record
    /// which was committed with this replica's help.
    pub(crate) fn note_caught_up(&mut self) {
        if self.loss.end == Some(LostEnd::Unknown) {
            self.loss.end = Some(LostEnd::At {
                end: self.log.end(),
                voter_count: self.current_voters().len(),
            });
        }
    }

    /// Returns a voter that can be asked for its epoch now, while the vote is lost.
    pub(crate) fn unheard_voter(&self) -> Option<i32> {
        if !self.loss.is_vote_lost {
            return None;
        }
        let mut others = self.other_voters().into_iter();
        others.find(|id| !self.heard.contains(id) && self.is_free(*id))
    }

    /// Ends the parts of the loss that are made up for.
    pub(crate) fn review_loss(&mut self, outputs: &mut Vec<Output>) {
        let is_flushed = self.log.flushed_offset == self.log.end_offset;
        if is_flushed && self.loss.is_covered_by(self.log.end()) {
            self.loss.end = None;
        }

        // A log that is behind may name former voters, so the count waits for it.
        if self.loss.is_vote_lost && self.loss.end.is_none() && self.knows_latest_epoch() {
            self.loss.is_vote_lost = false;
            // It may have voted in this very epoch. A vote for itself keeps it from casting another.
            if let Role::Unattached { voted, .. } | Role::Follower(Follower { voted, .. }) =
                &mut self.role
            {
                voted.get_or_insert(self.config.local.key);
            }
            self.settle(outputs);
        }
    }

    /// Whether each majority with this replica in it has another member that has told its epoch.
    fn knows_latest_epoch(&self) -> bool {
        let others = self.other_voters();
        let unheard_count = others.difference(&self.heard).count();
        !self.is_voter()
            || unheard_count == 0
            || unheard_count + 1 < self.current_voters().majority()
    }
}
