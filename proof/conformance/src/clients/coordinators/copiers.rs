//! Kafka's TransactionalMessageCopier: two in a chain, which abort a third of their transactions.

use std::thread;
use std::time::{Duration, Instant};

use super::application::Application;
use super::{create, numbers, only_in_full, start, wait_until_in_sync};
use crate::stage::{Stage, full_class};
use crate::verdict::{Verdict, expect};

const NODES: usize = 3;
const TOPICS: [&str; 3] = ["input", "middle", "output"];
/// Five minutes of fire. On a busy machine it lasts longer, and has as many kills.
const ROUNDS: usize = 20;
/// A round starts two JVMs, so the next one begins no sooner.
const ROUND_TIME_MIN: Duration = Duration::from_secs(15);
const NUMBERS_PER_ROUND: usize = 2_000;

/// Each round kills a node while both copiers work, lets them go on, and kills them too.
pub(super) fn under_fire(stage: &Stage<'_>) -> Verdict {
    only_in_full(stage)?;
    let mut cluster = start(stage, NODES)?;
    let bootstrap = cluster.bootstrap();
    TOPICS
        .iter()
        .try_for_each(|topic| create(stage, &bootstrap, topic))?;
    let mut killed = 0;
    for round in 0..ROUNDS {
        let (begin, node) = (Instant::now(), round % NODES + 1);
        numbers::produce(
            stage,
            &bootstrap,
            TOPICS[0],
            round * NUMBERS_PER_ROUND..(round + 1) * NUMBERS_PER_ROUND,
        )?;
        let mut copiers = [
            copier(stage, &bootstrap, 0, 20)?,
            copier(stage, &bootstrap, 1, 10)?,
        ];
        copiers
            .iter_mut()
            .try_for_each(|copier| copier.wait_for_lines(5))?;
        cluster.node_mut(node).kill()?;
        for mut copier in copiers {
            copier.wait_for_lines(20)?;
            killed += usize::from(!copier.has_ended()?);
        }
        cluster.node_mut(node).start()?;
        thread::sleep(ROUND_TIME_MIN.saturating_sub(begin.elapsed()));
        wait_until_in_sync(stage, &bootstrap)?;
        let election = "--election-type preferred --all-topic-partitions";
        stage.tool_ending_somehow(
            "LeaderElectionCommand",
            &format!("--bootstrap-server {bootstrap} {election}"),
            "",
        )?;
    }
    expect(killed > 0, "copiers to be killed at work", || {
        "all had ended".to_owned()
    })?;
    let count = ROUNDS * NUMBERS_PER_ROUND;
    for link in 0..2 {
        let _copier = copier(stage, &bootstrap, link, 1_000)?;
        numbers::expect_copied(stage, &bootstrap, TOPICS[link + 1], count)?;
    }
    stage.report(format!(
        "{count} numbers arrived once and in order through {ROUNDS} kills of nodes and {killed} of copiers"
    ))
}

/// Starts a copier. It prints a line before each transaction, and ends when its backlog is copied.
fn copier(
    stage: &Stage<'_>,
    bootstrap: &str,
    link: usize,
    transaction_size: usize,
) -> Verdict<Application> {
    let (name, from, to) = (format!("copier-{link}"), TOPICS[link], TOPICS[link + 1]);
    let args = format!(
        "--broker-list {bootstrap} --input-topic {from} --input-partition 0 --output-topic {to} \
         --consumer-group {name} --transactional-id {name} --transaction-size {transaction_size} \
         --transaction-timeout 10000 --enable-random-aborts"
    );
    Application::start(
        stage,
        &name,
        &full_class("TransactionalMessageCopier"),
        &args,
    )
}
