//! Notices that an upsert's table begins after retention has deleted the first records of its topic.
//!
//! Such a table lacks each key that has had no record since. The finding is stored with the table's
//! offsets. A sink cannot see that a snapshot of the source has sent those keys again, so only a
//! setting ends the warning.

use klamm_connect_api::{Error, SinkTaskContext, TopicPartition};

use super::settings::{ACCEPTED_STARTS, Settings};
use crate::table::Target;
use crate::table::mark::Mark;

/// Notes in the mark, which has the table's offsets, the log start of each partition that is new to the table and has
/// lost records to retention. Warns while the mark has any such start.
pub(super) async fn check(
    context: &SinkTaskContext,
    settings: &Settings,
    target: &Target,
    mut partitions: Vec<TopicPartition>,
    mark: &mut Mark,
) -> Result<(), Error> {
    if !settings.shaping.is_upsert {
        return Ok(());
    }

    partitions.retain(|assigned| !mark.offsets.contains_key(&assigned.partition));
    for (assigned, start) in context.lost_starts(&partitions).await? {
        // Deleted records are no loss if `start.offsets` skips them anyway.
        let wanted = settings.start_offsets.get(&assigned.partition);
        if wanted.is_none_or(|wanted| *wanted < start) {
            mark.lost_starts.insert(assigned.partition, start);
        }
    }

    let topic = &target.topic;
    if let Some((partition, start)) = mark.lost_starts.first_key_value()
        && !settings.accepted_starts.contains(topic)
    {
        let message = format!(
            "the table {} may lack rows: it began at offset {start} of {topic}-{partition}, whose earlier records were \
             deleted. Have the source send all rows again, as a snapshot does, and then add {topic} to \
             {ACCEPTED_STARTS}",
            target.name
        );
        context
            .warnings()
            .set(&format!("start of {topic}"), &message);
    }
    Ok(())
}
