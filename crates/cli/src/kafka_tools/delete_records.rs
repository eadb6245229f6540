//! `kafka-delete-records`.

use super::exceptions::exception;
use super::flags::Flags;
use super::print;
use crate::commands::topic::delete_records::parse_plan;
use crate::terminal::advice::sort_out;
use crate::terminal::failure::{Failure, note};
use crate::terminal::{output, plan_file};

pub(super) const OPTIONS: &str = "offset-json-file=";

pub(super) async fn run(flags: &Flags) -> Result<(), Failure> {
    output::outlive_reader();
    flags.note_ignored_words();
    let admin = flags.admin()?;
    let before = plan_file::read(flags.required("offset-json-file")?, parse_plan)?;

    print(["Executing records delete operation"])?;
    let mut outcomes = admin.delete_records(&before).await?;
    outcomes.sort_by_key(|(partition, _)| partition.clone());

    print(["Records delete operation completed:"])?;
    print(outcomes.iter().map(|(partition, outcome)| match outcome {
        Ok(log_start) => format!("partition: {partition}\tlow_watermark: {log_start}"),
        Err(refusal) => format!("partition: {partition}\terror: {}", exception(refusal)),
    }))?;

    // Kafka's tool ends with 0 all the same, and a runbook that empties many topics relies on that.
    if let (_, Err(refused)) = sort_out(outcomes, ToString::to_string) {
        note(&format!("not all records were deleted: {refused}"));
    }
    Ok(())
}
