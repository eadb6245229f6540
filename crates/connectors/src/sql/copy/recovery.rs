//! Finds out from the target where a topic has to be read, at a task's start and after any doubt.
//!
//! The topic has the last record of each row. So if the target's state cannot be trusted, the table is rebuilt from the
//! topic's start, and the source is not read again.

use klamm_connect_api::{Error, TopicPartition};

use super::catalog;
use super::layout::{Layout, UNKNOWN_SIGNATURE};
use super::state::{Rebuild, Refusals, State, Tables, UNSTORED};
use super::target::{OFFSET_METADATA, Target};
use crate::sql::dialect::TableName;
use crate::sql::table::Table;

/// How a topic's table goes on.
enum Course {
    Continue(State),
    /// The table is from release 0.3.0, and has the records before the group's offset.
    Adopt(Layout, i64),
    /// The topic is read from its start. A table with this layout serves the readers meanwhile.
    Restart(Option<Layout>),
}

/// Returns the state from which the topic's table continues. Fails if the table is not the copy's.
pub(super) async fn recover(
    target: &mut Target,
    partition: &TopicPartition,
    name: &TableName,
) -> Result<State, Error> {
    let topic = &*partition.topic;
    let context = target.context.clone();
    let dialect = target.sink.database.dialect;
    for part in name.0.iter().chain([&name.1]) {
        dialect.check_name(part)?;
    }

    let stored = State::read(&mut target.sink.database, topic).await?;
    let mut state = State {
        topic: topic.to_owned(),
        version: stored.as_ref().map_or(UNSTORED, |stored| stored.version),
        offset: 0,
        tables: Tables {
            run: target.destination.run(topic),
            topic_id: context.topic_id(topic),
            ..Tables::default()
        },
    };
    // Compaction may have moved the log's start beyond a stored offset.
    let start = context.start_offset(partition).await?.unwrap_or(0);
    let end = context.end_offset(partition).await?.unwrap_or(0);

    let course = match (Table::read(&mut target.sink.database, name).await?, stored) {
        (None, _) => Course::Restart(None),
        (Some(table), Some(stored))
            if stored.tables.served.is_some() || stored.tables.is_changing =>
        {
            of_stored(target, name, &table, stored, &state.tables, end).await?
        }
        (Some(table), _) => of_comments(target, partition, name, &table, end).await?,
    };

    let mut tables = state.tables.clone();
    let offset = match course {
        Course::Continue(stored) => {
            let offset = stored.offset.max(start);
            return Ok(State { offset, ..stored });
        }
        Course::Adopt(layout, offset) => {
            tables.served = Some(layout);
            offset
        }
        Course::Restart(served) => {
            tables.rebuild = served.is_some().then(|| Rebuild {
                end_offset: end,
                ..Rebuild::default()
            });
            tables.served = served;
            target.destination.start(topic, tables.topic_id.as_deref())
        }
    };

    // A worker that has lost the topic may have older settings, and must not undo its successor's work.
    context.confirm_assignment().await?;
    let clearing = Refusals::clearing(dialect, topic);
    let database = &mut target.sink.database;
    state
        .store(database, clearing, offset.max(start), Some(tables))
        .await?;
    Ok(state)
}

/// `fresh` has the run and the topic id of today, and `end` is the topic's end offset.
async fn of_stored(
    target: &mut Target,
    name: &TableName,
    table: &Table,
    stored: State,
    fresh: &Tables,
    end: i64,
) -> Result<Course, Error> {
    let database = &mut target.sink.database;
    let tables = &stored.tables;
    let served = if tables.is_changing {
        None
    } else {
        tables.served.clone()
    };
    let Some(served) = served else {
        return Ok(Course::Restart(Some(catalog::layout(
            table,
            UNKNOWN_SIGNATURE,
        ))));
    };
    if tables.run != fresh.run || tables.topic_id != fresh.topic_id || stored.offset > end {
        return Ok(Course::Restart(Some(served)));
    }
    if tables.has_had_cascade && !target.cascades.has(name) {
        return Ok(Course::Restart(Some(served)));
    }

    if tables.rebuild.is_none() {
        // The table may be one of the user's by now, so only the user can have it emptied.
        if let Some(column) = served.missing_in(table) {
            return Err(Error::new(format!(
                "the target's table {} has lost its column {column}; drop the table, or resync it with --rebuild",
                database.dialect.table(name)
            )));
        }
    } else if let Some(shadow) = stored.written() {
        let found = Table::read(database, &stored.written_name(name)).await?;
        if found.is_none_or(|found| shadow.missing_in(&found).is_some()) {
            return Ok(Course::Restart(Some(served)));
        }
    }
    Ok(Course::Continue(stored))
}

/// Handles a table without a state, which release 0.3.0 may have created.
async fn of_comments(
    target: &mut Target,
    partition: &TopicPartition,
    name: &TableName,
    table: &Table,
    end: i64,
) -> Result<Course, Error> {
    let database = &mut target.sink.database;
    let comment = catalog::comment(database, name).await?;
    let shown = database.dialect.table(name);
    let key = target
        .destination
        .key_in(&shown, &partition.topic, &comment)?;

    let mut layout = catalog::layout(table, key.unwrap_or(UNKNOWN_SIGNATURE));
    catalog::adopt_marks(&mut layout, table);

    // With this release's metadata, the target was restored to a time before the upgrade.
    let committed = target.context.committed_offset(partition).await?;
    Ok(match committed {
        Some(at) if key.is_some() && at.metadata != OFFSET_METADATA && at.offset <= end => {
            Course::Adopt(layout, at.offset)
        }
        _ => Course::Restart(Some(layout)),
    })
}
