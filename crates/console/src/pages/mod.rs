//! The pages and their changes, by address.

mod acls;
mod broker;
mod browser;
mod connectors;
mod groups;
mod health;
mod overview;
mod produce;
mod quorum;
mod record;
mod reset;
mod settings;
mod streams;
mod topic;
mod topics;
mod transactions;
mod users;

use std::time::Duration;

pub(crate) use self::browser::tail_rows;
pub(crate) use self::record::download;
use crate::http::{Visit, path};
use crate::problem::{Problem, Result};
use crate::view::Page;

/// A change is acknowledged before every broker has it, and the next page may ask any broker.
const PROPAGATION_PAUSE: Duration = Duration::from_millis(150);

pub(crate) async fn show(visit: &Visit) -> Result<Page> {
    match visit.segments()[..] {
        [] => overview::show(visit).await,
        ["brokers", id] => broker::show(visit, id).await,
        ["topics"] => topics::list(visit).await,
        ["new-topic"] => Ok(topics::form(visit)),
        ["topics", name] => topic::show(visit, name, "").await,
        ["topics", name, tab] => topic::show(visit, name, tab).await,
        ["topics", name, "records", partition, offset] => record::show(visit, name, partition, offset).await,
        ["groups"] => groups::list(visit).await,
        ["groups", id] => groups::show(visit, id).await,
        ["groups", id, "reset"] => reset::show(visit, id).await,
        ["transactions"] => transactions::list(visit).await,
        ["transactions", id] => transactions::show(visit, id).await,
        ["streams"] => streams::list(visit).await,
        ["streams", id] => streams::show(visit, id).await,
        ["connectors"] => connectors::list(visit).await,
        ["connectors", name] => connectors::show(visit, name).await,
        ["acls"] => acls::list(visit).await,
        ["users"] => users::list(visit).await,
        ["quorum"] => quorum::show(visit).await,
        _ => Err(no_such_page()),
    }
}

/// Carries a posted form out, and returns the address of the next page.
pub(crate) async fn change(visit: &Visit) -> Result<String> {
    let next = match visit.segments()[..] {
        ["new-topic"] => topics::create(visit).await,
        ["topics", name, "produce"] => return produce::send(visit, name).await,
        ["topics", name, "partitions"] => topic::add_partitions(visit, name).await,
        ["topics", name, "settings"] => settings::change(visit, name).await,
        ["topics", name, "delete"] => topic::delete(visit, name).await,
        ["groups", id] => groups::delete(visit, id).await,
        ["groups", id, "reset"] => reset::apply(visit, id).await,
        ["transactions", id] => transactions::abort(visit, id).await,
        ["connectors", name] => connectors::change(visit, name).await,
        ["acls"] => acls::change(visit).await,
        ["users"] => users::change(visit).await,
        _ => Err(no_such_page()),
    }?;
    tokio::time::sleep(PROPAGATION_PAUSE).await;
    visit.cluster.forget_topics().await;
    Ok(next)
}

fn done(segments: &[&str], confirmation: &str) -> String {
    format!("{}?done={confirmation}", path(segments))
}

fn no_such_page() -> Problem {
    Problem::missing("The console has no page at this address.")
}
