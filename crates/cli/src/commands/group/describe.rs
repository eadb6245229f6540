//! `klamm group describe`.

use std::collections::BTreeMap;

use clap::Args;
use klamm_backlog::shares::{self, States};
use klamm_backlog::time::now_ms;
use klamm_client::{Admin, GroupDescription, GroupMember};
use klamm_operations::lag::{self, Position};
use serde_json::{Value, json};

use super::{seconds, share_records, shown_age};
use crate::connection::Connection;
use crate::terminal::count::counted;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::printable::printable;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
Examples:
  # offsets and lag of every partition
  klamm group describe billing
  # members and their assigned partitions
  klamm group describe billing --members
  # all groups
  klamm group describe --json

BEHIND is the age of the oldest record that the group has not consumed yet. It
requires READ permission on the topic. For a share group, another table shows
the records that are in flight, waiting for a retry, or waiting to be written
to the dead-letter topic. On a narrow terminal, MEMBER, HOST and CLIENT are
omitted; --members shows them.";

/// Show a group's offsets and lag, or its members
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Describe {
    /// Names of groups [default: all]
    #[arg(value_name = "GROUP")]
    groups: Vec<String>,

    /// Show the members instead of the offsets
    #[arg(short, long)]
    members: bool,

    /// Print JSON: offsets and members
    #[arg(long, conflicts_with = "members")]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// A group with its offsets, each with the end of its partition.
struct DescribedGroup {
    group: GroupDescription,
    offsets: Vec<Position>,
    /// The states of a share group's records, in the partitions whose leaders report them. Empty for other groups.
    shares: States,
}

impl Describe {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let mut described = Vec::new();
        for name in self.names(&admin).await? {
            described.push(describe(&admin, &name, !self.members).await?);
        }

        let mut output = Output::stdout();
        if self.json {
            output.json(&described.iter().map(as_json).collect())?;
        } else {
            for group in &described {
                self.print(&mut output, group)?;
            }
        }
        output.flush()
    }

    async fn names(&self, admin: &Admin) -> Result<Vec<String>, Failure> {
        if !self.groups.is_empty() {
            return Ok(self.groups.clone());
        }
        Ok(admin
            .list_groups(&[], &[])
            .await?
            .into_iter()
            .map(|group| group.id)
            .collect())
    }

    fn print(&self, output: &mut Output, described: &DescribedGroup) -> Result<(), Failure> {
        let group = &described.group;
        let assignor = if group.assignor.is_empty() {
            String::new()
        } else {
            format!("  {}", group.assignor)
        };
        output.line(format!(
            "{}  {}  {}{assignor}  coordinator {}",
            printable(&group.id),
            group.state,
            counted(group.members.len() as u64, "member"),
            group.coordinator
        ))?;

        if !self.members && !described.offsets.is_empty() {
            output.line(lag_line(described))?;
        }
        // Scripts get every column, whatever the terminal beside them is.
        let terminal = terminal_size::terminal_size_of(std::io::stdout());
        let width = terminal.map_or(usize::MAX, |(width, _)| width.0.into());
        if self.members {
            return output.line(members_table(group).render_or_list(width));
        }

        let mut table = offsets_table(described);
        table.narrow(width, &["MEMBER", "HOST", "CLIENT"]);
        output.line(table.render())?;
        share_records::print(output, &described.shares)
    }
}

async fn describe(admin: &Admin, name: &str, with_times: bool) -> Result<DescribedGroup, Failure> {
    let group = admin.describe_group(name).await?;
    let mut offsets = lag::positions(admin, &group).await?;
    if with_times {
        lag::with_times(admin, &mut offsets, now_ms()).await?;
    }

    let mut shares = States::new();
    if with_times && group.protocol_type == shares::PROTOCOL_TYPE {
        shares = shares::read(admin, name).await?;
        shares.retain(|_, state| state.is_detailed);
    }
    Ok(DescribedGroup {
        group,
        offsets,
        shares,
    })
}

