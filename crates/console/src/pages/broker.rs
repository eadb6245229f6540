//! A broker's log directories and settings.

use klamm_client::{ConfigResource, LogDir};
use maud::{Markup, html};

use super::settings;
use crate::http::Visit;
use crate::problem::{Problem, Result};
use crate::view::table::Column::{Long, Number, Short};
use crate::view::table::{cells, table};
use crate::view::text::{known, size};
use crate::view::{Page, Tone, alert, badge, section};

pub(super) async fn show(visit: &Visit, id: &str) -> Result<Page> {
    let brokers = visit.cluster.admin.describe_cluster(false).await?.brokers;
    let found = brokers.iter().map(|node| node.broker.id).find(|known| id.parse() == Ok(*known));
    let id =
        found.ok_or_else(|| Problem::missing(format!("Broker {id} is down, or not part of the cluster.")))?;
    let sample = visit.cluster.sample().await;
    let settings = settings::list(visit, ConfigResource::broker(Some(id))).await;
    let columns = [Long("Path"), Short("State"), Number("Replicas' size"), Number("Free"), Number("Volume")];
    let body = html! {
        @if let Some(dirs) = sample.log_dirs.get(&id) {
            (section("Log directories", table(columns, dirs.iter().map(log_dir))))
        }
        (section("Settings", settings.unwrap_or_else(|problem| alert(&problem))))
    };
    Ok(Page::new(&format!("Broker {id}"), body))
}

fn log_dir((dir, bytes): &(LogDir, i64)) -> [Markup; 5] {
    let state = match &dir.state {
        Err(refusal) => badge(Tone::Bad, &refusal.to_string()),
        Ok(()) if dir.is_cordoned => badge(Tone::Plain, "Cordoned"),
        Ok(()) => badge(Tone::Good, "Online"),
    };
    let [free, total] =
        [dir.usable_bytes, dir.total_bytes].map(|bytes| known((bytes >= 0).then_some(bytes), size));
    cells![dir.path, state, size(*bytes), free, total]
}
