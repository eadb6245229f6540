//! The tables of `klamm top`, fitted into a window.

use std::cmp::Reverse;

use clap::ValueEnum;
use klamm_operations::activity::Activity;
use klamm_operations::units::shown_bytes;

use crate::commands::group::shown_age;
use crate::terminal::printable::printable;
use crate::terminal::rights;
use crate::terminal::table::Table;

const KEYS: &str = "keys: (a)ll (b)rokers (t)opics (g)roups (c)lients; sort by (i)n (o)ut; (q)uit";
/// The columns beside a name take about this much of a line.
const NUMBERS_WIDTH: usize = 48;
const NAME_WIDTH_MIN: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub(super) enum Part {
    Brokers,
    Topics,
    Groups,
    Clients,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub(super) enum Order {
    In,
    Out,
}

pub(super) struct View {
    pub(super) only: Option<Part>,
    pub(super) order: Option<Order>,
}

impl View {
    pub(super) fn press(&mut self, key: u8) {
        match key {
            b'a' => self.only = None,
            b'b' => self.only = Some(Part::Brokers),
            b't' => self.only = Some(Part::Topics),
            b'g' => self.only = Some(Part::Groups),
            b'c' => self.only = Some(Part::Clients),
            b'i' => self.order = Some(Order::In),
            b'o' => self.order = Some(Order::Out),
            _ => {}
        }
    }

    /// Renders the tables for a window. A height of `usize::MAX` means that there is no window, and
    /// leaves out the line of keys.
    pub(super) fn render(&self, activity: &Activity, width: usize, height: usize) -> String {
        let mut lines = vec![format!("cluster {}", printable(&activity.cluster_id))];
        if height != usize::MAX {
            lines.push(KEYS.to_owned());
        }
        // A gap names a part that could not be read. After a refusal, `named_in` adds the right that the user lacks.
        lines.extend(
            activity
                .gaps
                .iter()
                .map(|gap| format!("not shown: {}", printable(&rights::named_in(gap)))),
        );

        let parts = Part::value_variants()
            .iter()
            .filter(|part| self.only.is_none_or(|only| only == **part));
        let tables: Vec<_> = parts
            .map(|part| self.table(*part, activity, width).render_within(width))
            .collect();

        // Each table needs one more line, for the blank one before it.
        let wanted: Vec<_> = tables
            .iter()
            .map(|table| table.lines().count() + 1)
            .collect();
        for (table, room) in tables
            .iter()
            .zip(shares(&wanted, height.saturating_sub(lines.len())))
        {
            lines.extend(
                std::iter::once("")
                    .chain(table.lines())
                    .take(room)
                    .map(str::to_owned),
            );
        }
        lines.join("\n") + "\n"
    }

    fn table(&self, part: Part, activity: &Activity, width: usize) -> Table {
        let name_width = width.saturating_sub(NUMBERS_WIDTH).max(NAME_WIDTH_MIN);
        // Without a chosen order all ranks are equal, so the rows keep that of `activity`, the busiest first.
        let rank = |bytes_in: Option<f64>, bytes_out: Option<f64>| {
            Reverse(
                self.order
                    .and_then(|order| {
                        if order == Order::In {
                            bytes_in
                        } else {
                            bytes_out
                        }
                    })
                    .map(|rate| rate as u64),
            )
        };

        match part {
            Part::Brokers => {
                let mut table = Table::new(&[
                    "BROKER",
                    ">LEADERS",
                    ">IN SYNC",
                    ">RECORDS/S",
                    ">IN/S",
                    ">OUT/S",
                    ">SIZE",
                    ">DISK",
                ]);
                for broker in &activity.brokers {
                    table.row([
                        format!(
                            "{}{}",
                            broker.broker,
                            if broker.fenced { " down" } else { "" }
                        ),
                        broker.leaders.to_string(),
                        format!(
                            "{}/{}",
                            broker.replicas - broker.out_of_sync,
                            broker.replicas
                        ),
                        rate(broker.rates.records_in),
                        bytes(broker.rates.bytes_in),
                        bytes(broker.rates.bytes_out),
                        known(broker.size_bytes.map(shown_bytes)),
                        known(broker.disk_percent.map(|percent| format!("{percent} %"))),
                    ]);
                }
                table
            }
            Part::Topics => {
                let mut table = Table::new(&["TOPIC", ">RECORDS/S", ">IN/S", ">OUT/S", ">SIZE"]);
                let mut topics: Vec<_> = activity.topics.iter().collect();
                topics.sort_by_key(|topic| rank(topic.rates.bytes_in, topic.rates.bytes_out));
                for topic in topics {
                    let name = shortened(&topic.topic, name_width);
                    let size = known(topic.size_bytes.map(shown_bytes));
                    table.row([
                        name,
                        rate(topic.rates.records_in),
                        bytes(topic.rates.bytes_in),
                        bytes(topic.rates.bytes_out),
                        size,
                    ]);
                }
                table
            }
            Part::Groups => {
                let mut table = Table::new(&["GROUP", ">LAG", ">BEHIND", ">READ/S", "STATE"]);
                for group in &activity.groups {
                    let behind =
                        shown_age(group.lag_seconds.map(|seconds| (seconds * 1000.0) as i64));
                    table.row([
                        shortened(&group.group, name_width),
                        known(group.lag),
                        behind,
                        rate(group.records_read),
                        group.state.clone(),
                    ]);
                }
                table
            }
            Part::Clients => {
                let mut table = Table::new(&["USER", "CLIENT", ">IN/S", ">OUT/S", ">REQUESTS/S"]);
                let mut clients: Vec<_> = activity.clients.iter().collect();
                clients.sort_by_key(|client| rank(Some(client.bytes_in), Some(client.bytes_out)));
                for usage in clients {
                    let user = shortened(&usage.user, name_width / 2);
                    let client = shortened(&usage.client_id, name_width);
                    table.row([
                        user,
                        client,
                        bytes(Some(usage.bytes_in)),
                        bytes(Some(usage.bytes_out)),
                        rate(Some(usage.requests)),
                    ]);
                }
                table
            }
        }
    }
}

/// Shares lines evenly. A table that needs fewer leaves the rest to the others.
fn shares(wanted: &[usize], mut room: usize) -> Vec<usize> {
    let mut order: Vec<_> = (0..wanted.len()).collect();
    order.sort_by_key(|index| wanted[*index]);
    let mut shares = vec![0; wanted.len()];
    for (served, index) in order.into_iter().enumerate() {
        shares[index] = wanted[index].min(room / (wanted.len() - served));
        room -= shares[index];
    }
    shares
}

/// Cuts out the middle, since generated names differ at their end.
fn shortened(name: &str, width: usize) -> String {
    match name.chars().count().checked_sub(width) {
        Some(excess @ 1..) => name
            .chars()
            .take(width / 2)
            .chain(['…'])
            .chain(name.chars().skip(width / 2 + excess + 1))
            .collect(),
        _ => name.to_owned(),
    }
}

fn known(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

fn rate(rate: Option<f64>) -> String {
    known(rate.map(|rate| {
        if rate > 0.0 && rate < 10.0 {
            format!("{rate:.1}")
        } else {
            format!("{rate:.0}")
        }
    }))
}

fn bytes(rate: Option<f64>) -> String {
    known(rate.map(|rate| shown_bytes(rate as u64)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_tables_leave_their_room_to_long_ones() {
        assert_eq!(shares(&[5, 100, 2, 50], 27), [5, 10, 2, 10]);
        assert_eq!(shares(&[5, 100], usize::MAX), [5, 100]);
        assert_eq!(
            [shortened("consumer-billing-17", 9), shortened("orders", 6)],
            ["cons…g-17", "orders"]
        );
    }
}
