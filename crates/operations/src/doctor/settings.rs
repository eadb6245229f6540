//! Settings that lose records, stop writes at a restart, or let anybody in.

use std::collections::BTreeMap;

use klamm_backlog::Error;
use klamm_backlog::error::all;
use klamm_client::{ConfigResource, Topic};
use klamm_metadata::mirror_state::MIRROR_STATE;
use klamm_protocol::messages::DescribeConfigsRequest;
use klamm_protocol::messages::describe_configs_request::DescribeConfigsResource;

use super::Severity::{Notice, Warning};
use super::{
    Finding, Patient, Report, have, internal_topics, names, operations, serving, topic_option,
    version_dependent, wildcards,
};
use crate::definitions::Settings;
use crate::health::Picture;
use crate::health::rules::has_too_few_voters;

const MIN_ISR: &str = "min.insync.replicas";
const UNCLEAN: &str = "unclean.leader.election.enable";
const RATES: [&str; 2] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
];
const THROTTLED: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];
/// DescribeConfigs' code for a topic.
const TOPIC: i8 = 2;

/// Reads the settings of the topics and of the serving brokers, and runs all checks that need them. Restores, switches
/// to another cluster, drains and maintenance keep their state in settings, so they are judged here too.
pub(super) async fn examine(patient: &Patient<'_>) -> Result<Report, Error> {
    let admin = patient.admin;
    let picture = &patient.picture;
    let mut report = Report::default();

    // All settings of all topics would be megabytes.
    let resources = picture.topics.iter().map(|topic| DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: topic.name.to_string().into(),
        configuration_keys: Some(
            [MIN_ISR, UNCLEAN, THROTTLED[0], THROTTLED[1], MIRROR_STATE]
                .map(Into::into)
                .into(),
        ),
    });
    let request = DescribeConfigsRequest {
        resources: resources.collect(),
        ..Default::default()
    };

    let mut topics = BTreeMap::new();
    let mut refused = Vec::new();
    // Any broker (`None`) can describe the topics.
    for result in admin.connection(None).await?.call(&request).await?.results {
        if result.error_code.is_error() {
            refused.push(format!("{} ({})", result.resource_name, result.error_code));
        }
        let values = result
            .configs
            .into_iter()
            .filter_map(|config| Some((config.name.into_owned(), config.value?.into_owned())));
        topics.insert(result.resource_name.into_owned(), values.collect());
    }
    if !refused.is_empty() {
        report
            .unchecked
            .push(format!("the settings of the topics {}", names(&refused)));
    }

    report.findings.extend(judge_topics(picture, &topics));
    report.findings.extend(operations::judge_restores(&topics));
    report.findings.extend(operations::judge_switches(&topics));

    let resources: Vec<_> = serving(picture)
        .into_iter()
        .map(|id| ConfigResource::broker(Some(id)))
        .collect();
    // The block catches a failure of the request or of any broker, so that the findings on the topics are kept.
    // The settings are asked for without their documentation (`false`).
    let described = async {
        all(admin.describe_configs(&resources, false).await?, |broker| {
            format!("broker {}", broker.name)
        })
    };
    match described.await {
        Ok(described) => {
            let brokers = described.into_iter().map(|(broker, entries)| {
                (
                    broker.name,
                    entries
                        .into_iter()
                        .filter_map(|entry| Some((entry.name, entry.value?)))
                        .collect(),
                )
            });
            let brokers: BTreeMap<_, _> = brokers.collect();
            report.findings.extend(judge_brokers(picture, &brokers));
            wildcards::examine(patient, &brokers, &mut report).await;
            version_dependent::examine(patient, &brokers, &mut report).await;
            report
                .findings
                .extend(internal_topics::examine(patient, &brokers).await);
            report
                .findings
                .extend(operations::judge_drains(picture, &brokers));
            report
                .findings
                .extend(operations::judge_maintenance(&brokers));
            report.findings.extend(operations::judge_moves(
                picture,
                &patient.directories,
                &topics,
                &brokers,
            ));

            // Without the list of moves, the advice could take the throttle off a running move.
            if patient.knows_moves {
                report
                    .findings
                    .extend(judge_throttles(picture, &topics, &brokers));
            }
        }
        Err(error) => report.missed("the settings of the brokers", Some(error)),
    }
    Ok(report)
}

