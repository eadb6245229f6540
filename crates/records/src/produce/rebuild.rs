//! Rebuilds a produced batch: with the topic's codec, or because its offsets have gaps.

use super::{ProduceError, ProduceRules, RecordChecks, check_records, check_size};
use crate::stream::{Scan, compression};
use crate::{
    AcceptedBatch, Batch, BatchBuilder, BatchHeader, BatchRewriter, Codec, Compression,
    DecompressLimits, RecordError, RecordIter, RewriteError, TimestampType,
};

/// The largest body that is held in memory while it gets another codec.
const HELD_BYTES_MAX: usize = 32 << 20;

/// Returns the records under another codec. They are decompressed once, checked, and compressed
/// from the same memory. A very large body is instead streamed twice, to check it and to copy it.
pub(super) fn recompress(
    batch: &Batch<'_>,
    target: Codec,
    rules: &ProduceRules,
) -> Result<AcceptedBatch<'static>, ProduceError> {
    if compression(batch.header()).map_err(ProduceError::Records)? == Compression::None {
        let checks = check_records(batch, rules)?;
        return encode(batch, batch.body(), &checks, target, rules);
    }

    match recompress_in_memory(batch, target, rules) {
        Err(ProduceError::Records(RecordError::BatchTooLarge { max }))
            if max < rules.limits.batch_bytes_max =>
        {
            check_records(batch, rules)?;
            rewrite(batch, target, rules)
        }
        rebuilt => rebuilt,
    }
}

fn recompress_in_memory(
    batch: &Batch<'_>,
    target: Codec,
    rules: &ProduceRules,
) -> Result<AcceptedBatch<'static>, ProduceError> {
    let limits = DecompressLimits {
        batch_bytes_max: rules.limits.batch_bytes_max.min(HELD_BYTES_MAX),
        ..rules.limits
    };
    let mut checks = RecordChecks::new(batch.header(), rules);
    let mut scan = Scan::keeping(batch, limits).map_err(ProduceError::Records)?;
    while let Some(summary) = scan.next_summary().map_err(ProduceError::Records)? {
        checks.see(&summary);
        check_growth(BatchHeader::SIZE + scan.kept().len(), target, rules)?;
    }
    encode(batch, scan.kept(), &checks.verdict()?, target, rules)
}

/// Compresses records that were checked; `body` holds them uncompressed.
fn encode(
    batch: &Batch<'_>,
    body: &[u8],
    checks: &RecordChecks,
    target: Codec,
    rules: &ProduceRules,
) -> Result<AcceptedBatch<'static>, ProduceError> {
    if !checks.consecutive || !has_usual_base(batch.header(), body) {
        return rewrite(batch, target, rules);
    }
    let builder = builder(batch.header(), target, rules);
    let rebuilt = builder.finish_encoded(body, batch.header(), checks.max_timestamp);
    check_size(rebuilt.header(), rules)?;
    Ok(rebuilt)
}

/// Returns whether timestamps are relative to the first record's, as those of a new batch are.
fn has_usual_base(header: &BatchHeader, body: &[u8]) -> bool {
    let first = RecordIter::new(header, body).next().and_then(Result::ok);
    !header.attributes.has_delete_horizon()
        && first.is_some_and(|record| record.timestamp == header.base_timestamp)
}

/// Writes records that were checked one by one, at offsets without gaps.
pub(super) fn rewrite(
    batch: &Batch<'_>,
    target: Codec,
    rules: &ProduceRules,
) -> Result<AcceptedBatch<'static>, ProduceError> {
    let max = rules.max_message_bytes;
    let refusal = |error| match error {
        RewriteError::Records(error) => ProduceError::Records(error),
        RewriteError::TooLarge { size } => ProduceError::TooLarge { size, max },
    };

    let mut rewriter = BatchRewriter::new(builder(batch.header(), target, rules), max);
    let mut records = batch.records(rules.limits).map_err(ProduceError::Records)?;
    while rewriter.renumber_next(&mut records).map_err(refusal)? {}
    let rebuilt = rewriter.finish();
    check_size(rebuilt.header(), rules)?;
    Ok(rebuilt)
}

fn builder(header: &BatchHeader, target: Codec, rules: &ProduceRules) -> BatchBuilder {
    let builder = BatchBuilder::new(0)
        .codec(target)
        .producer(
            header.producer_id,
            header.producer_epoch,
            header.base_sequence,
        )
        .transactional(header.attributes.is_transactional());
    match rules.timestamp_type {
        TimestampType::CreateTime => builder,
        TimestampType::LogAppendTime => builder.log_append_time(rules.now_ms),
    }
}

/// Gives up on a batch that no codec could bring below the maximum, before it takes more memory.
fn check_growth(size: usize, target: Codec, rules: &ProduceRules) -> Result<(), ProduceError> {
    let ratio_max = match target.compression() {
        Compression::None => 1,
        Compression::Snappy => 22,
        Compression::Lz4 => 256,
        Compression::Gzip => 1033,
        Compression::Zstd => return Ok(()),
    };
    let max = rules.max_message_bytes;
    if size / ratio_max > max {
        Err(ProduceError::TooLarge {
            size: size / ratio_max,
            max,
        })
    } else {
        Ok(())
    }
}
