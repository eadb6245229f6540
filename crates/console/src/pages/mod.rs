//! The pages and their changes. `routes` has their addresses.

mod acls;
mod backups;
mod balance;
mod broker;
mod browser;
mod clients;
mod connectors;
mod copies;
mod cost;
mod damage;
mod databases;
mod doctor;
mod events;
mod facts;
mod finder;
mod groups;
mod health;
mod hints;
mod letters;
mod map;
mod menu;
mod my_access;
mod overview;
mod produce;
mod queues;
mod quorum;
mod record;
mod refusals;
mod resend;
mod reset;
mod routes;
mod schedules;
mod schemas;
mod settings;
mod streams;
mod topic;
mod topics;
mod transactions;
mod users;

use std::time::Duration;

use axum::response::Response;
use klamm_net::BoxFuture;

pub(crate) use self::browser::tail_rows;
pub(crate) use self::routes::check;
pub use self::routes::{RouteKind, routes};
use crate::address::path;
use crate::problem::Result;
use crate::view::Page;
use crate::visit::Visit;

/// A change is acknowledged before every broker has it, and the next page may ask any broker.
const PROPAGATION_PAUSE: Duration = Duration::from_millis(150);

/// Returns the page at the visit's address, and brings the visitor's menu up to date.
pub(crate) async fn show(visit: &Visit) -> Result<Page> {
    let (page, ()) = tokio::join!(routes::show(visit), menu::refresh(visit));
    let mut page = match page {
        Ok(page) => page,
        Err(problem) => return Err(refusals::explained(visit, problem, refusals::of_page).await),
    };
    if let Some(problem) = page.problem.take() {
        page.problem = Some(refusals::explained(visit, problem, refusals::of_page).await);
    }
    Ok(page)
}

/// `None` if the address is not that of a file.
pub(crate) async fn download(visit: &Visit) -> Option<Result<Response>> {
    Some(match routes::download(visit).await? {
        Err(problem) => Err(refusals::explained(visit, problem, refusals::of_page).await),
        file => file,
    })
}

/// Returns the name of the change at this address, and the call that carries it out.
pub(crate) fn change(visit: &Visit) -> Option<(&'static str, BoxFuture<'_, Result<String>>)> {
    let (action, call) = routes::change(visit)?;
    let explained = async move {
        match call.await {
            Err(problem) => Err(refusals::explained(visit, problem, refusals::of_change).await),
            next => next,
        }
    };
    Some((action, Box::pin(explained)))
}

/// Waits until the next page can show a change.
pub(crate) async fn settle(visit: &Visit) {
    tokio::time::sleep(PROPAGATION_PAUSE).await;
    visit.cluster.forget_topics().await;
}

fn done(segments: &[&str], confirmation: &str) -> String {
    format!("{}?done={confirmation}", path(segments))
}
