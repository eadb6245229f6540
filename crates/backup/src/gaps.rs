//! Gaps: records that no restore point has. A backup is failing until a person has accepted them.
//!
//! The acceptance is an object of its own, so it does not stop a backup that is running.

use klamm_backlog::time::format_time;

use crate::cluster::abridged;
use crate::format::{self, Gap, Manifest};
use crate::store::Store;
use crate::{Error, Work, points};

/// Accepts the gaps that a backup has now, and returns them as sentences.
pub fn accept_gaps(store: Store) -> Work<'static, Vec<String>> {
    Box::pin(async move {
        points::required_cluster_id(&store).await?;
        let Some(number) = store.checked_numbers().await?.pop() else {
            return Ok(Vec::new());
        };
        let gaps = open(&store, &store.manifest(number).await?).await?;
        if !gaps.is_empty() {
            store
                .put(format::ACCEPTED, format!("{number}\n").into())
                .await?;
        }
        Ok(abridged(gaps.iter().map(Gap::dated).collect()))
    })
}

/// Returns the gaps of a manifest that nobody has accepted.
pub(crate) async fn open(store: &Store, manifest: &Manifest) -> Result<Vec<Gap>, Error> {
    if manifest.gaps.is_empty() {
        return Ok(Vec::new());
    }

    let accepted = store.get(format::ACCEPTED).await?.unwrap_or_default();
    // An object that is no number accepts nothing.
    let accepted: u64 = String::from_utf8_lossy(&accepted)
        .trim()
        .parse()
        .unwrap_or(0);

    Ok(manifest
        .gaps
        .iter()
        .filter(|gap| gap.number > accepted)
        .cloned()
        .collect())
}

/// Returns open gaps as sentences, with the command that accepts them.
pub(crate) fn sentences(store: &Store, gaps: &[Gap]) -> Vec<String> {
    let location = klamm_operations::doctor::word(&store.location.to_string());
    let key = if store.is_encrypted() {
        " --key-file FILE"
    } else {
        ""
    };

    let advice = format!(
        "the backup is missing records, and fails until these gaps are accepted: klamm backup accept --from \
         {location}{key}"
    );
    let mut sentences = abridged(gaps.iter().map(Gap::dated).collect());
    if !gaps.is_empty() {
        sentences.push(advice);
    }
    sentences
}

impl Gap {
    fn dated(&self) -> String {
        format!("gap of {}: {}", format_time(self.at_ms), self.text)
    }
}
