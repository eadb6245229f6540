//! Keeps equal keys equal when their schema gets another id.
//!
//! The id is part of a key's bytes, which find its row and choose its partition. So the serde is asked
//! to go on with the id that the stores have.

use std::collections::BTreeMap;

use klamm_client::Admin;

use super::changelog::Changelog;
use super::{EarlierState, refuse};
use crate::error::SerdeError;
use crate::runtime::StreamsError;
use crate::runtime::application::Application;
use crate::serde::outage;
use crate::task::state::{StoreKind, ValueFormat};
use crate::topology::StoreEntry;

/// A store whose keys have a schema.
struct KeyedStore<'t> {
    store: &'t StoreEntry,
    /// One of its stored keys, or their prefix; `None` if it has none.
    earlier: Option<Vec<u8>>,
}

/// Returns the prefix that the keys of each store have from now on, if they have a schema.
///
/// The prefix is the leading bytes of a key that name its schema. `earlier` has what former versions of the
/// application have committed about their stores.
pub(super) async fn keep_schemas<'t>(
    application: &'t Application,
    admin: &Admin,
    earlier: &EarlierState,
) -> Result<BTreeMap<&'t str, Vec<u8>>, StreamsError> {
    let topology = &application.topology;
    // Stores whose keys have one schema now must keep one id, so they are grouped by their present prefix.
    // A store that no processor uses is never created, and is left out.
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
            // Java's library commits no descriptions, so a key from the changelog has to show the prefix.
            None => last_key(application, admin, earlier, store).await?,
        };
        by_schema
            .entry(prefix)
            .or_default()
            .push(KeyedStore { store, earlier });
    }

    let mut prefixes = BTreeMap::new();
    for (own, stores) in by_schema {
        keep_one(application, &own, &stores)?;
        for KeyedStore { store, .. } in stores {
            // `keep_one` may have switched the serde to the earlier id, so it is asked again.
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
    stores: &[KeyedStore<'_>],
) -> Result<(), StreamsError> {
    // A release without descriptions may have changed the schema already. The newer keys count then.
    let earlier = || stores.iter().filter_map(|keyed| keyed.earlier.as_deref());
    let kept = earlier()
        .find(|key| key.starts_with(own))
        .or(earlier().next())
        .unwrap_or(own);

    for KeyedStore { store, .. } in stores {
        let schema = &store.spec.key_schema;
        if let Err(error) = application.call_out(|| schema.keep(kept)) {
            check_outage(store)?;
            let conflict = format!(
                "the stored keys use a different schema, so no lookup would find them: {error}"
            );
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

/// Returns the newest key in the fullest partition of a store's changelog.
async fn last_key(
    application: &Application,
    admin: &Admin,
    earlier: &EarlierState,
    store: &StoreEntry,
) -> Result<Option<Vec<u8>>, StreamsError> {
    // The keys of a join's waiting records begin with their time.
    if store.spec.kind == StoreKind::Joins || store.spec.values == ValueFormat::List {
        return Ok(None);
    }
    let Some(mut changelog) = Changelog::open(application, admin, earlier, store).await? else {
        return Ok(None);
    };
    Ok(changelog.sample(0).await?.pop().map(|row| row.key))
}
