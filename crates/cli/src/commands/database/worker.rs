//! Finds copies on a worker, and changes their connectors.
//!
//! A copy of a database is a source connector with a topic for each table, and up to two sink connectors.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klamm_backlog::offsets::look_up;
use klamm_backlog::tables::QUERY;
use klamm_backlog::time::now_ms;
use klamm_client::{Admin, IsolationLevel, OffsetSpec, TopicPartition};
use klamm_operations::databases::{
    CONDITIONS, Connector, DatabaseCopy, GENERATION, REBUILT, RELEASE, STARTS, TYPES, Table,
    TableState,
};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::commands::connect::Api;
use crate::terminal::failure::{Context, Failure};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
pub(super) const PATIENCE: Duration = Duration::from_secs(60);

pub(super) async fn all(api: &Api) -> Result<Vec<DatabaseCopy>, Failure> {
    let answer = api.call("GET", &["connectors"], QUERY, None).await?;
    Ok(DatabaseCopy::all(&answer))
}

pub(super) async fn find(api: &Api, name: &str) -> Result<DatabaseCopy, Failure> {
    let found = all(api).await?.into_iter().find(|copy| copy.name == name);
    found.ok_or_else(|| {
        Failure::new(format!(
            "there is no database copy {name}; klamm database status lists the copies"
        ))
    })
}

