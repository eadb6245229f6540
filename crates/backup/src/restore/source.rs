//! The topics that a backup location holds at a moment, and the reading of their batches.
//!
//! A restore point is a manifest, which names catalogs. A catalog lists packs, the objects with the batches. A pack
//! consists of extents, each with consecutive batches of one log. A log is one history of a partition: a partition
//! that was copied again from its start has a new one.
//!
//! A restore reads in stages. Stage 0 is the restore point. A restore to a time between two points also has stage 1,
//! with the records that the later point adds.

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;

use bytes::Bytes;
use futures_util::stream::LocalBoxStream;
use futures_util::{StreamExt, TryStreamExt, stream};
use klamm_backlog::time::format_time;

use super::batches::Batches;
use super::tier::Segment;
use crate::format::{self, CatalogRef, Extent, Manifest, Pack, TopicState, checksum_after};
use crate::life::Life;
use crate::limits::{CONCURRENCY_MAX, FILES_AHEAD_MAX, READS_AHEAD_MAX};
use crate::store::{Store, beside, joined};
use crate::{Error, Moment, points};

#[derive(Default)]
pub(super) struct Source {
    pub(super) topics: BTreeMap<String, (TopicState, Vec<Span>)>,
    /// The point of everything but the records, without its topics.
    pub(super) manifest: Manifest,
    /// The catalogs of that point, and for a time those of the next one.
    pub(super) stages: Vec<Vec<CatalogRef>>,
    pub(super) warnings: Vec<String>,
    /// The evidence by which the cluster of that point is recognised; `None` for a tier.
    pub(super) life: Option<Life>,
    /// Whether that point lacks nothing.
    pub(super) is_whole: bool,
    /// Whether that point was taken by the chosen time, so that it can stand for the transactions at that time.
    pub(super) is_past: bool,
    /// The time of the next point, if records are taken from it.
    pub(super) next_ms: Option<i64>,
}

/// The records of one partition.
#[derive(Clone, Default)]
pub(super) struct Span {
    pub(super) offsets: Range<i64>,
    /// Records below this offset existed at the chosen time, whatever their timestamps say.
    pub(super) floor: i64,
    /// Whether a restore point up to the chosen time has the partition.
    pub(super) is_past: bool,
    /// A log's id and the offsets to take from it, by stage.
    pub(super) logs: BTreeMap<usize, (u64, Range<i64>)>,
    pub(super) segments: Vec<Segment>,
    pub(super) bytes: u64,
    pub(super) oldest_ms: Option<i64>,
    pub(super) newest_ms: Option<i64>,
    /// The oldest and the newest timestamp of the records that were written between the two points.
    pub(super) between_ms: Option<(i64, i64)>,
    /// A sentence that says what is missing, and names the object, if the span is incomplete.
    pub(super) lack: Option<String>,
}

/// Checked batches for the span with this number. Batches from `end` on are not to be used.
pub(super) struct Piece {
    pub(super) span: usize,
    pub(super) end: i64,
    pub(super) bytes: Batches,
}

impl Source {
    pub(super) async fn of_backup(store: &Store, moment: Moment) -> Result<Self, Error> {
        let time_ms = match moment {
            Moment::Newest => {
                return Ok(Self::of_point(
                    points::newest(store).await?,
                    /* is_past */ true,
                ));
            }
            Moment::Point(number) => {
                return Ok(Self::of_point(
                    points::numbered(store, number).await?,
                    /* is_past */ true,
                ));
            }
            Moment::Time(ms) => ms,
        };

        let (mut source, warning) = match points::around(store, time_ms).await? {
            (Some(before), Some(after)) => (
                Self::of_point(before, /* is_past */ true).extended(after),
                None,
            ),
            (Some(before), None) => (
                Self::of_point(before, /* is_past */ true),
                Some("has nothing later than"),
            ),
            (None, Some(after)) => (
                Self::of_point(after, /* is_past */ false),
                Some(
                    "has no restore point before the requested time, so it has only the topics, records and group \
                     offsets that the cluster still had at",
                ),
            ),
            // The backup has no restore point, and `newest` fails with the reason.
            (None, None) => (
                Self::of_point(points::newest(store).await?, /* is_past */ true),
                None,
            ),
        };

        let taken = format_time(source.manifest.taken_ms);
        if let Some(warning) = warning {
            source
                .warnings
                .push(format!("the backup {warning} {taken}"));
        }
        Ok(source)
    }

