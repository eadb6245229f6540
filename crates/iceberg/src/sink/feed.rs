//! One topic of a task: its rows, its offsets, and the one job that writes to its table.
//!
//! After any doubt a feed forgets everything that is not committed, loads the table, and continues
//! from the table's offsets.
//!
//! That is called a rewind. The table stores the offsets in its mark. A copy is a sink that keeps its tables equal to
//! those of a source database.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use klamm_client::unstable::Backoff;
use klamm_columns::change::key_text;
use klamm_columns::copy::is_alike;
use klamm_columns::ids::Series;
use klamm_connect_api::{Error, SinkRecord, SinkTaskContext, TopicPartition};
use serde_json::{Value, json};

use super::expiry::Expiry;
use super::outgrown::{self, Needs};
use super::rebuilding::Rebuild;
use super::resume::{self, Resume};
use super::rows::{AddOutcome, Rows};
use super::settings::Settings;
use super::{beginning, unmet};
use crate::limits::{
    BACKOFF_MAX, CHECK_INTERVAL, CLOCK_SKEW_MAX, FIRST_COMMIT, KEY_SHOWN_CHARS_MAX, REJECTED_MAX,
    REPORTED_ERROR_BYTES, ROOM_WAIT,
};
use crate::table::Target;
use crate::table::mark::{self, Mark, Offsets};
use crate::table::refusals::Refusals;
use crate::table::writer::{Columns, Figures, Progress, Span, Writer};
use crate::waiter::Job;

pub(super) struct Feed {
    pub(super) settings: Arc<Settings>,
    pub(super) context: SinkTaskContext,
    /// The table that readers use.
    pub(super) target: Target,
    /// While a copy rebuilds the table, the rows, the offsets and the writer are those of its shadow table.
    pub(super) rebuild: Option<Rebuild>,
    pub(super) partitions: BTreeSet<i32>,
    /// `None` until the table is loaded. The partitions are paused meanwhile.
    pub(super) rows: Option<Rows>,
    /// `from` has the offsets that the table has, and `to` those that the feed has read to.
    pub(super) span: Span,
    /// After a load it reads each partition's last record in the table again, to notice a truncated log.
    resume: Resume,
    /// It notices tombstones that compaction may have removed unread. `None` for appends, and until the table is
    /// loaded.
    expiry: Option<Expiry>,
    /// `None` while the job has it.
    writer: Option<Writer>,
    job: Option<Job<(Writer, Result<JobOutcome, Error>)>>,
    /// Whether the job began before the last rewind.
    is_job_stale: bool,
    /// The memory of the job's rows.
    pub(super) job_memory: usize,
    commit_due: Instant,
    pub(super) load_due: Instant,
    /// The pause before the table is loaded again; zero while nothing fails.
    pause: Duration,
    backoff: Backoff,
    /// The partitions and offsets of the records in the dead-letter queue that a rewind would read again. A record
    /// between them may have been a row at first, and not fit the table any more.
    rejected: BTreeSet<(i32, i64)>,
    /// The oldest timestamp among the records of the running commit, and among those after it.
    waiting_since_ms: [Option<i64>; 2],
    has_rescued: bool,
    /// The types that this task has last stored for a rebuild.
    stored_needs: Needs,
    figures: Figures,
    error: Option<String>,
}

pub(super) enum JobOutcome {
    Loaded {
        /// `None` if there is no table yet.
        columns: Option<Arc<Columns>>,
        mark: Mark,
        /// The warning of settings that the table does not follow.
        unmet: Option<String>,
        rebuild: Option<Box<Rebuild>>,
    },
    Checked {
        has_table: bool,
    },
    Written(Progress),
    /// The served table has got the content of the shadow table.
    Replaced,
}