pub(super) fn judge_topics(
    picture: &Picture,
    settings: &BTreeMap<String, Settings>,
) -> Vec<Finding> {
    let brokers = serving(picture);
    // A topic is only as safe as its partition with the fewest replicas.
    let replicas = |topic: &Topic| {
        topic
            .partitions
            .iter()
            .map(|partition| partition.replicas.len())
            .min()
            .unwrap_or(0)
    };
    let value = |topic: &Topic, name: &str| settings.get(&*topic.name)?.get(name).cloned();
    let minimum = |topic: &Topic| value(topic, MIN_ISR)?.parse::<usize>().ok();

    let to = brokers
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(",");
    let replicate = |topic: &Topic| {
        format!(
            "klamm partition reassign {} --to {to} --replication-factor {} --execute",
            topic_option(&topic.name),
            brokers.len().min(3)
        )
    };
    let set = |topic: &Topic, setting: String| {
        format!("klamm config set {} {setting}", topic_option(&topic.name))
    };

    let mut findings = Vec::new();
    // `fix` returns the command for a topic that has the fault, and `None` for any other.
    let mut check = |check, fault: &str, why: &str, fix: &dyn Fn(&Topic) -> Option<String>| {
        let (topics, commands): (Vec<_>, Vec<_>) = picture
            .topics
            .iter()
            .filter_map(|topic| Some((&topic.name, fix(topic)?)))
            .unzip();
        if !topics.is_empty() {
            let what = format!(
                "{} {fault}: {}",
                have(topics.len(), "topic"),
                names(&topics)
            );
            findings.push(
                Finding::new(Warning, check, what)
                    .because(why)
                    .run_all(commands),
            );
        }
    };

    check(
        "single-replica",
        "only one replica",
        "Such a topic is unavailable whenever its broker restarts, and is lost if the disk fails.",
        &|topic| (brokers.len() > 1 && replicas(topic) == 1).then(|| replicate(topic)),
    );
    check(
        "minimum-too-low",
        "min.insync.replicas=1",
        "A record acknowledged with acks=all may be on only one disk, and is lost if that disk fails.",
        &|topic| {
            (replicas(topic) >= 3 && minimum(topic) == Some(1))
                .then(|| set(topic, format!("{MIN_ISR}=2")))
        },
    );

    let why = "Writes with acks=all fail whenever one broker restarts.";
    check(
        "minimum-too-high",
        "no more replicas than min.insync.replicas",
        why,
        &|topic| {
            // More replicas, up to the usual three, are preferred to a lower minimum.
            let fix = || {
                if replicas(topic) < brokers.len().min(3) {
                    replicate(topic)
                } else {
                    set(topic, format!("{MIN_ISR}={}", replicas(topic) - 1))
                }
            };
            (replicas(topic) > 1 && minimum(topic) >= Some(replicas(topic))).then(fix)
        },
    );
    check(
        "unclean-election",
        "unclean leader election enabled",
        "An out-of-sync replica may become leader, which loses acknowledged records.",
        &|topic| {
            (replicas(topic) > 1 && value(topic, UNCLEAN).is_some_and(|enabled| enabled == "true"))
                .then(|| set(topic, format!("{UNCLEAN}=false")))
        },
    );
    findings
}

