//! Takes the codec of the inbox's producers over, so that records reach the target compressed if they came so.
//!
//! Streams shows records and no batches, and its producer has one codec. So a loop beside it fetches the batch of the
//! largest recent record. At the first compressed one, Streams starts again with that codec, and the totals keep it.

use klamm_backlog::schedules;
use klamm_client::unstable::{FetchFrom, fetch_one};
use klamm_client::{Admin, TopicPartition};
use klamm_records::{BatchHeader, Compression};
use tokio::time::sleep;

use crate::board::{Board, Sample};
use crate::limits::CODEC_INTERVAL;

/// A broker sends the first batch whole, however large it is.
const FETCH_BYTES: i32 = 1;

/// Reads the codec that a scheduler has taken over earlier. The inbox may no longer have such records.
pub(crate) async fn recall(board: &Board, admin: &Admin) -> Result<(), klamm_backlog::Error> {
    if !board.config.names_codec() && board.notes().codec.name.is_none() {
        let totals = schedules::totals(admin, &board.config.inbox).await?;
        board.notes().codec.name = totals.into_values().find_map(|totals| totals.compression);
    }
    Ok(())
}

/// Returns once it has found a codec that Streams does not use yet; never if there is one, or the user has named one.
pub(crate) async fn discover(board: &Board, admin: &Admin) {
    if !board.is_looking_for_codec() {
        return std::future::pending().await;
    }

    loop {
        sleep(CODEC_INTERVAL).await;
        let Some(sample) = board.notes().codec.sample else {
            continue;
        };

        let name = codec_at(board, admin, sample).await;
        let codec = &mut board.notes().codec;
        if let Some(name) = name {
            // The sample stays, so that a record that fits only compressed waits for the new producer.
            codec.name = Some(name.to_owned());
            return;
        }
        codec.sample.take_if(|largest| *largest == sample);
    }
}

/// Returns `None` for a plain batch, and for one that cannot be read.
async fn codec_at(board: &Board, admin: &Admin, sample: Sample) -> Option<&'static str> {
    let inbox = board.config.inbox.name();
    let topic = admin.describe_topics([inbox]).await.ok()?.pop()?.1.ok()?;
    let leader = topic.partitions.get(sample.partition as usize)?.leader?;
    let from = FetchFrom {
        name: &TopicPartition::new(inbox, sample.partition),
        topic_id: topic.id,
        leader_epoch: -1,
        offset: sample.offset,
    };

    let connection = admin.connection(Some(leader)).await.ok()?;
    let fetched = fetch_one(&connection, from, FETCH_BYTES, 0)
        .await
        .ok()?
        .ok()?;
    match BatchHeader::parse(&fetched.bytes)
        .ok()?
        .attributes
        .compression()?
    {
        Compression::None => None,
        Compression::Gzip => Some("gzip"),
        Compression::Snappy => Some("snappy"),
        Compression::Lz4 => Some("lz4"),
        Compression::Zstd => Some("zstd"),
    }
}
