//! Writes the rows of one topic, together with its state.
//!
//! A row that the target cannot store is noted under its key, and the rows after it go on. The next record of that key
//! ends the refusal, so the table recovers as soon as the source row is corrected or deleted.
//!
//! A constraint or a trigger may accept a row later, as a foreign key does once its parent row has arrived. So the
//! statement of such a row is stored with its refusal, and is retried.

use std::fmt::Write;
use std::time::{Duration, Instant};

use klamm_columns::copy::{Definition, is_alike, is_definition, signature};
use klamm_connect_api::data::Value;
use klamm_connect_api::unstable::Backoff;
use klamm_connect_api::{Error, SinkRecord};

use super::state::{Refusals, State};
use crate::change::{Change, Typed, key_text};
use crate::logical;
use crate::sql::database::Database;
use crate::sql::dialect::{Dialect, TableName, postgres_text};
use crate::sql::sink::SqlSink;

const BATCH_RECORDS: usize = 1000;
const BATCH_BYTES: usize = 2 << 20;
/// Fewer rows are written faster by one `INSERT` than by `COPY`.
const BULK_RECORDS_MIN: usize = 100;
/// The classes of SQLSTATE for a constraint and a trigger, whose decisions depend on more than the row.
const VETOES: [&str; 3] = ["23", "P0", "45"];
/// The other tables wait while this many rows are retried.
const RETRY_ROWS: usize = 100;
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));

pub(super) struct RowWriter {
    pub(super) refusals: Refusals,
    /// The most records of the next upsert. It is halved while a batch has a bad record.
    batch_records: usize,
    /// No `COPY` has failed yet, as one does if the table has one of its rows already.
    loads_in_bulk: bool,
    retry_due: Instant,
    retry_backoff: Backoff,
    /// The key at which the retries continue. `None` if they start with the first.
    last_retried: Option<i64>,
}

impl RowWriter {
    pub(super) fn new(refusals: Refusals) -> Self {
        Self {
            refusals,
            batch_records: BATCH_RECORDS,
            loads_in_bulk: true,
            retry_due: Instant::now(),
            retry_backoff: RETRY_BACKOFF,
            last_retried: None,
        }
    }

    /// Retries some of the rows that a constraint or a trigger has refused, if that is due.
    pub(super) async fn retry(
        &mut self,
        database: &mut Database,
        state: &mut State,
    ) -> Result<(), Error> {
        if self.refusals.keys.is_empty() || Instant::now() < self.retry_due {
            return Ok(());
        }

        let rows = Refusals::retries(database, &state.topic, self.last_retried, RETRY_ROWS).await?;
        let has_more = rows.len() == RETRY_ROWS;
        self.last_retried = if has_more {
            rows.last().map(|(key, _)| *key)
        } else {
            None
        };

        let refused_before = self.refusals.keys.len();
        for (key, mut statements) in rows {
            statements += &Refusals::removal(database.dialect, &state.topic, &[key]);
            match state.store(database, statements, state.offset, None).await {
                Ok(()) => {
                    self.refusals.keys.remove(&key);
                }
                Err(error) if error.is_data() => {}
                Err(error) => return Err(error),
            }
        }

        if self.refusals.keys.len() == refused_before {
            self.retry_due = Instant::now() + self.retry_backoff.next_pause();
            return Ok(());
        }
        self.retry_backoff = RETRY_BACKOFF;
        self.refusals.renew_example(database, &state.topic).await
    }

