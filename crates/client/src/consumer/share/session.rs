//! A share session with one leader: its partitions, and the changes still to be sent. Sans-IO.

use std::collections::{BTreeMap, BTreeSet};

use klamm_protocol::Uuid;
use klamm_protocol::messages::share_acknowledge_request::{
    self, AcknowledgePartition, AcknowledgeTopic,
};
use klamm_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic,
};
use klamm_protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest};

/// A partition by its topic's id, which tells it from that of a former topic of the same name.
pub(super) type TopicIdPartition = (Uuid, i32);

/// The session epoch of the request that closes a session.
const FINAL_EPOCH: i32 = -1;

/// One request at a time goes to a leader, since each has the session's next epoch.
#[derive(Debug, Default)]
pub(super) struct Session {
    pub(super) is_busy: bool,
    /// The epoch of the next request; 0 opens a session.
    epoch: i32,
    /// The partitions that the leader has in the session.
    known: BTreeSet<TopicIdPartition>,
    acknowledgements: BTreeMap<TopicIdPartition, Vec<AcknowledgementBatch>>,
    /// A partition whose acknowledgements are in the request in flight.
    in_flight: Option<TopicIdPartition>,
    /// A partition whose acknowledgements were lost with a session.
    pub(super) unconfirmed: Option<TopicIdPartition>,
}

impl Session {
    /// Keeps acknowledgements for the next request. A session that is gone has given back its records
    /// already.
    pub(super) fn add(
        &mut self,
        partition_id: TopicIdPartition,
        batches: Vec<AcknowledgementBatch>,
    ) {
        if self.known.contains(&partition_id) {
            self.acknowledgements
                .entry(partition_id)
                .or_default()
                .extend(batches);
        } else {
            self.unconfirmed = Some(partition_id);
        }
    }

    pub(super) fn has_acknowledgements(&self) -> bool {
        !self.acknowledgements.is_empty()
    }

    /// Returns the next fetch of these partitions; `None` if there is nothing to ask for.
    pub(super) fn fetch(
        &mut self,
        wanted: &BTreeSet<TopicIdPartition>,
    ) -> Option<ShareFetchRequest<'static>> {
        if wanted.is_empty() && self.known.is_empty() {
            return None;
        }

        let mut acknowledgements = self.take_acknowledgements();
        // A partition that is no longer wanted stays in the session while it has acknowledgements
        // to send.
        let gone = self
            .known
            .difference(wanted)
            .filter(|partition_id| !acknowledgements.contains_key(partition_id));
        let gone: Vec<TopicIdPartition> = gone.copied().collect();
        // The request names only the partitions that are new to the session or have acknowledgements.
        let named = wanted
            .difference(&self.known)
            .chain(acknowledgements.keys());
        let named: BTreeSet<TopicIdPartition> = named.copied().collect();
        self.known
            .retain(|partition_id| !gone.contains(partition_id));
        self.known.extend(&named);

        let mut topics: Vec<FetchTopic> = Vec::new();
        for (topic_id, partition_index) in named {
            let batches = acknowledgements
                .remove(&(topic_id, partition_index))
                .unwrap_or_default();
            let partition = FetchPartition {
                partition_index,
                acknowledgement_batches: batches,
                ..Default::default()
            };
            // The partitions are sorted, so those of one topic follow each other.
            match topics.last_mut().filter(|topic| topic.topic_id == topic_id) {
                Some(topic) => topic.partitions.push(partition),
                None => topics.push(FetchTopic {
                    topic_id,
                    partitions: vec![partition],
                }),
            }
        }

