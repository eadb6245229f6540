//! `--delay` and `--deliver-at`: the headers for the scheduler, and the inbox that takes such records.
//!
//! An inbox is a topic from which a scheduler delivers records to a target topic when they are due. The usual inbox of
//! `orders` is `orders.scheduled`, but an inbox can have any name.

use clap::Args;
use klamm_backlog::schedules::{self, Inbox, NewInbox};
use klamm_backlog::time;
use klamm_client::Admin;
use klamm_client::schedule::{DELAY_MS, DELIVER_AT, SCHEDULE_ID};

use super::record::Header;
use crate::terminal::failure::{Failure, note};

#[derive(Args, Debug)]
#[command(next_help_heading = "Delayed delivery (see klamm schedule)")]
pub(super) struct ScheduleArgs {
    /// Deliver each record this long after it is written, such as 90s or 2h; until then, it waits in the topic
    /// TOPIC.scheduled
    #[arg(long, value_name = "DURATION", value_parser = time::parse_duration, group = "due")]
    delay: Option<i64>,

    /// Deliver each record at this time, such as 2027-03-31T18:00:00+02:00
    #[arg(long, value_name = "TIME", value_parser = due_time, group = "due")]
    deliver_at: Option<i64>,

    /// An id for the delayed record; a later record with the same key and id replaces it
    #[arg(long, value_name = "TEXT", requires = "due")]
    schedule_id: Option<String>,
}

fn due_time(text: &str) -> Result<i64, String> {
    klamm_scheduler::parse_due_time(text).map_err(|reason| format!("it {reason}"))
}

/// Where the records go.
pub(super) struct Route {
    /// The topic that is written to.
    pub(super) topic: String,
    /// The topic that consumers read, which names the schemas' subjects.
    pub(super) target: String,
}

impl ScheduleArgs {
    fn is_given(&self) -> bool {
        self.delay.is_some() || self.deliver_at.is_some()
    }

    pub(super) fn headers(&self) -> impl Iterator<Item = Header> {
        let values = [
            (DELAY_MS, self.delay.map(|ms| ms.to_string())),
            (DELIVER_AT, self.deliver_at.map(|ms| ms.to_string())),
            (SCHEDULE_ID, self.schedule_id.clone()),
        ];
        values
            .into_iter()
            .filter_map(|(name, value)| Some((name.to_owned(), Some(value?.into_bytes()))))
    }

    /// Returns where the records go. A record with a delay never goes to an ordinary topic, where
    /// consumers would get it at once.
    pub(super) async fn route(
        &self,
        admin: &Admin,
        topic: &str,
        may_create: bool,
    ) -> Result<Route, Failure> {
        let route = |written: &str, target: &str| {
            Ok(Route {
                topic: written.to_owned(),
                target: target.to_owned(),
            })
        };

        // The user may have named an inbox, `own`, or a target, whose inbox is `usual`.
        let own = Inbox::named(topic);
        let usual = Inbox::of_target(topic);
        if !self.is_given() {
            return route(topic, topic);
        }
        if let Some(target) = own.usual_target() {
            return route(topic, target);
        }

        // An inbox with another name is recognized by the changelog of its scheduler.
        let [changelog, ..] = own.changelogs();
        let described = admin.describe_topics([usual.name(), &changelog]).await?;
        let exists = |name: &str| {
            described
                .iter()
                .any(|(known, found)| known == name && found.is_ok())
        };

        if exists(&changelog) {
            let schedule = schedules::describe(admin, &own, time::now_ms()).await?;
            // Its target is unknown until a scheduler has read it.
            route(topic, schedule.target.as_deref().unwrap_or(topic))
        } else if exists(usual.name()) {
            route(usual.name(), topic)
        } else if may_create {
            for done in schedules::create(admin, &NewInbox::of(topic)).await? {
                note(&done);
            }
            route(usual.name(), topic)
        } else {
            Err(Failure::new(format!(
                "{topic} has no inbox topic for delayed records, or you are not allowed to see it; create one with \
                 --create or klamm schedule create {topic}"
            )))
        }
    }

    /// Prints a note if the records will wait for a scheduler to start.
    pub(super) async fn note_unserved(&self, admin: &Admin, route: &Route) {
        if self.is_given()
            && schedules::schedulers(admin, &Inbox::named(&route.topic))
                .await
                .is_ok_and(|count| count == 0)
        {
            note(&format!(
                "no scheduler serves {} yet, so delayed records will not be delivered; start one with klamm \
                 schedule run or klamm dev",
                route.topic
            ));
        }
    }
}
