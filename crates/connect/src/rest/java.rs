//! The connectors of a Java worker, behind this worker's routes.
//!
//! A name belongs to one of the two workers, since two sinks of one name would share a consumer group. A request
//! comes here after its route's right was checked, and the answer is filtered as one of this worker's would be.
//!
//! The Java worker enforces no topic scope, and Klamm cannot know what its classes do with their settings. So where
//! rights are checked, only an administrator of the cluster may give settings to the Java worker.
//!
//! The caller's `Sight` decides on that filtering. Without `has_secrets`, most values of settings are hidden.
//! Without `has_messages`, errors and a source's offsets are withheld, since they can quote records.

use std::sync::Arc;

use axum::http::{Method, StatusCode};
use axum::response::Response;
use klamm_client::AclOperation::AlterConfigs;
use serde_json::{Map, Value, json};

use super::connectors::catch_up;
use super::{Answer, Request, empty, path, reply, set_header, withheld};
use crate::config::Settings;
use crate::herder::{Herder, Refusal};
use crate::java_worker::{Claim, JAVA_WORKER, JavaWorker, RELAY_HEADER, Reply};
use crate::rest_client::CANNOT_COMPLETE;
use crate::rights::{RedactedSettings, Sight, by_name};
use crate::store::config_state::TargetState;
use crate::validation::SubmittedSettings;

const CLASS: &str = "connector.class";

/// The Java worker, as one request uses it.
pub(super) struct Java<'r> {
    request: &'r Request,
    worker: &'r Arc<JavaWorker>,
}

/// The worker that takes a connector's settings.
pub(super) enum Placement {
    /// The claim on a new name has to last until the connector is stored.
    Here { _claim: Option<Claim> },
    /// The Java worker has given this answer.
    There(Response),
}

impl<'r> Java<'r> {
    /// `None` if the worker's settings name no Java worker.
    pub(super) fn of(request: &'r Request) -> Result<Option<Self>, Refusal> {
        let Some(worker) = &request.herder.settings.java_worker else {
            return Ok(None);
        };
        if request.header(RELAY_HEADER).is_some() {
            let message = format!(
                "{JAVA_WORKER} points to a Klamm worker, but must point to an Apache Kafka worker"
            );
            return Err(Refusal::new(508, message));
        }
        Ok(Some(Self { request, worker }))
    }

    /// Answers a request about the connector that the path names. `None` if this worker has to answer it.
    pub(super) async fn answer_for_connector(&self) -> Result<Option<Response>, Refusal> {
        let request = self.request;
        // These are the segments after `/connectors/NAME`.
        let rest = Vec::from_iter(request.path[2..].iter().map(String::as_str));
        let method = &request.head.method;
        // New settings may create a connector in either worker, so `place` decides on them.
        let is_put = rest == ["config"] && method == Method::PUT;
        if is_put || is_own(&request.herder, request.name()).await {
            return Ok(None);
        }

        let name = request.name();
        let sight = request.sight(name).await?;
        let is_patch = rest == ["config"] && method == Method::PATCH;
        if is_patch {
            self.require_administrator().await?;
            if !sight.has_secrets {
                let message = format!(
                    "User is denied a PATCH of a connector in the Java worker, which could send a stored secret \
                     elsewhere. Replace all settings, or obtain {}",
                    by_name(AlterConfigs, name)
                );
                return Err(Refusal::new(403, message));
            }
        }
        let Reply { status, mut body } = self.relay(request.body.to_vec()).await?;

        let guards_offsets = method.is_safe() && !sight.has_messages;
        match rest[..] {
            // Such an error can quote the settings.
            ["offsets"] if guards_offsets && status.is_server_error() => {
                return Err(Refusal::new(status.as_u16(), withheld::note(name)));
            }
            _ if !status.is_success() => {}
            [] => filter_settings(sight, body.get_mut("config")),
            // The author of a patch may see the secrets, as was checked above.
            ["config"] if !is_patch => filter_settings(sight, Some(&mut body)),
            ["tasks"] => {
                for task in body.as_array_mut().into_iter().flatten() {
                    filter_settings(sight, task.get_mut("config"));
                }
            }
            ["offsets"] if guards_offsets && !are_of_sink(&body) => {
                return Err(withheld::offsets(name));
            }
            ["status" | "restart"] | ["tasks", _, "status"] => {
                withheld::filter_status(sight, name, &mut body)
            }
            _ => {}
        }
        respond(Reply { status, body }).map(Some)
    }

