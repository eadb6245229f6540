//! The chain of manifests in a backup location, as its one writer sees it.
//!
//! A manifest is created only if its number is free, which fences every other writer. A put that was given up
//! may still arrive, so each attempt after a failure has a name of its own, and objects never change.
//!
//! The marker is the object that names the location's cluster. Packs are the objects with the batches, and a manifest
//! lists them through catalogs. The object `NEWEST` has the last manifest's number, by which `checked_numbers`
//! notices its loss.

use std::cell::Cell;

use bytes::Bytes;

use crate::Error;
use crate::format::{self, Catalog, CatalogRef, Manifest, Pack};
use crate::limits::{CATALOG_EXTENTS_MAX, CATALOGS_MERGED};
use crate::store::Store;

pub(super) struct Ledger {
    pub(super) store: Store,
    /// The newest manifest; number 0 in an empty location.
    pub(super) last: Manifest,
    /// The random beginning of this process's writer names.
    process: String,
    attempts: u32,
    objects: Cell<u64>,
}

impl Ledger {
    /// Marks an empty location as this cluster's, or continues the backup that it holds. Only a
    /// backup that copies everything again continues after its newest manifest was lost.
    pub(super) async fn open(store: Store, cluster_id: &str, is_anew: bool) -> Result<Self, Error> {
        let location = &store.location;
        let marker = store.marker(cluster_id);

        // The marker goes first, so that a wrong key is named as such and not as damage.
        let owner = store.cluster_id().await?;
        let numbers = if is_anew {
            store.numbers().await?
        } else {
            store.checked_numbers().await?
        };
        let last = match numbers.last() {
            Some(number) => store.manifest(*number).await?,
            None => Manifest {
                cluster_id: cluster_id.to_owned(),
                ..Manifest::default()
            },
        };

        if last.cluster_id == cluster_id && owner.is_none() {
            store.create(format::MARKER, marker.clone()).await?;
        }
        // The marker is read again, because the backup of another cluster may have created it first.
        let owners = [Some(last.cluster_id.clone()), store.cluster_id().await?];
        if let Some(other) = owners
            .into_iter()
            .flatten()
            .find(|owner| owner != cluster_id)
        {
            return Err(Error::Refused(format!(
                "{location} holds the backup of cluster {other}, but this is cluster {cluster_id}; choose another \
                 location"
            )));
        }

        // The marker exists by now, so a store that honours conditional writes refuses this one.
        if store.create(format::MARKER, marker).await? {
            return Err(Error::Refused(format!(
                "{location} ignores conditional writes (If-None-Match), so two backups could overwrite each other; \
                 choose another store"
            )));
        }

        let random = getrandom::u64()
            .map_err(|error| Error::Refused(format!("cannot generate random numbers: {error}")))?;
        Ok(Self {
            store,
            last,
            process: format!("{random:016x}"),
            attempts: 0,
            objects: Cell::new(0),
        })
    }

    /// Takes a new writer name, after a failure that may have left requests in flight.
    pub(super) fn rename(&mut self) {
        self.attempts += 1;
    }

    fn writer(&self) -> String {
        format!("{}-{}", self.process, self.attempts)
    }

    /// Fails if the location has changed, except by a commit of this process whose answer was lost.
    /// Returns the numbers of the manifests.
    pub(super) async fn check_alone(&mut self) -> Result<Vec<u64>, Error> {
        let numbers = self.store.numbers().await?;
        let newest = numbers.last().copied().unwrap_or(0);
        if newest < self.last.number {
            let key = format::manifest_key(self.last.number);
            return Err(Error::Store(format!(
                "the backup location {} no longer has {key}; is it still mounted?",
                self.store.location
            )));
        }

        if newest > self.last.number {
            let manifest = self.store.manifest(newest).await?;
            self.check_own(&manifest)?;
            self.last = manifest;
        }
        Ok(numbers)
    }

    fn check_own(&self, manifest: &Manifest) -> Result<(), Error> {
        if manifest.writer.starts_with(&self.process) {
            return Ok(());
        }
        let location = &self.store.location;
        let key = format::manifest_key(manifest.number);
        Err(Error::Refused(format!(
            "another backup is writing to {location}: it has written {key}; stopping this backup"
        )))
    }

    /// Returns the next manifest, with the content of the last.
    pub(super) fn draft(&self) -> Manifest {
        Manifest {
            number: self.last.number + 1,
            writer: self.writer(),
            parent_writer: self.last.writer.clone(),
            is_point: false,
            earlier_point: self.last.newest_point(),
            earlier_whole_point: self.last.newest_whole_point(),
            dropped: Vec::new(),
            ..self.last.clone()
        }
    }