fn offsets_table(described: &DescribedGroup) -> Table {
    let mut table = Table::new(&[
        "TOPIC",
        ">PARTITION",
        ">OFFSET",
        ">END",
        ">LAG",
        "MEMBER",
        "CLIENT",
        "HOST",
        ">BEHIND",
    ]);

    let number =
        |number: Option<i64>| number.map_or_else(|| "-".to_owned(), |number| number.to_string());
    for Position {
        partition,
        offset,
        end,
        lag,
        behind_ms,
        ..
    } in &described.offsets
    {
        let member = described
            .group
            .members
            .iter()
            .find(|member| member.assignment.contains(partition));
        let of_member = |field: fn(&GroupMember) -> &String| {
            member.map_or("-", |member| field(member)).to_owned()
        };

        table.row([
            partition.topic.to_string(),
            partition.partition.to_string(),
            number(*offset),
            number(*end),
            number(*lag),
            of_member(|member| &member.id),
            of_member(|member| &member.client_id),
            of_member(|member| &member.client_host),
            shown_age(*behind_ms),
        ]);
    }
    table
}

fn members_table(group: &GroupDescription) -> Table {
    let mut table = Table::new(&["MEMBER", "INSTANCE", "CLIENT", "HOST", "PARTITIONS"]);
    for member in &group.members {
        let partitions: Vec<String> = member.assignment.iter().map(ToString::to_string).collect();
        table.row([
            member.id.clone(),
            member.instance_id.clone().unwrap_or_else(|| "-".to_owned()),
            member.client_id.clone(),
            member.client_host.clone(),
            if partitions.is_empty() {
                "-".to_owned()
            } else {
                partitions.join(" ")
            },
        ]);
    }
    table
}

/// Returns the lag of the whole group, and of each topic where there are several.
fn lag_line(described: &DescribedGroup) -> String {
    let shown = |lag: Option<i64>| lag.map_or_else(|| "unknown".to_owned(), |lag| lag.to_string());
    let total = shown(lag::total(&described.offsets));
    let topics = topic_lags(&described.offsets);
    match topics.len() {
        1 => format!("lag {total}"),
        _ => {
            let topics = topics
                .iter()
                .map(|(topic, lag)| format!("{topic} {}", shown(*lag)));
            format!("lag {total}: {}", topics.collect::<Vec<_>>().join(", "))
        }
    }
}

/// Returns every topic with its lag, if that is known.
fn topic_lags(positions: &[Position]) -> BTreeMap<&str, Option<i64>> {
    let known = lag::by_topic(positions);
    let topics = positions.iter().map(|position| &*position.partition.topic);
    topics
        .map(|topic| (topic, known.get(topic).copied()))
        .collect()
}

fn as_json(described: &DescribedGroup) -> Value {
    let group = &described.group;
    let offset = |position: &Position| {
        json!({
            "topic": *position.partition.topic,
            "partition": position.partition.partition,
            "offset": position.offset,
            "end": position.end,
            "lag": position.lag,
            "lag_seconds": seconds(position.behind_ms),
        })
    };

    let member = |member: &GroupMember| {
        json!({
            "member": member.id,
            "instance": member.instance_id,
            "client": member.client_id,
            "host": member.client_host,
            "topics": member.subscribed_topics,
            "partitions": member.assignment.iter().map(ToString::to_string).collect::<Vec<_>>(),
        })
    };

    let mut value = json!({
        "group": group.id,
        "state": group.state,
        "protocol": group.protocol_type,
        "assignor": group.assignor,
        "coordinator": group.coordinator,
        "lag": lag::total(&described.offsets),
        "lag_seconds": seconds(lag::behind_ms(&described.offsets)),
        "lag_by_topic": topic_lags(&described.offsets),
        "offsets": described.offsets.iter().map(offset).collect::<Value>(),
        "members": group.members.iter().map(member).collect::<Value>(),
    });
    if !described.shares.is_empty() {
        value["records"] = share_records::as_json(&described.shares);
    }
    value
}
