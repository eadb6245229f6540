//! Listing, adding and removing ACLs.
//!
//! In a `Listing`, `by` gives the column before it a sort key, `minor` hides that column on a phone, and `or`
//! renders the table, or its argument if there are no rows. `fields.selects` matches a name against the text of the
//! page's filter.

use klamm_client::{
    Acl, AclFilter, AclOperation, AclResourceType, AdminError, ErrorCode, PatternType, Permission,
    Principal,
};
use klamm_operations::logins::acl_lockout;
use maud::{Html, html};

use super::done;
use crate::address::Fields;
use crate::cluster::View;
use crate::problem::{Problem, Result, only};
use crate::text;
use crate::view::listing::Listing;
use crate::view::table::Column::{Action, Long, Short};
use crate::view::{Page, Tone, badge, empty, form};
use crate::visit::Visit;

pub(super) async fn list(visit: &Visit) -> Result<Page> {
    let mut acls = match visit
        .cluster
        .admin
        .describe_acls(&AclFilter::default())
        .await
    {
        Err(AdminError::Refused { refusal, .. })
            if refusal.code == ErrorCode::SECURITY_DISABLED =>
        {
            let advice = html! {
                "All clients have full access. The setting " code { "authorizer.class.name" }
                " turns ACLs on."
            };
            return Ok(Page::new(
                "ACLs",
                empty("This cluster does not use ACLs", advice),
            ));
        }
        acls => acls?,
    };

    let fields = &visit.fields;
    acls.retain(|acl| {
        fields.selects(&acl.principal.to_string()) || fields.selects(&acl.resource_name)
    });
    acls.sort_by_cached_key(|acl| {
        (
            acl.principal.clone(),
            acl.resource_type,
            acl.resource_name.clone(),
            acl.operation,
            acl.host.clone(),
        )
    });

    // The number gives each row's confirmation dialog an id of its own.
    let rows: Vec<_> = acls.iter().zip(1..).collect();
    let table = Listing::new(visit, &rows)
        .column(Long("Principal"), |(acl, _)| text::name(&acl.principal.to_string()))
        .by("principal", |(acl, _)| acl.principal.to_string())
        .column(Short("Permission"), |(acl, _)| html! { @if acl.permission == Permission::Allow { "ALLOW" } @else { (badge(Tone::Bad, "DENY")) } })
        .by("permission", |(acl, _)| acl.permission.name())
        .column(Short("Operation"), |(acl, _)| acl.operation.name())
        .by("operation", |(acl, _)| acl.operation.name())
        .column(Short("Host"), |(acl, _)| &acl.host)
        .column(Long("Resource"), |(acl, _)| resource(acl))
        .by("resource", |(acl, _)| resource(acl))
        .column(Action, |(acl, number)| removal(acl, *number))
        .or(empty("No ACLs yet", "ACLs that you add appear here."));
    let body = html! {
        (addition(fields)) (form::filter(fields, "Filter by principal or resource", html! {})) (table)
    };
    Ok(Page::new("ACLs", body))
}

pub(super) async fn change(visit: &Visit) -> Result<String> {
    let View { admin, changes, .. } = &*visit.cluster;
    if let Some(removed) = form::read_exact(&visit.fields, "remove") {
        let acl = read(|name| removed.get(name))?;
        visit.record("remove", sentence(&acl));
        let filter = AclFilter::from(&acl);
        if let Some(reason) = acl_lockout(admin, &[acl], /* added */ &[]).await? {
            return Err(Problem::invalid(format!("Nothing was removed: {reason}.")));
        }
        if only(changes.delete_acls(&[filter]).await?)?.is_empty() {
            return Err(Problem::missing("The cluster has no such ACL."));
        }
    } else {
        visit.fields.required("principal")?;
        let acl = read(|name| visit.fields.get(name).trim())?;
        visit.record("add", sentence(&acl));
        only(changes.create_acls(&[acl]).await?)?;
    }
    Ok(done(&["acls"], "saved"))
}

/// Reads an ACL from the fields of a form.
fn read<'f>(field: impl Fn(&str) -> &'f str) -> Result<Acl> {
    let or = |name, default| {
        Some(field(name))
            .filter(|text| !text.is_empty())
            .unwrap_or(default)
    };

    // A name without a type, such as `alice`, is a user.
    let principal = field("principal")
        .parse()
        .unwrap_or_else(|_| Principal::user(field("principal")));
    let acl = || {
        let kind = AclResourceType::from_name(field("type"))?;
        let name = or(
            "resource",
            if kind == AclResourceType::Cluster {
                "kafka-cluster"
            } else {
                ""
            },
        );
        let resource = (kind, PatternType::from_name(field("pattern"))?, name);
        let permission = Permission::from_name(field("permission"))?;
        let operation = AclOperation::from_name(field("operation"))?;
        Some(Acl::new(
            permission,
            principal,
            or("host", "*"),
            operation,
            resource,
        ))
    };
    acl().ok_or_else(|| {
        Problem::invalid("Choose a permission, an operation, a resource type and a pattern.")
    })
}

fn sentence(acl: &Acl) -> String {
    format!(
        "{} {} for {} from {} on {}",
        acl.permission.name(),
        acl.operation.name(),
        acl.principal,
        acl.host,
        resource(acl)
    )
}

fn resource(acl: &Acl) -> String {
    let kind = acl.resource_type.name().to_lowercase().replace('_', " ");
    match (acl.pattern_type, &*acl.resource_name) {
        (PatternType::Prefixed, prefix) => {
            format!("{kind}s that begin with {}", text::name(prefix))
        }
        (PatternType::Literal, "*") => format!("all {kind}s"),
        (PatternType::Literal, name) => format!("{kind} {}", text::name(name)),
    }
}

fn removal(acl: &Acl, number: usize) -> Html {
    let permission = acl.permission.name();
    let operation = acl.operation.name();
    let principal = acl.principal.to_string();
    let fields = [
        ("permission", permission),
        ("principal", &principal),
        ("operation", operation),
        ("host", &acl.host),
        ("type", acl.resource_type.name()),
        ("pattern", acl.pattern_type.name()),
        ("resource", &acl.resource_name),
    ];

    let question = format!(
        "Remove {permission} {operation} on {} for {principal}?",
        resource(acl)
    );
    form::confirm(
        &format!("remove-{number}"),
        "Remove",
        &question,
        form::exact("remove", &fields),
    )
}

fn addition(fields: &Fields) -> Html {
    let twice = |name| (name, name);
    let types = AclResourceType::ALL.iter().map(|kind| twice(kind.name()));
    let patterns = PatternType::ALL.iter().map(|pattern| twice(pattern.name()));
    // ALL comes last, so that it is never granted by oversight.
    let operations = AclOperation::ALL[1..].iter().chain([&AclOperation::All]);
    html! {
        details.card.changes open[fields.has("permission")] {
            summary { "Add an ACL" }
            form.stack method="post" {
                div.row {
                    (form::select(fields, "permission", "Permission", ["ALLOW", "DENY"].map(twice)))
                    (form::input(fields, "principal", "Principal", "User:alice"))
                    (form::select(fields, "operation", "Operation", operations.map(|operation| twice(operation.name()))))
                    (form::input(fields, "host", "Host", "*"))
                }
                div.row {
                    (form::select(fields, "type", "Resource type", types))
                    (form::select(fields, "pattern", "Pattern", patterns))
                    (form::input(fields, "resource", "Resource name", "A name, a prefix, or *"))
                    button.primary { "Add ACL" }
                }
            }
        }
    }
}
