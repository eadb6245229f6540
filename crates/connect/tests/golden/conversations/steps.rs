//! Steps that prepare or check files, topics and workers.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

use klamm_client::{ConfigResource, ConfigSource, NewTopic, TransactionFilter};
use serde_json::{Value, json};

use super::likeness::{alike, among, within};
use super::{RECORDED_FOLDER, Scenario, repeated, text};
use crate::golden::broker::{hex, items};

impl Scenario {
    pub(super) async fn step(&mut self, recorded: &Value) -> Result<(), String> {
        let (kind, subject) = recorded.as_object().unwrap().iter().next().unwrap();
        if kind != "file" && self.workers.is_empty() {
            self.start_worker("<worker>").await;
        }
        let step = self.fill(recorded);
        let name = text(&step[kind]);
        match kind.as_str() {
            "request" => self.request(&step).await?,
            "file" => self.file(Path::new(name), &step).await?,
            "create_topic" => self.create_topic(name, &step).await,
            "produce" => self.broker.produce(name, &step["records"]).await,
            "topic" => repeated(async || self.holds(name, items(&step["holds"])).await).await?,
            "topic_settings" => within(&self.topic_settings(name).await, &step)?,
            "group" => repeated(async || self.committed(name, &step["offsets"]).await).await?,
            "transactional_ids" => {
                let listed = self
                    .broker
                    .admin
                    .list_transactions(&TransactionFilter::default())
                    .await
                    .unwrap();
                alike(
                    subject,
                    &listed.into_iter().map(|it| it.transactional_id).collect(),
                )?;
            }
            "start" => self.start_worker(text(subject)).await,
            "kill" => drop(self.workers.remove(text(subject))),
            // The replay waits for the workers to settle after each change instead of sleeping.
            "sleep_ms" | "note" => {}
            _ => return Err(format!("unknown step {kind}")),
        }
        Ok(())
    }

    async fn file(&mut self, path: &Path, step: &Value) -> Result<(), String> {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        if let Some(content) = step["write"].as_str() {
            fs::write(path, content).unwrap();
            self.connector_files.push(path.to_owned());
        } else if let Some(content) = step["append"].as_str() {
            File::options()
                .append(true)
                .create(true)
                .open(path)
                .unwrap()
                .write_all(content.as_bytes())
                .unwrap();
        } else if let Some(recorded) = step["hex"].as_str() {
            return self.offsets_file(recorded).await;
        } else {
            return repeated(async || alike(&step["reads"], &json!(fs::read_to_string(path).ok())))
                .await;
        }
        Ok(())
    }

    /// The file has to begin like Kafka's, and a worker on Kafka's file has to show the same offsets as this
    /// one.
    async fn offsets_file(&mut self, recorded: &str) -> Result<(), String> {
        const HEAD_BYTES: usize = 77;
        let path = self.broker.path("sa.offsets");
        alike(
            &json!(recorded[..HEAD_BYTES * 2]),
            &json!(hex(&fs::read(&path).unwrap()[..HEAD_BYTES])),
        )?;
        let mut asked = self
            .steps
            .iter()
            .filter(|step| text(&step["request"]["path"]).ends_with("/offsets"));
        let Some(step) = asked
            .next()
            .map(|step| step.to_string().replace("<dir>", RECORDED_FOLDER))
        else {
            return Ok(());
        };
        let bytes: Vec<_> = (0..recorded.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&recorded[at..at + 2], 16).unwrap())
            .collect();
        let copy = self.broker.path("recorded.offsets");
        fs::write(&copy, bytes).unwrap();
        self.steps[0]["worker_settings"] = json!({ "offset.storage.file.filename": copy });
        // Empty sources add no offsets of their own.
        self.connector_files
            .iter()
            .filter(|path| path.extension().is_some_and(|it| it == "txt"))
            .for_each(|path| fs::write(path, "").unwrap());
        self.start_worker("<worker>").await;
        self.request(&step.parse().unwrap()).await
    }

    async fn create_topic(&self, name: &str, step: &Value) {
        let partitions = step["partitions"].as_i64().map(|count| count as i32);
        let configs = serde_json::from_value(step["configs"].clone()).unwrap_or_default();
        let created = self
            .broker
            .admin
            .create_topics(
                &[NewTopic {
                    partitions,
                    configs,
                    ..NewTopic::new(name)
                }],
                false,
            )
            .await;
        created.unwrap().remove(0).1.unwrap();
    }

    async fn holds(&self, topic: &str, recorded: &[Value]) -> Result<(), String> {
        let (mut recorded, mut actual) = (recorded.to_vec(), self.broker.read(topic).await);
        if self.is_held_back(topic) {
            actual.truncate(recorded.len());
        }
        alike(&json!(recorded.len()), &json!(actual.len()))
            .map_err(|count| format!("records in {topic}: {count}"))?;
        for record in &mut recorded {
            // The partitioner may choose, or the key holds the work folder.
            if record["key"].is_null() || text(&record["key"]).contains(&self.marks["<dir>"]) {
                record["partition"] = json!("<any>");
            }
            // Dead letters from different partitions have no order.
            if record["headers"]
                .to_string()
                .contains("__connect.errors.offset")
            {
                record["offset"] = json!("<any>");
            }
            record["headers"] = json!(items(&record["headers"]));
        }
        among(&recorded, &actual, within)
    }

    async fn topic_settings(&self, topic: &str) -> Value {
        let admin = &self.broker.admin;
        let entries = admin
            .describe_configs(&[ConfigResource::topic(topic)], false)
            .await
            .unwrap()
            .remove(0)
            .1;
        let changed: Value = entries
            .into_iter()
            .flatten()
            .filter(|it| it.source == ConfigSource::DynamicTopic)
            .map(|it| (it.name, it.value))
            .collect();
        let described = admin.describe_topics([topic]).await.unwrap().remove(0).1;
        json!({ "changed": changed, "partitions": described.map_or(0, |it| it.partitions.len()) })
    }

    /// Compares a group's committed offsets, which are recorded by partition or as a list.
    async fn committed(&self, group: &str, recorded: &Value) -> Result<(), String> {
        let entries: Vec<_> = recorded
            .as_object()
            .into_iter()
            .flat_map(|it| it.values())
            .chain(items(recorded))
            .collect();
        let offsets = entries
            .into_iter()
            .map(|it| it.get("offset").or(items(it).last()).unwrap_or(it).clone());
        let committed = self
            .broker
            .admin
            .list_group_offsets(group, None)
            .await
            .unwrap();
        alike(
            &offsets.collect(),
            &committed.values().map(|it| it.offset).collect(),
        )
    }
}