    /// Decides which worker takes these settings, and sends them on if that is the Java worker.
    pub(super) async fn place(
        &self,
        name: &str,
        submitted: &SubmittedSettings,
        initial: Option<TargetState>,
        may_replace: bool,
    ) -> Result<Placement, Refusal> {
        // All creations pass the leader, so its claims keep two of them from taking one name.
        let herder = &self.request.herder;
        herder.check_leader()?;
        let class = submitted.get(CLASS).and_then(Option::as_deref);
        let is_foreign = class.is_some_and(|class| is_lacking(herder, class));
        let taken =
            |owner: &str| Refusal::new(409, format!("Connector {name} already exists in {owner}"));

        // The claim reserves the name, and is `None` if another request has it. It is taken before the look-ups, so
        // that they stay true. A connector that is here already can be replaced without it.
        let claim = self.worker.claim(name);
        if is_own(herder, name).await {
            return if is_foreign {
                Err(taken("Klamm's worker"))
            } else {
                Ok(Placement::Here { _claim: claim })
            };
        }
        let claim = claim.ok_or_else(|| {
            let message =
                format!("{CANNOT_COMPLETE} because another request is storing connector {name}");
            Refusal::new(409, message)
        })?;

        // Both workers have some classes. A connector of such a class stays where it is.
        match self.class_of(name).await? {
            None if !is_foreign => {
                return Ok(Placement::Here {
                    _claim: Some(claim),
                });
            }
            None => {}
            Some(stored) if may_replace && (is_foreign || class == Some(&stored)) => {}
            Some(_) => return Err(taken("the Java worker")),
        }
        self.store(name, submitted, initial, may_replace)
            .await
            .map(Placement::There)
    }

    async fn store(
        &self,
        name: &str,
        submitted: &SubmittedSettings,
        initial: Option<TargetState>,
        may_replace: bool,
    ) -> Answer {
        self.require_administrator().await?;
        // Java trims spaces and control characters off the name in a POST, and would then use a name that was not
        // checked. `connectors::create` has trimmed the spaces before the checks. Both workers store the name in the
        // path of a PUT as it is.
        if name.contains(char::is_control) {
            return Err(Refusal::new(
                400,
                "A connector's name must not have control characters",
            ));
        }

        // The body is serialized again, so that both workers read the same name and settings from it.
        let body = match initial {
            // `PUT /connectors/NAME/config` takes the bare settings, and `POST /connectors` wraps them.
            _ if may_replace => json!(submitted),
            None | Some(TargetState::Started) => json!({ "name": name, "config": submitted }),
            Some(state) => {
                let state = if state == TargetState::Paused {
                    "PAUSED"
                } else {
                    "STOPPED"
                };
                json!({ "name": name, "config": submitted, "initial_state": state })
            }
        };
        let mut response = respond(self.relay(body.to_string().into()).await?)?;
        if response.status() == StatusCode::CREATED {
            set_header(&mut response, "location", &path::location(name));
        }
        Ok(response)
    }

    /// Has the Java worker validate settings. `None` if this worker has their class.
    pub(super) async fn validate(
        &self,
        class: &str,
        submitted: &SubmittedSettings,
    ) -> Result<Option<Response>, Refusal> {
        if !is_lacking(&self.request.herder, class) {
            return Ok(None);
        }

        // A validation runs the connector's code, and resolves its variables.
        self.require_administrator().await?;
        respond(self.relay(json!(submitted).to_string().into()).await?).map(Some)
    }

    /// Returns the definition of the plug-in that the path names. `None` if the Java worker lists no such plug-in.
    pub(super) async fn definition(&self) -> Result<Option<Response>, Refusal> {
        // Kafka's worker would make an instance of any class that it can load.
        let name = self.request.name();
        let is_named = |plugin: &Value| {
            let class = plugin["class"].as_str().unwrap_or_default();
            let simple = class.rsplit('.').next().unwrap_or(class);
            [class, simple, simple.trim_end_matches("Connector")].contains(&name)
        };
        if !self.plugins(false).await?.iter().any(is_named) {
            return Ok(None);
        }
        respond(self.relay(Vec::new()).await?).map(Some)
    }

    /// Returns the entries of `/connector-plugins`.
    pub(super) async fn plugins(&self, connectors_only: bool) -> Result<Vec<Value>, Refusal> {
        let query = format!("connectorsOnly={connectors_only}");
        self.read(&["connector-plugins"], &query).await
    }

    /// Returns the connectors by their names, each with the parts that are asked for, such as `status`.
    pub(super) async fn connectors(&self, parts: &[String]) -> Result<Map<String, Value>, Refusal> {
        if parts.is_empty() {
            let names: Vec<String> = self.read(&["connectors"], "").await?;
            return Ok(names.into_iter().map(|name| (name, json!({}))).collect());
        }

        let query = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(parts.iter().map(|part| ("expand", part)))
            .finish();
        self.read(&["connectors"], &query).await
    }

