//! Promises of a worker that no recording shows: delivery across failures, and who may use the REST API.

mod access;
mod delivery;
mod guards;
mod headers;
mod numbers;
mod rights;
mod topic_ids;

use klamm_connect::{Plugin, Plugins, RestClient, Worker};
use klamm_harness::waiting::until_async;
use serde_json::Value;

use crate::golden::broker::Broker;

async fn worker(broker: &Broker, more: &[(&str, &str)]) -> Worker {
    let own = [
        ("value.converter", "StringConverter"),
        ("offset.storage.partitions", "1"),
        ("status.storage.partitions", "1"),
    ];
    let plugins = Plugins::built_in()
        .with(Plugin::source::<numbers::Numbers>("numbers"))
        .with(Plugin::writer::<topic_ids::Checker>("topic-ids"));
    Worker::distributed(broker.worker_settings(&[&own, more].concat()), plugins)
        .await
        .unwrap()
}

/// Waits until the answer for a path below `/connectors` contains a text, and returns it.
async fn wait_for(worker: &Worker, path: [&str; 2], text: &str) -> Value {
    let client = RestClient::new(worker.url()).unwrap();
    let path = ["connectors", path[0], path[1]];
    until_async(&path.join("/"), async || {
        let answer = client.call("GET", &path, "", None).await;
        match answer {
            Ok(answer) if answer.to_string().contains(text) => Ok(answer),
            other => Err(format!("{other:?} lacks {text}")),
        }
    })
    .await
}

async fn wait_for_file(path: &str, content: &str) {
    let check = async || match std::fs::read_to_string(path) {
        Ok(read) if read == content => Ok(()),
        other => Err(format!("{other:?} is not {content:?}")),
    };
    until_async(path, check).await;
}
