//! Steps that send a request and compare the response.

use serde_json::{Value, json};

use super::differences::drop_foreign_plugins;
use super::http::{exchange, parse_body};
use super::likeness::{alike, within};
use super::{Scenario, repeated, text};
use crate::golden::broker::items;

impl Scenario {
    pub(super) async fn request(&self, step: &Value) -> Result<(), String> {
        let request = &step["request"];
        if step["race"] == true {
            return Ok(());
        }
        let address = request["worker"]
            .as_str()
            .unwrap_or(&self.marks["<worker>"]);
        let check = async || {
            self.compare(
                request,
                step["response"].clone(),
                exchange(address, request).await,
            )
        };
        // A restart's plan shows the statuses, and those of the restart before may still be on their way.
        let is_repeated = step["until"] == true || text(&request["path"]).contains("/restart?");
        let checked = if is_repeated {
            repeated(check).await
        } else {
            check().await
        };
        checked.map_err(|difference| {
            format!("{} {}: {difference}", request["method"], request["path"])
        })?;
        if text(&request["path"]).ends_with("/topics/reset") {
            self.has_reset_topics.set(true);
        }
        let has_changed = request["method"] != "GET"
            && text(&request["path"]).starts_with("/connectors")
            && step["response"]["status"].as_u64() < Some(300);
        if has_changed {
            repeated(async || self.check_settled().await).await
        } else {
            Ok(())
        }
    }

    fn compare(
        &self,
        request: &Value,
        mut recorded: Value,
        mut actual: Value,
    ) -> Result<(), String> {
        recorded["body"] = parse_body(text(&recorded["body"]));
        self.adjust(request, &mut recorded, &actual);
        [&mut recorded, &mut actual]
            .into_iter()
            .for_each(drop_foreign_plugins);
        alike(&recorded["status"], &actual["status"])
            .map_err(|status| format!("{status} {:.500}", actual["body"].to_string()))?;
        for (name, value) in recorded["headers"].as_object().into_iter().flatten() {
            let expected = if text(value).ends_with(" GMT") {
                "<any> GMT"
            } else {
                text(value)
            };
            within(
                &json!({ name.to_lowercase(): expected }),
                &actual["headers"],
            )?;
        }
        alike(
            &recorded["headers"]["Access-Control-Allow-Origin"],
            &actual["headers"]["access-control-allow-origin"],
        )?;
        match (recorded.get("validation"), recorded.get("body_contains")) {
            (Some(summary), _) => within(summary, &with_errors(actual["body"].take())),
            (_, Some(members)) => within(members, &actual["body"]),
            _ => alike(&recorded["body"], &actual["body"]),
        }
    }

    /// Checks that every running connector has tasks for its settings. The recording gave the workers time
    /// for that.
    async fn check_settled(&self) -> Result<(), String> {
        let get = async |path: &str| {
            exchange(
                &self.marks["<worker>"],
                &json!({ "method": "GET", "path": path }),
            )
            .await["body"]
                .take()
        };
        let all = get("/connectors?expand=status&expand=info").await;
        for name in items(&get("/connectors").await).iter().map(text) {
            let (status, info) = (&all[name]["status"], &all[name]["info"]);
            let (tasks, is_running) = (
                items(&status["tasks"]),
                status["connector"]["state"] == "RUNNING",
            );
            let is_moving =
                |job: &Value| ["", "UNASSIGNED", "RESTARTING"].contains(&text(&job["state"]));
            let needs_tasks = is_running && info["config"]["fail.task.configs"].is_null();
            if is_moving(&status["connector"])
                || tasks.iter().any(is_moving)
                || (needs_tasks && tasks.is_empty())
            {
                return Err(format!("{name} does not settle: {status}"));
            }
            if needs_tasks && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
                within(
                    &info["config"],
                    &get(&format!("/connectors/{name}/tasks")).await[0]["config"],
                )?;
            }
        }
        Ok(())
    }
}

/// Adds the errors by setting to the result of a validation.
fn with_errors(mut infos: Value) -> Value {
    let failed = items(&infos["configs"])
        .iter()
        .map(|it| &it["value"])
        .filter(|it| !items(&it["errors"]).is_empty());
    infos["errors"] = failed
        .map(|it| (text(&it["name"]), it["errors"].clone()))
        .collect();
    infos
}
