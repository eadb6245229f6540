//! Coordinators pass between Apache Kafka and Klamm while transactions are open and groups of every
//! type have members. `Handover.java` holds the clients and compares what they get.

use klamm_harness::process::{Roles, Voters};

use super::application::Application;
use super::{QUICK, create, only_in_full, wait_for_tool, wait_until_in_sync};
use crate::nodes::Software;
use crate::stage::Stage;
use crate::verdict::Verdict;

/// Node 1 is Kafka's controller and a broker. It is never killed, and never coordinates.
const KAFKAS: usize = 2;
const OURS: usize = 3;
const INTERNAL_TOPICS: [(&str, &str); 3] = [
    ("__consumer_offsets", "compact"),
    ("__transaction_state", "compact"),
    ("__share_group_state", "delete"),
];

/// Kafka is killed and Klamm starts on its folder; then the reverse.
pub(super) fn of_folder(stage: &Stage<'_>) -> Verdict {
    only_in_full(stage)?;
    // After SIGKILL Kafka coordinates until its old registration is fenced, and then skips the markers of its
    // leaderless partitions. So it may abort nothing within `broker.session.timeout.ms` of its start.
    let late = (
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        "10000",
    );
    let mut node = stage.node(&Software::Kafka, &[QUICK, &[late]].concat())?;
    node.start()?;
    let bootstrap = node.address().to_string();
    create(stage, &bootstrap, "records --partitions 2")?;

    let mut clients = clients(stage, &bootstrap)?;
    for (round, next) in [(1, stage.software()?), (2, &Software::Kafka)] {
        open(&mut clients, round)?;
        node.kill()?;
        node.switch_to(next.commands(stage.peers)?)?;
        node.start()?;
        finish(&mut clients, round)?;
    }
    clients.wait_for_end()
}

/// Klamm coordinates and is killed, then Kafka. Both lead a partition of the transactions, so that
/// markers, verifications and share state cross between them in each direction.
pub(super) fn in_cluster(stage: &Stage<'_>) -> Verdict {
    only_in_full(stage)?;
    let members = [
        (&Software::Kafka, Roles::Combined),
        (&Software::Kafka, Roles::Broker),
        (stage.software()?, Roles::Broker),
    ];
    let settings = [QUICK, &[("auto.leader.rebalance.enable", "false")]].concat();
    let mut cluster = stage.cluster(&members, Voters::Static, &settings)?;
    cluster.start_all()?;
    let bootstrap = cluster.node(1).address().to_string();
    let replicas = vec![format!("{OURS}:{KAFKAS}"); 3].join(",");
    for (topic, policy) in INTERNAL_TOPICS {
        create(
            stage,
            &bootstrap,
            &format!("{topic} --replica-assignment {replicas} --config cleanup.policy={policy}"),
        )?;
    }
    create(
        stage,
        &bootstrap,
        &format!("records --replica-assignment {OURS}:1,1:{OURS}"),
    )?;
    wait_until_in_sync(stage, &bootstrap)?;
    let mut clients = clients(stage, &bootstrap)?;
    for (round, coordinator) in [(1, OURS), (2, KAFKAS)] {
        open(&mut clients, round)?;
        wait_for_tool(
            stage,
            &bootstrap,
            ("TopicCommand", "--describe --topic __.*"),
            |said| {
                said.matches(&format!("Leader: {coordinator}\t")).count()
                    == 3 * INTERNAL_TOPICS.len()
            },
        )?;
        cluster.node_mut(coordinator).kill()?;
        finish(&mut clients, round)?;
        if coordinator == OURS {
            cluster.node_mut(OURS).start()?;
            wait_until_in_sync(stage, &bootstrap)?;
            let election = "--election-type preferred --topic records --partition 0";
            stage.tool(
                "LeaderElectionCommand",
                &format!("--bootstrap-server {bootstrap} {election}"),
            )?;
        }
    }
    clients.wait_for_end()
}

/// Starts the clients and has them do a round without a handover, so that every group has state.
fn clients(stage: &Stage<'_>, bootstrap: &str) -> Verdict<Application> {
    let settings = "--alter --group share --add-config share.auto.offset.reset=earliest,share.isolation.level=read_committed";
    stage.tool(
        "kafka.admin.ConfigCommand",
        &format!("--bootstrap-server {bootstrap} {settings}"),
    )?;
    stage.file("Handover.java", include_str!("Handover.java"))?;
    let mut clients = Application::start(stage, "clients", "Handover.java", bootstrap)?;
    open(&mut clients, 0)?;
    finish(&mut clients, 0)?;
    Ok(clients)
}

fn open(clients: &mut Application, round: usize) -> Verdict {
    step(clients, &format!("round {round} is open"))
}

fn finish(clients: &mut Application, round: usize) -> Verdict {
    step(clients, &format!("round {round} is done"))
}

fn step(clients: &mut Application, line: &str) -> Verdict {
    clients.resume()?;
    clients.wait_for(line, |output| output.contains(line))
}
