//! The typed values of settings in the metadata. The metadata has their text as it came, blanks and all, so
//! nothing else compares or parses that text.

use std::sync::LazyLock;

use klamm_config::setting::Scope;
use klamm_config::value::{InvalidValue, Value};
use klamm_config::{GroupConfig, Layers, TopicConfig, Values, table};
use klamm_coordinator::GroupOverrides;
use klamm_metadata::MetadataImage;
use klamm_metadata::configs::{ConfigResource, ConfigResourceType};

use crate::controller::config_rules::values;

fn stored(image: &MetadataImage, resource: &ConfigResource) -> Values {
    values(image.configs.of(resource).into_iter().flatten())
}

/// Returns a topic's settings, also if it has no replica here.
pub(crate) fn of_topic(image: &MetadataImage, topic: &str, layers: &Layers) -> TopicConfig {
    let stored = stored(image, &ConfigResource::topic(topic));
    let (config, _) = TopicConfig::defaults(layers).with_valid_overrides(&stored);
    config
}

/// Whether a topic is relayed. Each transaction asks this, so it reads no other setting.
pub(crate) fn is_relayed(image: &MetadataImage, topic: &str) -> bool {
    const NAME: &str = "klamm.replication.relay";
    let text = image.configs.get(&ConfigResource::topic(topic), NAME);
    matches!(
        text.and_then(|text| table::find(Scope::Topic, NAME)?.parse(text).ok()),
        Some(Value::Boolean(true))
    )
}

/// Returns what is set for a group. A value that is not valid is logged.
pub(crate) fn of_group(image: &MetadataImage, group_id: &str) -> Result<GroupConfig, InvalidValue> {
    // Every heartbeat and share fetch comes here, and most groups have no setting.
    static UNSET: LazyLock<Option<GroupConfig>> =
        LazyLock::new(|| GroupConfig::new(&Values::default()).ok());
    let stored = stored(
        image,
        &ConfigResource {
            kind: ConfigResourceType::Group,
            name: group_id.into(),
        },
    );

    if let Some(unset) = UNSET.as_ref()
        && stored.is_empty()
    {
        return Ok(unset.clone());
    }
    GroupConfig::new(&stored).inspect_err(|error| {
        tracing::error!("group {group_id:?}: {error}; set it again or delete it")
    })
}

/// Returns a group's settings for the group coordinator. A group whose settings cannot be read keeps its members,
/// with the broker's intervals.
pub(crate) fn group_overrides(image: &MetadataImage, group_id: &str) -> GroupOverrides {
    let Ok(own) = of_group(image, group_id) else {
        return GroupOverrides::default();
    };

    // The defaults of the assignment intervals can change at run time, so their values for all brokers are read too.
    let for_all = |name| {
        let text = image.configs.get(&ConfigResource::all_brokers(), name)?;
        match table::find(Scope::Broker, name)?.parse(text) {
            Ok(Value::Integer(number)) => i32::try_from(number).ok(),
            _ => None,
        }
    };

    GroupOverrides {
        consumer_session_timeout_ms: own.consumer_session_timeout_ms,
        consumer_heartbeat_interval_ms: own.consumer_heartbeat_interval_ms,
        consumer_assignment_interval_ms: own
            .consumer_assignment_interval_ms
            .or_else(|| for_all("group.consumer.assignment.interval.ms")),
        share_session_timeout_ms: own.share_session_timeout_ms,
        share_heartbeat_interval_ms: own.share_heartbeat_interval_ms,
        share_assignment_interval_ms: own
            .share_assignment_interval_ms
            .or_else(|| for_all("group.share.assignment.interval.ms")),
        streams_session_timeout_ms: own.streams_session_timeout_ms,
        // `klamm.streams.session.timeout.ms` is not held to the broker's bounds, and 0 turns it off.
        streams_short_session_timeout_ms: Some(own.streams_short_session_timeout_ms)
            .filter(|ms| *ms > 0),
        streams_heartbeat_interval_ms: own.streams_heartbeat_interval_ms,
        streams_assignment_interval_ms: own
            .streams_assignment_interval_ms
            .or_else(|| for_all("group.streams.assignment.interval.ms")),
        streams_task_offset_interval_ms: own.streams_task_offset_interval_ms,
        streams_initial_rebalance_delay_ms: own.streams_initial_rebalance_delay_ms,
        streams_standby_replicas: own.streams_num_standby_replicas,
        streams_acceptable_recovery_lag: own.streams_acceptable_recovery_lag,
        streams_rack_aware_tags: own.streams_rack_aware_assignment_tags,
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use klamm_metadata::{MetadataDelta, MetadataRecord};
    use klamm_protocol::messages::ConfigRecord;

    use super::*;

    /// Returns an image in which a resource has these settings.
    pub(crate) fn image(
        kind: ConfigResourceType,
        resource: &str,
        settings: &[(&str, &str)],
    ) -> MetadataImage {
        let mut image = MetadataImage::default();
        for &(name, value) in settings {
            let (resource_name, name, value) = (resource.into(), name.into(), Some(value.into()));
            let record = ConfigRecord {
                resource_type: kind.code(),
                resource_name,
                name,
                value,
            };
            image
                .replay(
                    &MetadataRecord::Config(record),
                    &mut MetadataDelta::default(),
                )
                .unwrap();
        }
        image
    }

    #[test]
    fn the_coordinator_gets_a_groups_values_and_those_of_all_brokers() {
        let own = [
            ("share.session.timeout.ms", " 50000 "),
            ("streams.rack.aware.assignment.tags", "a, b"),
        ];
        let expected = GroupOverrides {
            share_session_timeout_ms: Some(50_000),
            streams_rack_aware_tags: Some(vec!["a".to_owned(), "b".to_owned()]),
            ..GroupOverrides::default()
        };
        assert_eq!(
            group_overrides(&image(ConfigResourceType::Group, "g", &own), "g"),
            expected
        );
        let all = image(
            ConfigResourceType::Broker,
            "",
            &[("group.share.assignment.interval.ms", "7 ")],
        );
        assert_eq!(
            group_overrides(&all, "g").share_assignment_interval_ms,
            Some(7)
        );
    }
}
