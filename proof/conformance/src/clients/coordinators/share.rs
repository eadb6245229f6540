//! Kafka's console share consumer, its verifiable one, and the tool for share groups.

use std::collections::BTreeSet;

use serde_json::Value;

use super::application::Application;
use super::{create, numbers, only_in_full, start, wait_for_tool, wait_until_in_sync};
use crate::stage::{Stage, full_class};
use crate::verdict::{Verdict, expect_equal, expect_none, rows};

const TOOL: &str = "consumer.group.ShareGroupCommand";
const NODES: usize = 3;
const NUMBERS_PER_ROUND: usize = 5_000;

/// Released records come again, accepted ones only after a reset.
pub(super) fn console(stage: &Stage<'_>) -> Verdict {
    let cluster = start(stage, 1)?;
    let bootstrap = cluster.bootstrap();
    let tool = |class, args: &str| {
        stage.tool(
            class,
            &format!("--bootstrap-server {bootstrap} --group workers {args}"),
        )
    };
    prepare(stage, &bootstrap, 1)?;
    numbers::produce(stage, &bootstrap, "jobs", 0..2)?;
    let expect_delivery = |count: usize, option: &str| {
        let args = "--topic jobs --max-messages 2 --timeout-ms 60000 --formatter-property print.delivery=true";
        let printed = tool("consumer.ConsoleShareConsumer", &format!("{args} {option}"))?;
        expect_equal(
            "records",
            printed,
            format!("Delivery:{count}\t0\nDelivery:{count}\t1\n"),
        )
    };
    expect_delivery(1, "--release")?;
    expect_delivery(2, "")?;
    wait_for_no_lag(stage, &bootstrap, 1)?;
    tool(TOOL, "--reset-offsets --topic jobs --to-earliest --execute")?;
    expect_delivery(1, "--reject")?;
    wait_for_no_lag(stage, &bootstrap, 1)?;
    tool(TOOL, "--delete-offsets --topic jobs")?;
    tool(TOOL, "--delete")?;
    expect_none(
        &stage.tool(TOOL, &format!("--bootstrap-server {bootstrap} --list"))?,
        &["workers"],
    )
}

/// Each round kills a node and a consumer at work. Every record must be delivered and finished, and no
/// acknowledgement that succeeded may be forgotten.
pub(super) fn under_fire(stage: &Stage<'_>) -> Verdict {
    only_in_full(stage)?;
    let mut cluster = start(stage, NODES)?;
    let bootstrap = cluster.bootstrap();
    prepare(stage, &bootstrap, NODES)?;
    stage.file("consumer.properties", "max.poll.records=20\n")?;
    let args = format!(
        "--bootstrap-server {bootstrap} --topic jobs --group-id workers --verbose \
         --acknowledgement-mode sync --command-config consumer.properties"
    );
    let consumer =
        |name: &str| Application::start(stage, name, &full_class("VerifiableShareConsumer"), &args);
    let mut consumers = Vec::new();
    for node in 1..=NODES {
        numbers::produce(
            stage,
            &bootstrap,
            "jobs",
            (node - 1) * NUMBERS_PER_ROUND..node * NUMBERS_PER_ROUND,
        )?;
        let mut victim = consumer(&format!("victim-{node}"))?;
        victim.wait_for_lines(100)?;
        cluster.node_mut(node).kill()?;
        victim.wait_for("records after the kill", |output| {
            output.lines().count() > NUMBERS_PER_ROUND / 4
        })?;
        victim.kill()?;
        consumers.push(victim);
        cluster.node_mut(node).start()?;
        wait_until_in_sync(stage, &bootstrap)?;
    }
    consumers.extend([consumer("first")?, consumer("second")?]);
    let count = NODES * NUMBERS_PER_ROUND;
    wait_for_no_lag(stage, &bootstrap, NODES)?;
    let delivered = deliveries(&consumers)?;
    let distinct: BTreeSet<_> = delivered.iter().collect();
    expect_equal(
        "the first number never delivered",
        (0..count).find(|number| !distinct.contains(number)),
        None,
    )?;
    let (acknowledged, mut once) = (acknowledgements(&consumers)?, BTreeSet::new());
    let again = acknowledged.iter().find(|place| !once.insert(**place));
    expect_equal(
        "the first partition and offset that was acknowledged twice",
        again,
        None,
    )?;
    // Only the acknowledgements that were under way at a kill can go unreported.
    expect_equal(
        "most acknowledgements reported",
        acknowledged.len() > count / 2,
        true,
    )?;
    stage.report(format!(
        "{count} records were finished in {} deliveries and none twice, through {NODES} kills of nodes and of \
         consumers",
        delivered.len()
    ))
}

fn prepare(stage: &Stage<'_>, bootstrap: &str, partitions: usize) -> Verdict {
    create(stage, bootstrap, &format!("jobs --partitions {partitions}"))?;
    let args = "--alter --group workers --add-config share.auto.offset.reset=earliest,share.delivery.count.limit=10";
    stage
        .tool(
            "kafka.admin.ConfigCommand",
            &format!("--bootstrap-server {bootstrap} {args}"),
        )
        .map(drop)
}

fn wait_for_no_lag(stage: &Stage<'_>, bootstrap: &str, partitions: usize) -> Verdict {
    wait_for_tool(
        stage,
        bootstrap,
        (TOOL, "--describe --group workers"),
        |said| {
            rows(said)
                .iter()
                .filter(|row| matches!(row[..], ["workers", "jobs", .., "0"]))
                .count()
                == partitions
        },
    )
}

/// Returns the number in each delivered record.
fn deliveries(consumers: &[Application]) -> Verdict<Vec<usize>> {
    let outputs = consumers
        .iter()
        .map(Application::output)
        .collect::<Verdict<Vec<_>>>()?;
    let number = |line| {
        serde_json::from_str::<Value>(line).ok()?["value"]
            .as_str()?
            .parse()
            .ok()
    };
    Ok(outputs
        .iter()
        .flat_map(|output| output.lines())
        .filter_map(number)
        .collect())
}

/// Returns the partition and offset of each acknowledgement that succeeded. A record whose acknowledgement a
/// broker forgets is delivered again, and so stands here twice.
fn acknowledgements(consumers: &[Application]) -> Verdict<Vec<(i64, i64)>> {
    let outputs = consumers
        .iter()
        .map(Application::output)
        .collect::<Verdict<Vec<_>>>()?;
    let lines = outputs.iter().flat_map(|output| output.lines());
    let events = lines.filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let mut places = Vec::new();
    for event in
        events.filter(|event| event["name"] == "offsets_acknowledged" && event["success"] == true)
    {
        for part in event["partitions"].as_array().into_iter().flatten() {
            let offsets = part["offsets"].as_array().into_iter().flatten();
            places.extend(
                offsets.filter_map(|offset| part["partition"].as_i64().zip(offset.as_i64())),
            );
        }
    }
    Ok(places)
}
