//! Kafka Streams on the JVM with `exactly_once_v2`: the application and the broker are killed.

use super::application::Application;
use super::{create, numbers, only_in_full, start, wait_for_tool};
use crate::stage::Stage;
use crate::verdict::Verdict;

const KILLS: usize = 2;
const LINES_PER_START: usize = 3_000;

/// Every count of every word must be committed once, whatever was done twice.
pub(super) fn run(stage: &Stage<'_>, protocol: &str) -> Verdict {
    only_in_full(stage)?;
    let mut cluster = start(stage, 1)?;
    let bootstrap = cluster.bootstrap();
    create(stage, &bootstrap, "lines --partitions 3")?;
    create(stage, &bootstrap, "counts")?;
    let session = "--alter --group word-count --add-config streams.session.timeout.ms=10000";
    stage.tool(
        "kafka.admin.ConfigCommand",
        &format!("--bootstrap-server {bootstrap} {session}"),
    )?;
    stage.file("WordCount.java", include_str!("WordCount.java"))?;
    let at_work = |number: usize| -> Verdict<Application> {
        numbers::produce(
            stage,
            &bootstrap,
            "lines",
            number * LINES_PER_START..(number + 1) * LINES_PER_START,
        )?;
        let mut application = Application::start(
            stage,
            "word-count",
            "WordCount.java",
            &format!("{bootstrap} {protocol}"),
        )?;
        application.wait_for_lines(LINES_PER_START)?;
        Ok(application)
    };
    (0..KILLS).try_for_each(|number| at_work(number).map(drop))?;
    let _last = at_work(KILLS)?;
    cluster.node_mut(1).kill()?;
    cluster.node_mut(1).start()?;
    let lines = (KILLS + 1) * LINES_PER_START;
    numbers::expect_counted(stage, &bootstrap, "counts", lines)?;
    let tool = match protocol {
        "streams" => "streams.StreamsGroupCommand",
        _ => "consumer.group.ConsumerGroupCommand",
    };
    wait_for_tool(
        stage,
        &bootstrap,
        (tool, "--describe --group word-count --state"),
        |said| said.contains("Stable"),
    )?;
    stage.report(format!(
        "exact counts of {lines} lines through {KILLS} kills of the application and one of the broker"
    ))
}
