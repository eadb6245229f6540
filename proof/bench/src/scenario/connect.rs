//! A distributed Connect worker with Kafka's file source and sink and the JSON converter.
//!
//! The target is the worker; the broker is always Klamm. Each connector runs twice and the second run counts,
//! so that the JVM has compiled its code.

use std::fs::{self, File};
use std::io::{BufWriter, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use super::Goal::{AtLeast, AtMost};
use super::program::{Program, wait_for};
use super::{Figures, Metric, Scenario, Stage};
use crate::failure::{Failure, Result};
use crate::process::{cpu_seconds, resident_mib};
use crate::target::Target;

const LINE_BYTES: u64 = 100;
const LINES_PER_COUNTED_SECOND: u64 = 500_000;
/// Kafka's source may hold its last lines back until the file grows, so a run ends before these.
const SPARE_LINES: u64 = 100;
const PROGRESS_LOOK: Duration = Duration::from_millis(500);

pub(super) fn scenario() -> Scenario {
    Scenario {
        name: "connect-files".to_owned(),
        about:
            "a Connect worker copies lines of 100 bytes from a file to a topic as JSON, and back"
                .to_owned(),
        floor: None,
        is_quick: false,
        metrics: vec![
            Metric::new("start ms"),
            Metric::new("idle MiB").against_kafka(AtMost(0.05)),
            Metric::new("source records per CPU s").against_kafka(AtLeast(3.0)),
            Metric::new("sink records per CPU s").against_kafka(AtLeast(3.0)),
            Metric::new("MiB after load"),
        ],
        rounds_max: 3,
        run: Box::new(run),
    }
}

fn run(stage: &Stage<'_>) -> Result<Figures> {
    let broker = stage
        .launcher
        .launch(Target::Klamm, &[("group.initial.rebalance.delay.ms", "0")])?;
    let folder = tempfile::tempdir_in(&stage.launcher.folder)?;
    let (lines, input) = (
        stage.scale.counted.as_secs().max(1) * LINES_PER_COUNTED_SECOND,
        folder.path().join("in"),
    );
    let mut file = BufWriter::new(File::create(&input)?);
    (0..lines + SPARE_LINES).try_for_each(|line| writeln!(file, "{line:099}"))?;
    file.flush()?;

    let (worker, started) = Worker::start(stage, broker.address(), folder.path())?;
    thread::sleep(PROGRESS_LOOK * 4);
    let idle = resident_mib(worker.process.id())?;
    worker.copy("warm", &input, lines)?;
    let [source, sink] = worker.copy("counted", &input, lines)?;
    Ok(Figures::new([
        started.as_secs_f64() * 1e3,
        idle,
        source,
        sink,
        resident_mib(worker.process.id())?,
    ]))
}

struct Worker {
    process: Program,
    address: SocketAddr,
}

impl Worker {
    /// Returns a healthy worker, and how long it took to become so.
    fn start(stage: &Stage<'_>, broker: SocketAddr, folder: &Path) -> Result<(Self, Duration)> {
        let address = SocketAddr::from(([127, 0, 0, 1], klamm_harness::process::free_port()?));
        let properties = folder.join("worker.properties");
        fs::write(&properties, settings(broker, address))?;
        let class = "org.apache.kafka.connect.cli.ConnectDistributed";
        let process = Program::start(stage, &["connect", "--config"], class, &properties)?;
        let (began, worker) = (process.began, Self { process, address });
        let is_healthy = || {
            worker
                .call("GET", "/health", "")
                .is_ok_and(|health| health["status"] == "healthy")
        };
        wait_for("the worker's start", Duration::from_millis(10), &is_healthy)?;
        Ok((worker, began.elapsed()))
    }

    /// Returns the records per CPU second of a source into this topic, and of a sink out of it.
    fn copy(&self, topic: &str, input: &Path, lines: u64) -> Result<[f64; 2]> {
        let (bytes, output) = (lines * LINE_BYTES, input.with_file_name(topic));
        let source =
            json!({ "connector.class": "FileStreamSource", "file": input, "topic": topic });
        let offsets = || {
            self.call("GET", &format!("/connectors/to-{topic}/offsets"), "")
                .unwrap_or_default()
        };
        let is_read = || offsets()["offsets"][0]["offset"]["position"].as_u64() >= Some(bytes);
        let sink = json!({ "connector.class": "FileStreamSink", "file": output, "topics": topic });
        let is_written = || fs::metadata(&output).is_ok_and(|file| file.len() >= bytes);
        let reading = self.cpu_seconds_of(&format!("to-{topic}"), &source, &is_read)?;
        let writing = self.cpu_seconds_of(&format!("from-{topic}"), &sink, &is_written)?;
        Ok([reading, writing].map(|seconds| lines as f64 / seconds))
    }

    fn cpu_seconds_of(
        &self,
        name: &str,
        config: &Value,
        is_done: &dyn Fn() -> bool,
    ) -> Result<f64> {
        let before = cpu_seconds(self.process.id())?;
        self.call(
            "PUT",
            &format!("/connectors/{name}/config"),
            &config.to_string(),
        )?;
        wait_for(name, PROGRESS_LOOK, is_done)?;
        let used = cpu_seconds(self.process.id())? - before;
        self.call("DELETE", &format!("/connectors/{name}"), "")
            .map(|_| used)
    }

    fn call(&self, method: &str, path: &str, body: &str) -> Result<Value> {
        let headers = format!(
            "Content-Type: application/json\r\nContent-Length: {}",
            body.len()
        );
        let (mut socket, mut answer) = (TcpStream::connect(self.address)?, String::new());
        socket
            .write_all(format!("{method} {path} HTTP/1.0\r\n{headers}\r\n\r\n{body}").as_bytes())?;
        socket.read_to_string(&mut answer)?;
        match answer.split_once("\r\n\r\n") {
            Some((head, body)) if head.get(9..10) == Some("2") => {
                Ok(body.parse().unwrap_or_default())
            }
            _ => Err(Failure::Other(format!("{method} {path}: {answer}"))),
        }
    }
}

/// Both workers get the same batch size, and Kafka's skips its slow scan for plug-ins.
fn settings(broker: SocketAddr, listener: SocketAddr) -> String {
    let topics = ["config", "offset", "status"]
        .map(|it| format!("{it}.storage.topic={it}\n{it}.storage.replication.factor=1\n"));
    let converters = ["key", "value"]
        .map(|it| format!("{it}.converter=org.apache.kafka.connect.json.JsonConverter\n"));
    format!(
        "bootstrap.servers={broker}\nlisteners=http://{listener}\ngroup.id=bench\noffset.flush.interval.ms=500\n\
         producer.batch.size=131072\nplugin.discovery=service_load\n{}{}",
        topics.concat(),
        converters.concat()
    )
}
