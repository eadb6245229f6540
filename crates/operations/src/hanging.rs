//! Finds and aborts open transactions, above all those that no coordinator will ever end.
//!
//! Futures are boxed and their functions not inlined, so that calling crates do not compile them again.

use klamm_backlog::error::all;
use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, OpenTransaction, TopicPartition, TransactionFilter};

/// Returns the transactions that no coordinator knows, and that have had no record for `longer_than_ms`.
/// Without `topics`, it looks at all topics.
#[inline(never)]
pub fn find<'a>(
    admin: &'a Admin,
    topics: &[String],
    longer_than_ms: i64,
    now_ms: i64,
) -> Operation<'a, Vec<OpenTransaction>> {
    // The future may outlive `topics`.
    let names = topics.to_vec();
    Box::pin(async move {
        let topics = if names.is_empty() {
            admin.list_topics(/* include_internal */ true).await?
        } else {
            // A named topic that is missing or refused fails the call.
            let described = all(admin.describe_topics(names).await?, |name| {
                format!("topic {name}")
            })?;
            described.into_iter().map(|(_, topic)| topic).collect()
        };

        let mut partitions = Vec::new();
        for topic in topics {
            partitions.extend(
                topic
                    .partitions
                    .iter()
                    .map(|partition| TopicPartition::new(&topic.name, partition.index)),
            );
        }

        Ok(admin
            .find_hanging_transactions(&partitions, longer_than_ms, now_ms)
            .await?)
    })
}

/// Returns the transactions that are open on a partition, whether they hang or not.
#[inline(never)]
pub fn open(admin: &Admin, partition: TopicPartition) -> Operation<'_, Vec<OpenTransaction>> {
    Box::pin(async move {
        let outcomes = admin
            .describe_producers(std::slice::from_ref(&partition))
            .await?;
        let producers = all(outcomes, ToString::to_string)?
            .into_iter()
            .flat_map(|(_, producers)| producers);

        let open = producers.filter(|producer| producer.current_transaction_start_offset.is_some());
        let transactions = open.map(|producer| OpenTransaction {
            partition: partition.clone(),
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch as i16,
            coordinator_epoch: producer.coordinator_epoch,
        });
        Ok(transactions.collect())
    })
}

/// Aborts a transaction. Returns its transactional id if a coordinator knew it, and its producer was fenced.
///
/// Only a hanging transaction gets a marker directly. A marker behind a coordinator's back would let the
/// producer commit the other partitions.
#[inline(never)]
pub fn abort<'a>(admin: &'a Admin, open: &'a OpenTransaction) -> Operation<'a, Option<String>> {
    Box::pin(async move {
        let filter = TransactionFilter {
            producer_ids: vec![open.producer_id],
            ..TransactionFilter::default()
        };
        for listed in admin.list_transactions(&filter).await? {
            let known = admin.describe_transaction(&listed.transactional_id).await?;
            if known.partitions.contains(&open.partition) {
                fence(admin, &known.transactional_id).await?;
                return Ok(Some(known.transactional_id));
            }
        }

        all(
            admin.abort_transactions(std::slice::from_ref(open)).await?,
            ToString::to_string,
        )?;
        Ok(None)
    })
}

/// Aborts the open transaction of a transactional id, and fences its producer. Fails if there is none.
#[inline(never)]
pub fn fence<'a>(admin: &'a Admin, transactional_id: &'a str) -> Operation<'a, ()> {
    Box::pin(async move {
        let state = admin.describe_transaction(transactional_id).await?.state;
        if state != "Ongoing" {
            return Err(Error::NoTransaction {
                transactional_id: transactional_id.to_owned(),
                state,
            });
        }
        admin.fence_producer(transactional_id).await?;
        Ok(())
    })
}
