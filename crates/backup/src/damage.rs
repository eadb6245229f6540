//! The list of the objects in which a check has found damage.
//!
//! A running backup compares only sizes. This list tells it which objects have changed bytes, so
//! that it fails as long as it depends on one of them.

use std::collections::BTreeSet;

use crate::store::Store;
use crate::{Error, Work, format};

/// Adds objects to the list. With `is_complete`, after a check of everything, they replace it.
pub fn note_damage(
    store: Store,
    mut objects: BTreeSet<String>,
    is_complete: bool,
) -> Work<'static, ()> {
    Box::pin(async move {
        let known = listed(&store).await?;
        if !is_complete {
            objects.extend(known.iter().cloned());
        }
        if objects == known {
            return Ok(());
        }

        let lines: String = objects.iter().flat_map(|object| [object, "\n"]).collect();
        store.put(format::DAMAGED, lines.into()).await
    })
}

pub(crate) async fn listed(store: &Store) -> Result<BTreeSet<String>, Error> {
    let lines = store.get(format::DAMAGED).await?.unwrap_or_default();
    Ok(String::from_utf8_lossy(&lines)
        .lines()
        .map(str::to_owned)
        .collect())
}
