//! Finds topics in the store of tiered storage, without the cluster that wrote it.
//!
//! Segments of several leaders overlap there, and some are unfinished or belong to a history that an unclean
//! election ended. The leader epochs of the newest segment decide which offsets of each count.
//!
//! The store has a folder `TOPIC-PARTITION-TOPIC_ID` for each partition, and in it a folder for each segment, whose
//! name has its offsets. A segment's file is split into objects `NAME`, `NAME.0000001` and so on. All but the last
//! have the same size, which is a power of two.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::ops::Range;

use bytes::Bytes;
use futures_util::stream::LocalBoxStream;
use futures_util::{StreamExt, TryStreamExt, stream};
use klamm_layout::epochs::EpochStart;
use klamm_layout::objects::{marker_key, parse_partition_folder, parse_segment_folder};
use klamm_layout::{checkpoint, snapshot};
use klamm_records::any_batches;

use super::batches::Batches;
use super::source::{Piece, Source, Span, unreadable};
use crate::format::{TopicState, checksum};
use crate::limits::{CONCURRENCY_MAX, READS_AHEAD_MAX};
use crate::store::Store;
use crate::{Error, Selection};

/// A folder with a higher partition number is ignored, because the number sizes a vector.
const PARTITIONS_MAX: i32 = 1 << 20;
const CAVEAT: &str = "tiered storage contains only closed segments: no settings, no groups, and no partitions \
    without a closed segment. The topics get retention.ms=-1, and a transaction whose marker was not uploaded is \
    aborted";

#[derive(Clone)]
pub(super) struct Segment {
    offsets: Range<i64>,
    /// The names and sizes of the objects of its batches.
    parts: Vec<(String, u64)>,
    epochs: Vec<EpochStart>,
}

/// Returns the folder of the one cluster in a tier; `None` if the location is no tier.
pub(super) async fn cluster_folder(store: &Store) -> Result<Option<String>, Error> {
    if store.size("klamm-store").await?.is_some() {
        return Ok(Some(String::new()));
    }

    let mut clusters = Vec::new();
    for folder in store.folders("").await? {
        if store.size(&marker_key(&folder)).await?.is_some() {
            clusters.push(folder);
        }
    }
    match &clusters[..] {
        [_, _, ..] => Err(Error::Refused(format!(
            "{} holds the tiered storage of several clusters; append one of {} to the location",
            store.location,
            clusters.join(", ")
        ))),
        _ => Ok(clusters.pop().map(|folder| folder + "/")),
    }
}

/// Returns the selected topics of the tier in the folder `cluster`.
pub(super) async fn read(
    store: &Store,
    cluster: &str,
    selection: &Selection,
) -> Result<Source, Error> {
    let mut source = Source {
        warnings: vec![CAVEAT.to_owned()],
        ..Source::default()
    };

    // The partitions' folders, by the name and then the id of their topic.
    let mut topics: BTreeMap<String, BTreeMap<String, Vec<(usize, String)>>> = BTreeMap::new();
    for folder in store.folders(cluster).await? {
        // Folders with other names belong to no partition.
        let parsed = parse_partition_folder(&folder);
        let Some((index, id)) = parsed.filter(|(index, _)| *index < PARTITIONS_MAX) else {
            continue;
        };
        let Some(name) = folder.strip_suffix(&format!("-{index}-{id}")) else {
            continue;
        };
        topics
            .entry(name.to_owned())
            .or_default()
            .entry(id.to_string())
            .or_default()
            .push((index as usize, folder));
    }

    for (name, ids) in topics {
        let is_ambiguous = ids.len() > 1;
        for (id, folders) in ids {
            let name = if is_ambiguous {
                format!("{name}.{id}")
            } else {
                name.clone()
            };
            if !selection.has(&name) {
                continue;
            }
            if is_ambiguous {
                source.warnings.push(format!(
                    "the topic name {name} includes its topic id, because several topics in tiered storage had the \
                     same name"
                ));
            }

            // A partition without a folder stays empty.
            let count = folders
                .iter()
                .map(|(index, _)| index + 1)
                .max()
                .unwrap_or(0);
            let mut spans = vec![Span::default(); count];
            for (index, folder) in folders {
                spans[index] =
                    span(store, &format!("{cluster}{folder}"), &mut source.warnings).await?;
            }

            // The topic's own settings are unknown, and the cluster's defaults might delete the restored records.
            let settings = [
                ("retention.ms", "-1"),
                ("retention.bytes", "-1"),
                ("cleanup.policy", "delete"),
            ];
            let settings = settings
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into();
            source.topics.insert(
                name,
                (
                    TopicState {
                        id,
                        settings,
                        ..TopicState::default()
                    },
                    spans,
                ),
            );
        }
    }
    Ok(source)
}

