//! Raising `kraft.version` from 0 to 1 (KIP-853): from then on the voters are in the log, and may change.
//!
//! At level 0 the voters come from the settings, which give only ids and addresses. Each voter
//! describes itself to every new leader, which remembers that while it leads. Once all voters have
//! done so, the level can be raised. Their descriptions become the first VotersRecord.

use std::cmp::Ordering;

use klamm_metadata::ControlRecord;
use klamm_protocol::messages::KRaftVersionRecord;
use thiserror::Error;

use crate::output::Output;
use crate::quorum::Quorum;
use crate::role::{Leader, Role};
use crate::voter_change::VoterChangeError;
use crate::voters::{VoterNode, VoterSet};

/// Why the quorum cannot be at a level of `kraft.version`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum KRaftVersionError {
    /// Only the leader raises it.
    #[error("this node is not the metadata quorum leader")]
    NotLeader,
    /// The level is never lowered.
    #[error("kraft.version is at level {0}, which cannot be lowered")]
    Downgrade(i16),
    /// A voter has not described itself to this leader.
    #[error("voter {0} has not yet reported its supported kraft.version")]
    Unheard(i32),
    /// A voter does not support the level.
    #[error("voter {0} does not support the requested kraft.version")]
    Unsupported(i32),
}

impl Quorum {
    /// Checks that the quorum is at the level, or can be raised to it now.
    pub fn check_kraft_version(&self, level: i16) -> Result<(), KRaftVersionError> {
        let Role::Leader(leader) = &self.role else {
            return Err(KRaftVersionError::NotLeader);
        };
        match level.cmp(&self.kraft_version) {
            Ordering::Equal => Ok(()),
            Ordering::Less => Err(KRaftVersionError::Downgrade(self.kraft_version)),
            Ordering::Greater => self.voters_at(leader, level).map(drop),
        }
    }

    /// Raises the level. It is in force at once, and is committed when the high watermark reaches
    /// the log end offset.
    pub fn raise_kraft_version(&mut self, level: i16) -> Result<Vec<Output>, KRaftVersionError> {
        self.check_kraft_version(level)?;
        let Role::Leader(leader) = &self.role else {
            return Err(KRaftVersionError::NotLeader);
        };
        if level == self.kraft_version {
            return Ok(Vec::new());
        }

        let voters = self.voters_at(leader, level)?;
        let level = KRaftVersionRecord {
            version: 0,
            kraft_version: level,
        };
        let records = vec![
            ControlRecord::KRaftVersion(level),
            ControlRecord::Voters(voters.to_record()),
        ];
        Ok(vec![self.append_control(records)])
    }

    /// Remembers how a static voter describes itself, including its directory. Nothing is written,
    /// so a later leader does not know it.
    pub(crate) fn note_description(
        &mut self,
        now_ms: i64,
        voter: VoterNode,
    ) -> Result<(), VoterChangeError> {
        let id = voter.key.id;
        let is_other_voter =
            id != self.config.local.key.id && self.current_voters().get(id).is_some();

        self.check_level(&voter)?;
        let Role::Leader(leader) = &mut self.role else {
            return Err(VoterChangeError::NotLeader);
        };
        if leader.high_watermark.is_none() {
            return Err(VoterChangeError::Pending);
        }
        if !is_other_voter {
            return Err(VoterChangeError::NoSuchVoter(id));
        }

        leader.described.insert(id, voter);
        self.note_heard(now_ms, id);
        Ok(())
    }

    /// Returns the voters as they described themselves. Fails unless all of them support the level.
    fn voters_at(&self, leader: &Leader, level: i16) -> Result<VoterSet, KRaftVersionError> {
        let local = &self.config.local;
        let described = self.current_voters().ids().map(|id| {
            let voter = if id == local.key.id {
                Some(local)
            } else {
                leader.described.get(&id)
            };
            let voter = voter.ok_or(KRaftVersionError::Unheard(id))?;
            if voter.supports(level) {
                Ok(voter.clone())
            } else {
                Err(KRaftVersionError::Unsupported(id))
            }
        });
        Ok(VoterSet::new(described.collect::<Result<Vec<_>, _>>()?))
    }
}
