//! The authorizer.

use klamm_security::Principal;
use klamm_security::acl::{Acl, Authorizer, Operation, PatternType, Permission, ResourceType};
use serde_json::Value;

/// `ALLOW User:a * READ TOPIC LITERAL t`. Names may hold spaces, so the first words are taken off.
fn acl(text: &str) -> Acl {
    let words: Vec<_> = text.splitn(7, ' ').collect();
    let &[permission, principal, host, operation, kind, pattern, name] = words.as_slice() else {
        panic!("{text}");
    };
    let pattern = PatternType::from_name(pattern).unwrap();
    Acl::new(
        Permission::from_name(permission).unwrap(),
        principal.parse::<Principal>().unwrap(),
        host,
        Operation::from_name(operation).unwrap(),
        (ResourceType::from_name(kind).unwrap(), pattern, name),
    )
}

fn authorizer(case: &Value) -> Authorizer {
    let super_users = case["super_users"].as_str().unwrap_or_default();
    let allows = case["allow_everyone_if_no_acl"].as_bool().unwrap_or(false);
    let acls = case["acls"]
        .as_array()
        .unwrap()
        .iter()
        .map(|text| acl(text.as_str().unwrap()));
    Authorizer::new(super_users, allows)
        .unwrap()
        .with_entries(acls)
}

fn decide(authorizer: &Authorizer, question: &str) -> &'static str {
    let words: Vec<_> = question.splitn(5, ' ').collect();
    let principal: Principal = words[0].parse().unwrap();
    let host = words[1].parse().unwrap();
    let (Some(operation), Some(kind)) = (
        Operation::from_name(words[2]),
        ResourceType::from_name(words[3]),
    ) else {
        return "error";
    };
    let allowed = match words.get(4) {
        Some(name) => {
            authorizer
                .decide(&principal, host, operation, kind, name)
                .allowed
        }
        None => authorizer.allows_any(&principal, host, operation, kind),
    };
    if allowed { "yes" } else { "no" }
}

#[test]
fn decisions() {
    let mut results = Vec::new();
    for case in super::cases("acl/decisions.jsonl") {
        let authorizer = authorizer(&case);
        for field in ["decisions", "any_resource_of_type"] {
            for line in case[field].as_array().into_iter().flatten() {
                let (question, answer) = line.as_str().unwrap().rsplit_once(' ').unwrap();
                let title = format!("{}: {question}", super::text(&case, "title"));
                results.push((
                    title,
                    decide(&authorizer, question).to_owned(),
                    answer.to_owned(),
                ));
            }
        }
    }
    super::compare(results);
}
