//! Whether the broker works, whether clients should be sent to it, and whether the next node may restart.

use klamm_log::LogDirectory;
use klamm_metadata::MetadataImage;
use klamm_metadata::cluster::BrokerRegistration;

use crate::condition::{HUNG, WorkerHang};
use crate::metrics::Metrics;

/// Returns a line for each log directory that is offline.
pub(super) fn offline_directories(metrics: &Metrics) -> Vec<String> {
    let directories = metrics.replicas().log_dirs().directories().iter();
    directories
        .filter_map(|directory| offline(directory))
        .collect()
}

fn offline(directory: &LogDirectory) -> Option<String> {
    let error = directory.error()?;
    Some(format!(
        "log directory {} is offline: {error}",
        directory.path().display()
    ))
}

/// Whether the node hangs in a way that only a restart ends. Overload, disk stalls and other nodes never cause that.
pub(crate) fn needs_restart(metrics: &Metrics) -> bool {
    let node = metrics.node();
    node.condition().worker_hang() == Some(WorkerHang::WithHealthyDisks)
        && node.config().klamm_step_down_enable
}

/// Returns why clients are better served elsewhere now; nothing if the broker is ready.
pub(crate) fn readiness_problems(metrics: &Metrics) -> Vec<String> {
    let image = metrics.node().image();
    let registration = image.cluster.broker(metrics.node().node_id());
    let is_stopping = *metrics.node().stopping().borrow();
    let place = if metrics.node().roles().broker {
        place_problem(
            registration.map(|registration| &**registration),
            metrics.node().epoch(),
            is_stopping,
        )
    } else {
        is_stopping.then_some("the node is stopping")
    };

    let loading = loading_problem(metrics.coordinators.groups().loading_count());
    let cut_off = metrics
        .node()
        .is_cut_off()
        .then_some("the broker has lost contact with the cluster");
    let cut_off = cut_off.or(metrics
        .node()
        .condition()
        .is_closed()
        .then_some("the broker is degraded"));

    let hang = metrics.node().condition().worker_hang().map(|_| HUNG);

    [hang.or(place).or(cut_off).map(str::to_owned), loading]
        .into_iter()
        .flatten()
        .collect()
}

/// Returns why the cluster cannot yet do without another node; nothing once this one has caught up.
///
/// A ready broker's image is newer than its registration, so it shows no ISR of an earlier start.
pub(super) fn sync_problems(metrics: &Metrics) -> Vec<String> {
    let mut problems = readiness_problems(metrics);
    let node = metrics.node();
    let image = node.image();
    if node.roles().controller {
        let has_leader = metrics.replicas().controller_client().handle().leader_id() >= 0;
        // A metadata.version before 3.7 has no registrations of controllers.
        let registration = image.cluster.controller(node.node_id());
        if !has_leader
            || registration
                .is_some_and(|registration| registration.incarnation_id != node.incarnation_id())
        {
            problems.push("the controller has not caught up with the metadata quorum".to_owned());
        }
        if super::quorum::is_replaced_voter(metrics) {
            problems.push(
                "the controller has no vote, because its metadata disk was replaced".to_owned(),
            );
        }
    }

    problems.extend(isr_problem(&image, node.node_id()));
    problems
}

/// A replica that a reassignment adds has never been in the ISR, so nothing depends on it yet.
fn isr_problem(image: &MetadataImage, node_id: i32) -> Option<String> {
    let partitions = image
        .topics
        .iter()
        .flat_map(|topic| topic.partitions().map(move |partition| (topic, partition)));
    let mut behind = partitions.filter(|(_, (_, partition))| {
        partition.replicas.contains(&node_id)
            && !partition.isr.contains(&node_id)
            && !partition.adding_replicas.contains(&node_id)
    });

    let (topic, (index, _)) = behind.next()?;
    Some(format!(
        "replicas outside their ISR: {}, first {}-{index}",
        behind.count() + 1,
        topic.name
    ))
}

