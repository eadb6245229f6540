//! Feature levels: those of the cluster, and those that all its brokers support.
//!
//! Futures are boxed and their functions not inlined, so that calling crates do not compile them again.

use std::collections::BTreeMap;

use klamm_backlog::Operation;
use klamm_backlog::error::all;
use klamm_client::{Admin, FeatureUpgrade};

use crate::restart::versions_request;

/// A feature of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Feature {
    /// The level in force; 0 if it is off.
    pub level: i16,
    /// The highest level that every serving broker supports.
    pub supported_max: i16,
    /// The brokers that support less than another one.
    pub held_back_by: Vec<i32>,
}

/// Returns the features, as every serving broker reports them. Controllers that are not brokers
/// count only when a level is changed.
#[inline(never)]
pub fn describe(admin: &Admin) -> Operation<'_, BTreeMap<String, Feature>> {
    Box::pin(async move {
        // The client learns the brokers' addresses only from metadata.
        admin.list_topics(/* include_internal */ false).await?;
        let mut answers = Vec::new();
        for node in admin
            .describe_cluster(/* include_fenced */ false)
            .await?
            .brokers
        {
            let id = node.broker.id;
            answers.push((
                id,
                admin
                    .connection(Some(id))
                    .await?
                    .call(&versions_request())
                    .await?,
            ));
        }

        // A broker that is behind still shows the levels before the last change.
        let newest = answers
            .iter()
            .map(|(_, answer)| answer)
            .max_by_key(|answer| answer.finalized_features_epoch);
        let levels = newest.map_or(&[][..], |answer| &answer.finalized_features);

        let mut features = BTreeMap::new();
        for name in answers
            .iter()
            .flat_map(|(_, answer)| &answer.supported_features)
            .map(|feature| &feature.name)
        {
            // Each broker's highest level, which is 0 if it does not know the feature.
            let highest = answers.iter().map(|(id, answer)| {
                (
                    *id,
                    answer
                        .supported_features
                        .iter()
                        .find(|feature| feature.name == *name)
                        .map_or(0, |feature| feature.max_version),
                )
            });
            let most = highest.clone().map(|(_, level)| level).max().unwrap_or(0);
            let feature = Feature {
                level: levels
                    .iter()
                    .find(|feature| feature.name == *name)
                    .map_or(0, |feature| feature.max_version_level),
                supported_max: highest.clone().map(|(_, level)| level).min().unwrap_or(0),
                held_back_by: highest
                    .filter(|(_, level)| *level < most)
                    .map(|(id, _)| id)
                    .collect(),
            };
            features.insert(name.to_string(), feature);
        }
        Ok(features)
    })
}

/// Changes levels, all or none. With `validate_only` the controller only says whether it would.
#[inline(never)]
pub fn change<'a>(
    admin: &'a Admin,
    levels: &'a BTreeMap<String, i16>,
    direction: FeatureUpgrade,
    validate_only: bool,
) -> Operation<'a, ()> {
    Box::pin(async move {
        let levels: BTreeMap<_, _> = levels
            .iter()
            .map(|(name, level)| (name.clone(), (*level, direction)))
            .collect();
        all(
            admin.update_features(&levels, validate_only).await?,
            String::clone,
        )
        .map(drop)
    })
}
