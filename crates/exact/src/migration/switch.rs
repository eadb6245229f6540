//! The end of a move: the switch to the new cluster.
//!
//! The comparison comes between the fence and the promotion. Neither side changes then, and a difference can still be
//! answered with [`Move::cancel`]. The caller can stop after each step: [`Switch::prepare`],
//! [`Switch::compare`] and [`ComparedSwitch::finish`].
//!
//! A *copy* is a topic of the new cluster that mirrors one of the old. The *fence* stops the writes to the old
//! topics, and the *promotion* makes the copies writable. A copy's *role* says how far it has come.

use std::time::Duration;

use super::sides::Quotas;
use super::{ComparisonProgress, Error, Move, Outlook, Verdict, check_movable};
use crate::{MirrorRole, Promotion};

/// The options of a switch.
#[derive(Debug, Clone, Copy)]
pub struct SwitchOptions {
    /// Goes on although groups have members in the old cluster.
    pub ignores_members: bool,
    /// Goes on although share groups would get finished records again.
    pub allows_duplicates: bool,
    /// Goes on although topics stay behind in the old cluster.
    pub allows_data_loss: bool,
    /// How long each step is tried, such as the wait for open transactions.
    pub timeout: Duration,
    /// Compares only this many of the last offsets of each partition.
    pub last: Option<i64>,
}

/// A switch that has been checked, and has changed nothing yet.
pub struct Switch<'m> {
    both: &'m Move,
    options: SwitchOptions,
    outlook: Outlook,
    stage: Stage,
}

/// A switch whose sides have been compared.
pub struct ComparedSwitch<'m> {
    switch: Switch<'m>,
    verdict: Verdict,
}

/// How far the move was before this switch.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Stage {
    /// No copy is promoted.
    Copying,
    /// An earlier switch was interrupted after its comparison, and there is no way back any more.
    Promoting,
    /// The new cluster is in use.
    Finished,
}

impl<'m> Switch<'m> {
    /// Finds out how far the move is, and fails if it cannot be switched.
    pub async fn prepare(both: &'m Move, options: SwitchOptions) -> Result<Self, Error> {
        // The outlook describes both clusters. A critical finding in it forbids the move, and so does an obstacle
        // to copying definitions such as ACLs.
        let outlook = both.outlook().await?;
        check_movable(&outlook.report, &outlook.plan.obstacles)?;

        let roles = both.mirror.roles().await?;
        // A truncating copy is dropping records that its source has lost. Its promotion has not begun either.
        let is_copy = |role: &MirrorRole| matches!(role, MirrorRole::Copy | MirrorRole::Truncating);
        let stage = if both.is_finished().await? {
            Stage::Finished
        } else if roles.iter().all(is_copy) {
            Stage::Copying
        } else {
            Stage::Promoting
        };

        if stage == Stage::Copying {
            // Having no copies is fine only if there is no topic to move.
            if roles.is_empty() && outlook.old.moved_topics().next().is_some() {
                return Err(Error::NothingCopied);
            }
            // A copy is outdated if its topic was deleted in the old cluster.
            both.refuse_outdated_copies().await?;

            // The plan only warns of these, since they can be cured while the copying runs.
            let finding = |check: &str| {
                let mut findings = outlook.report.findings.iter();
                findings
                    .find(|finding| finding.check == check)
                    .map(|finding| finding.what.clone())
            };
            if let Some(what) = finding("share-groups")
                && !options.allows_duplicates
            {
                return Err(Error::RepeatedRecords(what));
            }
            if let Some(what) = finding("hidden-topics")
                && !options.allows_data_loss
            {
                return Err(Error::TopicsLeftBehind(what));
            }

            let active = outlook.old.active_groups();
            if !active.is_empty() && !options.ignores_members {
                return Err(Error::ActiveGroups(
                    active.into_iter().map(str::to_owned).collect(),
                ));
            }
        }
        Ok(Self {
            both,
            options,
            outlook,
            stage,
        })
    }

    /// Returns both clusters as they were when the switch was prepared.
    pub fn outlook(&self) -> &Outlook {
        &self.outlook
    }

    /// Whether this switch hands the writes over. Otherwise an earlier one has done so, or has begun to.
    pub fn hands_over(&self) -> bool {
        self.stage == Stage::Copying
    }

    /// Stops the writes to the old cluster, copies the rest, and compares both sides.
    pub async fn compare(
        self,
        tell: &mut dyn FnMut(ComparisonProgress),
    ) -> Result<ComparedSwitch<'m>, Error> {
        let both = self.both;
        let last = self.options.last;

        let verdict = match self.stage {
            Stage::Copying => {
                both.copy_definitions(Quotas::Later, &[]).await?;
                let problems = self.seal().await.map_err(Error::gave_up)?;

                let mut verdict = both
                    .complete_and_compare(last, tell)
                    .await
                    .map_err(Error::gave_up)?;
                verdict.differences.splice(..0, problems);
                verdict
            }
            Stage::Promoting => {
                self.promote().await?;
                both.complete_and_compare(last, tell).await?
            }
            // Anything that the new cluster lacks may have been deleted there on purpose, so
            // nothing is copied.
            Stage::Finished => both.compare(last, tell).await?,
        };
        Ok(ComparedSwitch {
            switch: self,
            verdict,
        })
    }

    /// Fences the old cluster and copies the rest. Returns the problems.
    async fn seal(&self) -> Result<Vec<String>, Error> {
        let mirror = &self.both.mirror;
        let timeout = self.options.timeout;

        let problems = mirror.seal(timeout).await?;
        let stale = mirror.stale_topics().await?;
        if stale.is_empty() {
            return Ok(problems);
        }

        // A fenced topic gets no new copy.
        mirror.cancel_promotion().await?;
        self.both.copy_again(&stale, timeout).await?;
        Ok(mirror.seal(timeout).await?)
    }

    async fn promote(&self) -> Result<(), Error> {
        let promotion = Promotion {
            force: false,
            reverse: false,
            timeout: self.options.timeout,
        };

        let report = self
            .both
            .mirror
            .promote(promotion)
            .await
            .map_err(Error::gave_up)?;

        // Such a group has read on in the new cluster, and the comparison names it.
        let problems = report.problems_except_groups_ahead();
        if !problems.is_empty() {
            return Err(Error::Unsettled(problems));
        }
        Ok(())
    }
}

impl ComparedSwitch<'_> {
    /// Returns the result of the comparison.
    pub fn verdict(&self) -> &Verdict {
        &self.verdict
    }

    /// Lets the new cluster take the writes. Fails, and promotes nothing, if the sides differ.
    pub async fn finish(self) -> Result<(), Error> {
        if !self.switch.hands_over() {
            return self.verdict.check();
        }

        self.verdict.check().map_err(Error::gave_up)?;
        self.switch.promote().await
    }
}