/// Returns the records of one partition's folder.
async fn span(store: &Store, folder: &str, warnings: &mut Vec<String>) -> Result<Span, Error> {
    // This has the sizes of the objects, by their segment's folder. Those folders sort by their first offset.
    let mut listed: BTreeMap<String, BTreeMap<String, u64>> = BTreeMap::new();
    for object in store.list(folder).await? {
        let Some((segment, _)) = object.location.as_ref().rsplit_once('/') else {
            continue;
        };
        listed
            .entry(segment.to_owned())
            .or_default()
            .insert(object.location.to_string(), object.size);
    }

    let read = stream::iter(&listed).map(|(folder, objects)| segment(store, folder, objects));
    let found: Vec<_> = read.buffered(CONCURRENCY_MAX).try_collect().await?;
    let mut whole: Vec<_> = found.iter().flatten().cloned().collect();

    // Cut each segment at the first offset where its epochs differ from those of the newest
    // segment.
    let newest = whole.iter().max_by_key(|segment| {
        (
            segment.epochs.last().map(|last| last.epoch),
            segment.offsets.end,
        )
    });
    let (history, end) = newest.map_or_else(Default::default, |segment| {
        (segment.epochs.clone(), segment.offsets.end)
    });
    for segment in &mut whole {
        // The history says nothing about the offsets before its first epoch, so they are left out.
        let from = segment
            .offsets
            .start
            .max(history.first().map_or(0, |first| first.start_offset));
        // Two histories can begin to differ only where one of them begins an epoch.
        let changes = segment
            .epochs
            .iter()
            .chain(&history)
            .map(|epoch| epoch.start_offset.max(from));
        let diverging = changes
            .filter(|at| epoch_at(&segment.epochs, *at) != epoch_at(&history, *at))
            .min();
        segment.offsets = from..segment.offsets.end.min(end).min(diverging.unwrap_or(end));
    }
    whole.retain(|segment| !segment.offsets.is_empty());

    let start = whole.first().map_or(0, |first| first.offsets.start);
    let mut span = Span {
        offsets: start..start,
        // A restore to a time may end the partition at any offset from the floor on.
        floor: start,
        ..Span::default()
    };
    for segment in whole {
        if segment.offsets.start > span.offsets.end {
            let first = span.offsets.end;
            let last = segment.offsets.start - 1;
            span.lack = Some(format!(
                "{folder} has no complete segment for offsets {first} to {last}"
            ));
        }
        if segment.offsets.end > span.offsets.end {
            span.offsets.end = segment.offsets.end;
            span.bytes += segment.parts.iter().map(|(_, size)| size).sum::<u64>();
            span.segments.push(segment);
        }
    }

    // An unfinished segment within the span is either covered by others or named in `lack` already.
    let unfinished = listed
        .keys()
        .zip(found)
        .filter(|(_, segment)| segment.is_none())
        .map(|(folder, _)| folder);
    let is_outside =
        |offsets: Range<i64>| offsets.start < span.offsets.start || offsets.end > span.offsets.end;
    let lost = unfinished.filter(|folder| offsets_of(folder).is_some_and(is_outside));
    warnings.extend(
        lost.map(|folder| format!("{folder} in tiered storage is incomplete, and is skipped")),
    );
    Ok(span)
}

fn offsets_of(folder: &str) -> Option<Range<i64>> {
    let name = folder.rsplit('/').next()?;
    Some(name.split('-').next()?.parse().ok()?..parse_segment_folder(name)?.0.checked_add(1)?)
}

fn epoch_at(epochs: &[EpochStart], offset: i64) -> Option<i32> {
    epochs
        .iter()
        .rfind(|start| start.start_offset <= offset)
        .map(|start| start.epoch)
}