/// Returns why the broker is not in the cluster, given its registration and the epoch that it registered with.
fn place_problem(
    registration: Option<&BrokerRegistration>,
    epoch: i64,
    is_stopping: bool,
) -> Option<&'static str> {
    match registration {
        _ if is_stopping => Some("the broker is stopping"),
        Some(registration) if registration.epoch == epoch => {
            if registration.in_controlled_shutdown {
                Some("the broker is stopping")
            } else if registration.fenced {
                Some("the broker is fenced")
            } else {
                None
            }
        }
        _ => Some("the broker is not registered"),
    }
}

fn loading_problem(loading: usize) -> Option<String> {
    let what = "of __consumer_offsets are being loaded";
    (loading > 0).then(|| format!("{loading} partitions {what}"))
}

#[cfg(test)]
mod tests {
    use klamm_metadata::{MetadataRecord, Provenance};
    use klamm_protocol::Uuid;
    use klamm_protocol::messages::partition_record::PartitionRecord;
    use klamm_protocol::messages::register_broker_record::RegisterBrokerRecord;
    use klamm_protocol::messages::topic_record::TopicRecord;

    use super::*;

    #[test]
    fn a_replica_outside_its_isr_counts_unless_it_is_being_added() {
        let topic_id = Uuid([7; 16]);
        let partition = |partition_id, isr: &[i32]| {
            let (replicas, adding_replicas, isr) = (vec![1, 2, 3], vec![3], isr.to_vec());
            MetadataRecord::Partition(PartitionRecord {
                partition_id,
                topic_id,
                replicas,
                adding_replicas,
                isr,
                leader: 1,
                ..PartitionRecord::default()
            })
        };
        let topic = MetadataRecord::Topic(TopicRecord {
            name: "t".into(),
            topic_id,
        });
        let records = [
            topic,
            partition(0, &[1, 2]),
            partition(1, &[1]),
            partition(2, &[1]),
        ];
        let provenance = Provenance {
            last_offset: 3,
            ..Provenance::default()
        };
        let (image, _) = MetadataImage::default()
            .apply(&records, provenance)
            .unwrap();
        let behind = Some("replicas outside their ISR: 2, first t-1".to_owned());
        assert_eq!(
            [1, 2, 3, 4].map(|node| isr_problem(&image, node)),
            [None, behind, None, None]
        );
    }

    #[test]
    fn only_a_registered_unfenced_broker_is_ready() {
        let registered = |fenced, in_controlled_shutdown| {
            let record = RegisterBrokerRecord {
                broker_id: 1,
                broker_epoch: 7,
                fenced,
                in_controlled_shutdown,
                ..RegisterBrokerRecord::default()
            };
            BrokerRegistration::from_record(&record)
        };
        let cases = [
            (None, 7, false, Some("the broker is not registered")),
            (
                Some(registered(false, false)),
                8,
                false,
                Some("the broker is not registered"),
            ),
            (
                Some(registered(false, false)),
                -1,
                false,
                Some("the broker is not registered"),
            ),
            (
                Some(registered(true, false)),
                7,
                false,
                Some("the broker is fenced"),
            ),
            (
                Some(registered(false, true)),
                7,
                false,
                Some("the broker is stopping"),
            ),
            (
                Some(registered(false, false)),
                7,
                true,
                Some("the broker is stopping"),
            ),
            (Some(registered(false, false)), 7, false, None),
        ];
        for (registration, epoch, is_stopping, expected) in cases {
            assert_eq!(
                place_problem(registration.as_ref(), epoch, is_stopping),
                expected
            );
        }
    }

    #[test]
    fn a_coordinator_that_loads_is_not_ready() {
        assert_eq!(loading_problem(0), None);
        assert_eq!(
            loading_problem(2).unwrap(),
            "2 partitions of __consumer_offsets are being loaded"
        );
    }
}
