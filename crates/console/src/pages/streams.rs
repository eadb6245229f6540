//! Streams applications, drawn from the topology that their group's coordinator knows (KIP-1071).

use klamm_client::{StreamsApplication, StreamsThread};
use maud::{Html, html};

use super::groups;
use crate::address::path;
use crate::cluster::Sample;
use crate::problem::Result;
use crate::text::{self, compact, count, known, plural};
use crate::view::diagram::{Diagram, Node};
use crate::view::listing::Listing;
use crate::view::table::Column::{Long, Number, Short};
use crate::view::table::{PageOfRows, cells};
use crate::view::{Page, empty, facts, form, link, live, section, state};
use crate::visit::Visit;

pub(super) async fn list(visit: &Visit) -> Result<Page> {
    // Brokers before Kafka 3.8 cannot filter by type.
    let mut groups = visit.cluster.admin.list_groups(&[], &[]).await?;
    groups.retain(|group| {
        group.kind.eq_ignore_ascii_case("streams") && visit.fields.selects(&group.id)
    });
    let sample = visit.cluster.sample().await;

    let advice = html! {
        "Applications with " code { "group.protocol=streams" } " appear here, all others under " a
            href="/groups" { "Groups" } "."
    };
    let table = Listing::new(visit, &groups)
        .column(
            Long("Application"),
            |group| html! { (link("streams", &group.id)) (groups::exception(&sample, &group.id, &group.state)) },
        )
        .by("name", |group| &group.id)
        .column(Number("Behind"), |group| groups::behind(&sample, &group.id))
        .by("behind", |group| Some(sample.groups.get(&group.id)?.behind()?.0))
        .column(Number("Lag"), |group| groups::lag(visit, &sample, &group.id))
        .by("lag", |group| sample.lag(&group.id))
        .or(empty("No Streams applications yet", advice));
    let filter = form::filter(&visit.fields, "Filter by application id", html! {});
    Ok(Page::new(
        "Streams applications",
        html! { (filter) (live("streams", table)) },
    ))
}

pub(super) async fn show(visit: &Visit, id: &str) -> Result<Page> {
    let application = visit.cluster.admin.describe_streams_application(id).await?;
    let sample = visit.cluster.sample().await;

    let columns = [
        Long("Thread"),
        Short("Host"),
        Long("Active tasks"),
        Long("Standby"),
        Long("Warm-up"),
    ];
    let nothing = empty("No threads", "The application is not running.");
    let topology = html! {
        (diagram(id, &application, &sample).draw())
        p.muted { "Output topics are not shown, because applications do not report them to the brokers." }
    };
    let content = html! {
        (facts(&[
            ("State", &state(&application.state)),
            ("Lag", &known(sample.lag(id), count)),
            ("Threads", &application.members.len()),
            ("Subtopologies", &application.subtopologies.len()),
        ]))
        (section("Topology", topology))
        (section("Threads", PageOfRows::new(visit, &application.members).table(columns, nothing, thread)))
    };
    let actions = html! { a.button href=(path(&["groups", id])) { "Offsets and lag" } };
    Ok(Page::new(id, live("application", content)).actions(actions))
}

/// Connects each subtopology with its topics. `Diagram::add` reuses a node of the same name, so a repartition topic
/// joins the subtopology that writes it to the one that reads it.
fn diagram(id: &str, application: &StreamsApplication, sample: &Sample) -> Diagram {
    let mut diagram = Diagram::default();
    for subtopology in &application.subtopologies {
        let tasks = application
            .members
            .iter()
            .flat_map(|member| &member.tasks.active)
            .filter(|(of, _)| *of == subtopology.id);
        let name = format!("Subtopology {}", subtopology.id);
        let detail = plural(tasks.count(), "active task");
        let own = diagram.add(Node {
            label: name.clone(),
            name,
            detail,
            class: "subtopology",
            href: None,
        });

        let repartitioned = subtopology
            .repartition_sources
            .iter()
            .map(|source| (&source.name, "repartition"));
        for (name, role) in subtopology
            .source_topics
            .iter()
            .map(|name| (name, "input"))
            .chain(repartitioned)
        {
            let source = diagram.add(topic(id, name, role, sample));
            diagram.connect(source, own);
        }

        let changelogs = subtopology
            .changelogs
            .iter()
            .map(|changelog| (&changelog.name, "changelog"));
        for (name, role) in subtopology
            .repartition_sinks
            .iter()
            .map(|name| (name, "repartition"))
            .chain(changelogs)
        {
            let sink = diagram.add(topic(id, name, role, sample));
            diagram.connect(own, sink);
        }
    }
    diagram
}

fn topic(application: &str, name: &str, role: &'static str, sample: &Sample) -> Node {
    let rate = sample
        .topics
        .get(name)
        .and_then(|sampled| sampled.records_per_second);
    let lag = sample
        .groups
        .get(application)
        .and_then(|group| group.lags.get(name));
    let figures = [
        rate.map(|rate| format!(" · {}/s", compact(rate))),
        lag.map(|lag| format!(" · lag {}", compact(*lag as f64))),
    ];

    let short = name
        .strip_prefix(&format!("{application}-"))
        .and_then(|rest| rest.strip_suffix(&format!("-{role}")));
    Node {
        name: name.to_owned(),
        label: short.unwrap_or(name).to_owned(),
        detail: role.to_owned() + &figures.map(Option::unwrap_or_default).concat(),
        class: role,
        href: Some(path(&["topics", name])),
    }
}

fn thread(thread: &StreamsThread) -> [Html; 5] {
    let [active, standby, warmup] = [
        &thread.tasks.active,
        &thread.tasks.standby,
        &thread.tasks.warmup,
    ]
    .map(|tasks| {
        text::list(
            tasks
                .iter()
                .map(|(subtopology, partition)| format!("{subtopology}_{partition}")),
        )
    });
    cells![
        text::name(&thread.client_id),
        thread.client_host.trim_start_matches('/'),
        active,
        standby,
        warmup
    ]
}
