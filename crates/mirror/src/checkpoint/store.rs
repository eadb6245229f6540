//! The latest checkpoint of each group and partition.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use klamm_client::TopicPartition;
use klamm_connect::Error;

use crate::tail::Tail;
use crate::{Checkpoint, Flow, Side};

/// The content of a flow's checkpoints topic.
#[derive(Debug, Default)]
pub struct Checkpoints(BTreeMap<String, Group>);

#[derive(Debug, Default)]
struct Group {
    partitions: BTreeMap<TopicPartition, Checkpoint>,
    written_ms: i64,
}

impl Checkpoints {
    /// Reads the topic. It is on the target, so this works after the source is lost.
    #[inline(never)]
    pub fn read(flow: &Flow) -> BoxFuture<'_, Result<Self, Error>> {
        Box::pin(async move {
            let mut checkpoints = Self::default();
            checkpoints
                .follow(&mut Tail::new(
                    flow,
                    Side::Target,
                    flow.checkpoints_topic(),
                )?)
                .await?;
            Ok(checkpoints)
        })
    }

    /// Returns the groups that have checkpoints.
    pub fn groups(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Returns a group's checkpoints.
    pub fn of_group<'a>(&'a self, group: &str) -> impl Iterator<Item = &'a Checkpoint> + use<'a> {
        self.0
            .get(group)
            .map(|stored| stored.partitions.values())
            .unwrap_or_default()
    }

    /// Keeps a new checkpoint if it is worth writing: it translates further than the last one, or the group
    /// went back on the source. Syncs thin out, so the same offset may translate lower than before.
    pub fn advance(&mut self, next: &Checkpoint, now_ms: i64) -> bool {
        let last = self
            .get(&next.group, &next.partition)
            .map(|checkpoint| checkpoint.offsets);
        let is_news = last.is_none_or(|previous| {
            next.offsets.downstream > previous.downstream
                || next.offsets.upstream < previous.upstream
        });
        if is_news {
            self.insert(next.clone(), now_ms);
        }
        is_news
    }

    pub(crate) fn get(&self, group: &str, partition: &TopicPartition) -> Option<&Checkpoint> {
        self.0.get(group)?.partitions.get(partition)
    }

    pub(crate) fn written_ms(&self, group: &str) -> Option<i64> {
        self.0.get(group).map(|stored| stored.written_ms)
    }

    pub(crate) async fn follow(&mut self, tail: &mut Tail) -> Result<(), Error> {
        tail.read(&mut |key, value, at_ms| {
            self.insert(Checkpoint::decode(key, value)?, at_ms);
            Ok(())
        })
        .await
    }

    fn insert(&mut self, checkpoint: Checkpoint, written_ms: i64) {
        let group = self.0.entry(checkpoint.group.clone()).or_default();
        group.written_ms = written_ms;
        group
            .partitions
            .insert(checkpoint.partition.clone(), checkpoint);
    }
}
