//! Fail-over as librdkafka, Java and franz-go clients see it.

use std::thread;
use std::time::{Duration, Instant};

use klamm_peers::failover::Clients;

use super::Goal::AtMost;
use super::{Figures, Metric, Scenario, Stage};
use crate::failure::{Failure, Result};
use crate::target::{Cluster, STOP_TIME_MAX, Target};
use crate::wire::{Connection, Topic, active_controller};

/// Kafka needs half a minute for each kill.
const KAFKA_KILLS: usize = 3;
const RESTARTS_MAX: usize = 6;
/// The time before a kill. franz-go asks for metadata at most every five seconds.
const QUIET: Duration = Duration::from_secs(6);
/// The killed node stays down at least this long, and until every client is back.
const DOWN: Duration = Duration::from_secs(1);

pub(super) fn scenarios() -> Vec<Scenario> {
    let metrics = |client| {
        [("median", 200.0), ("longest", 500.0)].map(|(figure, ms)| {
            Metric::new(format!("{client}, {figure} ms").leak()).absolute(AtMost(ms))
        })
    };
    vec![Scenario {
        name: "cluster-clients".to_owned(),
        about: format!(
            "50 (quick: 5; Kafka: {KAFKA_KILLS}) SIGKILLs of a partition's leader: the pause of producers (acks=all, a record every \
             20 ms) and consumers with default settings"
        ),
        floor: None,
        is_quick: false,
        metrics: Clients::names()
            .flat_map(metrics)
            .chain([Metric::new("% on the active controller")])
            .collect(),
        rounds_max: 1,
        run: Box::new(|stage| {
            let cluster = stage.cluster()?;
            stage.with_replicated_topic(&mut cluster.borrow_mut(), 1, &[], |cluster, topic| {
                run(stage, cluster, topic)
            })
        }),
    }]
}

/// The outcome of one kill.
struct Kill {
    was_controller: bool,
    /// The pause of each client.
    pauses: Vec<Duration>,
}

fn run(stage: &Stage<'_>, cluster: &mut Cluster, topic: &Topic) -> Result<Figures> {
    let servers: Vec<String> = cluster
        .addresses()
        .iter()
        .map(ToString::to_string)
        .collect();
    let clients = Clients::start(&servers.join(","), &topic.name).map_err(Failure::Other)?;
    let count = if stage.target == Target::Kafka {
        KAFKA_KILLS
    } else {
        stage.scale.kills
    };
    let mut kills = Vec::new();
    for number in 0..count {
        if number % 3 == 2 {
            make_leader_controller(cluster, topic)?;
        }
        kills.push(kill_leader(cluster, topic, &clients)?);
    }
    let figures = (0..Clients::names().count()).flat_map(|client| {
        let mut pauses: Vec<_> = kills.iter().map(|kill| kill.pauses[client]).collect();
        pauses.sort();
        [pauses[count / 2], pauses[count - 1]].map(|pause| pause.as_secs_f64() * 1e3)
    });
    let on_controller = kills.iter().filter(|kill| kill.was_controller).count();
    Ok(Figures::new(
        figures.chain([100.0 * on_controller as f64 / count as f64]),
    ))
}

/// Restarts the active controller and the leader in turn, until both are on one node.
fn make_leader_controller(cluster: &mut Cluster, topic: &Topic) -> Result<()> {
    let nodes = cluster.addresses();
    for turn in 0..RESTARTS_MAX {
        let leader = topic.leaders(nodes[0])?[0];
        let controller = active_controller(&mut Connection::open(nodes[0])?)?;
        let Some(controller) = controller.filter(|controller| *controller != leader) else {
            break;
        };
        let node = &mut cluster.nodes_mut()[[controller, leader][turn % 2]];
        node.stop_within(STOP_TIME_MAX)?;
        node.start()?;
        topic.wait_until_replicated(&nodes)?;
    }
    Ok(())
}

fn kill_leader(cluster: &mut Cluster, topic: &Topic, clients: &Clients) -> Result<Kill> {
    thread::sleep(QUIET);
    let nodes = cluster.addresses();
    let leader = topic.leaders(nodes[0])?[0];
    let was_controller = active_controller(&mut Connection::open(nodes[0])?)? == Some(leader);
    let begin = Instant::now();
    cluster.nodes_mut()[leader].kill()?;
    thread::sleep(DOWN);
    let pauses = clients.pauses_since(begin).map_err(Failure::Other)?;
    eprintln!(
        "killed the leader{}: {pauses:.1?}",
        if was_controller {
            " and controller"
        } else {
            ""
        }
    );
    cluster.nodes_mut()[leader].start()?;
    topic.wait_until_replicated(&nodes)?;
    Ok(Kill {
        was_controller,
        pauses,
    })
}
