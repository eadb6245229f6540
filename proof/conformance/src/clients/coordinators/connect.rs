//! Kafka Connect on the JVM with an exactly-once source, whose worker is killed.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use klamm_harness::process::free_port;
use serde_json::json;

use super::application::Application;
use super::{create, numbers, only_in_full, start, wait_for_tool};
use crate::stage::Stage;
use crate::verdict::{Verdict, wait_until};

const LINES: usize = 5_000;
const WORKER: &str = "org.apache.kafka.connect.cli.ConnectDistributed";
const SETTINGS: &str = "\
group.id=connect
exactly.once.source.support=enabled
plugin.discovery=service_load
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
config.storage.topic=configs
config.storage.replication.factor=1
offset.storage.topic=offsets
offset.storage.replication.factor=1
status.storage.topic=statuses
status.storage.replication.factor=1
scheduled.rebalance.max.delay.ms=0
";

/// The worker is killed with a transaction open; its successor must write each line once.
pub(super) fn source(stage: &Stage<'_>) -> Verdict {
    only_in_full(stage)?;
    let cluster = start(stage, 1)?;
    let bootstrap = cluster.bootstrap();
    let port = free_port()?;
    create(stage, &bootstrap, "lines")?;
    stage.file(
        "worker.properties",
        &format!("{SETTINGS}bootstrap.servers={bootstrap}\nlisteners=http://127.0.0.1:{port}\n"),
    )?;
    let mut file = File::create(stage.scratch().join("lines.txt"))?;
    let mut append = |from| {
        file.write_all(
            (from..from + LINES)
                .map(|n| format!("{n}\n"))
                .collect::<String>()
                .as_bytes(),
        )
    };
    append(0)?;
    let mut worker = Application::start(stage, "worker", WORKER, "worker.properties")?;
    wait_until("the connector to be created", || {
        worker.has_ended()?;
        let answer = put_connector(port).unwrap_or_else(|error| error.to_string());
        Ok(if answer.starts_with("HTTP/1.1 20") {
            Ok(())
        } else {
            Err(answer)
        })
    })?;
    numbers::expect_copied(stage, &bootstrap, "lines", LINES)?;
    append(LINES)?;
    wait_for_tool(stage, &bootstrap, ("TransactionsCommand", "list"), |said| {
        said.contains("Ongoing")
    })?;
    drop(worker);
    append(2 * LINES)?;
    let _successor = Application::start(stage, "worker", WORKER, "worker.properties")?;
    numbers::expect_copied(stage, &bootstrap, "lines", 3 * LINES)
}

/// Returns the worker's whole HTTP response.
fn put_connector(port: u16) -> io::Result<String> {
    let body = json!({
        "connector.class": "FileStreamSource",
        "file": "lines.txt",
        "topic": "lines",
        "exactly.once.support": "required",
        "transaction.boundary": "interval",
        "transaction.boundary.interval.ms": "10000",
    })
    .to_string();
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_read_timeout(Some(Duration::from_secs(120)))?;
    write!(
        stream,
        "PUT /connectors/lines/config HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}
