//! Keeps equal keys equal when their schema gets another id.
//!
//! The id is part of a key's bytes, which find its row and choose its partition. So the serde is asked
//! to go on with the id that the stores have.

use std::collections::BTreeMap;

use klamm_client::{Admin, Event, IsolationLevel, OffsetSpec, StartAt, TopicPartition};

use super::{Earlier, refuse};
use crate::error::SerdeError;
use crate::runtime::StreamsError;
use crate::runtime::application::Application;
use crate::serde::outage;
use crate::task::state::{StoreKind, ValueFormat};
use crate::topology::StoreEntry;

/// So many offsets at a changelog's end are searched for a key, since some are transaction markers.
const TAIL_OFFSETS: i64 = 100;

/// A store whose keys have a schema.
struct Keyed<'t> {
    store: &'t StoreEntry,
    /// One of its stored keys, or their prefix; `None` if it has none.
    earlier: Option<Vec<u8>>,
}

/// Returns the prefix that the keys of each store have from now on, if they have a schema.
pub(super) async fn keep_schemas<'t>(
    application: &'t Application,
    admin: &Admin,
    earlier: &Earlier,
) -> Result<BTreeMap<&'t str, Vec<u8>>, StreamsError> {
    let topology = &application.topology;
    let mut by_schema = BTreeMap::<_, Vec<_>>::new();
    for store in topology
        .stores
        .iter()
        .filter(|store| !store.processors.is_empty())
    {
        let Some(prefix) = prefix(application, store)? else {
            continue;
        };
        let earlier = match earlier.description(topology, store) {
            Some(description) => description.key.clone(),
            None => last_key(application, admin, earlier, store).await?,
        };
        by_schema
            .entry(prefix)
            .or_default()
            .push(Keyed { store, earlier });
    }

    let mut prefixes = BTreeMap::new();
    for (own, stores) in by_schema {
        keep_one(application, &own, &stores)?;
        for Keyed { store, .. } in stores {
            let kept = prefix(application, store)?;
            prefixes.extend(kept.map(|kept| (store.spec.name(), kept)));
        }
    }
    Ok(prefixes)
}

/// Makes the stores of one schema go on with their earlier prefix.
fn keep_one(
    application: &Application,
    own: &[u8],
    stores: &[Keyed<'_>],
) -> Result<(), StreamsError> {
    // A release without descriptions may have changed the schema already. The newer keys count then.
    let earlier = || stores.iter().filter_map(|keyed| keyed.earlier.as_deref());
    let kept = earlier()
        .find(|key| key.starts_with(own))
        .or(earlier().next())
        .unwrap_or(own);

    for Keyed { store, .. } in stores {
        let schema = &store.spec.key_schema;
        if let Err(error) = application.call_out(|| schema.keep(kept)) {
            check_outage(store)?;
            let conflict =
                format!("its keys have another schema, so no row would be found: {error}");
            refuse(&application.config, store.spec.name(), &conflict)?;
        }
    }
    Ok(())
}

fn prefix(application: &Application, store: &StoreEntry) -> Result<Option<Vec<u8>>, StreamsError> {
    let prefix = application.call_out(|| store.spec.key_schema.prefix());
    check_outage(store)?;
    prefix.map_err(|error| unusable(store, error))
}

/// A registry that refuses or does not answer says nothing about the schemas.
fn check_outage(store: &StoreEntry) -> Result<(), StreamsError> {
    outage::take_failure().map_or(Ok(()), |error| Err(unusable(store, error)))
}

fn unusable(store: &StoreEntry, error: SerdeError) -> StreamsError {
    StreamsError::KeySchema {
        store: store.spec.name().to_owned(),
        error,
    }
}

/// Returns the newest key in the fullest partition of a changelog. That describes a store which Java's
/// library or an earlier release has written.
async fn last_key(
    application: &Application,
    admin: &Admin,
    earlier: &Earlier,
    store: &StoreEntry,
) -> Result<Option<Vec<u8>>, StreamsError> {
    let Application {
        topology,
        config,
        environment,
        ..
    } = application;
    let topic = topology.changelog_topic(store.spec.name(), config);
    // The keys of a join's waiting records begin with their time.
    let begins_with_key =
        store.spec.kind != StoreKind::Joins && store.spec.values != ValueFormat::List;
    let Some(&count) = earlier.topics.get(&topic).filter(|_| begins_with_key) else {
        return Ok(None);
    };

    let starts = offsets(admin, &topic, count, OffsetSpec::Earliest).await?;
    let ends = offsets(admin, &topic, count, OffsetSpec::Latest).await?;
    let start = |partition: &TopicPartition| starts.get(partition).copied().unwrap_or(0);
    let fullest = ends
        .iter()
        .max_by_key(|(partition, end)| *end - start(partition));
    let Some((partition, &end)) = fullest.filter(|(partition, end)| **end > start(partition))
    else {
        return Ok(None);
    };

    let mut consumer =
        environment.consumer(config.consumer(&application.client_id(), "restore")?)?;
    let from = start(partition).max(end - TAIL_OFFSETS);
    consumer.assign([(partition.clone(), StartAt::Offset(from))])?;
    let mut last = None;
    loop {
        match consumer.next().await? {
            Event::Records(records) => {
                for record in &records {
                    last = record?.key.map(<[u8]>::to_vec).or(last);
                }
                if records.next_offset() >= end {
                    return Ok(last);
                }
            }
            Event::EndOfPartition { .. } => return Ok(last),
            _ => {}
        }
    }
}

async fn offsets(
    admin: &Admin,
    topic: &str,
    count: i32,
    spec: OffsetSpec,
) -> Result<BTreeMap<TopicPartition, i64>, StreamsError> {
    let asked = (0..count).map(|partition| (TopicPartition::new(topic, partition), spec));
    let listed = admin
        .list_offsets(&asked.collect(), IsolationLevel::ReadCommitted)
        .await?;

    let mut offsets = BTreeMap::new();
    for (partition, listed) in listed {
        let listed = listed.map_err(|refusal| klamm_client::AdminError::Refused {
            what: partition.to_string(),
            refusal,
        })?;
        offsets.extend(listed.offset.map(|offset| (partition, offset)));
    }
    Ok(offsets)
}
