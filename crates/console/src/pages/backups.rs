//! The backups that have reported to this cluster.
//!
//! `slow.get` runs a look-up in the background and caches its result under a name, for at least the given time. It
//! returns `None` until it has a result. The browser keeps the `live` part of a page up to date.

use klamm_client::AclOperation;
use klamm_operations::backups::{self, State};
use maud::html;

use super::facts::{BRIEF, pending};
use crate::problem::{Problem, Result};
use crate::text::{self, count, known, size};
use crate::view::time::{ago, duration, now_ms};
use crate::view::{Page, Tone, badge, empty, facts, live, section};
use crate::visit::Visit;

pub(super) async fn list(visit: &Visit) -> Result<Page> {
    // Backups write their reports to this topic.
    let rights = visit
        .cluster
        .admin
        .authorized_operations_on_names(&[backups::TOPIC.to_owned()])
        .await?;
    if !rights.concat().contains(&AclOperation::Read) {
        return Err(Problem::forbidden(format!(
            "You need READ on the topic {} for this.",
            backups::TOPIC
        )));
    }

    let admin = visit.cluster.background.clone();
    let found = visit
        .cluster
        .slow
        .get(
            "backups",
            BRIEF,
            async move { Ok(backups::list(&admin).await?) },
        )
        .await?;

    let content = found.map_or_else(pending, |all| {
        html! {
            @if all.is_empty() { (empty("No backups", html! { "Create one with " code { "klamm backup" } "." })) }
            @for backup in all.iter() {
                @let state = backup.state(now_ms());
                @let tone = if matches!(state, State::Ok | State::Copying) { Tone::Good } else { Tone::Bad };
                // An older report lacks this time. Its newest point counts as whole if it has no problems.
                @let whole_point_ms = backup.whole_point_ms.or(if backup.problems.is_empty() { backup.point_ms } else { None });
                (section(&text::name(&backup.place), html! {
                    @for problem in backup.problems.iter().take(10) { p.notice.bad { (problem) } }
                    @for notice in backup.notices.iter().take(10) { p.notice.plain { (notice) } }
                    (facts(&[
                        ("State", &badge(tone, state.name())),
                        ("Restore point", &known(backup.point_ms, ago)),
                        ("Whole restore point", &known(whole_point_ms, ago)),
                        ("Interval", &backup.interval_ms.map_or("once".to_owned(), duration)),
                        ("Topics", &count(backup.topics)),
                        ("Size", &size(backup.bytes as i64)),
                        ("Last report", &ago(backup.reported_ms)),
                    ]))
                }))
            }
        }
    });
    // The page is a tab of the section Copies.
    Ok(Page::new("Copies", live("backups", content)))
}
