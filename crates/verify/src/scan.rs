//! Reads a whole table on both sides at once.

use std::thread;

use klamm_connect_api::{Context, Error};
use tokio::runtime::Handle;

use crate::limits::SPILL_FILE_BYTES_MAX;
use crate::plan::{Plan, SidePlan};
use crate::sides::Tables;
use crate::spill::{SPILL_FAILED, Spill, Spills};

/// Returns the number of the source's rows, and the hashes of both sides.
pub(crate) fn scan(
    plan: &Plan,
    source: &mut dyn Tables,
    copy: &mut dyn Tables,
) -> Result<(u64, Spills), Error> {
    let runtime = Handle::try_current().ok();
    let (of_source, of_copy) = thread::scope(|scope| {
        let copying = scope.spawn(|| {
            let _entered = runtime.as_ref().map(Handle::enter);
            spill(plan, &plan.copy, copy)
        });
        let of_source = spill(plan, &plan.source, source);
        (of_source, copying.join())
    });

    let (rows, of_source) = of_source?;
    let (_, of_copy) = of_copy.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
    let spills = Spills::new(of_source, of_copy, SPILL_FILE_BYTES_MAX).context(SPILL_FAILED)?;
    Ok((rows, spills))
}

fn spill(plan: &Plan, side: &SidePlan, tables: &mut dyn Tables) -> Result<(u64, Spill), Error> {
    let mut spill = Spill::new();
    let mut rows = 0;
    plan.read_all(side, tables, &mut |row| {
        rows += 1;
        spill
            .add(row.key, &row.hash.to_le_bytes())
            .context(SPILL_FAILED)
    })?;
    Ok((rows, spill))
}