/// `None` if objects are missing, as after a copy or a removal that was interrupted.
async fn segment(
    store: &Store,
    folder: &str,
    objects: &BTreeMap<String, u64>,
) -> Result<Option<Segment>, Error> {
    let Some(offsets) = offsets_of(folder) else {
        return Ok(None);
    };

    // This returns the names and sizes of a file's objects, or nothing if their numbers have a gap.
    let file = |name: String| -> Vec<(String, u64)> {
        let first = format!("{folder}/{name}");
        let count = objects.keys().filter(|key| key.starts_with(&first)).count();
        let keys = (0..count).map(|at| {
            if at == 0 {
                first.clone()
            } else {
                format!("{first}.{at:07}")
            }
        });
        keys.map(|key| objects.get(&key).map(|size| (key, *size)))
            .collect::<Option<_>>()
            .unwrap_or_default()
    };

    let parts = file(format!("{:020}.log", offsets.start));
    let mut small = [Vec::new(), Vec::new()];
    let names = [
        "leader-epoch-checkpoint".to_owned(),
        format!("{:020}.snapshot", offsets.end),
    ];
    for (name, content) in names.into_iter().zip(&mut small) {
        for (key, size) in file(name) {
            content.extend(store.get_range(&key, 0..size).await?);
        }
    }

    let [epoch_bytes, snapshot_bytes] = &small;
    let Some(&(_, last_size)) = parts.last() else {
        return Ok(None);
    };
    let Ok(epochs) = checkpoint::parse(&String::from_utf8_lossy(epoch_bytes)) else {
        return Ok(None);
    };
    // The producer snapshot is not restored. It only shows whether the segment is complete.
    if snapshot::decode(snapshot_bytes).is_err() {
        return Ok(None);
    }

    // A last object of the full size may have a successor that is missing.
    let (_, first_size) = parts[0];
    let is_doubtful = last_size.is_power_of_two() && last_size == first_size;
    let segment = Segment {
        offsets,
        parts,
        epochs,
    };
    if is_doubtful {
        // The segment is whole if its last batch reaches its end. The number of the span does not matter here.
        let mut pieces = segment.pieces(store, 0);
        let mut last = None;
        while let Some(read) = pieces.next().await {
            match read {
                Err(Error::Damaged { .. }) => return Ok(None),
                read => {
                    let read = read?;
                    let batches = read
                        .iter()
                        .flat_map(|piece| any_batches(&piece.bytes).flatten());
                    last = batches.last().map(|batch| batch.last_offset()).or(last);
                }
            }
        }
        return Ok((last == Some(segment.offsets.end - 1)).then(|| segment.clone()));
    }
    Ok(Some(segment))
}

impl Segment {
    /// Returns the checked batches of each object, as pieces for the span with this number. An object may end within
    /// a batch, so that rest goes in front of the next one.
    fn pieces<'a>(
        &'a self,
        store: &'a Store,
        span: usize,
    ) -> LocalBoxStream<'a, Result<Vec<Piece>, Error>> {
        let reads = stream::iter(&self.parts).map(|(key, size)| store.get_range(key, 0..*size));
        let mut rest = Bytes::new();
        let pieces = reads
            .buffered(READS_AHEAD_MAX)
            .enumerate()
            .map(move |(at, read)| {
                let (key, _) = &self.parts[at];
                let mut bytes = Bytes::from([&rest[..], &read?[..]].concat());
                if at + 1 < self.parts.len() {
                    rest = bytes.split_off(
                        any_batches(&bytes)
                            .flatten()
                            .map(|batch| batch.bytes().len())
                            .sum(),
                    );
                }

                // This checks the CRC of each batch. A tier has no stored sum to compare the result with.
                checksum(&bytes).map_err(|error| {
                    Error::damaged(key, format!("has a corrupt batch: {error}"))
                })?;

                // Each part has whole batches, and about the size of one append.
                let parts = Batches::parts((&bytes[..]).take(bytes.len() as u64));
                let pieces = parts.map(|part| {
                    part.map(|bytes| Piece {
                        span,
                        end: self.offsets.end,
                        bytes,
                    })
                });
                pieces
                    .collect::<io::Result<_>>()
                    .map_err(|error| unreadable(store, key, &error))
            });
        pieces.boxed_local()
    }
}

/// Returns the pieces of the spans' segments, from each span's `needed` on.
pub(super) fn pieces<'a>(
    store: &'a Store,
    spans: &'a [&'a Span],
    needed: &'a [Cell<i64>],
) -> LocalBoxStream<'a, Result<Vec<Piece>, Error>> {
    let segments = spans
        .iter()
        .enumerate()
        .flat_map(|(at, span)| span.segments.iter().map(move |segment| (at, segment)));
    let segments = segments.filter(|(at, segment)| needed[*at].get() < segment.offsets.end);
    stream::iter(segments)
        .flat_map(|(at, segment)| segment.pieces(store, at))
        .boxed_local()
}
