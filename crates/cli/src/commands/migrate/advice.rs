//! Advice for a step of a move that fails, and the notices of a running move.
//!
//! A move mirrors the topics of an old cluster into a new one, where they are called copies. The switch then hands the
//! writes over to the new cluster.

use klamm_exact::migration::{Error, Notice};

use crate::terminal::failure::{Failure, note};
use crate::terminal::printable::printable;
use crate::terminal::question::listed;

const GIVING_UP_ADVICE: &str = "run the command again to continue; \
                                `klamm migrate cancel` lets the old cluster accept writes again";

impl From<klamm_exact::Error> for Failure {
    fn from(error: klamm_exact::Error) -> Self {
        Self::new(error.to_string())
    }
}

/// Returns the failure of a move to the cluster with the brokers `new_servers`.
pub(super) fn failure(error: Error, new_servers: &str) -> Failure {
    Failure::new(match error {
        Error::Forbidden(reasons) => {
            format!(
                "the cluster cannot be migrated in its current state:{}",
                listed(reasons)
            )
        }
        Error::AlreadyFinished => {
            format!("{error}; `klamm migrate compare` compares the two clusters")
        }
        Error::OutdatedCopies(topics) => {
            let deletions = topics
                .iter()
                .map(|name| format!("klamm topic delete -b {new_servers} -- {name}"));
            format!(
                "these topics were deleted in the old cluster after they were copied. Delete their copies in the new \
                 cluster, and run the command again; a topic that was created again is then copied:{}",
                listed(deletions)
            )
        }
        Error::NotCatchingUp(problems) => {
            format!(
                "the mirrored topics are not catching up:{}",
                listed(problems)
            )
        }
        Error::NothingCopied => format!("{error}; run `klamm migrate --execute` first"),
        Error::ActiveGroups(groups) => format!(
            "these groups have members; stop them first, or add --ignore-members:{}",
            listed(groups)
        ),
        Error::RepeatedRecords(_) => format!(
            "{error}; stop the producers and let these groups process all their records, or add --allow-duplicates"
        ),
        Error::TopicsLeftBehind(_) => format!(
            "{error}; a migration does not copy such topics. Add --allow-data-loss to switch without them, and copy \
             those that you need with `klamm topic copy`"
        ),
        Error::GaveUp(reason) => return gave_up(failure(*reason, new_servers)),
        Error::Unsettled(problems) => format!(
            "the new cluster accepts writes, but keep the clients stopped until these problems are fixed and the \
             command succeeds:{}",
            listed(problems)
        ),
        Error::Cluster { .. }
        | Error::Definitions(_)
        | Error::Mirror(_)
        | Error::TooLateToCancel
        | Error::Differences(_) => error.to_string(),
    })
}

pub(super) fn gave_up(reason: Failure) -> Failure {
    Failure::new(format!(
        "the switchover was aborted: {reason}\n{GIVING_UP_ADVICE}"
    ))
}

pub(super) fn show_notice(notice: Notice<'_>) {
    note(&match notice {
        Notice::Changed(change) => {
            format!("in the new cluster: {}", printable(&change.to_string()))
        }
        Notice::CopyingAgain(topics) => format!(
            "these topics are copied again, because their mirrors have missed deletions:{}",
            listed(topics)
        ),
        Notice::DefinitionsBehind(error) => error.to_string(),
    });
}
