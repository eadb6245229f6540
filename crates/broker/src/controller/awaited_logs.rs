//! Reports which brokers the controller waits for, while it cannot tell which replica of a
//! partition has the best log.

use std::collections::BTreeSet;

use klamm_controller::Controller;

use super::status::Status;
use crate::events::{Event, EventKind};

/// The time between two looks. A restart of all brokers ends its waits sooner, and so causes no event.
const LOOK_MS: i64 = 3000;

/// The brokers that were awaited at the last looks.
#[derive(Default)]
pub(super) struct AwaitedBrokers {
    next_look_ms: i64,
    seen: BTreeSet<i32>,
    told: BTreeSet<i32>,
}

impl AwaitedBrokers {
    /// Shows the waiting elections in `status`. Returns an event if the same brokers are awaited at two looks, and it
    /// has not named them yet.
    pub(super) fn look(
        &mut self,
        now_ms: i64,
        controller: &Controller,
        status: &Status,
    ) -> Option<Event> {
        if now_ms < self.next_look_ms {
            return None;
        }
        self.next_look_ms = now_ms + LOOK_MS;

        let awaited = controller.awaited_logs();
        status.set_awaited_logs(&awaited);

        let broker_ids: BTreeSet<i32> = awaited
            .iter()
            .flat_map(|logs| &logs.broker_ids)
            .copied()
            .collect();
        let is_lasting = broker_ids == self.seen;
        self.seen = broker_ids;
        if !is_lasting || self.seen == self.told {
            return None;
        }
        self.told.clone_from(&self.seen);

        // The end of all waits is a change too, but gets no event.
        let first = awaited.first()?.partition;
        let topic = &controller.image().topics.by_id(first.topic_id)?.name;
        let index = first.partition;
        let more = match awaited.len() - 1 {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        let brokers: Vec<String> = self.seen.iter().map(ToString::to_string).collect();
        let text = format!(
            "no leader for {topic}-{index}{more}: no online replica is known to be complete, and broker {} may have \
             more records. Start that broker, on a new disk if necessary. Only if it cannot return, or the election \
             still waits for it, give those records up: `klamm partition elect-leader {topic}:{index} --unclean`",
            brokers.join(" or ")
        );
        Some(Event::new(EventKind::Election, "", &text).warning_if(true))
    }
}
