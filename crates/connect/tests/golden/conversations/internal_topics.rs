//! Compares the internal topics after a scenario with what Kafka Connect wrote.
//!
//! Every recorded record has to be there with its key, value and partition, unless it depends on timing.

use klamm_client::partition_for_key;
use serde_json::{Value, json};

use super::http::parse_body;
use super::likeness::{alike, among};
use super::{RECORDED_FOLDER, Scenario, lines, repeated, text};

impl Scenario {
    pub(super) async fn check_internal_topics(&self) -> Result<(), String> {
        let path = crate::golden::folder().join(format!("topics/{}.jsonl", self.name));
        if !path.exists() || self.is_standalone() {
            return Ok(());
        }
        let recorded: Vec<_> = lines(&path)
            .iter()
            .filter(|it| self.is_certain(it))
            .map(|it| self.fill(it))
            .collect();
        for topic in ["configs", "offsets", "status"] {
            let mut expected: Vec<_> = recorded.iter().filter(|it| it["topic"] == topic).collect();
            // Offsets in between depend on when they were flushed.
            if topic == "offsets" {
                expected.retain(|it| {
                    recorded.iter().rfind(|last| last["key"] == it["key"]) == Some(it)
                });
            }
            repeated(async || {
                let written = self.broker.read(&format!("connect-{topic}")).await;
                expected
                    .iter()
                    .try_for_each(|record| self.find(record, &written))
            })
            .await?;
        }
        Ok(())
    }

    fn is_certain(&self, record: &Value) -> bool {
        let key = text(&record["key"]);
        let has_waited_for = |name: &str, part: &str| {
            self.steps.iter().any(|step| {
                step["until"] == true
                    && step["request"]["path"] == format!("/connectors/{name}/{part}")
            })
        };
        match key.split_once(":connector-") {
            // A connector may be deleted before its first record.
            Some((_, name)) => has_waited_for(name, "topics"),
            None if record["topic"] == "offsets" => {
                has_waited_for(text(&parse_body(key)[0]), "offsets")
            }
            None => {
                !["UNASSIGNED", "RESTARTING"]
                    .contains(&text(&parse_body(text(&record["value"]))["state"]))
                    && !self.is_passing(record)
            }
        }
    }

    /// Whether it is a status that no response shows, or a task config that a race left behind.
    fn is_passing(&self, record: &Value) -> bool {
        let (key, value) = (text(&record["key"]), parse_body(text(&record["value"])));
        let has_race = self.steps.iter().any(|step| step["race"] == true);
        let is_paused_by_stop = key.starts_with("status-task-")
            && value["state"] == "PAUSED"
            && !self
                .steps
                .iter()
                .any(|step| text(&step["request"]["path"]).ends_with("/pause"));
        is_paused_by_stop || (has_race && key.starts_with("task-"))
    }

    fn find(&self, recorded: &Value, written: &[Value]) -> Result<(), String> {
        let key = text(&recorded["key"]);
        let comparable = |record: &Value| json!({ "partition": record["partition"], "value": parse_body(text(&record["value"])) });
        let mut expected = comparable(recorded);
        if recorded["topic"] == "offsets" {
            let as_recorded = key.replace(&self.marks["<dir>"], RECORDED_FOLDER);
            alike(
                &recorded["partition"],
                &json!(partition_for_key(as_recorded.as_bytes(), 25)),
            )?;
            expected["partition"] = json!(partition_for_key(key.as_bytes(), 25));
        }
        let candidates: Vec<_> = written
            .iter()
            .filter(|record| record["key"] == key)
            .map(comparable)
            .collect();
        among(&[expected], &candidates, alike).map_err(|difference| format!("{key}{difference}"))
    }
}
