//! Producing. Each caller has one producer, which all its requests share.

mod objects;
mod schemas;
pub(crate) mod v2;
pub(crate) mod v3;

use std::sync::Arc;

use klamm_client::{Delivered, Delivery, DeliveryError, Producer};

use crate::call::{Call, no_partition};
use crate::problem::Result;
use crate::users::User;

/// Waits for the cluster's answer to a record.
async fn delivered(user: &User, delivery: Result<Delivery>) -> Result<Delivered> {
    let outcome = delivery?.await;
    if matches!(outcome, Err(DeliveryError::NoProducerId { .. })) {
        user.drop_producer();
    }
    Ok(outcome?)
}

/// Makes sure that a producer knows a partition. Its picture of the topic may be older than the partition, and
/// then it is replaced, after it has delivered its records so that later ones cannot pass them.
async fn reach(call: &Call, producer: &mut Arc<Producer>, topic: &str, index: i32) -> Result<()> {
    let index = usize::try_from(index).map_err(|_| no_partition())?;
    if index < producer.topic(topic).await?.partitions.len() {
        return Ok(());
    }
    if index >= call.topic(topic).await?.partitions.len() {
        return Err(no_partition());
    }
    producer.flush().await;
    call.user.drop_producer();
    *producer = call.user.producer(&call.proxy.config)?;
    Ok(())
}
