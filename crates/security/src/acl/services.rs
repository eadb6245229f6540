//! The resources of services: connectors, subjects, secrets, plug-ins and masks.
//!
//! Kafka's ACLs have no types for them, so they are topic resources with names that no topic can
//! have. A grant on the topic `*` matches these names too, although its author rarely means them.

use super::ResourceType;

/// The nodes' setting with which a grant on `*` matches none of these resources.
pub const TOPICS_ONLY: &str = "klamm.acl.wildcard.topics.only";

/// Kafka's authorized operations use only the lower half of their field.
const UPPER_HALF: u32 = 16;
/// No operation has the code 0, so its bit says that the upper half is filled.
const IS_FILLED: i32 = 1;

/// Returns whether this is the resource of a service.
pub fn is_resource(kind: ResourceType, name: &str) -> bool {
    kind == ResourceType::Topic && name.starts_with('/')
}

/// Adds to the authorized operations on such a resource those that need no grant on `*`.
pub fn with_named_bits(authorized: i32, named: i32) -> i32 {
    authorized | ((named | IS_FILLED) << UPPER_HALF)
}

/// Returns the operations that [`with_named_bits`] has added; `None` if the broker added none.
pub fn named_bits(authorized: i32) -> Option<i32> {
    let upper = authorized >> UPPER_HALF;
    (authorized > 0 && upper & IS_FILLED != 0).then_some(upper & !IS_FILLED)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::Operation::{All, AlterConfigs, Delete, DescribeConfigs, Read};
    use crate::acl::PatternType::{Literal, Prefixed};
    use crate::acl::Permission::{Allow, Deny};
    use crate::acl::ResourceType::{Group, Topic};
    use crate::acl::{Acl, Authorizer};
    use crate::{Groups, Principal};

    #[test]
    fn the_setting_takes_only_the_grants_on_all_topics_from_services() {
        let ann = Principal::user("ann");
        let team: Principal = "Group:shop".parse().unwrap();
        let acls = [
            Acl::new(Allow, ann.clone(), "*", All, (Topic, Literal, "*")),
            Acl::new(Allow, ann.clone(), "*", All, (Group, Literal, "*")),
            Acl::new(Deny, ann.clone(), "*", Delete, (Topic, Literal, "*")),
            Acl::new(Allow, team, "*", All, (Topic, Prefixed, "/connectors/shop")),
        ];
        let groups = Groups::from_iter(["shop"]);
        let host = [10, 0, 0, 1].into();

        // Each row ends with the decisions without the setting and with it.
        let table = [
            (Read, Topic, "orders", [true, true]),
            (Read, Group, "/billing", [true, true]),
            (DescribeConfigs, Topic, "/connectors/pay", [true, false]),
            (AlterConfigs, Topic, "/connectors/shop", [true, true]),
            (Delete, Topic, "/connectors/shop", [false, false]),
        ];
        for (operation, kind, name, expected) in table {
            let authorizers = [false, true].map(|is_set| {
                let open = Authorizer::new("", true).unwrap();
                open.with_wildcard_for_topics_only(is_set)
                    .with_entries(acls.clone())
            });
            for (authorizer, is_allowed) in authorizers.iter().zip(expected) {
                let decision =
                    authorizer.decide_with_groups(&ann, &groups, host, operation, kind, name);
                assert_eq!(decision.allowed, is_allowed, "{operation:?} {name}");
                if is_resource(kind, name) {
                    let by_name = authorizer.allows_by_name(&ann, &groups, host, operation, name);
                    assert_eq!(by_name, expected[1], "{operation:?} {name}");
                }
            }
        }
    }

    #[test]
    fn no_answer_of_kafka_has_named_operations() {
        for authorized in [i32::MIN, -1, 0, 0xdf8] {
            assert_eq!(named_bits(authorized), None);
        }
        for named in [0, 0xdf8] {
            assert_eq!(named_bits(with_named_bits(0xdf8, named)), Some(named));
        }
    }
}
