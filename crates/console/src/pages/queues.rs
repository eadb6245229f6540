//! Work queues, and where their jobs stand.
//!
//! A queue is a topic, the share group of its workers, and a topic of dead letters. A job is a record. It is
//! unwritten if it was given up, and is not among the dead letters yet. The browser keeps the `live` part of a page
//! up to date.

use futures_util::future::join_all;
use klamm_backlog::shares::{Range, Standing};
use klamm_client::TopicPartition;
use klamm_operations::queues::{self, Jobs, Queue};
use maud::{Html, html};

use crate::limits::PAGE_ROWS;
use crate::problem::Result;
use crate::text::{count, known};
use crate::view::table::Column::{Long, Number, Short};
use crate::view::table::{PageOfRows, cells, table};
use crate::view::time::{duration, now_ms};
use crate::view::{Page, Tone, badge, empty, facts, link, live, section};
use crate::visit::Visit;

pub(super) async fn list(visit: &Visit) -> Result<Page> {
    let admin = &visit.cluster.admin;
    let all = queues::list(admin).await?;
    let page = PageOfRows::new(visit, &all);
    let describe = async |queue: &Queue| {
        (
            queue.clone(),
            queues::describe(admin, queue, now_ms()).await,
        )
    };
    let described = join_all(page.items.iter().map(describe)).await;

    let nothing = empty(
        "No queues",
        html! { "Create one with " code { "klamm queue create NAME" } "." },
    );
    let columns = [
        Long("Queue"),
        Short("State"),
        Number("Workers"),
        Number("Ready"),
        Number("Running"),
        Number("Waiting"),
        Number("Dead"),
    ];
    let table = page.table(columns, nothing, |queue| {
        // The queue's own page says why it cannot be described.
        let found = described.iter().find(|(named, _)| named == queue);
        let jobs = found.and_then(|(_, jobs)| jobs.as_ref().ok());
        cells![
            link("queues", queue.name()),
            jobs.map_or_else(|| badge(Tone::Plain, "unknown"), state),
            known(jobs, |jobs| count(jobs.workers)),
            known(jobs, |jobs| count(jobs.counts.ready)),
            known(jobs, |jobs| count(jobs.counts.running)),
            known(jobs, |jobs| count(jobs.counts.waiting)),
            known(jobs, |jobs| count(jobs.dead + jobs.counts.unwritten))
        ]
    });
    Ok(Page::new("Queues", live("queues", table)))
}

pub(super) async fn show(visit: &Visit, name: &str) -> Result<Page> {
    let queue = Queue::named(&*visit.cluster.topic(name).await?.name);
    let jobs = queues::describe(&visit.cluster.admin, &queue, now_ms()).await?;

    let delayed = html! {
        @match &jobs.schedule {
            Some(schedule) => { (count(schedule.pending)) " in " (link("schedules", &schedule.inbox)) }
            None => "no inbox",
        }
    };
    let dead = html! { (count(jobs.dead + jobs.counts.unwritten)) " in " (link("topics", &queue.dead_letters())) };
    let body = html! {
        @for problem in &jobs.problems { p.notice.bad { (problem) } }
        (facts(&[
            ("State", &state(&jobs)),
            ("Workers", &html! { (count(jobs.workers)) " in " (link("groups", name)) }),
            ("Ready", &html! { (count(jobs.counts.ready)) " in " (link("topics", name)) }),
            ("Oldest ready", &known(jobs.ready_age_ms, duration)),
            ("Running", &count(jobs.counts.running)),
            ("Waiting for a retry", &count(jobs.counts.waiting)),
            ("Delayed", &delayed),
            ("Dead", &dead),
        ]))
        (section("Jobs in flight", in_flight(&jobs)))
    };
    Ok(Page::new(name, live("queue", body)))
}

/// Renders the ranges of offsets whose jobs run, wait for a retry, or are unwritten.
fn in_flight(jobs: &Jobs) -> Html {
    let ranges = jobs
        .states
        .iter()
        .flat_map(|(partition, state)| state.ranges.iter().map(move |range| (partition, range)));
    let ranges: Vec<_> = ranges
        .filter(|(_, range)| !matches!(range.standing, Standing::Finished | Standing::Ready))
        .collect();
    if ranges.is_empty() {
        return empty(
            "No jobs in flight",
            "Jobs appear here while they run, or wait for a retry.",
        );
    }

    let row = |(partition, range): &(&TopicPartition, &Range)| {
        let state = match range.standing {
            Standing::Running => "running".to_owned(),
            Standing::Waiting => format!("retry in {}", duration(range.wait_ms)),
            _ => "dead letter not written".to_owned(),
        };
        cells![
            partition.partition,
            range.first_offset,
            count(range.count()),
            range.delivery_count,
            state
        ]
    };
    let columns = [
        Number("Partition"),
        Number("From offset"),
        Number("Jobs"),
        Number("Deliveries"),
        Long("State"),
    ];
    html! {
        (table(columns, ranges.iter().take(PAGE_ROWS).map(row)))
        @if ranges.len() > PAGE_ROWS { p.notice.plain { "Only the first jobs are shown." } }
    }
}

fn state(jobs: &Jobs) -> Html {
    if jobs.problems.is_empty() {
        badge(Tone::Good, "ok")
    } else {
        badge(Tone::Bad, "failing")
    }
}