    /// Writes some of the leading records, and returns how many are done. That is 0 if the call has to be repeated.
    /// `aligned` is a record whose definition the table has.
    pub(super) async fn write(
        &mut self,
        sink: &mut SqlSink,
        state: &mut State,
        table: TableName,
        aligned: Option<&SinkRecord>,
        records: &[SinkRecord],
    ) -> Result<usize, Error> {
        let is_aligned = |record: &SinkRecord| {
            aligned.is_some_and(|aligned| is_alike(aligned, record)) && !is_definition(record)
        };
        if self.loads_in_bulk
            && self.refusals.keys.is_empty()
            && sink.database.dialect == Dialect::Postgres
        {
            let is_read = |record: &&SinkRecord| {
                is_aligned(record)
                    && record.value.value.field("op").and_then(Value::as_str) == Some("r")
            };
            let count = records.iter().take_while(is_read).count();
            if count >= BULK_RECORDS_MIN {
                return self.load(sink, state, &table, &records[..count]).await;
            }
        }

        let key_signature = state.written().map(|layout| layout.key_signature);
        let mut bytes = 0;
        let fits = |record: &&SinkRecord| {
            let has_room = bytes < BATCH_BYTES;
            bytes += record.value.value.memory_size();
            let is_own_delete = || {
                let key = record.key.schema.as_ref().map(signature);
                Definition::of(record).is_none() && key.is_some() && key == key_signature
            };
            has_room && (is_aligned(record) || is_own_delete())
        };
        match records
            .iter()
            .take(self.batch_records)
            .take_while(fits)
            .count()
        {
            // The first record needs no write: it has only a definition, or deletes by a key that the table does not
            // have.
            0 => Ok(1),
            count => {
                sink.fixed_table = Some(table);
                self.upsert(sink, state, &records[..count]).await
            }
        }
    }

    /// Adds the rows of a snapshot with `COPY`.
    async fn load(
        &mut self,
        sink: &mut SqlSink,
        state: &mut State,
        table: &TableName,
        records: &[SinkRecord],
    ) -> Result<usize, Error> {
        let database = &mut sink.database;
        let loading = async {
            let (columns, data) = copy_data(records)?;
            let statement = format!(
                "COPY {} ({columns}) FROM STDIN",
                Dialect::Postgres.table(table)
            );
            state.lock(database).await?;
            database.copy_in(statement, data).await?;
            // A crash that loses this commit loses its offset too.
            let setting = "; SET LOCAL synchronous_commit = off".to_owned();
            state
                .commit(database, setting, next_offset(records), None)
                .await
        };

        match loading.await {
            Ok(()) => Ok(records.len()),
            Err(error) if error.is_data() => {
                self.loads_in_bulk = false;
                Ok(0)
            }
            Err(error) => Err(error),
        }
    }

    async fn upsert(
        &mut self,
        sink: &mut SqlSink,
        state: &mut State,
        records: &[SinkRecord],
    ) -> Result<usize, Error> {
        let mut mended = Vec::new();
        if !self.refusals.keys.is_empty() {
            mended.extend(
                records
                    .iter()
                    .map(key_hash)
                    .filter(|key| self.refusals.keys.contains(key)),
            );
        }

        sink.database.refusal = None;
        let error = match sink.statements(records).await {
            Ok(statements) => match self.store(sink, state, statements, records, &mended).await {
                Ok(()) => {
                    self.batch_records = BATCH_RECORDS.min(2 * self.batch_records);
                    return Ok(records.len());
                }
                Err(error) => error,
            },
            Err(error) => error,
        };

        let code = sink.database.refusal.as_deref().unwrap_or_default();
        let is_veto = VETOES.iter().any(|class| code.starts_with(class));
        let error = sink.diagnose(records, error).await;
        match records {
            _ if !error.is_data() => return Err(error),
            [record] if matches!(Change::of(record), Change::Put(_)) => {
                let retry = if is_veto {
                    Some(sink.statements(records).await?)
                } else {
                    None
                };
                self.refuse(sink, state, record, &error, retry.as_deref())
                    .await?;
            }
            [_] if is_veto => return Err(error),
            // The target cannot express the key of this delete, so it has no such row.
            [_] => {
                self.store(sink, state, String::new(), records, &mended)
                    .await?
            }
            _ => {
                self.batch_records = records.len() / 2;
                return Ok(0);
            }
        }
        Ok(1)
    }

    /// Commits the statements of these records, and ends the refusals of the `mended` keys.
    async fn store(
        &mut self,
        sink: &mut SqlSink,
        state: &mut State,
        mut statements: String,
        records: &[SinkRecord],
        mended: &[i64],
    ) -> Result<(), Error> {
        let database = &mut sink.database;
        if mended.is_empty() {
            return state
                .store(database, statements, next_offset(records), None)
                .await;
        }

        statements += &Refusals::removal(database.dialect, &state.topic, mended);
        state
            .store(database, statements, next_offset(records), None)
            .await?;
        for key in mended {
            self.refusals.keys.remove(key);
        }
        self.refusals.renew_example(database, &state.topic).await
    }

