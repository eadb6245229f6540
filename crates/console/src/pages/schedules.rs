//! Inboxes, and the records that wait in them for their delivery.
//!
//! An inbox is a topic of records for later. A scheduler reads it, keeps the pending records in a changelog, and
//! writes each to the inbox's target topic when it is due.

use futures_util::future::join_all;
use klamm_backlog::schedules::{
    self, Cancellation, Cancelled, Inbox, Listing, Pending, Schedule, Selection, State,
};
use klamm_client::AclOperation;
use maud::{Html, html};

use super::{done, produce};
use crate::limits::{PAGE_ROWS, SCHEDULE_LISTING_BYTES_MAX};
use crate::masks::Mask;
use crate::problem::{Problem, Result};
use crate::records::Sight;
use crate::text::{self, count, known, size};
use crate::view::table::Column::{Action, Long, Number, Short};
use crate::view::table::{PageOfRows, cells, table};
use crate::view::time::{duration, now_ms, stamp};
use crate::view::{Page, Tone, alert, badge, empty, facts, form, link, live, section};
use crate::visit::Visit;

const SHOWN_BYTES_MAX: usize = 120;
/// `stamp` shows a negative time as unknown.
const UNKNOWN_TIME_MS: i64 = -1;

pub(super) async fn list(visit: &Visit) -> Result<Page> {
    let admin = &visit.cluster.admin;
    let inboxes = schedules::list(admin).await?;
    let page = PageOfRows::new(visit, &inboxes);
    let described = join_all(
        page.items
            .iter()
            .map(|inbox| schedules::describe(admin, inbox, now_ms())),
    )
    .await;

    let nothing = empty(
        "No inboxes",
        html! { "Create one with " code { "klamm schedule create TOPIC" } "." },
    );
    let columns = [
        Long("Inbox"),
        Short("State"),
        Number("Pending"),
        Short("Next due (UTC)"),
        Number("Dead letters"),
    ];
    let table = page.table(columns, nothing, |inbox| {
        // The inbox's own page says why it cannot be described.
        let schedule = described
            .iter()
            .flatten()
            .find(|schedule| schedule.inbox == inbox.name());
        cells![
            link("schedules", inbox.name()),
            schedule.map_or_else(|| badge(Tone::Plain, "unknown"), state),
            known(schedule, |schedule| count(schedule.pending)),
            stamp(
                schedule
                    .and_then(|schedule| schedule.next_due_ms)
                    .unwrap_or(UNKNOWN_TIME_MS)
            ),
            known(schedule, |schedule| count(schedule.dead_letters))
        ]
    });
    Ok(Page::new("Schedules", live("schedules", table)))
}

pub(super) async fn show(visit: &Visit, name: &str) -> Result<Page> {
    let inbox = Inbox::named(&*visit.cluster.topic(name).await?.name);
    let schedule = schedules::describe(&visit.cluster.admin, &inbox, now_ms()).await?;

    let summary = html! {
        @if schedule.state() == State::Unserved {
            p.notice.bad { "Nothing is delivered until " code { "klamm schedule run" } " serves this inbox." }
        }
        // The problems are the scheduler's reports and recent losses. The faults are in the setup of the topics.
        @for problem in schedule.problems.iter().chain(&schedule.faults) { p.notice.bad { (problem) } }
        (facts(&[
            ("State", &state(&schedule)),
            ("Target", &html! { @if let Some(target) = &schedule.target { (link("topics", target)) } }),
            ("Schedulers", &schedule.schedulers),
            ("Pending", &count(schedule.pending)),
            ("Lateness", &duration(schedule.lateness_ms)),
            ("Unread offsets", &count(schedule.unread)),
            ("Delivered", &count(schedule.delivered)),
            // A record is replaced by a later one with its id, which cancels it too.
            ("Cancelled", &count(schedule.cancelled + schedule.replaced)),
            ("Dead letters", &html! { (count(schedule.dead_letters)) " in " (link("topics", &inbox.dead_letters())) }),
        ]))
    };

    let records = pending(visit, &inbox, &schedule)
        .await
        .unwrap_or_else(|problem| alert(&problem));
    let filter = html! {
        form.row role="search" {
            (form::input(&visit.fields, "key", "Key", "Exact key"))
            (form::input(&visit.fields, "id", "Id", "Exact id"))
            button { "Apply" }
        }
    };
    // The listing reads the whole changelog, so it is not among the parts that refresh themselves.
    Ok(Page::new(
        name,
        html! { (live("schedule", summary)) (section("Pending records", html! { (filter) (records) })) },
    ))
}

