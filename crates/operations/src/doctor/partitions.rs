//! Nodes that are missing, and partitions that lack their leader or replicas.

use std::collections::BTreeMap;

use klamm_client::{LogDir, TopicPartition};

use super::Severity::{Critical, Notice, Warning};
use super::{Finding, end_of_options, have, names, serving, word};
use crate::health::{Picture, address};
use crate::units::shown_bytes;

/// The share of displaced leaders at which Kafka's controller used to move them back.
const DISPLACED_PERCENT_MAX: usize = 10;

pub(super) fn judge(picture: &Picture, directories: &BTreeMap<i32, Vec<LogDir>>) -> Vec<Finding> {
    let mut health = picture.findings();
    let mut findings = Vec::new();
    if !health.has_quorum_leader {
        findings.push(
            Finding::new(
                Critical,
                "no-controller",
                "The cluster has no active controller",
            )
            .because(
                "Leaders cannot be elected and topics cannot be created until a majority of the voters are running.",
            )
            .step("start the controllers that are down")
            .run("klamm quorum describe"),
        );
    }

    findings.extend(
        health
            .replaced_voters
            .iter()
            .map(|id| replaced_voter(picture, *id)),
    );
    health
        .voters_behind
        .retain(|id| !health.replaced_voters.contains(id));
    findings.extend(health.voters_behind.iter().map(|id| {
        Finding::new(
            Warning,
            "voter-behind",
            format!("Voter {id} is lagging behind the active controller"),
        )
        .because(
            "The voter is down, partitioned or slow, so the quorum tolerates one failure fewer.",
        )
        .step(format!(
            "read the log of node {id}, and start it if it has stopped"
        ))
        .run("klamm quorum describe")
    }));
    findings.extend(health.fenced.iter().map(|id| {
        Finding::new(Warning, "broker-fenced", format!("Broker {id} is fenced"))
            .because(
                "The broker has stopped, its heartbeats are not reaching the controller, or it has stepped down \
                 because its disk is unresponsive. The events show the cause. Its replicas are falling behind.",
            )
            .run(format!("klamm cluster events --kind broker --subject {id}"))
            .step("if it is degraded, check its disk, and otherwise its process and network; if it is permanently \
                gone and other brokers can take its replicas:")
            .run(format!("klamm broker decommission {id} --execute"))
    }));

    // A partition that is also in the next worse list is named only there. The lists are sorted.
    health
        .under_replicated
        .retain(|partition| health.under_min_isr.binary_search(partition).is_err());
    health
        .under_min_isr
        .retain(|partition| health.offline.binary_search(partition).is_err());

    let absent = |partitions: &[TopicPartition]| absentees(picture, directories, partitions);
    let counted = |partitions: &[TopicPartition], fault: &str| {
        format!(
            "{} {fault}: {}",
            have(partitions.len(), "partition"),
            names(partitions)
        )
    };

    if !health.offline.is_empty() {
        let what = counted(&health.offline, "no leader");
        let finding = Finding::new(Critical, "partitions-offline", what)
            .because(format!(
                "They cannot be read or written, because no in-sync replica is available. {}",
                absent(&health.offline)
            ))
            .run("klamm partition list-offline")
            .step("start the listed brokers, on new disks if necessary; this shows what an election still waits for:")
            .run("klamm cluster health");
        findings.push(match forcible_election(picture) {
            Some(name) => finding
                .step("only if a broker cannot return, force an election, which may lose records:")
                .run(format!(
                    "klamm partition elect-leader --unclean {}{}:{}",
                    end_of_options(&name.topic),
                    name.topic,
                    name.partition
                )),
            None => finding,
        });
    }

    let lacking = [
        (
            Critical,
            "partitions-below-minimum",
            &health.under_min_isr,
            "fewer in-sync replicas than min.insync.replicas",
            "They reject writes with acks=all.",
        ),
        (
            Warning,
            "partitions-out-of-sync",
            &health.under_replicated,
            "replicas out of sync",
            "They tolerate fewer failures than they should.",
        ),
    ];
    for (severity, check, partitions, fault, consequence) in lacking
        .into_iter()
        .filter(|(_, _, partitions, ..)| !partitions.is_empty())
    {
        findings.push(
            Finding::new(severity, check, counted(partitions, fault))
                .because(format!("{consequence} {}", absent(partitions)))
                .run("klamm cluster events")
                .step("start the brokers that are down, and let the others catch up:")
                .run("until klamm cluster health; do sleep 5; done"),
        );
    }

    findings.extend(displaced_leaders(picture));
    findings
}

