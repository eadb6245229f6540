//! The visitor's own rights.
//!
//! Listing ACLs takes a right that most visitors lack, and would miss groups and super users. So the brokers are
//! asked what they allow this login on each thing that it can see.

use std::collections::BTreeMap;

use klamm_client::{AclOperation, Admin, GroupListing};
use klamm_protocol::messages::DescribeGroupsRequest;
use maud::{Html, html};
use reqwest::Method;

use super::schemas;
use crate::connect::{RESOURCE_PREFIX, items, text};
use crate::masks::Mask;
use crate::problem::Result;
use crate::records::Sight;
use crate::text::name;
use crate::view::table::Column::Long;
use crate::view::table::{PageOfRows, cells, table};
use crate::view::{Page, Tone, alert, badge, empty, form, link, section};
use crate::visit::Visit;

/// Up to this version a broker answers for groups of every type. Later ones refuse all but classic groups.
const DESCRIBE_GROUPS_VERSION_MAX: i16 = 5;

/// Things whose rights are those of a topic's name.
struct Kind {
    /// The first segment of their pages, and the field of this list's page number.
    section: &'static str,
    label: &'static str,
    /// Stands before a thing's name in ACLs.
    prefix: &'static str,
}

const TOPICS: Kind = Kind {
    section: "topics",
    label: "Topic",
    prefix: "",
};
const SUBJECTS: Kind = Kind {
    section: "schemas",
    label: "Subject",
    prefix: "/subjects/",
};
const CONNECTORS: Kind = Kind {
    section: "connectors",
    label: "Connector",
    prefix: RESOURCE_PREFIX,
};

pub(super) async fn show(visit: &Visit) -> Result<Page> {
    let on_cluster = visit.cluster.admin.authorized_cluster_operations().await?;
    let (topics, groups, subjects, connectors, masks) = tokio::join!(
        topics(visit),
        groups(visit),
        subjects(visit),
        connectors(visit),
        masks(visit)
    );
    let parts = [
        ("Topics", topics),
        ("Groups", groups),
        ("Subjects", subjects),
        ("Connectors", connectors),
        ("Masks", masks),
    ];

    let body = html! {
        p.muted {
            @match &visit.user.name {
                Some(user) => { "You are logged in as " strong { (name(user)) } ". " }
                None => "This console has no login, so all users have these permissions. ",
            }
            "The brokers compute this list from the ACLs for you and your groups. "
            "Resources on which you lack DESCRIBE are not listed."
        }
        @if visit.console.config.is_read_only {
            p.notice.plain { "This console is read-only, and rejects changes regardless of your permissions." }
        }
        (section("Cluster", html! { div.card.padded { (operations(&on_cluster)) } }))
        (form::filter(&visit.fields, "Filter by name", html! {}))
        // A part that does not apply is left out, and one that has failed shows its problem.
        @for (title, part) in parts {
            @if let Some(part) = part.transpose() { (section(title, part.unwrap_or_else(|problem| alert(&problem)))) }
        }
    };
    Ok(Page::new("My access", body))
}

async fn topics(visit: &Visit) -> Result<Option<Html>> {
    let names = visit
        .cluster
        .topics()
        .await?
        .iter()
        .map(|topic| topic.name.to_string())
        .collect();
    TOPICS.list(visit, names).await.map(Some)
}

/// `None` unless the registry checks the visitor's rights.
async fn subjects(visit: &Visit) -> Result<Option<Html>> {
    let Some(names) = schemas::guarded_subjects(visit).await? else {
        return Ok(None);
    };
    SUBJECTS.list(visit, names).await.map(Some)
}

/// `None` unless Connect checks the visitor's rights.
async fn connectors(visit: &Visit) -> Result<Option<Html>> {
    if !visit.connect_decides().await? {
        return Ok(None);
    }

    let names = visit
        .connect(AclOperation::Describe)
        .await?
        .call(Method::GET, &["connectors"], None)
        .await?;
    CONNECTORS
        .list(
            visit,
            items(&names)
                .iter()
                .map(|name| text(name).to_owned())
                .collect(),
        )
        .await
        .map(Some)
}