pub(super) fn judge_brokers(
    picture: &Picture,
    settings: &BTreeMap<String, Settings>,
) -> Vec<Finding> {
    let brokers = picture.cluster.brokers.len();
    let voters = picture.quorum.voters.len();
    let mut findings = Vec::new();
    let having = |fault: &dyn Fn(&Settings) -> bool| -> Vec<&String> {
        settings
            .iter()
            .filter(|(_, of_broker)| fault(of_broker))
            .map(|(id, _)| id)
            .collect()
    };

    // A partition with several replicas shows that there are other brokers, even if they are not listed.
    if brokers == 1
        && picture
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .all(|partition| partition.replicas.len() == 1)
    {
        findings.push(
            Finding::new(Notice, "single-broker", "The cluster has one broker")
                .because("The cluster is unavailable during each restart, and its records are lost if the disk fails.")
                .step("add two nodes, or take backups:")
                .run("klamm backup --to PLACE"),
        );
    }

    if has_too_few_voters(voters, brokers) {
        // A smaller cluster may have no machine for a third voter, so its exit code stays 0.
        let severity = if brokers >= 3 { Warning } else { Notice };
        findings.push(
            Finding::new(
                severity,
                "voter-count",
                format!(
                    "The metadata quorum has only {voters} of the 3 voters needed to tolerate a failure"
                ),
            )
            .because("While a voter is down, no leaders can be elected.")
            .step("start another controller, and run this on its machine to make it a voter:")
            .run("klamm quorum add-voter --config server.properties"),
        );
    }

    let open = having(&is_open);
    if !open.is_empty() {
        findings.push(
            Finding::new(Warning, "open-listener", format!("Broker {} gives full access to anyone on the \
                network", names(&open)))
                .because("It has a PLAINTEXT listener on a non-loopback address, and no authorizer.")
                .step("unless a firewall protects it, add an authenticated listener and an authorizer, and create \
                    the users:")
                .run("klamm user create NAME"),
        );
    }

    let temporary = having(&|of_broker| {
        of_broker
            .get("log.dirs")
            .or(of_broker.get("log.dir"))
            .is_some_and(|paths| {
                paths
                    .split(',')
                    .any(|path| path.trim().starts_with("/tmp/"))
            })
    });
    if !temporary.is_empty() {
        findings.push(
            Finding::new(
                Warning,
                "data-in-tmp",
                format!("Broker {} stores records under /tmp", names(&temporary)),
            )
            .because("Many systems empty /tmp at boot, or delete old files from it.")
            .step("stop the node, move the directory, and start the node with the new path:")
            .run("klamm start --config server.properties --set log.dirs=FOLDER"),
        );
    }
    findings
}

fn is_open(settings: &Settings) -> bool {
    let list = |name: &str| {
        settings
            .get(name)
            .into_iter()
            .flat_map(|value| value.split(','))
            .map(str::trim)
    };
    let is_plain = |listener: &str| {
        let protocol = list("listener.security.protocol.map")
            .filter_map(|pair| pair.split_once(':'))
            .find(|(name, _)| name.eq_ignore_ascii_case(listener));
        protocol
            .map_or(listener, |(_, protocol)| protocol)
            .eq_ignore_ascii_case("PLAINTEXT")
    };

    let is_local = |address: &str| {
        ["127.", "localhost:", "[::1]"]
            .iter()
            .any(|start| address.starts_with(start))
    };
    list("authorizer.class.name").all(str::is_empty)
        && list("listeners")
            .filter_map(|listener| listener.split_once("://"))
            .any(|(name, address)| is_plain(name) && !is_local(address))
}

/// Reports throttles that are in effect while no partition is reassigned. That takes both a topic's list of replicas
/// and a broker's rate.
pub(super) fn judge_throttles(
    picture: &Picture,
    topics: &BTreeMap<String, Settings>,
    brokers: &BTreeMap<String, Settings>,
) -> Option<Finding> {
    // An empty list and the largest rate are the defaults, which throttle nothing.
    let has = |settings: &Settings, names: [&str; 2]| {
        names
            .iter()
            .filter_map(|name| settings.get(*name))
            .any(|value| !value.is_empty() && *value != i64::MAX.to_string())
    };

    let throttled: Vec<_> = topics
        .iter()
        .filter(|(_, settings)| has(settings, THROTTLED))
        .map(|(name, _)| name)
        .collect();
    let is_left = !throttled.is_empty()
        && picture.expectations.moves.is_empty()
        && brokers.values().any(|settings| has(settings, RATES));
    is_left.then(|| {
        Finding::new(
            Warning,
            "throttle-left",
            format!(
                "{} a replication throttle, but no reassignment is in progress: {}",
                have(throttled.len(), "topic"),
                names(&throttled)
            ),
        )
        .because("A replica that falls out of sync is limited to the throttled rate, and may never catch up.")
        .run_all(
            throttled
                .iter()
                .map(|topic| format!("klamm config delete {} {}", topic_option(topic), THROTTLED.join(" "))),
        )
    })
}
