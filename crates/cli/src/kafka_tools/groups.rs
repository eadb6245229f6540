//! `kafka-consumer-groups --list` and `--describe`.

use std::collections::{BTreeMap, BTreeSet};

use klamm_backlog::offsets::look_up;
use klamm_client::{
    Admin, GroupDescription, GroupListing, GroupMember, IsolationLevel, OffsetSpec, TopicPartition,
};

use super::flags::Flags;
use super::print;
use crate::terminal::failure::{Failure, note};

pub(super) const OPTIONS: &str = "list describe group= all-groups offsets members state? timeout=";

/// A column's heading and its least width, as in Kafka's tool.
type Column = (&'static str, usize);

const OFFSET_COLUMNS: [Column; 9] = [
    ("GROUP", 15),
    ("TOPIC", 15),
    ("PARTITION", 10),
    ("CURRENT-OFFSET", 15),
    ("LOG-END-OFFSET", 15),
    ("LAG", 15),
    ("CONSUMER-ID", 15),
    ("HOST", 15),
    ("CLIENT-ID", 0),
];
const MEMBER_COLUMNS: [Column; 6] = [
    ("GROUP", 15),
    ("CONSUMER-ID", 15),
    (INSTANCE_ID, 17),
    ("HOST", 15),
    ("CLIENT-ID", 15),
    ("#PARTITIONS", 0),
];
const STATE_COLUMNS: [Column; 5] = [
    ("GROUP", 15),
    ("COORDINATOR (ID)", 25),
    ("ASSIGNMENT-STRATEGY", 20),
    ("STATE", 20),
    ("#MEMBERS", 0),
];
const LIST_COLUMNS: [Column; 2] = [("GROUP", 25), ("STATE", 0)];
const INSTANCE_ID: &str = "GROUP-INSTANCE-ID";
const MISSING: &str = "-";
const STATES: [&str; 7] = [
    "Assigning",
    "CompletingRebalance",
    "Dead",
    "Empty",
    "PreparingRebalance",
    "Reconciling",
    "Stable",
];

pub(super) async fn run(flags: &Flags) -> Result<(), Failure> {
    let action = flags.action(&["list", "describe"])?;
    flags.only_with(&["members"], &["describe"])?;

    let connection = match flags.number::<u32>("timeout")? {
        Some(ms) => flags
            .clone()
            .with_property("default.api.timeout.ms", &ms.to_string())
            .connection()?,
        None => flags.connection()?,
    };
    let admin = connection.admin()?;
    if action == "list" {
        return list(&admin, flags.value("state")?).await;
    }

    // `action` fails unless exactly one of the options is given.
    let views = ["offsets", "members", "state"];
    let view = if views.iter().any(|view| flags.has(view)) {
        flags.action(&views)?
    } else {
        "offsets"
    };
    if flags
        .value("state")?
        .is_some_and(|states| !states.is_empty())
    {
        return Err(Failure::new("--state takes a value only with --list"));
    }

    let mut groups: BTreeSet<String> = flags
        .values(&["group"])
        .into_iter()
        .map(str::to_owned)
        .collect();
    if flags.has("all-groups") {
        groups = consumer_groups(&admin, &[])
            .await?
            .into_iter()
            .map(|group| group.id)
            .collect();
    } else if groups.is_empty() {
        return Err(Failure::new("--describe needs --group or --all-groups"));
    }

    for id in &groups {
        let group = admin.describe_group(id).await?;
        if group.members.is_empty() {
            note(&format!("Consumer group '{id}' has no active members."));
        }
        let lines = match view {
            "members" => members(&group),
            "state" => state(&admin, &group).await?,
            _ => offsets(&admin, &group).await?,
        };
        print([String::new()].into_iter().chain(lines))?;
    }
    Ok(())
}

async fn consumer_groups(admin: &Admin, states: &[&str]) -> Result<Vec<GroupListing>, Failure> {
    let mut groups = admin.list_groups(states, &[]).await?;
    groups.retain(|group| matches!(&*group.protocol_type, "consumer" | ""));
    Ok(groups)
}

/// `states` is the value of `--state`, which adds a column, and is empty for all states.
async fn list(admin: &Admin, states: Option<&str>) -> Result<(), Failure> {
    let known = |name: &str| {
        let state = STATES
            .into_iter()
            .find(|state| state.eq_ignore_ascii_case(name.trim()));
        state.ok_or_else(|| {
            Failure::new(format!(
                "--state: '{name}' is none of {}",
                STATES.join(", ")
            ))
        })
    };

    let named = states
        .unwrap_or_default()
        .split(',')
        .filter(|name| !name.is_empty());
    let groups = consumer_groups(admin, &named.map(known).collect::<Result<Vec<_>, _>>()?)
        .await?
        .into_iter();
    match states {
        Some(_) => print(table(
            &LIST_COLUMNS,
            groups.map(|group| vec![group.id, group.state]),
        )),
        None => print(groups.map(|group| group.id)),
    }
}

/// Returns the table with a row for each partition that has a committed offset or is assigned to a member.
async fn offsets(admin: &Admin, group: &GroupDescription) -> Result<Vec<String>, Failure> {
    let committed = admin
        .list_group_offsets(&group.id, /* partitions */ None)
        .await?;
    let mut owners: BTreeMap<&TopicPartition, Option<&GroupMember>> = committed
        .keys()
        .map(|partition| (partition, None))
        .collect();
    for member in &group.members {
        owners.extend(
            member
                .assignment
                .iter()
                .map(|partition| (partition, Some(member))),
        );
    }

    let partitions: Vec<_> = owners
        .keys()
        .map(|partition| (*partition).clone())
        .collect();
    let ends = look_up(
        admin,
        &partitions,
        OffsetSpec::Latest,
        IsolationLevel::ReadUncommitted,
    )
    .await?;

    let rows = owners.into_iter().map(|(partition, member)| {
        let offset = committed.get(partition).map(|commit| commit.offset);
        let end = ends.get(partition).copied();
        let lag = end.zip(offset).map(|(end, offset)| end - offset);
        let names = member.map_or([MISSING; 3], |member| {
            [&*member.id, &*member.client_host, &*member.client_id]
        });
        let mut row = vec![
            group.id.clone(),
            partition.topic.to_string(),
            partition.partition.to_string(),
        ];
        row.extend(
            [offset, end, lag]
                .map(|number| number.map_or(MISSING.to_owned(), |number| number.to_string())),
        );
        row.extend(names.map(str::to_owned));
        row
    });
    Ok(table(&OFFSET_COLUMNS, rows))
}

fn members(group: &GroupDescription) -> Vec<String> {
    let has_static = group
        .members
        .iter()
        .any(|member| member.instance_id.is_some());
    let columns: Vec<_> = MEMBER_COLUMNS
        .into_iter()
        .filter(|(name, _)| has_static || *name != INSTANCE_ID)
        .collect();

    let rows = group.members.iter().map(|member| {
        let mut row = vec![group.id.clone(), member.id.clone()];
        if has_static {
            row.push(member.instance_id.clone().unwrap_or_default());
        }
        row.extend([
            member.client_host.clone(),
            member.client_id.clone(),
            member.assignment.len().to_string(),
        ]);
        row
    });
    table(&columns, rows)
}

async fn state(admin: &Admin, group: &GroupDescription) -> Result<Vec<String>, Failure> {
    let nodes = admin.describe_cluster(false).await?.brokers;
    let broker = nodes
        .iter()
        .map(|node| &node.broker)
        .find(|broker| broker.id == group.coordinator);
    let address = broker.map_or(MISSING.to_owned(), |broker| {
        format!("{}:{}", broker.host, broker.port)
    });

    let row = vec![
        group.id.clone(),
        format!("{address}  ({})", group.coordinator),
        if group.assignor.is_empty() {
            MISSING.to_owned()
        } else {
            group.assignor.clone()
        },
        group.state.clone(),
        group.members.len().to_string(),
    ];
    Ok(table(&STATE_COLUMNS, [row]))
}

/// Returns the heading and the rows, with all columns but the last as wide as their longest cell.
fn table(columns: &[Column], rows: impl IntoIterator<Item = Vec<String>>) -> Vec<String> {
    let heading = columns.iter().map(|(name, _)| (*name).to_owned()).collect();
    let rows: Vec<Vec<String>> = [heading].into_iter().chain(rows).collect();

    let last = columns.len() - 1;
    let width = |column: usize| {
        rows.iter()
            .map(|row| row[column].len())
            .fold(columns[column].1, usize::max)
    };
    let widths: Vec<_> = (0..last).map(width).collect();

    let line = |row: &Vec<String>| {
        row.iter()
            .zip(&widths)
            .map(|(cell, width)| format!("{cell:<width$} "))
            .collect::<String>()
            + &row[last]
    };
    rows.iter().map(line).collect()
}