impl Feed {
    pub(super) fn new(settings: &Arc<Settings>, context: &SinkTaskContext, target: Target) -> Self {
        Self {
            settings: Arc::clone(settings),
            context: context.clone(),
            writer: Some(Writer::new(target.clone(), settings.shaping.is_upsert)),
            target,
            rebuild: None,
            partitions: BTreeSet::new(),
            rows: None,
            span: Span::default(),
            resume: Resume::default(),
            expiry: None,
            job: None,
            is_job_stale: false,
            job_memory: 0,
            commit_due: Instant::now() + settings.commit_interval.min(FIRST_COMMIT),
            load_due: Instant::now(),
            pause: Duration::ZERO,
            backoff: Backoff::new(BACKOFF_MAX / 32, BACKOFF_MAX),
            rejected: BTreeSet::new(),
            waiting_since_ms: [None; 2],
            has_rescued: false,
            stored_needs: Needs::new(),
            figures: Figures::default(),
            error: None,
        }
    }

    pub(super) fn partition(&self, partition: i32) -> TopicPartition {
        TopicPartition {
            topic: self.target.topic.as_str().into(),
            partition,
        }
    }

    pub(super) fn assigned(&self) -> Vec<TopicPartition> {
        self.partitions
            .iter()
            .map(|partition| self.partition(*partition))
            .collect()
    }

    /// Forgets everything that is not committed, and pauses the partitions until the table is
    /// loaded again.
    pub(super) fn rewind(&mut self) {
        self.rows = None;
        self.span = Span::default();
        self.is_job_stale = true;
        self.resume = Resume::default();
        self.expiry = None;

        self.load_due = Instant::now() + self.pause;
        self.context.pause(&self.assigned());
    }

    /// Returns the table that gets the records.
    pub(super) fn written(&self) -> &Target {
        self.rebuild
            .as_ref()
            .map_or(&self.target, |rebuild| &rebuild.shadow)
    }

    /// Forgets the table that was written so far. Its successor has none of its offsets and keys.
    pub(super) fn forget_table(&mut self) {
        self.span.from.clear();
        self.span.refusals = Refusals::default();
        let written = self.written().clone();
        if let Some(writer) = &mut self.writer {
            *writer = Writer::new(written, self.settings.shaping.is_upsert);
        }
    }

    /// A retriable failure delays the table. Any other fails the task, but in a copy only its table waits.
    fn recover(&mut self, error: Error) -> Result<(), Error> {
        let is_copy = self.settings.copy.is_some();
        if !error.is_retriable() && !is_copy {
            return Err(error);
        }
        if error.is_halt() {
            self.forget_table();
        }

        let message = format!("the table {} is delayed: {error}", self.target.name);
        let shown = message[..message.floor_char_boundary(REPORTED_ERROR_BYTES)].to_owned();
        if !is_copy {
            self.context.warnings().set(&self.target.topic, &message);
        } else if self.error.as_ref() != Some(&shown) {
            tracing::warn!("{message}");
        }
        self.error = Some(shown);
        self.pause = self.backoff.next_pause();
        self.rewind();
        Ok(())
    }

    fn note_health(&mut self) {
        self.context.warnings().clear(&self.target.topic);
        self.error = None;
        self.pause = Duration::ZERO;
        self.backoff.reset();
    }

    pub(super) async fn accept(&mut self, records: &[SinkRecord]) -> Result<(), Error> {
        if self.has_gone_back(records) {
            self.rewind();
        }

        let settings = Arc::clone(&self.settings);
        let Some(copy) = &settings.copy else {
            return if records.iter().any(has_ids) {
                self.accept_with_ids(records).await
            } else {
                self.accept_rows(records).await
            };
        };
        let accepted = self.accept_of_copy(copy, records).await;
        accepted.or_else(|error| self.recover(error))
    }

    /// Takes records that may rename or drop columns. The rows that wait are committed before that,
    /// or a rewind would read their records again when their columns are gone.
    async fn accept_with_ids(&mut self, records: &[SinkRecord]) -> Result<(), Error> {
        let mut reached = Offsets::new();
        let is_in_run = |one: &SinkRecord, other: &SinkRecord| {
            one.original_partition == other.original_partition && is_alike(one, other)
        };
        for run in records.chunk_by(is_in_run) {
            if self
                .rows
                .as_mut()
                .is_some_and(|rows| rows.moves_columns(run))
            {
                self.commit_before(&reached).await?;
            }
            self.accept_rows(run).await?;
            reached.extend(
                run.last()
                    .map(|last| (last.original_partition, last.offset + 1)),
            );
        }
        Ok(())
    }