    /// Returns the settings of all connectors, without their nulls.
    pub(super) async fn all_settings(&self) -> Result<Vec<Settings>, Refusal> {
        let connectors = self.connectors(&["info".to_owned()]).await?;
        let settings = connectors
            .values()
            .map(|parts| texts(&parts["info"]["config"]));
        Ok(settings.collect())
    }

    /// `None` if the Java worker has no such connector.
    async fn class_of(&self, name: &str) -> Result<Option<String>, Refusal> {
        if !self.connectors(&[]).await?.contains_key(name) {
            return Ok(None);
        }
        let settings: Value = self.read(&["connectors", name, "config"], "").await?;
        Ok(Some(
            settings[CLASS].as_str().unwrap_or_default().to_owned(),
        ))
    }

    async fn require_administrator(&self) -> Result<(), Refusal> {
        const REASON: &str =
            "the connector runs in the Java worker, where its settings are not checked";
        match &self.request.rights {
            Some(rights) => rights.require_administrator(REASON).await,
            None => Ok(()),
        }
    }

    /// Sends the request on, with this body.
    async fn relay(&self, body: Vec<u8>) -> Result<Reply, Refusal> {
        let request = self.request;
        let path = Vec::from_iter(request.path.iter().map(String::as_str));
        // `forward` counts the hops within one group of workers.
        let query = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(request.query().filter(|(name, _)| name != "forward"))
            .finish();
        let method = match &request.head.method {
            &Method::HEAD => Method::GET,
            other => other.clone(),
        };
        self.call(method, &path, &query, body).await
    }

    /// Fails if the Java worker does not answer: a list without its connectors would look complete.
    async fn read<T: serde::de::DeserializeOwned>(
        &self,
        path: &[&str],
        query: &str,
    ) -> Result<T, Refusal> {
        let Reply { status, body } = self.call(Method::GET, path, query, Vec::new()).await?;
        if !status.is_success() {
            let text = body["message"].as_str().unwrap_or_default();
            // A rebalance keeps its status and its words, by which clients know that they should try again.
            return Err(match status {
                StatusCode::CONFLICT | StatusCode::INTERNAL_SERVER_ERROR => {
                    Refusal::new(status.as_u16(), text)
                }
                _ => Refusal::new(502, format!("The Java worker returned {status}: {text}")),
            });
        }
        serde_json::from_value(body).map_err(|_| {
            Refusal::new(
                502,
                "The Java worker's response is not a Kafka Connect response",
            )
        })
    }

    async fn call(
        &self,
        method: Method,
        path: &[&str],
        query: &str,
        body: Vec<u8>,
    ) -> Result<Reply, Refusal> {
        let http = self.request.herder.http()?;
        let reply = self.worker.call(&http, method, path, query, body).await;
        reply.map_err(|error| Refusal::new(502, error.to_string()))
    }
}

/// Filters an entry of the Java worker's expanded list of connectors.
pub(super) fn filter_parts(sight: Sight, name: &str, parts: &mut Value) {
    if let Some(status) = parts.get_mut("status") {
        withheld::filter_status(sight, name, status);
    }
    if sight.has_settings {
        filter_settings(sight, parts.pointer_mut("/info/config"));
    } else if let Some(parts) = parts.as_object_mut() {
        parts.retain(|part, _| part == "status");
    }
}

fn filter_settings(sight: Sight, settings: Option<&mut Value>) {
    if let Some(settings) = settings
        && !sight.has_secrets
    {
        *settings = json!(RedactedSettings::without_definition(&texts(settings)).shown);
    }
}

/// Returns whether an answer has only positions in Kafka's partitions.
fn are_of_sink(answer: &Value) -> bool {
    let mut entries = answer["offsets"].as_array().into_iter().flatten();
    entries.all(|entry| {
        let parts = ["partition", "offset"].map(|part| entry[part].as_object());
        let mut names = parts.into_iter().flatten().flat_map(Map::keys);
        names.all(|name| {
            matches!(
                name.as_str(),
                "kafka_topic" | "kafka_partition" | "kafka_offset"
            )
        })
    })
}

/// Returns whether this worker's group has the connector. Another worker may have stored it just now.
async fn is_own(herder: &Herder, name: &str) -> bool {
    if herder.connector(name).is_err() {
        catch_up(herder).await;
    }
    herder.connector(name).is_ok()
}

/// A class with a variable counts as Klamm's, since only Klamm's validation may resolve it.
fn is_lacking(herder: &Herder, class: &str) -> bool {
    !class.contains("${") && herder.plugins.connector(class.trim()).is_none()
}

fn texts(settings: &Value) -> Settings {
    let members = settings.as_object().into_iter().flatten();
    members
        .filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())))
        .collect()
}

fn respond(Reply { status, body }: Reply) -> Answer {
    match body {
        Value::Null => Ok(empty(status.as_u16())),
        body => reply(status.as_u16(), body),
    }
}