async fn groups(visit: &Visit) -> Result<Option<Html>> {
    let mut all = visit.cluster.admin.list_groups(&[], &[]).await?;
    all.retain(|group| visit.fields.selects(&group.id));
    let page = PageOfRows::by("groups", visit, &all);
    let rights = rights_on_groups(&visit.cluster.admin, page.items).await?;

    let nothing = empty(
        "No groups",
        "A group appears here once it exists and you have DESCRIBE on it.",
    );
    Ok(Some(page.table(
        [Long("Group"), Long("Rights")],
        nothing,
        |group| {
            cells![
                link("groups", &group.id),
                operations(rights.get(&group.id).map_or(&[], Vec::as_slice))
            ]
        },
    )))
}

/// `None` on a console without masks.
async fn masks(visit: &Visit) -> Result<Option<Html>> {
    let all = Mask(visit.console.config.masks.0.clone()).resources();
    let hidden = Sight::of(visit).await?.hidden().resources();
    let row = |resource: &String| {
        if hidden.contains(resource) {
            cells![
                resource,
                html! { "Masked. Viewing these fields requires ALTER on this topic name." }
            ]
        } else {
            cells![resource, badge(Tone::Good, "Visible")]
        }
    };
    Ok((!all.is_empty()).then(|| table([Long("Mask"), Long("Its fields")], all.iter().map(row))))
}

impl Kind {
    async fn list(&self, visit: &Visit, mut names: Vec<String>) -> Result<Html> {
        names.retain(|name| visit.fields.selects(name));
        names.sort();
        let page = PageOfRows::by(self.section, visit, &names);
        let resources: Vec<_> = page
            .items
            .iter()
            .map(|name| format!("{}{name}", self.prefix))
            .collect();
        let mut rights = visit
            .cluster
            .admin
            .authorized_operations_on_names(&resources)
            .await?
            .into_iter();

        let advice = format!(
            "This list shows each NAME for which an ACL allows you DESCRIBE on the topic resource {}NAME.",
            self.prefix
        );
        let nothing = empty(&format!("No {}s", self.label.to_lowercase()), advice);
        Ok(
            page.table([Long(self.label), Long("Rights")], nothing, |name| {
                cells![
                    link(self.section, name),
                    operations(&rights.next().unwrap_or_default())
                ]
            }),
        )
    }
}

/// Returns the visitor's rights by group, with one request to each coordinator.
async fn rights_on_groups(
    admin: &Admin,
    groups: &[GroupListing],
) -> Result<BTreeMap<String, Vec<AclOperation>>> {
    let mut requests = BTreeMap::<i32, DescribeGroupsRequest<'_>>::new();
    for group in groups {
        let request = requests.entry(group.coordinator).or_default();
        request.include_authorized_operations = true;
        request.groups.push(group.id.as_str().into());
    }

    let mut rights = BTreeMap::new();
    for (coordinator, request) in requests {
        let connection = admin.connection(Some(coordinator)).await?;
        let frame = connection
            .send(&request, DESCRIBE_GROUPS_VERSION_MAX)
            .await?
            .response()
            .await?;
        for group in frame.decode::<DescribeGroupsRequest<'_>>()?.groups {
            let is_allowed = |operation: &AclOperation| {
                group.authorized_operations & (1 << operation.code()) != 0
            };
            rights.insert(
                group.group_id.to_string(),
                AclOperation::ALL
                    .iter()
                    .copied()
                    .filter(is_allowed)
                    .collect(),
            );
        }
    }
    Ok(rights)
}

fn operations(allowed: &[AclOperation]) -> Html {
    html! {
        div.rights {
            @for operation in allowed { (badge(Tone::Plain, operation.name())) " " }
            @if allowed.is_empty() { span.muted { "No permissions, or no DESCRIBE permission" } }
        }
    }
}