    /// Without `is_past` the point is later than the chosen time.
    fn of_point(mut manifest: Manifest, is_past: bool) -> Self {
        let life = Some(Life::of_manifest(&manifest));
        let is_whole = manifest.is_whole_point();
        let key = format::manifest_key(manifest.number);

        let mut topics = BTreeMap::new();
        for (name, mut state) in std::mem::take(&mut manifest.topics) {
            let spans = state
                .partitions
                .drain(..)
                .zip(0..)
                .map(|(log, index): (_, i32)| Span {
                    offsets: log.start..log.end,
                    floor: if is_past { log.end } else { log.start },
                    is_past,
                    logs: [(0, (log.id, log.start..log.end))].into(),
                    lack: log
                        .lack()
                        .map(|lack| format!("in {key}, {name}-{index} {lack}")),
                    ..Span::default()
                });
            let spans = spans.collect();
            topics.insert(name, (state, spans));
        }

        Self {
            topics,
            stages: vec![std::mem::take(&mut manifest.catalogs)],
            manifest,
            life,
            is_whole,
            is_past,
            ..Self::default()
        }
    }

    /// Adds the records of the next point that continue this one's.
    fn extended(mut self, next: Manifest) -> Self {
        let next = Self::of_point(next, /* is_past */ false);
        self.next_ms = Some(next.manifest.taken_ms);
        self.stages.extend(next.stages);

        let mut ending: Vec<_> = self
            .topics
            .keys()
            .filter(|name| !next.topics.contains_key(*name))
            .cloned()
            .collect();
        for (name, (state, later)) in next.topics {
            let (known, spans) = self
                .topics
                .entry(name.clone())
                .or_insert_with(|| (state.clone(), Vec::new()));
            // Another id means that the topic was deleted and created again.
            if known.id != state.id {
                ending.push(name);
                continue;
            }
            if state.holds_positions(&name) {
                // Such a topic says how far a program has written other topics, as Connect's offsets do. It stays at
                // the earlier point like the offsets of groups, so that it is never ahead of the data.
                continue;
            }

            for (index, mut later) in later.into_iter().enumerate() {
                // `of_point` gives each span exactly one log.
                let Some((_, (log, offsets))) = later.logs.pop_first() else {
                    continue;
                };
                let is_next = |span: &Span| {
                    let (earlier_log, _) = &span.logs[&0];
                    *earlier_log == log && offsets.start <= span.offsets.end
                };
                match spans.get_mut(index) {
                    None => spans.push(Span {
                        logs: [(1, (log, offsets))].into(),
                        ..later
                    }),
                    Some(span) if is_next(span) => {
                        span.logs.insert(1, (log, span.offsets.end..offsets.end));
                        span.offsets.end = offsets.end;
                        span.lack = later.lack;
                    }
                    Some(_) => ending.push(format!("{name}-{index}")),
                }
            }
        }

        if !ending.is_empty() {
            let taken = format_time(self.manifest.taken_ms);
            let names = crate::cluster::abridged(ending).join(", ");
            self.warnings.push(format!(
                "the next restore point does not continue the logs of these partitions without a gap, so they are \
                 restored only up to {taken}: {names}"
            ));
        }
        self
    }
}

/// Fails unless the catalogs have every offset of a manifest, and all their objects have their sizes.
pub(crate) async fn check_coverage(store: &Store, manifest: &Manifest) -> Result<(), Error> {
    let mut source = Source::of_point(manifest.clone(), /* is_past */ true);
    let mut spans: Vec<_> = source
        .topics
        .values_mut()
        .flat_map(|(_, spans)| spans)
        .collect();
    measure(store, &source.stages, manifest.number, &mut spans).await
}