    async fn refuse(
        &mut self,
        sink: &mut SqlSink,
        state: &mut State,
        record: &SinkRecord,
        error: &Error,
        retry: Option<&str>,
    ) -> Result<(), Error> {
        let database = &mut sink.database;
        let key = key_hash(record);
        // The reason may quote the very character that the target refuses.
        let reason = format!("{:.1000}", error.to_string().replace('\0', "\\0"));
        let statements = Refusals::addition(database.dialect, &state.topic, key, &reason, retry);
        state
            .store(database, statements, record.offset + 1, None)
            .await?;

        if self.refusals.keys.is_empty() {
            tracing::warn!(
                "a row of {} could not be written to its target table: {reason}",
                state.topic
            );
        }
        self.refusals.keys.insert(key);
        self.refusals.example = reason;
        Ok(())
    }
}

/// This is a stored format.
fn key_hash(record: &SinkRecord) -> i64 {
    twox_hash::XxHash3_64::oneshot(key_text(record).unwrap_or_default().as_bytes()) as i64
}

fn next_offset(records: &[SinkRecord]) -> i64 {
    records.last().map_or(0, |last| last.offset + 1)
}

/// Returns the column list and the data of a `COPY` of records with one definition.
fn copy_data(records: &[SinkRecord]) -> Result<(String, String), Error> {
    let malformed = || Error::data("a snapshot record contains no row");
    let Definition { key, row } = records
        .first()
        .and_then(|first| Definition::of(first))
        .ok_or_else(malformed)?;
    let only_in_key = key.fields().iter().enumerate();
    let only_in_key =
        Vec::from_iter(only_in_key.filter(|(_, field)| row.field_index(&field.name).is_none()));

    let mut data = String::new();
    for record in records {
        let (Some(Value::Struct(after)), Value::Struct(key)) =
            (record.value.value.field("after"), &record.key.value)
        else {
            return Err(malformed());
        };
        let of_key = only_in_key
            .iter()
            .map(|(index, field)| (*field, &key.values()[*index]));
        for (field, value) in row.fields().iter().zip(after.values()).chain(of_key) {
            let schema = Some(&field.schema);
            put_value(&mut data, Typed { schema, value })?;
            data.push('\t');
        }
        data.pop();
        data.push('\n');
    }

    let fields = row
        .fields()
        .iter()
        .chain(only_in_key.iter().map(|(_, field)| *field));
    let names = Vec::from_iter(fields.map(|field| Dialect::Postgres.name(&field.name)));
    Ok((names.join(", "), data))
}

/// Appends a value in `COPY`'s text format.
fn put_value(data: &mut String, field: Typed<'_>) -> Result<(), Error> {
    let is_plain = field.schema.is_some_and(|schema| schema.name().is_none());
    match field.value {
        Value::Null => data.push_str("\\N"),
        Value::String(text) if is_plain => put_text(data, text),
        // Writing to a string cannot fail.
        value if is_plain && let Some(number) = value.as_i64() => drop(write!(data, "{number}")),
        _ => match logical::read(field)?.map(logical::Logical::readable) {
            Some(text) => put_text(data, text.as_str().unwrap_or_default()),
            None => put_text(data, &postgres_text(field)),
        },
    }
    Ok(())
}

fn put_text(data: &mut String, mut text: &str) {
    let is_special = |byte: u8| matches!(byte, b'\\' | b'\t' | b'\n' | b'\r');
    while let Some(at) = text.bytes().position(is_special) {
        data.push_str(&text[..at]);
        data.push_str(match text.as_bytes()[at] {
            b'\t' => "\\t",
            b'\n' => "\\n",
            b'\r' => "\\r",
            _ => "\\\\",
        });
        text = &text[at + 1..];
    }
    data.push_str(text);
}
