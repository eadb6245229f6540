//! Retention, in two steps.
//!
//! A new manifest drops the objects whose records the cluster no longer has, and lists them. They are deleted
//! once all manifests before it have expired. So every kept manifest can be restored, and no step has to read
//! all of them.
//!
//! An object that has such records beside others is rewritten without them, once they have stayed
//! for half the retention.
//!
//! The draft is the next manifest. It names catalogs, which list packs, the objects with the batches. A pack consists
//! of extents, each with consecutive batches of one log, which is one history of a partition.

use std::collections::HashMap;
use std::ops::Range;

use futures_util::{StreamExt, TryStreamExt, stream};
use klamm_records::any_batches;

use super::ledger::Ledger;
use crate::format::{self, Catalog, Extent, Manifest, Pack};
use crate::limits::{CONCURRENCY_MAX, SENTENCES_MAX};
use crate::{Error, cluster};

/// The offsets of a manifest's logs, by their ids.
type Logs = HashMap<u64, Range<i64>>;

fn lost(object: &str, fault: &str) -> String {
    format!("{object} {fault}; run the backup once with --anew")
}

fn offsets_of_logs(manifest: &Manifest) -> Logs {
    let logs = manifest.topics.values().flat_map(|topic| &topic.partitions);
    logs.map(|log| (log.id, log.start..log.end)).collect()
}

fn is_needed(pack: &Pack, logs: &Logs) -> bool {
    pack.extents.iter().any(|extent| {
        logs.get(&extent.log)
            .is_some_and(|log| extent.overlaps(log))
    })
}

impl Ledger {
    /// Drops the objects that have no offset of the draft's logs. `is_anew` also drops damaged catalogs.
    pub(super) async fn drop_unneeded(
        &self,
        draft: &mut Manifest,
        is_anew: bool,
    ) -> Result<(), Error> {
        let logs = offsets_of_logs(draft);
        // `without_erased` notes the damage again if it is still there.
        draft.damage.clear();

        for entry in std::mem::take(&mut draft.catalogs) {
            let catalog = match self.store.catalog(&entry).await {
                // With `is_anew` each partition is copied again into an empty log. One that could not be reached
                // keeps its old log, which still needs the catalog.
                Err(Error::Damaged { .. })
                    if is_anew && logs.values().all(|log| log.is_empty()) =>
                {
                    continue;
                }
                catalog => catalog?,
            };

            let mut packs = Vec::new();
            for pack in &catalog.packs {
                if !is_needed(pack, &logs) {
                    draft.dropped.push(pack.key.clone());
                    continue;
                }
                let kept = self.without_erased(pack, &logs, draft).await?;
                if kept.key != pack.key {
                    draft.dropped.push(pack.key.clone());
                }
                packs.push(kept);
            }

            // Earlier manifests name the catalog too, so any change takes a new one.
            if packs == catalog.packs {
                draft.catalogs.push(entry);
                continue;
            }
            if !packs.is_empty() {
                draft
                    .catalogs
                    .push(self.write_catalog(Catalog { packs }, entry.level).await?);
            }
            draft.dropped.push(entry.key);
        }
        Ok(())
    }

    /// Returns the pack that the draft names in place of this one. A pack with records that the
    /// cluster has erased first gets the time of that finding, and is later rewritten without them.
    /// Most packs lose all their records sooner, and are never rewritten.
    async fn without_erased(
        &self,
        pack: &Pack,
        logs: &Logs,
        draft: &mut Manifest,
    ) -> Result<Pack, Error> {
        let is_erased = |extent: &Extent| {
            logs.get(&extent.log)
                .is_none_or(|log| extent.start < log.start)
        };
        if !pack.extents.iter().any(is_erased) {
            return Ok(pack.clone());
        }

        // The stored time may lie in the future after a correction of the clock.
        let outdated_ms = pack
            .outdated_ms
            .map_or(draft.taken_ms, |ms| ms.min(draft.taken_ms));
        if draft.is_erasure_due(outdated_ms) {
            // A damaged pack stays as it is, and the draft names only the first few.
            match self.rewrite(pack, logs).await {
                Err(Error::Damaged { object, fault }) if draft.damage.len() < SENTENCES_MAX => {
                    draft.damage.push(lost(&object, &fault))
                }
                Err(Error::Damaged { .. }) => {}
                rewritten => return rewritten,
            }
        }

        Ok(Pack {
            outdated_ms: Some(outdated_ms),
            ..pack.clone()
        })
    }

