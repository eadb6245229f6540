//! Brokers that are being drained, or are in maintenance.

use klamm_metadata::MetadataRecord;
use klamm_metadata::broker_modes::{DRAINING, MAINTENANCE};
use klamm_metadata::configs::ConfigResourceType;
use klamm_protocol::messages::ConfigRecord;

use crate::cluster::{Cluster, topic};

fn set(cluster: &mut Cluster, list: &'static str, entries: &'static str) {
    cluster.commit(&[MetadataRecord::Config(ConfigRecord {
        resource_type: ConfigResourceType::Broker.code(),
        resource_name: "".into(),
        name: list.into(),
        value: Some(entries.into()),
    })]);
}

#[test]
fn a_broker_in_maintenance_leads_only_where_no_other_can() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_assigned("t", &[&[1, 2, 3], &[2, 1, 3]]);
    cluster.create_assigned("alone", &[&[1]]);
    let leaders = |cluster: &mut Cluster| {
        cluster.decide(|controller, _| controller.move_leaders_out_of_maintenance());
        cluster.decide(|controller, _| controller.balance_leaders());
        [("t", 0), ("t", 1), ("alone", 0)]
            .map(|(name, index)| cluster.partition(name, index).leader)
    };
    set(&mut cluster, MAINTENANCE, "1,2");
    assert_eq!(leaders(&mut cluster), [3, 3, 1]);
    assert_eq!(*cluster.partition("t", 0).isr, [1, 2, 3]);
    cluster.heartbeat(3, |request| request.want_fence = true);
    assert_eq!(leaders(&mut cluster), [1, 2, 1]);
    set(&mut cluster, MAINTENANCE, "2");
    assert_eq!(leaders(&mut cluster), [1, 1, 1]);
    set(&mut cluster, MAINTENANCE, "");
    assert_eq!(leaders(&mut cluster), [1, 2, 1]);
}

#[test]
fn a_draining_broker_gets_a_new_topic_only_if_the_others_are_too_few() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    set(&mut cluster, DRAINING, "3:1000");
    cluster.create(vec![topic("two", 6, 2), topic("three", 1, 3)]);
    assert!((0..6).all(|index| !cluster.partition("two", index).replicas.contains(&3)));
    assert!(cluster.partition("three", 0).replicas.contains(&3));
}

#[test]
fn a_broker_in_maintenance_gets_no_only_replica() {
    let mut cluster = Cluster::with_brokers(&[1, 2]);
    set(&mut cluster, MAINTENANCE, "2");
    cluster.create(vec![topic("one", 4, 1)]);
    assert!((0..4).all(|index| *cluster.partition("one", index).replicas == [1]));
}
