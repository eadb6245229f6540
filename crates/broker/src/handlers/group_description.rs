//! The rights for describing consumer, share and streams groups. A description names topics, so the client
//! has to be allowed to describe the group and all of them.

/// Returns the `DescribedGroup`s for a request. `$describe` is the shard's method, and `$topics` lists the
/// topics in its result. The three responses have the same fields, but no type in common.
macro_rules! describe_groups {
    ($context:ident, $request:ident, $protocol:ident, $describe:ident, $topics:ident) => {{
        $context.check_repeats($request.group_ids.iter())?;
        let protocol = $crate::coordinators::group_protocols::GroupProtocol::$protocol;
        let is_off = protocol.refusal($context.broker).is_some();

        let describe = |group_id: &str| {
            let broker = $context.broker;
            let resource = $crate::security::authorization::Resource::Group(group_id);
            let refused = |error_code, message: Option<&'static str>| DescribedGroup {
                error_code,
                error_message: message.map(Into::into),
                group_id: group_id.to_owned().into(),
                ..DescribedGroup::default()
            };

            if is_off {
                return refused(klamm_protocol::ErrorCode::UNSUPPORTED_VERSION, None);
            }
            if let Err(error_code) =
                $context.check(klamm_security::acl::Operation::Describe, resource)
            {
                return refused(error_code, None);
            }
            if group_id.is_empty() {
                return refused(klamm_protocol::ErrorCode::INVALID_GROUP_ID, None);
            }

            let mut group = broker
                .coordinators()
                .groups()
                .read(broker.coordinators().group_partition(group_id), |shard| {
                    shard.$describe(group_id)
                });
            if let Err(error_code) = $context.check_visible($topics(&group)) {
                return refused(
                    error_code,
                    Some("the group uses topics that the client is not authorized to describe"),
                );
            }

            let is_asked = $request.include_authorized_operations && !group.error_code.is_error();
            group.authorized_operations =
                broker
                    .security()
                    .operations_if_asked($context.peer, is_asked, resource);
            group
        };

        $request
            .group_ids
            .iter()
            .map(|group_id| describe(group_id))
            .collect()
    }};
}

pub(super) use describe_groups;