    /// Commits the rows that wait, which reach to these offsets. If that fails, the feed rewinds.
    pub(super) async fn commit_before(&mut self, offsets: &Offsets) -> Result<(), Error> {
        while self.is_busy() || self.memory() > 0 || self.may_have_staged_files() {
            if !self.is_busy() {
                for (partition, offset) in offsets {
                    let to = self.span.to.entry(*partition).or_default();
                    *to = (*to).max(*offset);
                }
                self.start_write(/* must_commit */ true);
            }
            self.collect(ROOM_WAIT).await?;
        }
        Ok(())
    }

    /// Whether written files may wait for a commit. Only appends stage their files.
    fn may_have_staged_files(&self) -> bool {
        !self.settings.shaping.is_upsert && self.has_offsets_to_commit()
    }

    /// Whether a table is loaded, and the feed has read beyond its offsets.
    fn has_offsets_to_commit(&self) -> bool {
        let has_table = self
            .rows
            .as_ref()
            .is_some_and(|rows| rows.columns.is_some());
        has_table && self.span.from != self.span.to
    }

    /// Turns records into rows. A record that needs a change of the table is tried again after that
    /// change.
    pub(super) async fn accept_rows(&mut self, mut records: &[SinkRecord]) -> Result<(), Error> {
        self.note_records(records);

        // A rewind ends the loop, since the remaining records are read again.
        while let (Some(rows), [record, rest @ ..]) = (&mut self.rows, records) {
            let start = self.settings.start_offsets.get(&record.original_partition);
            if self.resume.is_repeated(record)? || start.is_some_and(|start| record.offset < *start)
            {
                records = rest;
                continue;
            }

            // Only the first record is added. The later ones help to infer the types of new columns.
            match rows.add(records) {
                Ok(AddOutcome::Row) => self.span.refusals.remove(record),
                Ok(AddOutcome::Rescued(reason)) => self.warn_of_rescue(&reason),
                Ok(AddOutcome::Tombstone) => self.context.warnings().set(
                    "tombstones",
                    "records without a value produce no row; mode=upsert treats them as deletes, and kafka.columns=key \
                     keeps them",
                ),
                Ok(AddOutcome::Needs(wanted)) => {
                    // The waiting rows were made for the old columns, and are read again unless they fit the new
                    // ones.
                    let rebuild = self.rebuild.as_ref();
                    let written = rebuild.map_or(&self.target, |rebuild| &rebuild.shadow);
                    match rows.prepare_table(written, wanted).await {
                        Ok(_) if rows.has_skipped_deletes => self.rewind(),
                        Ok(new)
                            if rows
                                .columns
                                .as_ref()
                                .is_none_or(|old| old.fit(&new.shape.schema)) =>
                        {
                            rows.columns = Some(new)
                        }
                        Ok(_) => self.rewind(),
                        Err(error) => self.recover(error)?,
                    }
                    continue;
                }
                Err(error) if !error.is_data() => return Err(error),
                // A copy has no dead letters. Its table waits for the key's next record instead.
                Err(error) if self.settings.copy.is_some() => self.refuse(record, error)?,
                Err(_)
                    if self
                        .rejected
                        .contains(&(record.original_partition, record.offset)) => {}
                Err(error) => {
                    let needs = rows.needs(record);
                    let error = self.explain(record, &error, needs).await;
                    self.context.reject(record, error).await?;
                    // Beyond this bound, a rewind may send a record to the dead-letter queue twice.
                    if self.rejected.len() < REJECTED_MAX {
                        self.rejected
                            .insert((record.original_partition, record.offset));
                    }
                }
            }
            records = rest;
        }
        Ok(())
    }

