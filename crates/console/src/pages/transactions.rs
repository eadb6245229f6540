//! Transactional ids, the open transactions first.

use klamm_client::{AdminError, Outcomes, TransactionFilter};
use maud::html;

use super::{browser, done};
use crate::problem::{Problem, Result};
use crate::text::{self, known};
use crate::view::listing::Listing;
use crate::view::table::Column::{Long, Number, Short};
use crate::view::table::{PageOfRows, cells};
use crate::view::time::{ago, duration};
use crate::view::{Page, alert, broker_link, empty, facts, form, link, live, section, state};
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
    let filter = form::filter(&visit.fields, "Filter by transactional id", html! {});
    Ok(Page::new(
        "Transactions",
        html! { (filter) (live("transactions", table)) },
    ))
}

pub(super) async fn show(visit: &Visit, id: &str) -> Result<Page> {
    let transaction = visit.cluster.admin.describe_transaction(id).await?;
    let page = PageOfRows::new(visit, &transaction.partitions);
    let described = visit.cluster.admin.describe_producers(page.items).await;
    let (producers, problem) = with_problem(described);
    let notice = html! { @if let Some(problem) = &problem { (alert(problem)) } };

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

    // `abort` compares this time, so that it does not hit a later transaction of the same producer. Without a time
    // it could not tell them apart.
    let began = match transaction.start_ms {
        Some(start_ms) if transaction.state == OPEN => {
            Some(form::hidden("began", &start_ms.to_string()))
        }
        _ => None,
    };
    let question = "This fences the producer, which then has to be restarted, and aborts its open transaction.";
    let actions = html! { @if let Some(began) = began { (form::confirm("abort", "Abort", question, began)) } };
    Ok(Page::new(
        id,
        live(
            "transaction",
            html! { (facts) (notice) (section("Partitions", table)) },
        ),
    )
    .actions(actions))
}

/// Returns the outcomes, and the first failure to show. A missing right is none: the first offsets need READ on the
/// topics, which the rest of the page does not.
fn with_problem<K, T>(
    described: Result<Outcomes<K, T>, AdminError>,
) -> (Outcomes<K, T>, Option<Problem>) {
    let is_shown = |problem: &Problem| problem.denied.is_none();
    match described {
        Ok(outcomes) => {
            let problem = outcomes
                .iter()
                .filter_map(|(_, outcome)| outcome.as_ref().err().cloned())
                .map(Problem::from)
                .find(is_shown);
            (outcomes, problem)
        }
        Err(error) => (Vec::new(), Some(Problem::from(error)).filter(is_shown)),
    }
}

pub(super) async fn abort(visit: &Visit, id: &str) -> Result<String> {
    let current = visit.cluster.admin.describe_transaction(id).await?;
    if current.state != OPEN || current.start_ms != visit.fields.number("began")? {
        return Err(Problem::invalid(
            "That transaction has already ended, so the producer was not fenced.",
        ));
    }
    visit.cluster.admin.fence_producer(id).await?;
    Ok(done(&["transactions", id], "aborted"))
}

#[cfg(test)]
mod tests {
    use klamm_client::{ErrorCode, Refusal};

    use super::with_problem;

    #[test]
    fn only_a_missing_right_is_passed_over() {
        let is_shown = |code| {
            let refusal = Refusal {
                code,
                message: None,
            };
            let (_, problem) = with_problem::<i32, ()>(Ok(vec![(0, Err(refusal))]));
            problem.is_some()
        };
        assert!(is_shown(ErrorCode::KAFKA_STORAGE_ERROR));
        assert!(!is_shown(ErrorCode::TOPIC_AUTHORIZATION_FAILED));
    }
}
