//! Transactional ids, the open transactions first.

use klamm_client::TransactionFilter;
use maud::html;

use super::{browser, done};
use crate::problem::{Problem, Result};
use crate::text::{self, known};
use crate::view::listing::Listing;
use crate::view::table::Column::{Long, Number, Short};
use crate::view::table::{Paged, cells};
use crate::view::time::{ago, duration};
use crate::view::{Page, broker_link, empty, facts, form, link, live, section, state};
use crate::visit::Visit;

const OPEN: &str = "Ongoing";

pub(super) async fn list(visit: &Visit) -> Result<Page> {
    let mut all = visit
        .cluster
        .admin
        .list_transactions(&TransactionFilter::default())
        .await?;
    all.retain(|listed| visit.fields.selects(&listed.transactional_id));
    all.sort_by_key(|listed| listed.state != OPEN);

    let table = Listing::new(visit, &all)
        .column(Long("Transactional id"), |listed| link("transactions", &listed.transactional_id))
        .by("name", |listed| &listed.transactional_id)
        .column(
            Short("State"),
            |listed| html! { @if listed.state == "CompleteCommit" { (listed.state) } @else { (state(&listed.state)) } },
        )
        .by("state", |listed| &listed.state)
        .column(Short("Coordinator"), |listed| broker_link(listed.coordinator))
        .minor()
        .column(Number("Producer id"), |listed| listed.producer_id)
        .by("producer", |listed| listed.producer_id)
        .minor()
        .or(empty("No transactions yet", "Producers with a transactional.id appear here."));
    let filter = form::filter(&visit.fields, "Part of a transactional id", html! {});
    Ok(Page::new(
        "Transactions",
        html! { (filter) (live("transactions", table)) },
    ))
}

pub(super) async fn show(visit: &Visit, id: &str) -> Result<Page> {
    let transaction = visit.cluster.admin.describe_transaction(id).await?;
    let page = Paged::new(visit, &transaction.partitions);
    // The first offsets need READ on the topics, which the rest of the page does not.
    let producers = visit
        .cluster
        .admin
        .describe_producers(page.items)
        .await
        .unwrap_or_default();

    let nothing = empty(
        "No open transaction",
        "No read_committed consumer is waiting for this producer.",
    );
    let table = page.table(
        [Long("Topic"), Number("Partition"), Number("First offset")],
        nothing,
        |name| {
            let mut states = producers
                .iter()
                .filter(|(of, _)| of == name)
                .flat_map(|(_, states)| states)
                .flatten();
            let first = states
                .find(|producer| producer.producer_id == transaction.producer_id)
                .and_then(|producer| producer.current_transaction_start_offset);
            cells![
                link("topics", &name.topic),
                name.partition,
                html! { a href=(browser::address(name, first)) { (text::list(first)) } }
            ]
        },
    );

    let facts = facts(&[
        ("State", &state(&transaction.state)),
        ("Began", &known(transaction.start_ms, ago)),
        ("Timeout", &duration(transaction.timeout_ms.into())),
        ("Producer id", &transaction.producer_id),
        ("Epoch", &transaction.producer_epoch),
        ("Coordinator", &broker_link(transaction.coordinator)),
    ]);

    // `abort` compares this time, so that it does not hit a later transaction of the same producer. The -1 of an
    // unknown start matches none.
    let began = form::hidden("began", &transaction.start_ms.unwrap_or(-1).to_string());
    let question = "This fences the producer, which then has to be restarted, and aborts its open transaction.";
    let actions = html! { @if transaction.state == OPEN { (form::confirm("abort", "Abort", question, began)) } };
    Ok(Page::new(
        id,
        live(
            "transaction",
            html! { (facts) (section("Partitions", table)) },
        ),
    )
    .actions(actions))
}

pub(super) async fn abort(visit: &Visit, id: &str) -> Result<String> {
    let current = visit.cluster.admin.describe_transaction(id).await?;
    if current.state != OPEN || current.start_ms != visit.fields.number("began")? {
        return Err(Problem::invalid(
            "That transaction has ended meanwhile, so the producer was not fenced.",
        ));
    }
    visit.cluster.admin.fence_producer(id).await?;
    Ok(done(&["transactions", id], "aborted"))
}