    /// Adds a bad record's table and key to its error. If its schema needs other types, it stores
    /// them for a rebuild.
    async fn explain(&mut self, record: &SinkRecord, error: &Error, needs: Needs) -> Error {
        let mut message = format!("{error} (table {}", self.target.name);
        // Only in an upsert's table does the key identify a row, which now lacks this change.
        if let Some(key) = key_text(record)
            && self.settings.shaping.is_upsert
        {
            message += &format!(", key {key:.KEY_SHOWN_CHARS_MAX$}");
        }
        message.push(')');
        if needs.is_empty() {
            return Error::data(message);
        }

        message += &format!(
            ". To hold this record, the table's schema needs {}; klamm table rebuild {} applies that, unless the \
             columns setting declares other types",
            outgrown::declarations(&needs),
            self.target.topic
        );
        if needs != self.stored_needs {
            let target = self.target.clone();
            let settings = Arc::clone(&self.settings);
            let to_store = needs.clone();
            let storing = move || outgrown::store(&target, &settings.declared.columns, &to_store);
            match Job::start(storing).outcome().await.flatten() {
                Ok(()) => self.stored_needs = needs,
                Err(error) => {
                    message += &format!(
                        ". Pass these types with --columns, since they could not be stored: {error}"
                    );
                }
            }
        }
        Error::data(message)
    }

    /// Whether the consumer has gone back without a seek, as it may in a topic that was created again on brokers
    /// without topic ids.
    fn has_gone_back(&self, records: &[SinkRecord]) -> bool {
        let is_behind = |partition: i32, offset: i64| {
            !self.resume.is_checking(partition)
                && self.span.to.get(&partition).is_some_and(|to| offset < *to)
        };
        let runs = records.chunk_by(|a, b| a.original_partition == b.original_partition);
        let firsts = runs.map(|run| (run[0].original_partition, run[0].offset));
        let positions = self
            .assigned()
            .into_iter()
            .filter_map(|assigned| Some((assigned.partition, self.context.position(&assigned)?)));
        firsts
            .chain(positions)
            .any(|(partition, offset)| is_behind(partition, offset))
    }

    /// Notes the oldest timestamp, and each partition's last record. A rewind forgets both.
    pub(super) fn note_records(&mut self, records: &[SinkRecord]) {
        if self.rows.is_none() {
            return;
        }

        for records in records.chunk_by(|a, b| a.original_partition == b.original_partition) {
            let partition = records[0].original_partition;
            let next = self.span.to.get(&partition).copied().unwrap_or(0);
            let new = &records[records.partition_point(|record| record.offset < next)..];
            let timestamps = new.iter().filter_map(|record| record.timestamp_ms);
            self.waiting_since_ms[1] = timestamps.chain(self.waiting_since_ms[1]).min();
            if let Some(record) = new.last() {
                self.span
                    .witnesses
                    .insert(partition, resume::witness(record));
            }
            if let Some(expiry) = &mut self.expiry {
                expiry.on_records(next, new);
            }
        }
    }

    /// Warns once, since each change of a warning is logged.
    fn warn_of_rescue(&mut self, reason: &Error) {
        if !std::mem::replace(&mut self.has_rescued, true) {
            let table = &self.target.name;
            let column = self.settings.declared.rescue.as_deref().unwrap_or_default();
            let message = format!(
                "the table {table} has values in its column {column} that did not fit their own columns, for example: \
                 {reason}"
            );
            self.context
                .warnings()
                .set(&format!("rescue of {}", self.target.topic), &message);
        }
    }

    /// Notes how far the records reach that were accepted.
    pub(super) fn note_positions(&mut self) {
        if self.has_gone_back(&[]) {
            self.rewind();
        }
        if self.rows.is_none() {
            return;
        }

        for partition in self.assigned() {
            let number = partition.partition;
            let end = self.context.high_watermark(&partition);
            if let Some(position) = self.context.position(&partition)
                && self.resume.on_position(&self.context, partition, position)
            {
                let last = self.span.to.insert(number, position);
                if let Some(expiry) = &mut self.expiry {
                    expiry.on_position(number, last, position, end);
                }
            }
        }
    }

    /// Resumes the partitions whose position is known, if the buffer has room, and pauses the
    /// others.
    pub(super) fn steer(&self, has_room: bool) {
        let is_read = |partition: &TopicPartition| {
            has_room && self.rows.is_some() && !self.resume.is_locating(partition.partition)
        };
        let (read, paused): (Vec<_>, Vec<_>) = self.assigned().into_iter().partition(is_read);
        self.context.resume(&read);
        self.context.pause(&paused);
    }

