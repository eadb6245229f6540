//! Assignments of tasks, each with the one before it.

use std::collections::{BTreeMap, BTreeSet};

use klamm_coordinator::assignor::{AssignedTasks, TaskGroup, TaskId, TaskRunner, TaskSource};
use serde_json::Value;

use crate::golden::rows;

#[test]
fn sticky() {
    let mut wrong = Vec::new();
    for row in rows("assignors/streams-sticky.jsonl") {
        let group = group(&row);
        let assigned = group.assign();
        let expected = group.members.iter().map(|member| {
            let expected = &row["result"][&*member.id];
            AssignedTasks {
                active: tasks(&expected["active"]),
                standby: tasks(&expected["standby"]),
            }
        });
        if assigned != expected.collect::<Vec<_>>() {
            wrong.push(format!("{row}\n    gives {assigned:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_member_at_its_share_does_not_hide_another_copy_of_the_state() {
    let task = |index: i32| -> TaskId { ("0".into(), index) };
    for copied in [2, 3] {
        let member =
            |id: &str, process_id: &str, active: Option<i32>, offset: Option<i64>| TaskRunner {
                id: id.into(),
                process_id: process_id.into(),
                active: active.map(task).into_iter().collect(),
                standby: offset.map(|_| task(copied)).into_iter().collect(),
                offsets: offset
                    .map(|offset| (task(copied), offset))
                    .into_iter()
                    .collect(),
            };
        // Both processes have the same load, and the better copy is that of a member without room.
        let group = TaskGroup {
            members: vec![
                member("a", "first", Some(0), Some(100)),
                member("b", "first", None, None),
                member("c", "second", Some(1), None),
                member("d", "second", None, Some(90)),
            ],
            sources: vec![TaskSource {
                subtopology: "0".into(),
                tasks: 4,
                is_stateful: true,
            }],
            standby_replicas: 0,
        };
        assert_eq!(group.assign()[3].active, [task(copied)].into());
    }
}

fn group(row: &Value) -> TaskGroup {
    let stateful: Vec<&str> = row["stateful"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .collect();
    let sources = row["subtopologies"]
        .as_object()
        .expect("subtopologies")
        .iter();
    let mut sources: Vec<TaskSource> = sources
        .map(|(id, tasks)| TaskSource {
            subtopology: id.as_str().into(),
            tasks: tasks.as_i64().expect("a number") as i32,
            is_stateful: stateful.contains(&id.as_str()),
        })
        .collect();
    sources.sort_by(|left, right| left.subtopology.cmp(&right.subtopology));
    let members = row["members"].as_array().expect("members").iter();
    let mut members: Vec<TaskRunner> = members
        .map(|member| TaskRunner {
            id: member["id"].as_str().expect("an id").into(),
            process_id: member["process"].as_str().expect("a process").into(),
            active: tasks(&member["active"]),
            standby: tasks(&member["standby"]),
            offsets: BTreeMap::new(),
        })
        .collect();
    members.sort_by(|left, right| left.id.cmp(&right.id));
    let standby_replicas = row["standbys"].as_u64().unwrap_or_default() as usize;
    TaskGroup {
        members,
        sources,
        standby_replicas,
    }
}

fn tasks(listed: &Value) -> BTreeSet<TaskId> {
    let subtopologies = listed.as_object().into_iter().flatten();
    let tasks = subtopologies.flat_map(|(subtopology, partitions)| {
        let partitions = partitions
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_i64);
        partitions.map(|partition| (subtopology.as_str().into(), partition as i32))
    });
    tasks.collect()
}
