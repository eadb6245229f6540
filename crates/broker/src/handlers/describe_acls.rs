//! DescribeAcls v1–3: the access control entries that match a filter.

use std::collections::BTreeMap;

use klamm_metadata::acl_filter::AclFilter;
use klamm_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use klamm_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use klamm_protocol::{ErrorCode, Reader};

use crate::requests::RequestContext;
use crate::response::HandlerResult;

/// The error message for ACL requests to a broker without an authorizer.
pub(super) const NO_AUTHORIZER: &str = "authorizer.class.name is not set, so there are no ACLs";

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: DescribeAclsRequest<'_> = context.decode(&mut body)?;
    let filter = AclFilter::from(&request);
    let refused = |error_code, message: &'static str| DescribeAclsResponse {
        error_code,
        error_message: Some(message.into()),
        ..Default::default()
    };

    if context.broker.security().authorizer().is_none() {
        return context.respond(&refused(ErrorCode::SECURITY_DISABLED, NO_AUTHORIZER));
    }
    if !filter.is_known() {
        let message = "the ACL filter contains an unknown type";
        return context.respond(&refused(ErrorCode::INVALID_REQUEST, message));
    }

    let image = context.broker.image();
    let mut resources: BTreeMap<(i8, String, i8), Vec<AclDescription<'static>>> = BTreeMap::new();
    let candidates = image.acls.candidates(&filter);
    for entry in candidates.iter().filter(|entry| filter.matches(entry)) {
        let resource = (
            entry.resource_type,
            entry.resource_name.to_string(),
            entry.pattern_type,
        );
        resources.entry(resource).or_default().push(AclDescription {
            principal: entry.principal.to_string().into(),
            host: entry.host.to_string().into(),
            operation: entry.operation,
            permission_type: entry.permission_type,
        });
    }

    let resources = resources
        .into_iter()
        .map(
            |((resource_type, name, pattern_type), acls)| DescribeAclsResource {
                resource_type,
                resource_name: name.into(),
                pattern_type,
                acls,
            },
        );
    context.respond(&DescribeAclsResponse {
        resources: resources.collect(),
        ..Default::default()
    })
}