    /// Writes a new pack with those batches of `pack` that the logs still have.
    async fn rewrite(&self, pack: &Pack, logs: &Logs) -> Result<Pack, Error> {
        let object = self.store.get_range(&pack.key, 0..pack.bytes()).await?;
        let mut extents = Vec::new();
        let mut parts = Vec::new();

        for (extent, position) in pack.positions() {
            let Some(log) = logs.get(&extent.log).filter(|log| extent.overlaps(log)) else {
                continue;
            };
            let whole = object.slice(position.start as usize..position.end as usize);
            // The new checksum must not cover up damage.
            extent.check(&pack.key, &whole)?;

            let erased = any_batches(&whole)
                .flatten()
                .take_while(|batch| batch.last_offset() < log.start);
            let kept = whole.slice(erased.map(|batch| batch.bytes().len()).sum::<usize>()..);
            let crc = format::checksum(&kept).map_err(|error| Error::damaged(&pack.key, error))?;
            extents.push(Extent {
                start: extent.start.max(log.start),
                bytes: kept.len() as u32,
                crc,
                ..extent
            });
            parts.push(kept);
        }

        let key = self.next_key(".batches");
        self.store.put(&key, parts.into_iter().collect()).await?;
        Ok(Pack {
            key,
            extents,
            outdated_ms: None,
        })
    }

    /// Returns a sentence for each object that the draft needs and that is missing, has another size, or has failed
    /// a check.
    pub(super) async fn lost_objects(&self, draft: &Manifest) -> Result<Vec<String>, Error> {
        let logs = offsets_of_logs(draft);
        let mut sentences = Vec::new();
        // This function compares only sizes. A verification that has read the content leaves this list.
        let damaged = crate::damage::listed(&self.store).await?;

        let mut note = |outcome: Result<(), Error>| match outcome {
            Err(Error::Damaged { object, fault }) => {
                sentences.push(lost(&object, &fault));
                Ok(())
            }
            other => other,
        };

        for entry in &draft.catalogs {
            let packs = match self.store.catalog(entry).await {
                Ok(catalog) => catalog.packs,
                Err(error) => note(Err(error)).map(|()| Vec::new())?,
            };

            let needed = stream::iter(packs.iter().filter(|pack| is_needed(pack, &logs)));
            let checks = needed.map(async |pack| {
                self.store.check_size(&pack.key, pack.bytes()).await?;
                if damaged.contains(&pack.key) {
                    Err(Error::damaged(&pack.key, "failed a content check"))
                } else {
                    Ok(())
                }
            });
            let mut checks = checks.buffered(CONCURRENCY_MAX);
            while let Some(outcome) = checks.next().await {
                note(outcome)?;
            }
        }
        Ok(cluster::abridged(sentences))
    }

    /// Deletes the manifests before the last whole restore point up to `horizon_ms`, and their objects.
    /// A point is whole if it lacks nothing.
    pub(super) async fn expire(&mut self, horizon_ms: i64) -> Result<(), Error> {
        // This fails if another backup has written to the location, and otherwise lists the manifests.
        let numbers = self.check_alone().await?;
        let mut oldest_kept = numbers.first().copied().unwrap_or(0);
        for number in &numbers {
            match self.readable(*number).await? {
                // `time_of` applies the corrections of the clock since that manifest.
                Some(manifest) if self.last.time_of(&manifest) > horizon_ms => break,
                Some(manifest) if manifest.is_whole_point() => oldest_kept = *number,
                _ => {}
            }
        }

        // Each manifest is the oldest when its turn comes, and is deleted after the objects that it lists.
        for number in numbers
            .into_iter()
            .take_while(|number| *number <= oldest_kept)
        {
            if let Some(manifest) = self.of_chain(number).await? {
                // Only packs and catalogs are deleted, whatever the list says.
                let dropped = manifest
                    .dropped
                    .iter()
                    .filter(|key| key.starts_with(format::DATA));
                let deleted = stream::iter(dropped).map(|key| self.store.delete(key));
                deleted
                    .buffer_unordered(CONCURRENCY_MAX)
                    .try_collect::<()>()
                    .await?;
                // Strays are the objects that failed attempts have written for this number.
                self.delete_strays(&manifest).await?;
            }
            if number < oldest_kept {
                self.store.delete(&format::manifest_key(number)).await?;
            }
        }
        Ok(())
    }

    /// Returns a manifest if its successor was built on it. Only then can its lists be trusted.
    async fn of_chain(&self, number: u64) -> Result<Option<Manifest>, Error> {
        let manifest = self.readable(number).await?;
        let writer = if number == self.last.number {
            Some(self.last.writer.clone())
        } else {
            self.readable(number + 1)
                .await?
                .map(|next| next.parent_writer)
        };
        Ok(manifest.filter(|manifest| Some(&manifest.writer) == writer.as_ref()))
    }

    /// `None` if the manifest is damaged or missing.
    async fn readable(&self, number: u64) -> Result<Option<Manifest>, Error> {
        match self.store.manifest(number).await {
            Err(Error::Damaged { .. }) => Ok(None),
            manifest => manifest.map(Some),
        }
    }
}
