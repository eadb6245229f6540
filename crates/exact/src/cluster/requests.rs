//! Requests to the leader of partitions, without retries. Answers come in the order of the partitions.

use std::collections::BTreeMap;
use std::ops::Range;

pub(crate) use klamm_client::unstable::Bound;
use klamm_client::unstable::{
    FetchFrom, LedPartition, ReadError, SentWrites, Write, list_bounds, list_ranges,
    send_mirror_writes,
};
use klamm_client::{BrokerConnection, TopicPartition};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::DescribeProducersRequest;
use klamm_protocol::messages::describe_producers_request::TopicRequest;
use klamm_protocol::messages::describe_producers_response::ProducerState;
use klamm_records::{Compression, MirrorAction, MirrorWrite};

use super::site::{Answers, PartitionView, Site, all_of};
use crate::error::{Context, Error};

/// An answer for each partition, unless the request failed as a whole.
pub(crate) type Each<T> = Result<Vec<Result<T, Error>>, Error>;

impl Site {
    /// Looks up an offset of partitions with any leaders.
    pub(crate) async fn bounds(&self, views: &[PartitionView], bound: Bound) -> Answers<i64> {
        self.ask_leaders(views, async |leader, led| {
            let listed =
                list_bounds(leader, &led_partitions(led), bound, self.commit_timeout_ms).await;
            Ok(self.explained(listed.context(self.name())?))
        })
        .await
    }

    /// Probes partitions with any leaders.
    pub(crate) async fn probe_all(
        &self,
        views: &[PartitionView],
    ) -> Result<BTreeMap<TopicPartition, Range<i64>>, Error> {
        all_of(
            self.ask_leaders(views, async |leader, led| self.probe(leader, led).await)
                .await,
        )
    }

    /// Returns the offsets from the log start to the high watermark.
    pub(crate) async fn ranges(
        &self,
        leader: &BrokerConnection,
        views: &[PartitionView],
    ) -> Each<Range<i64>> {
        let listed = list_ranges(leader, &led_partitions(views), self.commit_timeout_ms).await;
        Ok(self.explained(listed.context(self.name())?))
    }

    fn explained<T>(&self, outcomes: Vec<Result<T, ErrorCode>>) -> Vec<Result<T, Error>> {
        let explain = |outcome: Result<T, ErrorCode>| outcome.map_err(|code| self.refusal(code));
        outcomes.into_iter().map(explain).collect()
    }

    /// Adds this cluster's name to the error of a read.
    pub(crate) fn explain<T>(&self, read: Result<T, ReadError>) -> Result<T, Error> {
        match read {
            Err(ReadError::Refused(code)) => Err(self.refusal(code)),
            Err(ReadError::Request(error)) => Err(error).context(self.name()),
            other => other.context(self.name()),
        }
    }

    pub(crate) async fn producers(
        &self,
        leader: &BrokerConnection,
        view: &PartitionView,
    ) -> Result<Vec<ProducerState>, Error> {
        let topic = TopicRequest {
            name: view.name.topic.to_string().into(),
            partition_indexes: vec![view.name.partition],
        };
        let mut response = leader
            .call(&DescribeProducersRequest {
                topics: vec![topic],
            })
            .await
            .context(self.name())?;

        let described = response
            .topics
            .pop()
            .and_then(|mut topic| topic.partitions.pop())
            .ok_or_else(|| self.silent())?;
        self.check(described.error_code)
            .map(|()| described.active_producers)
    }

    /// Returns the producers that have a transaction open.
    pub(crate) async fn open_producers(
        &self,
        leader: &BrokerConnection,
        view: &PartitionView,
    ) -> Result<Vec<ProducerState>, Error> {
        let mut producers = self.producers(leader, view).await?;
        producers.retain(|producer| producer.current_txn_start_offset >= 0);
        Ok(producers)
    }

    /// Returns the offsets from the log start to the log end, once all of them are committed.
    pub(crate) async fn probe(
        &self,
        leader: &BrokerConnection,
        views: &[PartitionView],
    ) -> Each<Range<i64>> {
        let writes = views
            .iter()
            .map(|view| (view, uncompressed(view, MirrorAction::Probe)))
            .collect();
        self.written(self.send_writes(leader, writes).await?).await
    }

    /// Changes one partition, and returns its offsets afterwards.
    pub(crate) async fn write(
        &self,
        leader: &BrokerConnection,
        view: &PartitionView,
        action: MirrorAction<'_>,
    ) -> Result<Range<i64>, Error> {
        let sent = self
            .send_writes(leader, vec![(view, uncompressed(view, action))])
            .await?;
        self.written(sent)
            .await?
            .pop()
            .ok_or_else(|| self.silent())?
    }

    /// Sends encoded [`MirrorWrite`]s.
    pub(crate) async fn send_writes(
        &self,
        leader: &BrokerConnection,
        writes: Vec<(&PartitionView, Vec<u8>)>,
    ) -> Result<SentWrites, Error> {
        let writes = writes.into_iter().map(|(view, bytes)| Write {
            topic_id: view.topic_id,
            partition: view.name.partition,
            bytes,
        });
        let writes = writes.collect();
        send_mirror_writes(leader, writes, self.commit_timeout_ms)
            .await
            .context(self.name())
    }

    pub(crate) async fn written(&self, sent: SentWrites) -> Each<Range<i64>> {
        let explain = |code| match code {
            ErrorCode::OFFSET_OUT_OF_RANGE => Error::new(
                "the target partition's log end offset has changed; another mirror process is writing to it",
            ),
            code => self.refusal(code),
        };
        let outcomes = sent.outcomes().await.context(self.name())?;
        Ok(outcomes
            .into_iter()
            .map(|outcome| outcome.map_err(explain))
            .collect())
    }

    pub(crate) fn check(&self, code: ErrorCode) -> Result<(), Error> {
        code.check().map_err(|code| self.refusal(code))
    }

    fn refusal(&self, code: ErrorCode) -> Error {
        Error::new(format!("{} answered {code}", self.name()))
    }

    pub(crate) fn silent(&self) -> Error {
        Error::new(format!(
            "{} omitted the partition from its response",
            self.name()
        ))
    }
}

fn led_partitions(views: &[PartitionView]) -> Vec<LedPartition<'_>> {
    let led = views.iter().map(|view| LedPartition {
        name: &view.name,
        leader_epoch: view.leader_epoch,
    });
    led.collect()
}

fn uncompressed(view: &PartitionView, action: MirrorAction<'_>) -> Vec<u8> {
    MirrorWrite {
        mirror_epoch: view.mirror_epoch,
        action,
    }
    .encode(Compression::None.into())
}

impl PartitionView {
    pub(crate) fn fetch_from(&self, offset: i64) -> FetchFrom<'_> {
        FetchFrom {
            name: &self.name,
            topic_id: self.topic_id,
            leader_epoch: self.leader_epoch,
            offset,
        }
    }
}

/// Groups neighbouring partitions of one topic, and keeps their order.
pub(crate) fn by_topic<'p, P, T>(
    partitions: impl Iterator<Item = (&'p PartitionView, P)>,
    topic: impl Fn(&PartitionView, Vec<P>) -> T,
) -> Vec<T> {
    let mut groups: Vec<(&PartitionView, Vec<P>)> = Vec::new();
    for (view, partition) in partitions {
        match groups.last_mut() {
            Some((first, group)) if first.name.topic == view.name.topic => group.push(partition),
            _ => groups.push((view, vec![partition])),
        }
    }
    groups
        .into_iter()
        .map(|(view, group)| topic(view, group))
        .collect()
}