    pub(super) fn memory(&self) -> usize {
        self.rows.as_ref().map_or(0, |rows| rows.memory)
    }

    pub(super) fn is_busy(&self) -> bool {
        self.job.is_some()
    }

    /// Takes the outcome of the job, if that ends within `patience`.
    pub(super) async fn collect(&mut self, patience: Duration) -> Result<(), Error> {
        let Some(job) = self
            .job
            .as_mut()
            .filter(|job| job.is_done() || !patience.is_zero())
        else {
            return Ok(());
        };
        let Ok(ended) = tokio::time::timeout(patience, job.outcome()).await else {
            return Ok(());
        };

        self.job = None;
        self.job_memory = 0;
        let (writer, outcome) = ended?;
        // The job gives the writer back, which knows the table's size for the status.
        self.figures = self.writer.insert(writer).figures();
        self.warn_of_clock();

        match outcome {
            Err(error) => return self.recover(error),
            // The load after the rewind will see whatever this job has committed.
            Ok(_) if self.is_job_stale => {}
            Ok(JobOutcome::Loaded {
                columns,
                mark,
                unmet,
                rebuild,
            }) => {
                self.rebuild = rebuild.map(|rebuild| *rebuild);
                let subject = format!("settings of {}", self.target.topic);
                match unmet {
                    Some(message) => self.context.warnings().set(&subject, &message),
                    None => self.context.warnings().clear(&subject),
                }
                if let Err(error) = self.check_and_go_on(columns, mark).await {
                    return self.recover(error);
                }
            }
            Ok(JobOutcome::Checked { has_table }) => {
                self.note_health();
                // Another task has created the table that the skipped deletes wait for.
                if has_table
                    && self
                        .rows
                        .as_ref()
                        .is_some_and(|rows| rows.has_skipped_deletes)
                {
                    self.rewind();
                }
            }
            Ok(JobOutcome::Replaced) => self.note_health(),
            // The files are written, and wait for a later commit.
            Ok(JobOutcome::Written(Progress::Staged)) => {}
            // The table has other offsets, columns or keys than the rows were made for.
            Ok(JobOutcome::Written(Progress::Outdated)) => self.rewind(),
            Ok(JobOutcome::Written(Progress::Committed(offsets))) => {
                self.rejected.retain(|(partition, offset)| {
                    offsets.get(partition).is_some_and(|next| offset >= next)
                });
                self.span.from.extend(offsets);
                let [committing_since_ms, _] = &mut self.waiting_since_ms;
                *committing_since_ms = None;
                // The consumer group's offsets follow those of the table.
                self.context.request_commit();
                self.note_health();
            }
        }
        Ok(())
    }

    /// Iceberg's snapshots must not go back in time, so each later commit inherits a date from the future.
    fn warn_of_clock(&self) {
        let table = &self.target.name;
        let topic = &self.target.topic;
        let subject = format!("clock of {topic}");
        if self
            .figures
            .commit_ms
            .is_none_or(|ms| ms - crate::now_ms() < CLOCK_SKEW_MAX.as_millis() as i64)
        {
            self.context.warnings().clear(&subject);
            return;
        }

        let message = format!(
            "the last commit of the table {table} is dated in the future, so its snapshots do not expire until then. \
             Correct this machine's clock; or, if a clock was ahead earlier, run klamm table rebuild {topic}"
        );
        self.context.warnings().set(&subject, &message);
    }

    fn warn_of_appends(&self, columns: Option<&Columns>) {
        let has_key =
            columns.is_some_and(|columns| !columns.shape.schema.identifier_field_ids.is_empty());
        if has_key && !self.settings.shaping.is_upsert {
            let message = format!(
                "the table {} has a key, and mode=append neither replaces nor deletes its rows; set mode=upsert",
                self.target.name
            );
            self.context
                .warnings()
                .set(&format!("mode of {}", self.target.topic), &message);
        }
    }

    /// Compares the topic with the table that was just loaded, before any record is read.
    async fn check_and_go_on(
        &mut self,
        columns: Option<Arc<Columns>>,
        mut mark: Mark,
    ) -> Result<(), Error> {
        self.extend_rebuild().await?;
        let context = &self.context;
        let epoch_ends = resume::check_epochs(context, self.assigned(), &mark).await?;
        beginning::check(
            context,
            &self.settings,
            &self.target,
            self.assigned(),
            &mut mark,
        )
        .await?;

        self.go_on(columns, mark, &epoch_ends);
        Ok(())
    }