        let forgotten = gone.into_iter().map(|(topic_id, index)| ForgottenTopic {
            topic_id,
            partitions: vec![index],
        });
        self.is_busy = true;
        // The caller adds the group, the member and the limits.
        Some(ShareFetchRequest {
            share_session_epoch: self.epoch,
            topics,
            forgotten_topics_data: forgotten.collect(),
            ..ShareFetchRequest::default()
        })
    }

    /// Returns a request with only the acknowledgements; `None` if there is nothing to send. With
    /// `is_last` it closes the session.
    pub(super) fn acknowledge(
        &mut self,
        is_last: bool,
    ) -> Option<ShareAcknowledgeRequest<'static>> {
        // Only a fetch can open a session.
        if self.epoch == 0 || !(is_last || self.has_acknowledgements()) {
            return None;
        }

        let mut topics: Vec<AcknowledgeTopic> = Vec::new();
        for ((topic_id, partition_index), batches) in self.take_acknowledgements() {
            // The two requests have types of their own for the same fields.
            let batches =
                batches
                    .into_iter()
                    .map(|batch| share_acknowledge_request::AcknowledgementBatch {
                        first_offset: batch.first_offset,
                        last_offset: batch.last_offset,
                        acknowledge_types: batch.acknowledge_types,
                    });
            let partition = AcknowledgePartition {
                partition_index,
                acknowledgement_batches: batches.collect(),
            };
            match topics.last_mut().filter(|topic| topic.topic_id == topic_id) {
                Some(topic) => topic.partitions.push(partition),
                None => topics.push(AcknowledgeTopic {
                    topic_id,
                    partitions: vec![partition],
                }),
            }
        }

        self.is_busy = true;
        let share_session_epoch = if is_last { FINAL_EPOCH } else { self.epoch };
        Some(ShareAcknowledgeRequest {
            share_session_epoch,
            topics,
            ..ShareAcknowledgeRequest::default()
        })
    }

    /// Returns the request that renews locks; `None` if the session that held them is gone.
    pub(super) fn renew(
        &mut self,
        partition_id: TopicIdPartition,
        batches: Vec<AcknowledgementBatch>,
    ) -> Option<ShareAcknowledgeRequest<'static>> {
        self.add(partition_id, batches);
        Some(ShareAcknowledgeRequest {
            is_renew_ack: true,
            ..self.acknowledge(/* is_last */ false)?
        })
    }

    pub(super) fn has(&self, partition_id: TopicIdPartition) -> bool {
        self.known.contains(&partition_id)
    }

    fn take_acknowledgements(&mut self) -> BTreeMap<TopicIdPartition, Vec<AcknowledgementBatch>> {
        self.in_flight = self.acknowledgements.keys().next().copied();
        std::mem::take(&mut self.acknowledgements)
    }

    /// The leader has taken the last request.
    pub(super) fn answered(&mut self) {
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        self.in_flight = None;
    }

    /// Ends a session that the leader does not know, or may not know. The next request opens
    /// another.
    pub(super) fn lost(&mut self) {
        let waiting = self.acknowledgements.keys().next().copied();
        *self = Self {
            unconfirmed: self.unconfirmed.or(self.in_flight).or(waiting),
            ..Self::default()
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: Uuid = Uuid([1; 16]);

    fn batch(first_offset: i64, last_offset: i64) -> AcknowledgementBatch {
        AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: vec![1],
        }
    }

    fn topic(partitions: Vec<(i32, Vec<AcknowledgementBatch>)>) -> FetchTopic {
        let partition = |(partition_index, acknowledgement_batches)| FetchPartition {
            partition_index,
            acknowledgement_batches,
            ..FetchPartition::default()
        };
        FetchTopic {
            topic_id: TOPIC,
            partitions: partitions.into_iter().map(partition).collect(),
        }
    }

    #[test]
    fn a_session_is_told_of_changes_only() {
        let mut session = Session::default();
        assert_eq!(session.fetch(&BTreeSet::new()), None);
        let both = [(TOPIC, 0), (TOPIC, 1)].into();
        let first = session.fetch(&both).expect("there is something to fetch");
        assert_eq!(
            (first.share_session_epoch, first.topics),
            (0, vec![topic(vec![(0, vec![]), (1, vec![])])])
        );
        session.answered();

        session.add((TOPIC, 1), vec![batch(0, 4)]);
        let second = session
            .fetch(&[(TOPIC, 0)].into())
            .expect("there is something to fetch");
        assert_eq!(
            (second.share_session_epoch, second.topics),
            (1, vec![topic(vec![(1, vec![batch(0, 4)])])])
        );
        assert_eq!(
            second.forgotten_topics_data,
            [],
            "the acknowledgements come first"
        );
        session.answered();
        let third = session
            .fetch(&[(TOPIC, 0)].into())
            .expect("there is something to fetch");
        let forgotten = ForgottenTopic {
            topic_id: TOPIC,
            partitions: vec![1],
        };
        assert_eq!(
            (third.topics, third.forgotten_topics_data),
            (vec![], vec![forgotten])
        );
    }

    #[test]
    fn acknowledgements_are_unconfirmed_if_the_session_is_lost_before_their_answer() {
        let steps: [fn(&mut Session); 3] = [
            |session| session.add((TOPIC, 0), vec![batch(0, 4)]),
            |session| drop(session.acknowledge(false)),
            Session::answered,
        ];
        for done in 0..=steps.len() {
            let mut session = Session::default();
            assert!(session.fetch(&[(TOPIC, 0)].into()).is_some());
            session.answered();
            steps[..done].iter().for_each(|step| step(&mut session));
            session.lost();
            steps[done..].iter().for_each(|step| step(&mut session));
            assert_eq!(
                session.unconfirmed.is_some(),
                done < steps.len(),
                "lost after {done} steps"
            );
        }
    }

    #[test]
    fn a_lost_session_has_nothing_to_acknowledge() {
        let mut session = Session::default();
        assert!(session.fetch(&[(TOPIC, 0)].into()).is_some());
        session.answered();
        session.add((TOPIC, 0), vec![batch(0, 4)]);
        session.lost();
        session.add((TOPIC, 0), vec![batch(5, 6)]);
        assert_eq!(session.acknowledge(false), None);
        assert_eq!(session.acknowledge(true), None);
        assert_eq!(
            session
                .fetch(&[(TOPIC, 0)].into())
                .map(|fetch| fetch.share_session_epoch),
            Some(0)
        );
    }
}
