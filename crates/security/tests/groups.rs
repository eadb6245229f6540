//! Groups: how they are read from a token, and how ACLs count them.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use klamm_security::acl::{Acl, Authorizer, Operation, PatternType, Permission, ResourceType};
use klamm_security::sasl::oauthbearer::groups;
use klamm_security::{Groups, Principal};
use serde_json::{Value, json};

fn read(claims: &Value, claim: &str) -> Option<String> {
    let token = format!("e30.{}.", BASE64_URL_SAFE_NO_PAD.encode(claims.to_string()));
    groups(&token, claim)
        .ok()
        .map(|groups| groups.names().join("|"))
}

#[test]
fn a_token_gives_all_its_groups_or_is_refused() {
    let cases = [
        (json!({"g": ["b", "a", "b", ""]}), "g", Some("a|b")),
        (json!({"g": "a, b"}), "g", Some("a, b")),
        (json!({}), "g", Some("")),
        (
            json!({"access": {"my.app": {"roles": ["a"]}}}),
            "access.my.app.roles",
            Some("a"),
        ),
        (
            json!({"https://a.example/g": ["a"]}),
            "https://a.example/g",
            Some("a"),
        ),
        (json!({"g": ["a", 1]}), "g", None),
        (json!({"g": {"a": true}}), "g", None),
        (json!({"g": vec!["a"; Groups::COUNT_MAX + 1]}), "g", None),
        (json!({"_claim_names": {"groups": "src1"}}), "groups", None),
        (json!({"hasgroups": true}), "groups", None),
    ];
    for (claims, claim, expected) in cases {
        assert_eq!(read(&claims, claim).as_deref(), expected, "{claims}");
    }
}

#[test]
fn an_entry_for_a_group_counts_for_its_members_only() {
    let entry = |permission, principal: &str, topic| {
        let resource = (ResourceType::Topic, PatternType::Literal, topic);
        Acl::new(
            permission,
            principal.parse().unwrap(),
            "*",
            Operation::Write,
            resource,
        )
    };
    let authorizer = Authorizer::new("Group:operators;Group:*", false)
        .unwrap()
        .with_entries([
            entry(Permission::Allow, "Group:shop", "orders"),
            entry(Permission::Allow, "User:boss", "orders"),
            entry(Permission::Deny, "Group:interns", "*"),
            entry(Permission::Allow, "Group:*", "news"),
        ]);
    let cases: [(&str, &[&str], _); 7] = [
        ("ann", &["shop"], [true, true, true]),
        ("ann", &["shop", "interns"], [false, false, false]),
        ("boss", &["interns"], [false, false, false]),
        ("ann", &["operators", "interns"], [true, true, true]),
        ("ann", &["boss", "*"], [false, true, true]),
        ("shop", &[], [false, false, false]),
        ("operators", &[], [false, false, false]),
    ];
    for (user, names, expected) in cases {
        let (user, groups) = (
            Principal::user(user),
            Groups::from_iter(names.iter().copied()),
        );
        let (host, write, kind) = ([127, 0, 0, 1].into(), Operation::Write, ResourceType::Topic);
        let may = |topic| {
            authorizer
                .decide_with_groups(&user, &groups, host, write, kind, topic)
                .allowed
        };
        let any = authorizer.allows_any_with_groups(&user, &groups, host, write, kind);
        assert_eq!(
            [may("orders"), may("news"), any],
            expected,
            "{user} in {names:?}"
        );
    }
}