    /// Continues reading at the offsets of the table that was just loaded.
    fn go_on(&mut self, columns: Option<Arc<Columns>>, mark: Mark, epoch_ends: &Offsets) {
        self.warn_of_appends(columns.as_deref());
        self.resume = Resume::begin(&self.context, self.assigned(), &mark, epoch_ends);
        // Only upserts delete rows by tombstones, so only they are harmed if compaction removes one unread.
        self.expiry = self
            .settings
            .shaping
            .is_upsert
            .then(|| Expiry::new(&mark, self.partitions.iter().copied()));

        let topic = &self.target.topic;
        let mut offsets = mark.offsets;
        let mut witnesses = mark.witnesses;
        witnesses.retain(|partition, _| self.partitions.contains(partition));
        offsets.retain(|partition, _| self.partitions.contains(partition));
        self.span = Span {
            topic_id: self.context.topic_id(topic),
            from: offsets.clone(),
            to: offsets,
            witnesses,
            lost_starts: mark.lost_starts,
            refusals: mark.refusals,
        };

        self.rows = Some(Rows::new(Arc::clone(&self.settings), topic, columns));
        self.waiting_since_ms = [None; 2];
        self.load_due = Instant::now() + CHECK_INTERVAL;
        self.context.request_commit();
    }

    /// Starts the job that is due, if none runs.
    pub(super) async fn advance(&mut self) -> Result<(), Error> {
        // This comes first, so that a commit stores its findings with the offsets that they are about.
        if let Some(expiry) = &mut self.expiry {
            expiry
                .judge(&self.context, &self.target, &mut self.span.witnesses)
                .await;
        }

        if !self.is_busy()
            && let Err(error) = self.finish_rebuild().await
        {
            return self.recover(error);
        }
        if self.is_busy() || self.partitions.is_empty() {
            return Ok(());
        }
        // Offsets that have moved are committed even without rows.
        if self.has_offsets_to_commit() {
            if Instant::now() >= self.commit_due {
                self.write();
            }
            return Ok(());
        }

        if Instant::now() < self.load_due {
            return Ok(());
        }
        if self.rows.is_none() {
            return self.load().await.or_else(|error| self.recover(error));
        }

        // An idle feed loads its table now and then, to update its figures and to notice a creation, drop or rollback.
        self.load_due = Instant::now() + CHECK_INTERVAL;
        self.waiting_since_ms = [None; 2];
        self.start(|writer| {
            let has_table = writer.load()?.is_some();
            Ok(JobOutcome::Checked { has_table })
        });
        Ok(())
    }

    /// Starts the job that loads the table, and checks that the topic may continue in it.
    async fn load(&mut self) -> Result<(), Error> {
        // The consumer group gets only offsets that the table has. So one that the table lacks reveals that the table
        // was dropped or replaced.
        let consumed = self.context.committed_offsets(&self.assigned()).await?;
        let target = self.target.clone();
        let topic_id = self.context.topic_id(&self.target.topic);
        let is_own_table = self.settings.has_table_for_each_topic();
        let settings = Arc::clone(&self.settings);

        self.start(move |writer| {
            let rebuild = match &settings.copy {
                Some(copy) => Rebuild::recover(copy, &target, writer)?.map(Box::new),
                None => None,
            };

            let table = writer.load()?;
            let mark = table.map(|table| table.mark()).transpose()?.unwrap_or_default();
            // This fails if the topic was deleted and created again.
            mark.check_topic(topic_id.as_deref(), &target)?;
            let lacks_consumed = consumed.iter().any(|(assigned, offset)| {
                *offset > 0 && !mark.offsets.contains_key(&assigned.partition)
            });
            // The compacted topic of a copy still has all rows.
            if lacks_consumed && settings.copy.is_none() {
                return Err(target.gone());
            }

            // Topics such as `a.b` and `a-b` get the same table name. If each is to have its own table, a topic that
            // has never committed must not join the table of another.
            let mut topics = table
                .iter()
                .flat_map(|table| table.metadata.properties.keys())
                .filter_map(|name| name.strip_prefix(mark::PREFIX));
            let must_be_unused = is_own_table && mark.snapshot.is_none();
            match topics.find(|topic| must_be_unused && *topic != target.topic) {
                Some(other) => Err(Error::halt(format!(
                    "the table {} already has the records of {other}; use the table setting to give {} a different \
                     table",
                    target.name, target.topic
                ))),
                None => Ok(JobOutcome::Loaded {
                    columns: table.map(|table| Columns::of(table, &settings.declared)).transpose()?,
                    unmet: table.map(|table| unmet::settings(&settings, table)).transpose()?.flatten(),
                    mark,
                    rebuild,
                }),
            }
        });
        Ok(())
    }

