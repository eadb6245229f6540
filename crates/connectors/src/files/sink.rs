//! The file sink: appends to a file and renames it when it is full or old.
//!
//! Each batch is synced. A write that fails, as on a full disk, is cut off again, so the retry leaves no
//! broken line.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::SchemaAndValue;
use klamm_connect_api::{Context, Error, SinkRecord, Writer};
use tokio::sync::Mutex;

use super::Format;
use crate::blocking;
use crate::change::Typed;
use crate::names::expand;

pub(crate) struct FileSink {
    path: String,
    /// The lock keeps a retry from overlapping with a write that has timed out.
    appender: Arc<Mutex<Appender>>,
}

struct Appender {
    format: Format,
    size_max: Option<u64>,
    age_max: Option<Duration>,
}

impl Writer for FileSink {
    const TASKS_MAX: usize = 1;

    fn config() -> ConfigDef {
        ConfigDef::new()
            .define(
                Setting::string("file")
                    .non_empty()
                    .doc("Path of the file to append to; it may contain ${topic}."),
            )
            .and(Format::config())
            .define(
                Setting::long("rotate.bytes")
                    .optional()
                    .at_least(1)
                    .doc("Size at which the file is rotated."),
            )
            .define(
                Setting::long("rotate.interval.ms")
                    .optional()
                    .at_least(1)
                    .doc("Interval at which the file is rotated."),
            )
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let appender = Appender {
            format: Format::new(config)?,
            size_max: config.get("rotate.bytes")?,
            age_max: config.get("rotate.interval.ms")?,
        };
        Ok(Self {
            path: config.get("file")?,
            appender: Arc::new(Mutex::new(appender)),
        })
    }

    async fn write(&mut self, records: &[SinkRecord]) -> Result<(), Error> {
        let mut files = BTreeMap::<_, Vec<_>>::new();
        for record in records
            .iter()
            .filter(|record| !record.value.value.is_null())
        {
            if record.topic.contains('/') || &*record.topic == ".." {
                return Err(Error::data(format!(
                    "the topic {} cannot be part of a file name",
                    record.topic
                )));
            }
            files
                .entry(expand(&self.path, &record.topic))
                .or_default()
                .push(record.value.clone());
        }

        for (path, values) in files {
            let appender = Arc::clone(&self.appender).lock_owned().await;
            blocking(move || {
                appender
                    .write(Path::new(&path), &values)
                    .retriable(format!("could not write to {path}"))
            })
            .await??;
        }
        Ok(())
    }
}

impl Appender {
    fn write(&self, path: &Path, values: &[SchemaAndValue]) -> io::Result<()> {
        let path = &std::path::absolute(path)?;
        if path.is_file() && self.is_due(&path.metadata()?)? {
            rotate(path)?;
        }

        let bytes = match self.format {
            Format::Lines(format) => values
                .iter()
                .flat_map(|value| format.print(value).into_iter().chain(*b"\n"))
                .collect(),
            Format::Csv { delimiter } => csv_rows(path, delimiter.unwrap_or(b','), values)?,
        };
        append(path, &bytes)
    }

    /// Intervals count from 1970, so one of a day ends at midnight UTC, whenever the task was started.
    fn is_due(&self, file: &fs::Metadata) -> io::Result<bool> {
        let changed_ms = jiff::Timestamp::try_from(file.modified()?)
            .unwrap_or_default()
            .as_millisecond();
        let now_ms = jiff::Timestamp::now().as_millisecond();
        let is_old = self
            .age_max
            .map(|age| age.as_millis() as i64)
            .is_some_and(|ms| changed_ms / ms < now_ms / ms);
        Ok(file.len() > 0 && (is_old || self.size_max.is_some_and(|size| file.len() >= size)))
    }
}

/// Returns the rows in the columns of the file. If they have a new column, rotates the file and begins with a
/// header.
fn csv_rows(path: &Path, delimiter: u8, values: &[SchemaAndValue]) -> io::Result<Vec<u8>> {
    // A value without fields, such as a string, becomes the single column `value`.
    let rows: Vec<_> = values
        .iter()
        .map(|value| Typed::from(value).fields_or("value"))
        .collect();

    let mut header = csv::StringRecord::new();
    if path.is_file() {
        header.clone_from(
            csv::ReaderBuilder::new()
                .delimiter(delimiter)
                .from_path(path)?
                .headers()?,
        );
    }

    let mut columns: Vec<_> = header.iter().collect();
    for (name, _) in rows.iter().flatten() {
        if !columns.contains(name) {
            columns.push(name);
        }
    }

    let mut out = csv::WriterBuilder::new()
        .delimiter(delimiter)
        .from_writer(Vec::new());
    if columns.len() > header.len() {
        // A missing or empty file needs only the header.
        if !header.is_empty() {
            rotate(path)?;
        }
        out.write_record(&columns)?;
    }

    for row in &rows {
        // A field that is missing or null becomes an empty cell.
        let cell = |column: &&str| {
            row.iter()
                .find(|(name, field)| name == column && !field.value.is_null())
                .map(|(_, field)| field.text())
        };
        out.write_record(
            columns
                .iter()
                .map(|column| cell(column).unwrap_or_default()),
        )?;
    }
    out.into_inner().map_err(csv::IntoInnerError::into_error)
}

fn append(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let folder = path.parent().unwrap_or(path);
    fs::create_dir_all(folder)?;
    let mut file = File::options()
        .read(true)
        .append(true)
        .create(true)
        .open(path)?;

    let size = file.metadata()?.len();
    let mut last = *b"\n";
    // An empty file may be new, so its name is made durable too.
    match size {
        0 => File::open(folder)?.sync_all()?,
        _ => file.read_exact_at(&mut last, size - 1)?,
    }
    // A crash may have left half a line, which must not run into the next one.
    if last != *b"\n" {
        file.write_all(b"\n")?;
    }

    file.write_all(bytes)
        .and_then(|()| file.sync_data())
        .inspect_err(|_| drop(file.set_len(size)))
}

/// Renames `out.csv` to `out.20260131T235959.123456Z.csv`.
fn rotate(path: &Path) -> io::Result<()> {
    let mut ending = PathBuf::from(
        jiff::Timestamp::now()
            .strftime("%Y%m%dT%H%M%S.%6fZ")
            .to_string(),
    );
    ending.add_extension(path.extension().unwrap_or_default());
    fs::rename(path, path.with_extension(ending))
}
