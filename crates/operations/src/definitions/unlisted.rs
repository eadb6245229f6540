//! Finds the subjects that have settings and no versions, such as aliases. No request to a registry lists them, so their
//! names come from the keys in its topic.

use std::collections::BTreeSet;

use klamm_backlog::Error;
use klamm_backlog::topics::{Reader, find_topic};
use klamm_client::{AclOperation, Admin, Record};
use serde_json::Value;

/// The topic of a registry, unless it is configured otherwise.
pub(crate) const SCHEMAS_TOPIC: &str = "_schemas";

/// Returns every subject that has had a config or a mode. `None` if the cluster has no such topic that the user may read.
pub(super) async fn configured_subjects(admin: &Admin) -> Result<Option<BTreeSet<String>>, Error> {
    let operations = admin
        .authorized_operations_on_names(&[SCHEMAS_TOPIC.to_owned()])
        .await?;
    if !operations.concat().contains(&AclOperation::Read) {
        return Ok(None);
    }
    let Some(topic) = find_topic(admin, SCHEMAS_TOPIC).await? else {
        return Ok(None);
    };

    let mut subjects = BTreeSet::new();
    let mut note = |record: &Record<'_>| {
        // A registry skips a damaged key too.
        let key: Value = serde_json::from_slice(record.key.unwrap_or_default()).unwrap_or_default();
        if matches!(key["keytype"].as_str(), Some("CONFIG" | "MODE")) {
            subjects.extend(
                key["subject"]
                    .as_str()
                    .filter(|name| !name.is_empty())
                    .map(str::to_owned),
            );
        }
    };
    for reader in Reader::of_topic(admin, &topic).await? {
        reader
            .read(
                reader.start_offset..reader.end_offset,
                usize::MAX,
                &mut note,
            )
            .await?;
    }
    Ok(Some(subjects))
}