async fn pending(visit: &Visit, inbox: &Inbox, schedule: &Schedule) -> Result<Html> {
    // A mask is the set of rules that hide fields from this visitor. A pending record belongs to the inbox and to
    // the target, so the rules of both apply.
    let sight = Sight::of(visit).await?;
    let topics = [inbox.name(), schedule.target.as_deref().unwrap_or_default()];
    let mask = Mask(
        topics
            .iter()
            .flat_map(|topic| sight.of_topic(topic).0)
            .collect(),
    );
    let shows_key = mask.shows_key();
    let shows_id = mask.shows_header(klamm_client::schedule::SCHEDULE_ID);

    let wanted = |name: &str| {
        visit
            .fields
            .has(name)
            .then(|| visit.fields.get(name).as_bytes().to_vec())
    };
    let mut selection = Selection::default();
    selection.key = wanted("key");
    selection.id = wanted("id");
    selection.limit = PAGE_ROWS;
    selection.bytes_max = SCHEDULE_LISTING_BYTES_MAX;
    if (selection.key.is_some() && !shows_key) || (selection.id.is_some() && !shows_id) {
        return Err(Problem::forbidden(
            "That field is masked for you, so you cannot search by it.",
        ));
    }

    // The turn limits how many searches read records at once.
    let _turn = visit.search_turn().await;
    let Listing {
        records, has_more, ..
    } = match schedules::pending(&visit.cluster.background, inbox, &selection).await {
        // The changelog exceeds `bytes_max`, or the inbox is gone.
        Err(error @ klamm_backlog::Error::Obstacles(_)) => {
            return Err(Problem::invalid(format!(
                "{error}. Use klamm schedule list."
            )));
        }
        listed => listed?,
    };
    if records.is_empty() {
        return Ok(empty(
            "No pending records",
            "Records appear here once a scheduler has read them.",
        ));
    }

    // The audit log notes each rule of these topics that the visitor may see through.
    sight.record_seeing(Some(&topics.map(str::to_owned)));
    let shown = |bytes: &Option<Vec<u8>>, is_shown: bool| match bytes {
        _ if !is_shown => "[masked]".to_owned(),
        Some(bytes) => text::name(&text::cut(&mask.shown_bytes(bytes), SHOWN_BYTES_MAX)),
        None => text::UNKNOWN.to_owned(),
    };
    let row = |record: &Pending| {
        let entry = record.position.to_string();
        let question = "The record will not be delivered.";
        let button = form::confirm(
            &format!("cancel-{entry}"),
            "Withdraw",
            question,
            form::hidden("entry", &entry),
        );
        cells![
            stamp(record.due_ms),
            shown(&record.key, shows_key),
            shown(&record.id, shows_id),
            size(record.value_bytes as i64),
            button
        ]
    };
    Ok(html! {
        (table([Short("Due (UTC)"), Long("Key"), Long("Id"), Number("Value"), Action], records.iter().map(row)))
        @if has_more { p.notice.plain { "Records that are due later are not shown. Search for a key or an id." } }
    })
}

pub(super) async fn cancel(visit: &Visit, name: &str) -> Result<String> {
    // A cancellation is a record in the inbox. So it needs WRITE, and must not go to any other topic.
    let rights = visit
        .cluster
        .admin
        .authorized_operations_on_names(&[name.to_owned()])
        .await?;
    if !rights.concat().contains(&AclOperation::Write) {
        return Err(Problem::forbidden(format!(
            "You need WRITE on the topic {name} for this."
        )));
    }

    let inbox = Inbox::named(name);
    if !schedules::list(&visit.cluster.admin)
        .await?
        .contains(&inbox)
    {
        return Err(Problem::missing(
            "That topic is not a scheduler inbox, the topic from which a scheduler reads delayed records.",
        ));
    }

    let position: schedules::Position = visit
        .fields
        .required("entry")?
        .parse()
        .map_err(Problem::invalid)?;
    visit.record("entry", position);
    match schedules::cancel(
        &produce::producer(visit)?,
        &inbox,
        Cancellation::At(position),
    )
    .await?
    {
        Cancelled::Yes => Ok(done(&["schedules", name], "cancelled")),
        Cancelled::NotPending => Err(Problem::invalid(
            "The record is no longer pending. It has been delivered or cancelled.",
        )),
        // The cancellation is written, and no scheduler has confirmed it yet.
        _ => Ok(done(&["schedules", name], "cancelling")),
    }
}

fn state(schedule: &Schedule) -> Html {
    badge(
        if schedule.state() == State::Ok {
            Tone::Good
        } else {
            Tone::Bad
        },
        schedule.state().name(),
    )
}
