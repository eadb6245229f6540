//! The way through docs/guides/connect/connect.md: a worker, and the commands that manage its connectors.

use std::fs;
use std::io::{self, Write};
use std::net::TcpStream;

use klamm_harness::process::Server;
use klamm_harness::waiting::until;

use crate::binary::{Broker, Run, command};

/// A running worker, killed when dropped.
pub(super) struct Worker {
    _server: Server,
    pub(super) url: String,
}

impl Worker {
    pub(super) fn start(broker: &Broker, arguments: &[&str]) -> Self {
        let own = [
            "-b",
            &broker.address,
            "--listen",
            "127.0.0.1:0",
            "--set",
            "offset.storage.partitions=1",
        ];
        let server = Server::launch(command(&[&["connect"], arguments, &own].concat())).unwrap();
        Self {
            url: format!("http://{}", server.address_of("http")),
            _server: server,
        }
    }

    pub(super) fn ask(&self, line: &str) -> Run {
        command(&["connect"])
            .args(line.split(' '))
            .env("KLAMM_CONNECT_URL", &self.url)
            .output()
            .unwrap()
            .into()
    }

    fn metrics(&self) -> String {
        let address = self.url.trim_start_matches("http://");
        let mut socket = TcpStream::connect(address).unwrap();
        write!(socket, "GET /metrics HTTP/1.0\r\nhost: {address}\r\n\r\n").unwrap();
        io::read_to_string(socket).unwrap()
    }

    #[track_caller]
    fn wait_for(&self, line: &str, text: &str) {
        until(&format!("{line} prints {text}"), || match self.ask(line) {
            run if run.out.contains(text) => Ok(()),
            run => Err(run.out + &run.err),
        });
    }
}

#[test]
fn connectors_are_run_from_files_and_managed_by_commands() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let broker = Broker::start(&folder.path().join("data"));
    fs::write(path("in"), "a\nb\n").unwrap();
    let source = path("lines.properties");
    fs::write(
        &source,
        format!(
            "connector.class=FileStreamSource\nfile={}\ntopic=t\n",
            path("in")
        ),
    )
    .unwrap();
    let _standalone = Worker::start(
        &broker,
        &[
            "run",
            &source,
            "-s",
            &format!("offset.storage.file.filename={}", path("offsets")),
        ],
    );

    let worker = Worker::start(&broker, &["-s", "offset.flush.interval.ms=100"]);
    assert!(!worker.ask("plugins").out.to_lowercase().contains("exec"));
    let invalid = worker.ask(&format!("validate {source} -s tasks.max=0"));
    assert!(
        invalid.code == 1 && invalid.err.contains("connector lines, setting tasks.max"),
        "{}",
        invalid.err
    );
    let create = format!(
        "create -s name=c -s connector.class=FileStreamSink -s topics=t -s file={}",
        path("no/out")
    );
    assert_eq!(worker.ask(&create).out, "created connector c\n");
    worker.wait_for("list", "Couldn't find or create file");
    until("the doctor and the metrics show the failure", || {
        let failed_count = r#"kafka_connect_worker_connector_failed_task_count{connector="c"} 1"#;
        broker.klamm(&["doctor"]).out.contains("[connector-failed]")
            && worker.metrics().contains(failed_count)
    });
    worker.wait_for(&format!("edit c --set file={}", path("out")), "changed");
    worker.wait_for("offsets c", r#"{"kafka_offset":2}"#);
    assert!(worker.ask("offsets c --reset").err.contains("STOPPED"));
    for line in ["stop c", "offsets c --reset", "resume c"] {
        assert_eq!(worker.ask(line).err, "");
    }
    worker.wait_for("offsets c", r#"{"kafka_offset":2}"#);
    assert_eq!(fs::read_to_string(path("out")).unwrap(), "a\nb\na\nb\n");
    assert_eq!(worker.ask("delete c").out, "deleted connector c\n");
    assert_eq!(
        worker.ask("describe c").err,
        "klamm: Connector c not found\n"
    );
}
