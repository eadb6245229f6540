//! Tells the cluster the state of a backup, where `klamm backup status`, the doctor, the console and the metrics
//! find it.

use klamm_backlog::time::{format_time, now_ms};
use klamm_client::{Admin, AdminError, ErrorCode};
use klamm_operations::backups;
use tokio::time::{sleep, timeout};

use super::Backup;
use crate::format::Manifest;
use crate::limits::{REPORT_PATIENCE, RETRY_PAUSE_MIN, SENTENCES_MAX};
use crate::store::Store;
use crate::{Error, cluster, gaps};

/// Returns the reasons why the backup counts as failing, with what to do. `last` is its newest
/// manifest.
pub(super) fn problems(store: &Store, last: &Manifest) -> Vec<String> {
    let mut lacks = if last.is_point {
        last.lacks()
    } else {
        Vec::new()
    };
    let is_torn = last
        .torn_transactions()
        .is_some_and(|torn| lacks.contains(&torn));
    // Gaps are listed only once, below, with their time.
    lacks.retain(|lack| last.gaps.iter().all(|gap| gap.text != *lack));

    let mut problems = cluster::abridged(lacks);
    if is_torn {
        problems.push(
            "a transactionally consistent restore point needs Describe on all transactional ids. On a cluster that is \
             busy with transactions, it also needs Klamm 0.2.0 or later and Alter on the cluster; \
             --allow-torn-transactions drops this requirement"
                .to_owned(),
        );
    }
    problems.extend(gaps::sentences(store, &last.gaps));
    problems
}

/// Fails if the location is empty although its backup has reported a restore point, and says so in
/// that report. Beginning again would hide the loss of the history, and forget the policy.
pub(super) async fn check_history(admin: &Admin, store: &Store) -> Result<(), Error> {
    if !store.numbers().await?.is_empty() {
        return Ok(());
    }

    // A user who may not read the reports can still make a backup.
    let reports = timeout(REPORT_PATIENCE, backups::list(admin))
        .await
        .into_iter()
        .flatten()
        .flatten();
    let place = store.location.to_string();
    let mut own = reports.filter(|report| report.place == place);
    let Some((point, mut report)) = own.find_map(|report| Some((report.point?, report))) else {
        return Ok(());
    };

    let problem = format!(
        "{place} is empty, but previously held restore point {point}; is it still mounted? To start over, add --anew \
         and specify the retention and the topics again"
    );
    report.problems = vec![problem.clone()];
    report.is_copying = false;
    report.reported_ms = now_ms();
    // The caller gets the problem even if the cluster does not.
    let _ = timeout(REPORT_PATIENCE, publish(&report, admin)).await;
    Err(Error::Refused(problem))
}

impl Backup {
    /// Tells the cluster the state of the backup. A failure of that is no failure of the backup.
    /// `failure` is the error that has ended the last round.
    pub(super) async fn report(&mut self, failure: Option<&Error>) {
        if !self.options.reports {
            return;
        }

        // The newest manifest is a restore point if its round has ended, and a whole one if it lacks nothing.
        let last = &self.ledger.last;
        let mut report = backups::Backup::default();
        report.place = self.ledger.store.location.to_string();
        report.reported_ms = now_ms();
        report.interval_ms = self.policy.interval_ms;
        report.whole_point_ms = last.newest_whole_point().map(|(_, taken_ms)| taken_ms);
        (report.point, report.point_ms) = last.newest_point().unzip();
        report.topics = last.topics.len() as u64;
        report.bytes = last.bytes();
        report.is_copying = !last.is_point && failure.is_none();
        report.problems = failure
            .iter()
            .map(ToString::to_string)
            .chain(problems(&self.ledger.store, last))
            .collect();

        let notices = last
            .notices
            .iter()
            .rev()
            .map(|notice| format!("{}: {}", format_time(notice.at_ms), notice.text));
        // The parts that the cluster never shows to the backup come first, and then its losses, the newest first.
        report.notices = last
            .unread
            .iter()
            .cloned()
            .chain(notices)
            .take(SENTENCES_MAX)
            .collect();

        let report_failure = match timeout(REPORT_PATIENCE, publish(&report, &self.admin)).await {
            Ok(outcome) => outcome.err().map(|error| error.to_string()),
            Err(_) => Some("the cluster is not responding".to_owned()),
        };
        if let Some(reason) = &report_failure
            && report_failure != self.report_failure
        {
            tracing::warn!(
                "the backup cannot report its state, so `klamm backup status` is out of date: {reason}"
            );
        }
        self.report_failure = report_failure;
    }
}

/// Publishes a report, and retries while its topic is unknown. The first report creates that topic,
/// which the brokers learn of a moment later, and a single run has no next report.
async fn publish(report: &backups::Backup, admin: &Admin) -> Result<(), klamm_backlog::Error> {
    loop {
        match report.publish(admin).await {
            Err(klamm_backlog::Error::Admin(AdminError::Refused { refusal, .. }))
                if matches!(
                    refusal.code,
                    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                        | ErrorCode::UNKNOWN_TOPIC_ID
                        | ErrorCode::NOT_LEADER_OR_FOLLOWER
                ) =>
            {
                sleep(RETRY_PAUSE_MIN).await
            }
            outcome => return outcome,
        }
    }
}
