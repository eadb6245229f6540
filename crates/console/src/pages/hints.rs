//! Tells why a search shows less than its visitor expects. A hint that cannot be worked out is left out.

use klamm_client::Topic;

use crate::cluster::led_partitions;
use crate::limits::SEARCH_PARTITIONS_MAX;
use crate::records::partitions;
use crate::text::plural;
use crate::visit::Visit;

/// A search for committed records ends at the first open transaction of each partition.
pub(super) async fn open_transactions(visit: &Visit, topic: &Topic) -> Option<String> {
    if visit.fields.has("uncommitted") {
        return None;
    }

    let chosen = partitions(topic, visit.fields.get("partitions")).ok()?;
    let led = led_partitions(topic).filter(|name| chosen.binary_search(name).is_ok());
    let led: Vec<_> = led.take(SEARCH_PARTITIONS_MAX).collect();

    let held = klamm_reader::held_back(&visit.cluster.admin, &led)
        .await
        .ok()?;
    (held > 0).then(|| {
        format!(
            "An open transaction holds back the newest {}, both on this page and in exports. The option “Include \
             uncommitted” shows them.",
            plural(held as usize, "offset")
        )
    })
}