/// Returns a partition without a leader that has one replica on an unavailable broker, and another that could lead in
/// its place. Only such a partition is known to gain from an unclean election.
fn forcible_election(picture: &Picture) -> Option<TopicPartition> {
    let serving = serving(picture);
    picture.partitions().find_map(|(name, partition)| {
        let replicas = partition.replicas.iter();
        let serving_count = replicas.filter(|id| serving.contains(id)).count();
        let is_split = (1..partition.replicas.len()).contains(&serving_count);
        (partition.leader.is_none() && is_split).then_some(name)
    })
}

fn replaced_voter(picture: &Picture, id: i32) -> Finding {
    let endpoint = picture
        .quorum
        .endpoints
        .get(&id)
        .and_then(|all| all.first());
    let endpoint = endpoint.map_or_else(
        || "HOST:PORT".to_owned(),
        |(host, port)| address(host, *port),
    );
    Finding::new(Warning, "voter-replaced", format!("Voter {id} is running with a new metadata disk, and has lost \
        its vote"))
        .because("A voter is identified by its node id and its directory id, so the node no longer counts as that \
            voter, and the quorum tolerates one failure fewer.")
        .run(format!("klamm quorum remove-voter {id}"))
        .run(format!("klamm quorum add-voter {id} --endpoint {}", word(&endpoint)))
}

/// Returns a sentence for each broker that is missing from the ISRs of these partitions, which are sorted.
fn absentees(
    picture: &Picture,
    directories: &BTreeMap<i32, Vec<LogDir>>,
    partitions: &[TopicPartition],
) -> String {
    // A future replica is an unfinished copy in another directory of the same broker, so its size is left out.
    let mut sizes = BTreeMap::new();
    for (id, directories) in directories {
        let replicas = directories
            .iter()
            .flat_map(|directory| &directory.replicas)
            .filter(|replica| !replica.is_future);
        sizes.extend(replicas.map(|replica| ((*id, &replica.partition), replica.size_bytes)));
    }

    let serving = serving(picture);
    // The bytes that each broker lacks, compared with the leaders.
    let mut lacks = BTreeMap::<i32, i64>::new();
    for (name, partition) in picture
        .partitions()
        .filter(|(name, _)| partitions.binary_search(name).is_ok())
    {
        let size = |id: Option<i32>| {
            id.and_then(|id| sizes.get(&(id, &name)).copied())
                .unwrap_or(0)
        };
        // A broker that does not serve is absent even if the ISR still names it.
        for id in partition
            .replicas
            .iter()
            .filter(|id| !partition.isr.contains(id) || !serving.contains(id))
        {
            *lacks.entry(*id).or_default() += (size(partition.leader) - size(Some(*id))).max(0);
        }
    }

    let sentences = lacks
        .into_iter()
        .map(|(id, bytes)| match (serving.contains(&id), bytes) {
            (false, _) => format!("Broker {id} is unavailable."),
            (true, 0) => format!("Broker {id} is running, but is not in sync."),
            (true, bytes) => {
                format!(
                    "Broker {id} is running, but is about {} behind.",
                    shown_bytes(bytes.unsigned_abs())
                )
            }
        });
    sentences.collect::<Vec<_>>().join(" ")
}

fn displaced_leaders(picture: &Picture) -> Option<Finding> {
    let displaced = picture.partitions().filter(|(_, partition)| {
        partition.replicas.first().is_some_and(|first| {
            partition.isr.contains(first) && partition.leader.is_some_and(|leader| leader != *first)
        })
    });
    let displaced = displaced.count();
    (displaced * 100 > picture.partitions().count() * DISPLACED_PERCENT_MAX).then(|| {
        Finding::new(
            Notice,
            "leaders-displaced",
            format!("{} a leader other than the preferred leader", have(displaced, "partition")),
        )
        .because("Leadership takes a while to return to a restarted broker, so the other brokers carry more load.")
        .run("klamm partition elect-leader --all")
    })
}