/// Does the check of [`check_coverage`] for some spans, and fills in their sizes and timestamps.
pub(super) async fn measure(
    store: &Store,
    stages: &[Vec<CatalogRef>],
    point: u64,
    spans: &mut [&mut Span],
) -> Result<(), Error> {
    let gap = |offset| {
        Error::damaged(
            &format::manifest_key(point),
            format!("has no object for offset {offset} of a partition"),
        )
    };

    for (stage, catalogs) in stages.iter().enumerate() {
        // These are the offsets that no extent has covered yet. The extents of a log come in the order of offsets.
        let mut left = logs_of(stage, spans.iter().map(|span| &**span));
        for catalog in catalogs {
            let mut needed = Vec::new();
            for pack in store.catalog(catalog).await?.packs {
                let mut is_needed = false;
                for extent in &pack.extents {
                    let Some((at, offsets)) = left
                        .get_mut(&extent.log)
                        .filter(|(_, offsets)| extent.overlaps(offsets))
                    else {
                        continue;
                    };
                    if extent.start > offsets.start {
                        return Err(gap(offsets.start));
                    }

                    offsets.start = extent.end;
                    is_needed = true;

                    let span = &mut *spans[*at];
                    span.bytes += u64::from(extent.bytes);
                    span.oldest_ms = Some(span.oldest_ms.unwrap_or(i64::MAX).min(extent.oldest_ms));
                    // An extent without bytes stands for offsets that compaction has removed, and has no timestamps.
                    if extent.bytes > 0 {
                        span.newest_ms = span.newest_ms.max(Some(extent.newest_ms));
                    }
                    if stage > 0 && extent.bytes > 0 {
                        let (oldest_ms, newest_ms) =
                            span.between_ms.unwrap_or((i64::MAX, i64::MIN));
                        span.between_ms = Some((
                            oldest_ms.min(extent.oldest_ms),
                            newest_ms.max(extent.newest_ms),
                        ));
                    }
                }
                if is_needed {
                    needed.push(pack);
                }
            }

            let checks =
                stream::iter(&needed).map(|pack| store.check_size(&pack.key, pack.bytes()));
            checks.buffered(CONCURRENCY_MAX).try_collect::<()>().await?;
        }

        if let Some((_, offsets)) = left.values().find(|(_, offsets)| !offsets.is_empty()) {
            return Err(gap(offsets.start));
        }
    }
    Ok(())
}

/// Returns the span's number and the offsets for each log of a stage.
fn logs_of<'s>(
    stage: usize,
    spans: impl Iterator<Item = &'s Span>,
) -> HashMap<u64, (usize, Range<i64>)> {
    let logs = spans
        .enumerate()
        .filter_map(|(at, span)| Some((at, span.logs.get(&stage)?)));
    logs.map(|(at, (log, offsets))| (*log, (at, offsets.clone())))
        .collect()
}

/// Returns the pieces of each object of a backup, in the order of their offsets, from each span's `needed` on.
pub(super) fn pieces<'a>(
    store: &'a Store,
    stages: &'a [Vec<CatalogRef>],
    spans: &'a [&'a Span],
    needed: &'a [Cell<i64>],
) -> LocalBoxStream<'a, Result<Vec<Piece>, Error>> {
    let reads = stream::iter(stages.iter().enumerate()).flat_map(move |(stage, catalogs)| {
        let logs = logs_of(stage, spans.iter().copied());
        let catalogs = stream::iter(catalogs).then(|catalog| store.catalog(catalog));
        let packs = catalogs
            .map_ok(|catalog| stream::iter(interleaved(catalog.packs)).map(Ok::<Pack, Error>))
            .try_flatten();

        packs.map_ok(move |pack| {
            let wanted = pack.positions().filter_map(|(extent, position)| {
                let (span, offsets) = logs.get(&extent.log)?;
                let offsets = offsets.start.max(needed[*span].get())..offsets.end;
                let is_wanted = extent.overlaps(&offsets);
                is_wanted.then_some(PlannedExtent {
                    span: *span,
                    end: offsets.end,
                    extent,
                    position,
                })
            });
            let wanted = wanted.collect();
            // A task of its own goes on while the writer waits for the cluster.
            let read = tokio::spawn(read(store.clone(), pack.key, wanted));
            async move { joined(read.await) }
        })
    });

    // A local folder has no round trips to hide, so fewer objects are read ahead.
    let ahead = if store.location.folder().is_some() {
        FILES_AHEAD_MAX
    } else {
        READS_AHEAD_MAX
    };
    reads.try_buffered(ahead).boxed_local()
}

