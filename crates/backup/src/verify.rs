//! Checks a backup from its location alone: every kept manifest, and every object that one of them
//! names.
//!
//! A restore point is the last manifest of a backup's round. A gap stands for records that no point has, and is open
//! until a person accepts it.

use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher, RandomState};

use futures_util::{StreamExt, stream};
use serde::Serialize;

use crate::format::{self, CatalogRef, Manifest, Pack};
use crate::limits::{CONCURRENCY_MAX, READS_AHEAD_MAX};
use crate::points::{self, Point};
use crate::restore::check_coverage;
use crate::store::{Store, beside};
use crate::{Error, Work, gaps};

/// The result of a check.
#[derive(Debug, Clone, Default, Serialize)]
#[non_exhaustive]
pub struct Verdict {
    /// The manifests that were read.
    pub manifests: u64,
    /// The objects of batches that were checked.
    pub objects: u64,
    /// Their bytes.
    pub bytes: u64,
    /// The newest restore point.
    pub newest: Option<Point>,
    /// The fault of each damaged or missing object, by its name.
    pub damaged: BTreeMap<String, String>,
    /// Reasons why the newest restore point is not whole, or why there is none, and the gaps that are open.
    pub lacks: Vec<String>,
}

/// Checks all manifests, or only `point`. Without `reads_batches` only the sizes of their objects are compared.
pub fn verify(store: Store, point: Option<u64>, reads_batches: bool) -> Work<'static, Verdict> {
    Box::pin(async move {
        // This fails unless the location holds a backup.
        points::required_cluster_id(&store).await?;
        let mut check = Check {
            store: &store,
            reads_batches,
            seen: HashSet::new(),
            hasher: RandomState::new(),
            verdict: Verdict::default(),
        };

        let is_whole_backup = point.is_none();
        let newest = match point {
            Some(number) => points::numbered(&store, number).await,
            None => points::newest(&store).await,
        };
        match newest {
            Ok(manifest) => {
                let point = Point::of(&manifest);
                check.verdict.lacks = point.lacks.clone();
                check.verdict.newest = Some(point);
                if is_whole_backup {
                    let open = gaps::open(&store, &manifest).await?;
                    // An accepted gap is no fault, and an open one is named with its time.
                    check
                        .verdict
                        .lacks
                        .retain(|lack| manifest.gaps.iter().all(|gap| gap.text != *lack));
                    check.verdict.lacks.extend(gaps::sentences(&store, &open));
                }
                // Every offset of the point must lie in an object that exists.
                check.note(check_coverage(&store, &manifest).await)?;
            }
            // The backup has no restore point yet.
            Err(Error::Refused(reason)) if point.is_none() => check.verdict.lacks.push(reason),
            Err(error) => check.note(Err(error))?,
        }

        let numbers = match point {
            Some(number) => vec![number],
            None => store.numbers().await?,
        };
        // The newest goes first, so that an object is judged by the manifest that needs it longest.
        // Every number in between is tried, so that a missing manifest is noticed.
        for number in numbers
            .first()
            .zip(numbers.last())
            .into_iter()
            .flat_map(|(first, last)| (*first..=*last).rev())
        {
            let known = check.verdict.damaged.clone();
            check.manifest(number).await?;
            let has_news = check.verdict.damaged.len() > known.len();
            if has_news
                && point.is_none()
                && store
                    .numbers()
                    .await?
                    .first()
                    .is_some_and(|first| *first > number)
            {
                // A running backup has expired it meanwhile.
                check.verdict.damaged = known;
                break;
            }
        }
        Ok(check.verdict)
    })
}

struct Check<'s> {
    store: &'s Store,
    reads_batches: bool,
    /// The hashes of the names of the objects that are checked.
    seen: HashSet<u64>,
    hasher: RandomState,
    verdict: Verdict,
}

impl Check<'_> {
    async fn manifest(&mut self, number: u64) -> Result<(), Error> {
        let manifest: Manifest = match self.store.manifest(number).await {
            Ok(manifest) => manifest,
            Err(error) => return self.note(Err(error)),
        };

        self.verdict.manifests += 1;
        if self.store.cluster_id().await?.as_ref() != Some(&manifest.cluster_id) {
            let fault = format!("belongs to another cluster, {}", manifest.cluster_id);
            return self.note(Err(Error::damaged(&format::manifest_key(number), fault)));
        }
        for catalog in &manifest.catalogs {
            if self.claim(&catalog.key) {
                self.catalog(catalog).await?;
            }
        }
        Ok(())
    }

    async fn catalog(&mut self, catalog: &CatalogRef) -> Result<(), Error> {
        let listed = match self.store.catalog(catalog).await {
            Ok(catalog) => catalog.packs,
            Err(error) => return self.note(Err(error)),
        };

        let mut packs = Vec::new();
        for pack in listed {
            if self.claim(&pack.key) {
                packs.push(pack);
            }
        }
        self.verdict.objects += packs.len() as u64;
        self.verdict.bytes += packs.iter().map(Pack::bytes).sum::<u64>();

        let store = self.store;
        let reads_batches = self.reads_batches;
        let checks = stream::iter(packs).map(|pack| check_pack(store, pack, reads_batches));
        let mut checks = checks.buffer_unordered(if reads_batches {
            READS_AHEAD_MAX
        } else {
            CONCURRENCY_MAX
        });
        while let Some(outcome) = checks.next().await {
            self.note(outcome)?;
        }
        Ok(())
    }

    /// Marks an object as checked. Returns `false` if it was marked before.
    fn claim(&mut self, key: &str) -> bool {
        self.seen.insert(self.hasher.hash_one(key))
    }

    /// Notes damage, and returns any other error.
    fn note(&mut self, outcome: Result<(), Error>) -> Result<(), Error> {
        let Err(Error::Damaged { object, fault }) = outcome else {
            return outcome;
        };
        self.verdict.damaged.entry(object).or_insert(fault);
        Ok(())
    }
}

async fn check_pack(store: &Store, pack: Pack, reads_batches: bool) -> Result<(), Error> {
    store.check_size(&pack.key, pack.bytes()).await?;
    if !reads_batches {
        return Ok(());
    }
    let bytes = store.get_range(&pack.key, 0..pack.bytes()).await?;
    beside(move || {
        pack.positions().try_for_each(|(extent, at)| {
            extent.check(&pack.key, &bytes[at.start as usize..at.end as usize])
        })
    })
    .await
}
