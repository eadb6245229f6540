//! AlterConfigs v0–2: replaces all settings of a resource.

use klamm_protocol::messages::AlterConfigsRequest;
use klamm_protocol::messages::alter_configs_request::AlterConfigsResource;
use klamm_protocol::messages::alter_configs_response::{
    AlterConfigsResourceResponse, AlterConfigsResponse,
};
use klamm_protocol::{ErrorCode, Reader};

use crate::handlers::config_changes::{self, Answer, Order, RequestedChanges, ResourceChanges};
use crate::handlers::forwarding;
use crate::requests::RequestContext;
use crate::response::HandlerResult;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let mut request: AlterConfigsRequest<'_> = context.decode(&mut body)?;

    let mut refused = Vec::new();
    for resource in std::mem::take(&mut request.resources) {
        match config_changes::authorize(context, &asked(&resource)) {
            Ok(()) => request.resources.push(resource),
            Err((error_code, message)) => {
                refused.push(answer(resource, (error_code, Some(message.into()))));
            }
        }
    }

    let request = request.into_static();
    let by_broker = context.peer.is_through_broker();
    context.decide(move |controller, _| {
        let mut decision = controller.alter_configs(&request, by_broker);
        decision.response.responses.extend(refused);
        decision
    })
}

/// Decides what this node decides, and has the active controller carry out the rest.
pub(crate) fn prepare(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: AlterConfigsRequest<'_> = context.decode(&mut body)?;
    let validate_only = request.validate_only;

    let asked: Vec<_> = request.resources.iter().map(asked).collect();
    let order = Order::of(&asked);
    // This node answers for loggers, and for resources that are repeated, not allowed, or invalid with its own file.
    // `part` separates those from the resources that go to the controller.
    let verdicts = config_changes::judge(context, &asked, validate_only);
    let (resources, answered) = config_changes::part(request.resources, verdicts);
    let answered: Vec<_> = answered
        .into_iter()
        .map(|(resource, result)| answer(resource, result))
        .collect();

    let left = AlterConfigsRequest {
        resources,
        validate_only,
    }
    .into_static();
    let others = if left.resources.is_empty() {
        None
    } else {
        Some(forwarding::forward_request(context, &left)?)
    };

    context.respond_after(async move {
        let mut response = match others {
            Some(others) => others.await?,
            None => AlterConfigsResponse::default(),
        };
        // The answers of both nodes are put back into the order of the request.
        response.responses.extend(answered);
        response
            .responses
            .sort_by_key(|result| order.position(result.resource_type, &result.resource_name));
        Ok(response)
    })
}

fn asked<'r>(resource: &'r AlterConfigsResource<'_>) -> ResourceChanges<'r> {
    let settings = resource
        .configs
        .iter()
        .map(|config| (&*config.name, config.value.as_deref()));
    ResourceChanges {
        resource_type: resource.resource_type,
        resource_name: &resource.resource_name,
        wanted: RequestedChanges::Whole(settings.collect()),
    }
}

fn answer(
    resource: AlterConfigsResource<'_>,
    (error_code, error_message): Answer,
) -> AlterConfigsResourceResponse<'static> {
    AlterConfigsResourceResponse {
        error_code,
        error_message,
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.into_owned().into(),
    }
}

pub(crate) fn refuse(
    context: &RequestContext<'_>,
    mut body: Reader<'_>,
    error_code: ErrorCode,
) -> HandlerResult {
    let request: AlterConfigsRequest<'_> = context.decode(&mut body)?;
    let resources = request.resources.into_iter();
    let responses = resources
        .map(|resource| answer(resource, (error_code, None)))
        .collect();
    context.respond(&AlterConfigsResponse {
        responses,
        ..Default::default()
    })
}
