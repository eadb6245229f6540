//! Replays the recorded conversations with Kafka Connect, each against a broker and workers of its own.
//!
//! `GOLDEN_ONLY` selects scenarios by name, separated by commas. [`differences`] lists where Klamm differs on
//! purpose.

mod differences;
mod flaky;
pub(crate) mod http;
mod internal_topics;
mod likeness;
mod requests;
mod steps;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use futures_util::{StreamExt, stream};
use klamm_connect::config::Settings;
use klamm_connect::{NewConnector, Worker};
use klamm_harness::waiting::{TimedOut, Wait};
use serde_json::Value;

use crate::golden::broker::{Broker, items};

/// The work folder of the recording, on which the partitions of keys depend.
const RECORDED_FOLDER: &str = "/tmp/h6/work";

struct Scenario {
    name: String,
    /// Workers by their marks. They are dropped before their broker.
    workers: BTreeMap<String, Worker>,
    broker: Broker,
    /// The text that each mark stands for in this run.
    marks: BTreeMap<String, String>,
    steps: Vec<Value>,
    connector_files: Vec<PathBuf>,
    /// Whether a request has emptied a connector's list of used topics.
    has_reset_topics: Cell<bool>,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conversations_and_internal_topics_are_kafka_connects() {
    let folders = ["rest", "errors"]
        .into_iter()
        .flat_map(|name| fs::read_dir(crate::golden::folder().join(name)));
    let mut paths: Vec<_> = folders
        .flatten()
        .map(|entry| entry.unwrap().path())
        .collect();
    if let Ok(only) = std::env::var("GOLDEN_ONLY") {
        paths.retain(|path| {
            only.split(',')
                .any(|name| path.file_stem().unwrap() == name)
        });
    }
    paths.sort();
    assert!(!paths.is_empty(), "there are no recordings");
    let complaints = stream::iter(paths)
        .map(replay)
        .buffer_unordered(4)
        .concat()
        .await;
    assert!(
        complaints.is_empty(),
        "{} differences:\n{}",
        complaints.len(),
        complaints.join("\n")
    );
}

async fn replay(path: PathBuf) -> Vec<String> {
    let mut scenario = Scenario::new(&path).await;
    let mut complaints = Vec::new();
    for (line, mut step) in (1..).zip(scenario.steps.clone()).skip(1) {
        // A read that the recording slept for is repeated instead.
        if scenario.steps[line - 2]["sleep_ms"].is_number() && step["request"]["method"] == "GET" {
            step["until"] = true.into();
        }
        if let Err(complaint) = scenario.step(&step).await {
            complaints.push(format!("{}:{line}: {complaint}", scenario.name));
        }
    }
    if let Err(complaint) = scenario.check_internal_topics().await {
        complaints.push(format!("topics/{}: {complaint}", scenario.name));
    }
    complaints
}

/// Repeats a check until it passes. One that never does is a complaint, so that the replay goes on.
async fn repeated(mut check: impl AsyncFnMut() -> Result<(), String>) -> Result<(), String> {
    let passed = Wait::new("the recorded state").until_async(async || Ok(check().await));
    passed.await.map_err(|error: TimedOut| error.to_string())
}

fn lines(path: &Path) -> Vec<Value> {
    fs::read_to_string(path)
        .unwrap()
        .lines()
        .filter(|line| !line.is_empty())
        .map(|line| line.parse().unwrap())
        .collect()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

impl Scenario {
    async fn new(path: &Path) -> Self {
        let broker = Broker::start().await;
        let marks = [
            ("<dir>", broker.path("work")),
            ("<outside>", broker.path("outside")),
            ("<kafka>", broker.address.clone()),
            ("<configs>", "connect-configs".to_owned()),
            ("<version>", "4.4.0".to_owned()),
            ("<admin>", "127.0.0.1:0".to_owned()),
            (
                "<cluster>",
                broker
                    .admin
                    .describe_cluster(false)
                    .await
                    .unwrap()
                    .cluster_id,
            ),
        ];
        fs::create_dir(broker.path("work")).unwrap();
        Self {
            name: path.file_stem().unwrap().to_string_lossy().into_owned(),
            workers: BTreeMap::new(),
            marks: marks.map(|(mark, text)| (mark.to_owned(), text)).into(),
            steps: lines(path),
            connector_files: Vec::new(),
            has_reset_topics: Cell::new(false),
            broker,
        }
    }

    /// Replaces the marks whose text is known.
    fn fill(&self, recorded: &Value) -> Value {
        self.marks
            .iter()
            .fold(recorded.to_string(), |json, (mark, text)| {
                json.replace(mark, text)
            })
            .parse()
            .unwrap()
    }

    fn is_standalone(&self) -> bool {
        self.name.starts_with("standalone")
    }

    async fn start_worker(&mut self, mark: &str) {
        let worker = if self.is_standalone() {
            let worker = Worker::standalone(self.worker_settings(), flaky::plugins())
                .await
                .unwrap();
            let connectors: Vec<_> = self
                .connector_files
                .iter()
                .flat_map(|path| NewConnector::read(path))
                .collect();
            worker.create_connectors(&connectors).await.unwrap();
            worker
        } else {
            Worker::distributed(self.worker_settings(), flaky::plugins())
                .await
                .unwrap()
        };
        for (mark, url) in [
            (mark, worker.url()),
            ("<admin>", worker.admin_url().unwrap_or_default()),
        ] {
            self.marks.insert(
                mark.to_owned(),
                url.trim_start_matches("http://").to_owned(),
            );
        }
        self.workers.insert(mark.to_owned(), worker);
    }

    fn worker_settings(&self) -> Settings {
        // A recording with a group of its own shows it only in the leader's transactional id.
        let mut ids = self
            .steps
            .iter()
            .flat_map(|step| items(&step["transactional_ids"]));
        let mut settings = self.broker.worker_settings(&[
            (
                "group.id",
                ids.find_map(|id| text(id).strip_prefix("connect-cluster-"))
                    .unwrap_or("golden"),
            ),
            ("config.providers", "file"),
            (
                "config.providers.file.class",
                "org.apache.kafka.common.config.provider.FileConfigProvider",
            ),
            (
                "config.providers.file.param.allowed.paths",
                &self.marks["<dir>"],
            ),
            ("klamm.restart.enable", "false"),
        ]);
        settings.extend(
            serde_json::from_value::<Settings>(self.fill(&self.steps[0]["worker_settings"]))
                .unwrap_or_default(),
        );
        settings
    }
}