/// Returns the copy once its tasks have reported their tables, which they do only some seconds after each start.
pub(super) async fn find_started(
    api: &Api,
    name: &str,
    patience: Duration,
) -> Result<DatabaseCopy, Failure> {
    let deadline = Instant::now() + patience.min(PATIENCE);
    loop {
        let copy = find(api, name).await?;
        let status = copy.status(now_ms());
        let is_unnamed = |table: &Table| {
            let lacks_name = copy.sql.is_some() && table.sql_table.is_none()
                || copy.iceberg.is_some() && table.iceberg_table.is_none();
            lacks_name && table.state == TableState::Behind
        };

        let is_starting = status.state == "starting" || status.tables.iter().any(is_unnamed);
        if !is_starting || Instant::now() >= deadline {
            return Ok(copy);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the tables with these names, each as `SCHEMA.TABLE`, or without names all that the source has.
pub(super) fn chosen_tables(copy: &DatabaseCopy, names: &[String]) -> Result<Vec<Table>, Failure> {
    let mut tables = copy.status(now_ms()).tables;
    tables.retain(|table| table.state != TableState::Dropped);
    let is_unknown = |name: &&String| tables.iter().all(|table| table.name() != **name);
    let unknown = names.iter().find(is_unknown);
    if unknown.is_some() || tables.is_empty() {
        return Err(Failure::new(format!(
            "database copy {0} reports no table{1}; see klamm database status {0}",
            copy.name,
            unknown.map(|name| format!(" {name}")).unwrap_or_default()
        )));
    }

    tables.retain(|table| names.is_empty() || names.contains(&table.name()));
    Ok(tables)
}

/// Sends `pause`, `resume` or `stop`.
pub(super) async fn order(api: &Api, connector: &str, order: &str) -> Result<(), Failure> {
    api.call("PUT", &["connectors", connector, order], "", None)
        .await
        .map(drop)
}

/// Resumes a connector, and starts again what has failed of it.
pub(super) async fn resume(api: &Api, connector: &Connector) -> Result<(), Failure> {
    order(api, &connector.name, "resume").await?;
    if connector.state() == "FAILED" {
        let path = ["connectors", &connector.name, "restart"];
        api.call("POST", &path, "includeTasks=true&onlyFailed=true", None)
            .await?;
    }
    Ok(())
}

/// Changes some settings of a connector. A null removes one.
pub(super) async fn patch(api: &Api, connector: &str, settings: &Value) -> Result<(), Failure> {
    let path = ["connectors", connector, "config"];
    api.call("PATCH", &path, "", Some(settings)).await.map(drop)
}

/// Has the source read these tables again, and delete the rows that they have lost. Each is `SCHEMA.TABLE`.
pub(super) async fn request_snapshot(
    api: &Api,
    copy: &DatabaseCopy,
    tables: &[String],
) -> Result<(), Failure> {
    request_rows(api, copy, tables, &BTreeMap::new()).await
}

/// The same, but of a table with a condition it reads only those rows, and deletes none.
pub(super) async fn request_rows(
    api: &Api,
    copy: &DatabaseCopy,
    tables: &[String],
    conditions: &BTreeMap<String, String>,
) -> Result<(), Failure> {
    patch(api, &copy.source.name, &request(tables, conditions)).await
}

/// Returns the settings of a source that ask for a snapshot.
fn request(tables: &[String], conditions: &BTreeMap<String, String>) -> Value {
    let patterns = Vec::from_iter(tables.iter().map(|name| exact_pattern(name)));
    json!({
        "snapshot.request.tables": patterns.join(","),
        "snapshot.request.id": now_ms().to_string(),
        CONDITIONS: (!conditions.is_empty()).then(|| json!(conditions).to_string()),
    })
}

/// Has the sinks make these tables again, from a new snapshot alone. They pass over the earlier
/// records of the topics.
pub(super) async fn rebuild(
    api: &Api,
    admin: &Admin,
    copy: &DatabaseCopy,
    tables: &[&Table],
) -> Result<(), Failure> {
    // The ends are read before the snapshot is requested, so that all its records lie behind them.
    let mut starts = Vec::new();
    for table in tables {
        starts.push(start(admin, &table.topic).await?);
    }

    // The names of two tables can map to one topic. The sinks pass over the records of both, so both are read again.
    let mut emptied = copy.status(now_ms()).tables;
    emptied.retain(|other| tables.iter().any(|table| table.topic == other.topic));
    let names = tables.iter().copied().chain(&emptied).map(Table::name);

    // The snapshot is requested before the sinks change. If the command ends here, the targets have lost nothing.
    let names = Vec::from_iter(BTreeSet::from_iter(names));
    let mut settings = request(&names, &BTreeMap::new());
    // In a copy created by 0.3.0, a rebuilt table gets the types that it would have in a new copy.
    if !copy.source.settings.contains_key(GENERATION) {
        let earlier = copy.source.settings.get(REBUILT).into_iter();
        let mut rebuilt =
            BTreeSet::from_iter(earlier.flat_map(|list| list.split(',')).map(str::to_owned));
        rebuilt.extend(names.iter().map(|name| exact_pattern(name)));
        settings[REBUILT] = Vec::from_iter(rebuilt).join(",").into();
        settings[TYPES] = copy
            .engine()
            .and_then(|engine| engine.type_fidelity(&copy.target_urls()))
            .into();
    }
    patch(api, &copy.source.name, &settings).await?;

    // `STARTS` has an entry `TOPIC:TOPIC_ID:OFFSET` for each rebuilt table. Those of other tables are kept.
    for (_, sink) in copy.sinks() {
        let is_kept = |entry: &&str| {
            let topic = entry.split(':').next().unwrap_or_default();
            !entry.is_empty() && tables.iter().all(|table| table.topic != topic)
        };
        let earlier = sink.settings.get(STARTS).map_or("", String::as_str);
        let mut entries = Vec::from_iter(earlier.split(',').filter(is_kept));
        entries.extend(starts.iter().map(String::as_str));
        patch(api, &sink.name, &json!({ STARTS: entries.join(",") })).await?;
    }

    // The source reports a gap, which means missed changes, for a table whose topic was deleted. No snapshot closes it,
    // since stale rows may remain in the targets. A new table has none, so the gap is accepted.
    let mut accepted = Vec::from_iter(copy.source.settings.get("gaps.accept.list").cloned());
    let known_count = accepted.len();
    accepted.extend(
        tables
            .iter()
            .flat_map(|table| copy.source.gaps_of_lost_topic(&table.topic)),
    );
    if accepted.len() > known_count {
        patch(
            api,
            &copy.source.name,
            &json!({ "gaps.accept.list": accepted.join(",") }),
        )
        .await?;
    }
    Ok(())
}

/// Returns a topic's end as an entry of [`STARTS`].
async fn start(admin: &Admin, topic: &str) -> Result<String, Failure> {
    let failed = || format!("cannot find the end offset of topic {topic}");
    if !topics(admin, topic).await?.iter().any(|name| name == topic) {
        // No topic has this id, so the sinks read the coming one from its start.
        return Ok(format!("{topic}:{}:0", now_ms()));
    }
    let mut described = admin.describe_topics([topic]).await.context(failed)?;
    let (_, found) = described.pop().ok_or_else(|| Failure::new(failed()))?;
    let id = found.context(failed)?.id;

    let partition = [TopicPartition::new(topic, 0)];
    let ends = look_up(
        admin,
        &partition,
        OffsetSpec::Latest,
        IsolationLevel::ReadUncommitted,
    )
    .await?;
    let end = ends
        .get(&partition[0])
        .ok_or_else(|| Failure::new(failed()))?;
    Ok(format!("{topic}:{id}:{end}"))
}

/// Returns the topics whose names begin so.
pub(super) async fn topics(admin: &Admin, prefix: &str) -> Result<Vec<String>, Failure> {
    let listed = admin.list_topics(false).await;
    let listed = listed.context(|| "cannot list the topics".to_owned())?;
    let mut names = Vec::from_iter(listed.iter().map(|topic| topic.name.to_string()));
    names.retain(|name| name.starts_with(prefix));
    names.sort();
    Ok(names)
}

/// Has the source's task drop its slot and its publication, and waits for that. The worker does it,
/// since only it is known to reach the database and to have the password.
pub(super) async fn release(api: &Api, copy: &DatabaseCopy) -> Result<(), Failure> {
    patch(api, &copy.source.name, &json!({ RELEASE: "true" })).await?;
    order(api, &copy.source.name, "resume").await?;
    wait_for(
        api,
        copy,
        "has not dropped its replication slot",
        Connector::is_released,
    )
    .await
}

/// Stops the source, and makes it forget its offsets, except for those of the `kept` parts.
pub(super) async fn forget_position(
    api: &Api,
    copy: &DatabaseCopy,
    kept: &[&str],
) -> Result<(), Failure> {
    let name = &copy.source.name;
    order(api, name, "stop").await?;
    let is_stopped =
        |source: &Connector| source.state() == "STOPPED" && source.status["tasks"][0].is_null();
    wait_for(api, copy, "has not stopped", is_stopped).await?;

    let path = ["connectors", name, "offsets"];
    let stored = api.call("GET", &path, "", None).await?;
    let entries = stored["offsets"].as_array().into_iter().flatten();
    let (staying, going): (Vec<_>, Vec<_>) = entries
        .map(|entry| &entry["partition"])
        .partition(|partition| kept.iter().any(|part| partition["part"] == *part));
    if staying.is_empty() {
        api.call("DELETE", &path, "", None).await?;
    } else if !going.is_empty() {
        let removal = |partition| json!({ "partition": partition, "offset": null });
        let body = json!({ "offsets": Vec::from_iter(going.into_iter().map(removal)) });
        api.call("PATCH", &path, "", Some(&body)).await?;
    }
    Ok(())
}

async fn wait_for(
    api: &Api,
    copy: &DatabaseCopy,
    otherwise: &str,
    is_done: impl Fn(&Connector) -> bool,
) -> Result<(), Failure> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let source = find(api, &copy.name).await?.source;
        if is_done(&source) {
            return Ok(());
        }
        if Instant::now() > deadline {
            let mut parts = vec![format!("connector {} {otherwise}", source.name)];
            parts.extend(source.errors());
            return Err(Failure::new(parts.join(": ")));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns a pattern that matches only this name. It has no comma, which would divide a list.
fn exact_pattern(name: &str) -> String {
    let written = |sign: char| match sign {
        '_' => sign.to_string(),
        _ if sign.is_ascii_punctuation() || sign == ' ' => format!("\\x{:02x}", u32::from(sign)),
        _ => sign.to_string(),
    };
    name.chars().map(written).collect()
}