    /// Returns a new name for an object of the next manifest.
    pub(super) fn next_key(&self, suffix: &str) -> String {
        self.objects.set(self.objects.get() + 1);
        format!(
            "{}/{}/{}{suffix}",
            format::data_folder(self.last.number + 1),
            self.writer(),
            self.objects.get()
        )
    }

    /// Writes the draft, with a catalog of the new objects.
    pub(super) async fn commit(
        &mut self,
        mut draft: Manifest,
        packs: Vec<Pack>,
    ) -> Result<(), Error> {
        self.merge_catalogs(&mut draft).await?;
        if !packs.is_empty() {
            draft
                .catalogs
                .push(self.write_catalog(Catalog { packs }, /* level */ 0).await?);
        }

        let key = format::manifest_key(draft.number);
        let bytes = Bytes::from(format::encode(&draft)?);

        // A free number proves nothing if the last manifest is gone. The location may be an empty mount point, or
        // another writer may be so far ahead that its retention has freed this number. `check_alone` fails for both.
        if self.last.number > 0
            && self
                .store
                .size(&format::manifest_key(self.last.number))
                .await?
                .is_none()
        {
            self.check_alone().await?;
        }

        // If the existing object has these bytes, this write has arrived and only its answer was
        // lost.
        if !self.store.create(&key, bytes.clone()).await? && self.occupant(&key).await? != bytes {
            // Another manifest has the number, so no manifest will name the objects of this attempt.
            let winner = self.store.manifest(draft.number).await?;
            self.store
                .delete_folder(&format!(
                    "{}/{}",
                    format::data_folder(draft.number),
                    draft.writer
                ))
                .await?;
            self.check_own(&winner)?;
            return Err(Error::Store(format!(
                "{key} already exists in the backup: it was written by an earlier attempt that seemed to have failed"
            )));
        }

        let is_new_writer = draft.writer != self.last.writer;
        self.last = draft;
        self.store
            .put(format::NEWEST, format!("{}\n", self.last.number).into())
            .await?;
        // A writer that slept while retention freed its number must not take the other's objects for strays.
        // Strays are left only where the writer changes, after a kill or a failure.
        if is_new_writer && self.store.numbers().await?.last() == Some(&self.last.number) {
            self.delete_strays(&self.last).await?;
        }
        Ok(())
    }

    /// Returns the object for which a write was refused. S3 also refuses while another write is in
    /// flight.
    async fn occupant(&self, key: &str) -> Result<Bytes, Error> {
        let pending = || {
            Error::Store(format!(
                "another write of {}/{key} is in progress",
                self.store.location
            ))
        };
        self.store.get(key).await?.ok_or_else(pending)
    }

    /// Deletes the objects that other writers wrote for a manifest's number. None of them can commit any more.
    pub(super) async fn delete_strays(&self, manifest: &Manifest) -> Result<(), Error> {
        let folder = format::data_folder(manifest.number);
        for writer in self
            .store
            .folders(&folder)
            .await?
            .iter()
            .filter(|writer| **writer != manifest.writer)
        {
            self.store
                .delete_folder(&format!("{folder}/{writer}"))
                .await?;
        }
        Ok(())
    }

    pub(super) async fn write_catalog(
        &self,
        catalog: Catalog,
        level: u8,
    ) -> Result<CatalogRef, Error> {
        let key = self.next_key(format::JSON_SUFFIX);
        let bytes = format::encode(&catalog)?;
        let crc = crc32c::crc32c(&bytes);
        self.store.put(&key, bytes.into()).await?;
        let extents = catalog.packs.iter().map(|pack| pack.extents.len()).sum();
        Ok(CatalogRef {
            key,
            crc,
            level,
            extents,
            pack_bytes: catalog.packs.iter().map(Pack::bytes).sum(),
        })
    }

    /// Merges neighbouring catalogs of one level, so that a manifest names few of them however many rounds it spans.
    async fn merge_catalogs(&self, draft: &mut Manifest) -> Result<(), Error> {
        let is_due = |run: &[CatalogRef]| {
            run.iter().all(|catalog| catalog.level == run[0].level)
                && run.iter().map(|catalog| catalog.extents).sum::<usize>() <= CATALOG_EXTENTS_MAX
        };

        while let Some(at) = draft.catalogs.windows(CATALOGS_MERGED).position(is_due) {
            let run = at..at + CATALOGS_MERGED;
            let mut merged = Catalog::default();
            for catalog in &draft.catalogs[run.clone()] {
                merged
                    .packs
                    .append(&mut self.store.catalog(catalog).await?.packs);
            }

            let merged = self
                .write_catalog(merged, draft.catalogs[at].level.saturating_add(1))
                .await?;
            draft.dropped.extend(
                draft
                    .catalogs
                    .splice(run, [merged])
                    .map(|catalog| catalog.key),
            );
        }
        Ok(())
    }
}
