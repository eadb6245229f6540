//! Folders in the brokers' trash that stay until a person removes them.

use klamm_backlog::Error;

use super::{Finding, Patient, Report, Severity, have};
use crate::names::names;
use crate::trash::{self, Trash};
use crate::units::shown_bytes;

pub(super) async fn examine(patient: &Patient<'_>) -> Result<Report, Error> {
    let answers = trash::list(patient.admin, false).await?;
    let mut report = Report::default();
    report.note_untold("the trash", &answers, &patient.picture);

    for (id, answer) in &answers {
        let finding = answer.known().and_then(|trash| judge(*id, trash));
        report.findings.extend(finding);
    }
    Ok(report)
}

fn judge(broker: i32, trash: &Trash) -> Option<Finding> {
    let first = trash.folders.first()?;
    let partitions = trash.folders.iter();
    let partitions =
        Vec::from_iter(partitions.map(|folder| format!("{}-{}", folder.topic, folder.partition)));
    let bytes = trash.folders.iter().map(|folder| folder.size_bytes).sum();

    let what = format!(
        "{} been set aside in the trash of broker {broker}, with {}: {}",
        have(trash.folders.len() + trash.omitted_folders, "folder"),
        shown_bytes(bytes),
        names(&partitions)
    );
    let mut why =
        "Each of these directories may hold the last copy of some records, so it is never deleted \
        from the trash automatically."
            .to_owned();
    if !first.reason.is_empty() {
        why = format!("{why} Reason for the first one: {}.", first.reason);
    }

    let finding = Finding::new(Severity::Warning, "trash-stays", what)
        .because(why)
        .run("klamm trash list")
        .step("if the cluster has all records that you need, remove them:")
        .run(format!("klamm trash remove --strays --broker {broker}"));
    Some(finding)
}
