//! Settings of groups.

use std::net::SocketAddr;

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::describe_configs_request::DescribeConfigsResource;
use klamm_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use klamm_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};

use super::Connection;
use super::topic::patiently;
use crate::failure::{Result, accepted};

const ALTER_VERSION: i16 = 1;
const DESCRIBE_VERSION: i16 = 4;
const GROUP: i8 = 32;
const SET: i8 = 0;

/// Stores a setting, and waits until every node has it.
pub(crate) fn set_group_setting(
    nodes: &[SocketAddr],
    group: &str,
    (name, value): (&str, &str),
) -> Result<()> {
    let configs = vec![AlterableConfig {
        name: name.into(),
        config_operation: SET,
        value: Some(value.into()),
    }];
    let resources = vec![AlterConfigsResource {
        resource_type: GROUP,
        resource_name: group.into(),
        configs,
    }];
    let request = IncrementalAlterConfigsRequest {
        resources,
        validate_only: false,
    };
    for response in Connection::open(nodes[0])?
        .call(&request, ALTER_VERSION)?
        .responses
    {
        accepted("IncrementalAlterConfigs", response.error_code)?;
    }
    let resource = DescribeConfigsResource {
        resource_type: GROUP,
        resource_name: group.into(),
        configuration_keys: Some(vec![name.into()]),
    };
    let request = DescribeConfigsRequest {
        resources: vec![resource],
        ..Default::default()
    };
    for address in nodes {
        let mut connection = Connection::open(*address)?;
        patiently(|| {
            let response = connection.call(&request, DESCRIBE_VERSION)?;
            let mut settings = response.results.iter().flat_map(|result| &result.configs);
            match settings.any(|setting| setting.value.as_deref() == Some(value)) {
                true => Ok(()),
                false => accepted("DescribeConfigs", ErrorCode::INVALID_CONFIG),
            }
        })?;
    }
    Ok(())
}
