//! Finds out which program and version each node of a cluster runs, with requests that Kafka also answers.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use klamm_broker::VERSION_SETTING;
use klamm_client::{Admin, ErrorCode};
use klamm_operations::health::Node;
use klamm_protocol::messages::DescribeConfigsRequest;
use klamm_protocol::messages::describe_configs_request::DescribeConfigsResource;

use crate::connection::Connection;

/// A node that is down, or a controller behind a firewall, must not hold up the description.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);
/// Resource types of DescribeConfigs.
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;

#[derive(Debug, PartialEq)]
pub(super) enum Software {
    /// The version is `None` for releases that do not report it.
    Klamm(Option<String>),
    Kafka,
}

impl Software {
    pub(super) fn name(&self) -> &'static str {
        if *self == Self::Kafka {
            "kafka"
        } else {
            "klamm"
        }
    }

    pub(super) fn version(&self) -> Option<&str> {
        if let Self::Klamm(version) = self {
            version.as_deref()
        } else {
            None
        }
    }
}

impl fmt::Display for Software {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())?;
        if let Some(version) = self.version() {
            write!(f, " {version}")?;
        }
        Ok(())
    }
}

/// Asks all nodes at once. Leaves out those that do not answer, or do not allow DescribeConfigs.
pub(super) async fn of_nodes(
    connection: &Connection,
    admin: &Admin,
    nodes: &[Node],
) -> BTreeMap<i32, Software> {
    let mut asked = Vec::new();
    for node in nodes.iter().filter(|node| !node.is_fenced) {
        let admin = match (node.is_broker, &node.address) {
            (true, _) => Some(admin.clone()),
            (false, address) => address
                .as_ref()
                .and_then(|address| connection.controllers_admin(address).ok()),
        };
        if let Some(admin) = admin {
            let answer = tokio::time::timeout(ANSWER_TIME_MAX, ask(admin, node.id, node.is_broker));
            asked.push((node.id, tokio::spawn(answer)));
        }
    }

    let mut found = BTreeMap::new();
    for (id, answer) in asked {
        if let Ok(Ok(Some(software))) = answer.await {
            found.insert(id, software);
        }
    }
    found
}

/// Asks one node. A controller's client knows only that node, and cannot address it by its id.
async fn ask(admin: Admin, id: i32, is_broker: bool) -> Option<Software> {
    let resource = |resource_type, configuration_keys| DescribeConfigsResource {
        resource_type,
        resource_name: id.to_string().into(),
        configuration_keys,
    };
    let resources = vec![
        resource(BROKER, Some(vec![VERSION_SETTING.into()])),
        resource(BROKER_LOGGER, None),
    ];
    let request = DescribeConfigsRequest {
        resources,
        ..DescribeConfigsRequest::default()
    };

    let results = admin
        .connection(is_broker.then_some(id))
        .await
        .ok()?
        .call(&request)
        .await
        .ok()?
        .results;

    let of = |kind| results.iter().find(|result| result.resource_type == kind);
    let settings = of(BROKER).filter(|result| !result.error_code.is_error())?;
    let loggers = of(BROKER_LOGGER)?;
    let version = settings
        .configs
        .iter()
        .find(|config| config.name == VERSION_SETTING)
        .and_then(|config| config.value.as_deref());

    // A release of Klamm that does not report its version has one logger, or refuses the request for them. Kafka has
    // one for each class.
    let is_klamm = version.is_some()
        || loggers.configs.len() == 1
        || loggers.error_code == ErrorCode::INVALID_REQUEST;
    Some(if is_klamm {
        Software::Klamm(version.map(str::to_owned))
    } else {
        Software::Kafka
    })
}