    /// Hands the rows to a job, unless no table is loaded. The feed must not be busy. The job commits if that is due,
    /// and always for upserts. Otherwise it usually only writes the files.
    pub(super) fn write(&mut self) {
        self.start_write(/* must_commit */ false);
    }

    /// Like [`Self::write`]. With `must_commit`, the job commits even if that is not due.
    fn start_write(&mut self, must_commit: bool) {
        let Some((columns, rows)) = self
            .rows
            .as_mut()
            .and_then(|rows| Some((rows.columns.clone()?, rows)))
        else {
            return;
        };

        self.job_memory = rows.memory;
        let batch = rows.take();
        let span = self.span.clone();
        let is_due = Instant::now() >= self.commit_due;
        if is_due {
            self.commit_due = Instant::now() + self.settings.commit_interval;
        }
        // All records that wait now belong to the running commit.
        self.waiting_since_ms = [self.waiting_since_ms.into_iter().flatten().min(), None];
        self.load_due = Instant::now() + CHECK_INTERVAL;

        let context = self.context.clone();
        let waiter = self.target.waiter.clone();
        // Only the job finds out that a key has no row. It runs on a blocking thread, and so needs the waiter.
        let reject = move |record: &SinkRecord| {
            let reason = "the event leaves out a value as unchanged, and the table has no row with its key. \
                          With unavailable.values=null the row gets null there";
            waiter.wait(context.reject(record, Error::data(reason)))
        };
        self.start(move |writer| {
            writer
                .write(batch, &columns, span, is_due || must_commit, &reject)
                .map(JobOutcome::Written)
        });
    }

    pub(super) fn start(
        &mut self,
        work: impl FnOnce(&mut Writer) -> Result<JobOutcome, Error> + Send + 'static,
    ) {
        let mut writer = self.writer.take().expect("no job runs");
        self.is_job_stale = false;
        self.job = Some(Job::start(move || {
            let outcome = work(&mut writer);
            (writer, outcome)
        }));
    }

    /// Returns the members of `klamm_backlog::tables::Table` that a task knows.
    pub(super) fn facts(&self) -> Value {
        let lag = |partition: &i32| {
            Some(
                (self.context.high_watermark(&self.partition(*partition))?
                    - self.span.from.get(partition).unwrap_or(&0))
                .max(0),
            )
        };

        let Figures {
            rows,
            files,
            bytes,
            commit_ms,
        } = self.figures;
        let mut facts = json!({
            "topic": self.target.topic,
            "table": self.target.name.to_string(),
            "rows": rows,
            "files": files,
            "bytes": bytes,
            "commit_ms": commit_ms,
            "lag": self.rows.as_ref().and(self.partitions.iter().map(lag).sum::<Option<i64>>()),
            "waiting_since_ms": self.waiting_since_ms.into_iter().flatten().min(),
            "error": self.error.clone().or_else(|| self.span.refusals.report()),
        });
        if self.rebuild.is_some() {
            facts["is_migrating"] = true.into();
        }
        facts
    }
}

/// Whether a record is a row with the ids of its columns, or an event of one.
fn has_ids(record: &SinkRecord) -> bool {
    record.value.schema.as_ref().is_some_and(|whole| {
        let row = whole.field_schema("after").unwrap_or(whole);
        Series::of(whole).or_else(|| Series::of(row)).is_some()
    })
}