/// Lets the logs take turns, each in its own order. A backup copies one partition after the other, and that order
/// would keep only one connection busy.
fn interleaved(packs: Vec<Pack>) -> Vec<Pack> {
    let mut next_turns: HashMap<u64, usize> = HashMap::new();
    let turns = packs.iter().map(|pack| {
        let turn = pack
            .extents
            .iter()
            .filter_map(|extent| next_turns.get(&extent.log))
            .max()
            .map_or(0, |turn| *turn);
        next_turns.extend(pack.extents.iter().map(|extent| (extent.log, turn + 1)));
        turn
    });
    let turns: Vec<_> = turns.collect();
    let mut packs: Vec<_> = turns.into_iter().zip(packs).collect();
    packs.sort_by_key(|(turn, _)| *turn);
    packs.into_iter().map(|(_, pack)| pack).collect()
}

/// An extent that becomes a [`Piece`].
struct PlannedExtent {
    span: usize,
    end: i64,
    extent: Extent,
    position: Range<u64>,
}

/// Reads and checks extents of one object.
async fn read(store: Store, key: String, wanted: Vec<PlannedExtent>) -> Result<Vec<Piece>, Error> {
    let Some((first, last)) = wanted.first().zip(wanted.last()) else {
        return Ok(Vec::new());
    };

    let from = first.position.start;
    // An unencrypted local file is read extent by extent. Any other object takes one request for all of them.
    let file = store.file(&key).await?;
    let fetched = match file {
        Some(_) => Bytes::new(),
        None => store.get_range(&key, from..last.position.end).await?,
    };

    let check = move || {
        let mut pieces = Vec::new();
        for extent in &wanted {
            pieces.extend(match file.as_ref() {
                Some(mut file) => {
                    file.seek(SeekFrom::Start(extent.position.start))
                        .map_err(|error| unreadable(&store, &key, &error))?;
                    extent.read(&store, &key, file)?
                }
                None => extent.read(
                    &store,
                    &key,
                    &fetched[(extent.position.start - from) as usize..],
                )?,
            });
        }
        Ok(pieces)
    };
    // The reads and the checksums run on a blocking thread.
    beside(check).await
}

impl PlannedExtent {
    /// Returns no piece unless the whole extent is intact, since only its checksum covers the offsets.
    fn read(&self, store: &Store, key: &str, source: impl Read) -> Result<Vec<Piece>, Error> {
        let mut pieces = Vec::new();
        let mut crc = Ok(0);
        for part in Batches::parts(source.take(self.extent.bytes.into())) {
            let bytes = part.map_err(|error| unreadable(store, key, &error))?;
            crc = crc.and_then(|crc| checksum_after(crc, &bytes));
            pieces.push(Piece {
                span: self.span,
                end: self.end,
                bytes,
            });
        }

        if pieces.iter().map(|piece| piece.bytes.len()).sum::<usize>() < self.extent.bytes as usize
        {
            return Err(Error::damaged(
                key,
                format!("has fewer than {} bytes", self.position.end),
            ));
        }
        self.extent.compare(key, crc).map(|()| pieces)
    }
}

pub(super) fn unreadable(store: &Store, key: &str, error: &io::Error) -> Error {
    Error::Store(format!("cannot read {}/{key}: {error}", store.location))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_take_turns_and_each_keeps_its_order() {
        let extent = |log: u8| Extent {
            log: log.into(),
            start: 0,
            end: 1,
            bytes: 1,
            crc: 0,
            oldest_ms: 0,
            newest_ms: 0,
        };
        let pack = |key: &str| Pack {
            key: key.to_owned(),
            extents: key
                .bytes()
                .filter(u8::is_ascii_lowercase)
                .map(extent)
                .collect(),
            outdated_ms: None,
        };
        let packs = interleaved(
            ["a1", "a2", "a3", "b1", "a4b2", "b3", "c1", "c2"]
                .map(pack)
                .into(),
        );
        let keys: Vec<_> = packs.iter().map(|pack| pack.key.as_str()).collect();
        assert_eq!(keys, ["a1", "b1", "c1", "a2", "c2", "a3", "a4b2", "b3"]);
    }
}
