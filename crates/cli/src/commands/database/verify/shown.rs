//! The result for one table, as lines and as JSON.

use klamm_verify::{Finding, Report, Verdict};
use serde_json::{Value, json};

use crate::terminal::count::counted;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::printable::printable;

pub(super) fn print(finding: &Finding, output: &mut Output) -> Result<(), Failure> {
    let Finding { table, report, .. } = finding;
    let mut lines = vec![format!(
        "{} in {}: {}",
        table.name(),
        finding.target(),
        summary(report)
    )];

    if let Verdict::Differs(differences) = &report.verdict {
        lines.extend(differences.named.iter().map(|row| format!("  {row}")));
    }
    if report.in_flight > 0 {
        lines.push(format!(
            "  not compared: {} that kept changing",
            counted(report.in_flight, "row")
        ));
    }
    if !report.skipped.is_empty() {
        lines.push(format!("  not compared: {}", report.skipped.join(", ")));
    }
    lines.extend(report.notes.iter().map(|note| format!("  {note}")));

    for line in lines {
        output.line(printable(&line))?;
    }
    output.flush()
}

fn summary(report: &Report) -> String {
    match &report.verdict {
        Verdict::Equal => {
            let rows = counted(report.rows.saturating_sub(report.in_flight), "row");
            let columns = if report.skipped.is_empty() {
                ""
            } else {
                " in the other columns"
            };
            format!("{rows} equal{columns}")
        }
        Verdict::Differs(differences) => {
            format!("DIFFERS: {differences} of {}", counted(report.rows, "row"))
        }
        Verdict::Behind { rows, reason } => {
            format!(
                "BEHIND: at least {} not equal yet, and {reason}",
                counted(*rows, "row")
            )
        }
        Verdict::Failed(reason) => format!("NOT COMPARED: {reason}"),
        _ => "NOT COMPARED".to_owned(),
    }
}

pub(super) fn as_json(finding: &Finding) -> Value {
    let Finding { table, report, .. } = finding;
    let mut described = match &report.verdict {
        Verdict::Equal => json!({ "verdict": "equal" }),
        Verdict::Differs(differences) => json!({
            "verdict": "differs",
            "changed": differences.changed,
            "missing": differences.missing,
            "extra": differences.extra,
            "stopped_early": differences.is_cut,
            "first_rows": differences.named,
        }),
        Verdict::Behind { reason, .. } => json!({ "verdict": "behind", "reason": reason }),
        Verdict::Failed(reason) => json!({ "verdict": "failed", "reason": reason }),
        _ => json!({ "verdict": "failed" }),
    };

    described["table"] = table.name().into();
    described["target"] = finding.target().into();
    described["rows"] = report.rows.into();
    described["rows_in_flight"] = report.in_flight.into();
    described["skipped_columns"] = json!(report.skipped);
    described["notes"] = json!(report.notes);
    described
}
