//! Producing. Each caller has one producer, which all its requests share.

mod objects;
mod schemas;
pub(crate) mod v2;
pub(crate) mod v3;
mod waves;

use serde_json::value::RawValue;

use crate::call::{Call, no_partition};
use crate::format::Format;
use crate::json_key;
use crate::problem::Result;

/// Makes sure that the caller's producer knows a partition. If its metadata is older than the
/// partition, the producer is replaced. That reorders no records, since a wave is settled before
/// the next.
async fn reach(call: &Call, topic: &str, index: i32) -> Result<()> {
    let index = usize::try_from(index).map_err(|_| no_partition())?;
    if index
        < call
            .user
            .producer(&call.proxy.config)?
            .topic(topic)
            .await?
            .partitions
            .len()
    {
        return Ok(());
    }

    if index >= call.topic(topic).await?.partitions.len() {
        return Err(no_partition());
    }
    call.user.drop_producer();
    Ok(())
}

/// Returns the text with which a key is encoded; `None` if that is the text that was sent.
fn respelled(call: &Call, format: Format, key: Option<&RawValue>) -> Result<Option<Box<RawValue>>> {
    let applies =
        call.proxy.config.rewrites_json_keys && matches!(format, Format::Json | Format::JsonSchema);
    if !applies {
        return Ok(None);
    }
    if format == Format::JsonSchema && key.is_some_and(|key| key.get().starts_with('{')) {
        call.proxy.warning_of_object_keys.call_once(|| {
            tracing::warn!(
                "a record key with a JSON Schema is a JSON object, and Klamm keeps the order of its members; with \
                 draft 7 or older, Confluent's proxy may reorder them and add defaults, so the two proxies may choose \
                 different partitions; see `klamm manual rest`"
            );
        });
    }
    key.map(json_key::rewrite).transpose()
}
