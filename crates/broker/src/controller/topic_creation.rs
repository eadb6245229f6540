//! Topics that a node creates by itself.

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::CreateTopicsRequest;
use klamm_protocol::messages::create_topics_request::CreatableTopic;

use super::ControllerClient;

/// Topics that were not created, and why.
pub(crate) type Failures = Vec<CreationFailure>;

pub(crate) struct CreationFailure {
    pub(crate) name: String,
    pub(crate) reason: String,
    /// The controller's answer; `None` if it gave none.
    pub(crate) code: Option<ErrorCode>,
}

impl ControllerClient {
    /// Creates topics that a client needs without having asked for them. Says which could not be.
    pub(crate) async fn create_topics(&self, topics: Vec<CreatableTopic<'static>>) -> Failures {
        let request = CreateTopicsRequest {
            topics,
            // The wait is limited by `ask_controller` below.
            timeout_ms: i32::MAX,
            ..CreateTopicsRequest::default()
        };
        let names: Vec<String> = request
            .topics
            .iter()
            .map(|topic| topic.name.to_string())
            .collect();
        // A broker that has lost its cluster would only keep its client waiting for that timeout.
        if self.node().is_cut_off() {
            return names
                .into_iter()
                .map(|name| CreationFailure {
                    name,
                    reason: "this broker has lost contact with the cluster".to_owned(),
                    code: None,
                })
                .collect();
        }

        let asked = self
            .ask_controller(request, self.node().controller_timeout())
            .await;
        let response = match asked {
            Ok(response) => response,
            Err(error) => {
                let reason = error.to_string();
                for name in &names {
                    tracing::warn!("topic {name} was not created automatically: {reason}");
                }
                return names
                    .into_iter()
                    .map(|name| CreationFailure {
                        name,
                        reason: reason.clone(),
                        code: None,
                    })
                    .collect();
            }
        };

        let failed = response
            .topics
            .iter()
            .filter(|topic| topic.error_code.is_error());
        // Another request may have been faster.
        let failed = failed.filter(|topic| topic.error_code != ErrorCode::TOPIC_ALREADY_EXISTS);
        let failures: Failures = failed
            .map(|topic| {
                let message = topic.error_message.as_deref().unwrap_or_default();
                CreationFailure {
                    name: topic.name.to_string(),
                    reason: format!("{}: {message}", topic.error_code),
                    code: Some(topic.error_code),
                }
            })
            .collect();
        for CreationFailure { name, reason, .. } in &failures {
            tracing::warn!("topic {name} was not created automatically: {reason}");
        }

        // The caller looks the topics up next, and this node's metadata lags a moment. The wait is bounded.
        let created = response
            .topics
            .iter()
            .filter(|topic| !topic.error_code.is_error());
        let created: Vec<_> = created.map(|topic| &*topic.name).collect();
        self.node()
            .wait_for_image(|image| {
                created
                    .iter()
                    .all(|name| image.topics.by_name(name).is_some())
            })
            .await;
        failures
    }
}
