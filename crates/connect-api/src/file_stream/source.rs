//! The FileStream source. A thread of its own reads, because standard input and pipes block without limit.

use std::fs::File;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use klamm_text::encoding::TextReader;
use tokio::sync::mpsc;

use super::lines::Lines;
use super::{file_name, file_setting};
use crate::config::{Config, ConfigDef, Importance, Setting, Settings};
use crate::data::{Map, Value};
use crate::{
    Context, Error, SourceConnector, SourceConnectorContext, SourceRecord, SourceTask,
    SourceTaskContext,
};

/// The pause at the end of the file, and while there is no file.
const PAUSE: Duration = Duration::from_millis(100);

/// Lines, each with the position after it.
type Chunk = io::Result<Vec<(String, i64)>>;

pub(super) struct FileStreamSource(Config);

impl SourceConnector for FileStreamSource {
    type Task = Task;

    fn config() -> ConfigDef {
        ConfigDef::new()
            .define(file_setting("File to follow; standard input if unset."))
            .define(
                Setting::string("topic")
                    .non_empty()
                    .importance(Importance::High)
                    .doc("Topic for the lines."),
            )
            .define(
                Setting::int("batch.size")
                    .default("2000")
                    .importance(Importance::Low)
                    .doc("The maximum number of lines per poll."),
            )
    }

    async fn start(config: Config, _: SourceConnectorContext) -> Result<Self, Error> {
        Ok(Self(config))
    }

    async fn task_configs(&self, _: usize) -> Result<Vec<Settings>, Error> {
        Ok(vec![self.0.settings().clone()])
    }

    fn exactly_once_support(config: &Settings) -> Option<bool> {
        Some(file_name(config).is_some())
    }

    async fn alter_offsets(
        config: &Settings,
        offsets: &[(Map, Option<Map>)],
    ) -> Result<bool, Error> {
        if file_name(config).is_none() {
            return Err(Error::new(
                "Offsets cannot be modified if the 'file' configuration is unspecified. This is because stdin is used \
                 for input and offsets are not tracked.",
            ));
        }

        let problem = offsets
            .iter()
            .find_map(|(partition, offset)| offset_problem(partition, offset.as_ref()?));
        match problem {
            Some(problem) => Err(Error::new(problem)),
            None => Ok(true),
        }
    }
}

fn offset_problem(partition: &Map, offset: &Map) -> Option<&'static str> {
    Some(match offset.get("position").map(Value::as_i64) {
        None => "Offset objects should either be null or contain the key 'position'",
        Some(None) => {
            "The value for the 'position' key in the offset is expected to be a Long value"
        }
        Some(Some(..0)) => {
            "The value for the 'position' key in the offset should be a non-negative value"
        }
        _ if partition.get("filename").is_none() => {
            "Partition objects should contain the key 'filename'"
        }
        _ => return None,
    })
}

pub(super) struct Task {
    file: Option<String>,
    topic: Arc<str>,
    partition: Map,
    batch_size: usize,
    chunks: mpsc::Receiver<Chunk>,
    lines: std::vec::IntoIter<(String, i64)>,
}

impl SourceTask for Task {
    async fn start(config: Config, context: SourceTaskContext) -> Result<Self, Error> {
        let file = file_name(config.settings()).map(str::to_owned);
        let partition = Map::from([("filename", file.clone().into())]);
        let start = match context
            .offset(&partition)
            .await?
            .unwrap_or_default()
            .get("position")
        {
            // A new file has no offset, and standard input stores a null position.
            None | Some(Value::Null) => 0,
            Some(position) => position
                .as_i64()
                .ok_or_else(|| Error::new("Offset position is the incorrect type"))?,
        };

        // The small channel keeps the thread from reading far ahead of the task.
        let (sender, chunks) = mpsc::channel(2);
        let name = file.clone();
        std::thread::Builder::new()
            .name("file-stream".to_owned())
            .spawn(move || {
                if let Err(error) = follow(name.as_deref(), start, &sender) {
                    // This fails only if the task is gone.
                    let _ = sender.blocking_send(Err(error));
                }
            })?;

        let topic = config.get::<String>("topic")?.into();
        let batch_size = config.get::<i32>("batch.size")?.max(1) as usize;
        Ok(Self {
            file,
            topic,
            partition,
            batch_size,
            chunks,
            lines: Vec::new().into_iter(),
        })
    }

    async fn poll(&mut self) -> Result<Vec<SourceRecord>, Error> {
        while self.lines.len() == 0 {
            let chunk = self
                .chunks
                .recv()
                .await
                .unwrap_or_else(|| Err(io::ErrorKind::BrokenPipe.into()));
            self.lines = chunk
                .context(format!(
                    "could not read {}",
                    self.file.as_deref().unwrap_or("standard input")
                ))?
                .into_iter();
        }

        let now_ms = jiff::Timestamp::now().as_millisecond();
        let records = self
            .lines
            .by_ref()
            .take(self.batch_size)
            .map(|(line, position)| {
                let offset = Map::from([("position", self.file.as_ref().map(|_| position).into())]);
                let mut record = SourceRecord::new(Arc::clone(&self.topic), line)
                    .at(self.partition.clone(), offset);
                record.timestamp_ms = Some(now_ms);
                record
            });
        Ok(records.collect())
    }
}

/// Sends lines until the task is gone.
fn follow(name: Option<&str>, start: i64, sender: &mpsc::Sender<Chunk>) -> io::Result<()> {
    let input: Box<dyn Read> = match name {
        Some(name) => Box::new(GrowingFile {
            name,
            file: None,
            sender,
        }),
        None => Box::new(io::stdin()),
    };

    let mut lines = Lines::new(TextReader::new(input), start);
    while !sender.is_closed() {
        match lines.read()? {
            Some(chunk) => drop(sender.blocking_send(Ok(chunk))),
            None => std::thread::sleep(PAUSE),
        }
    }
    Ok(())
}

/// A file whose reads wait until it exists and has more bytes. It ends when the task is gone.
struct GrowingFile<'t> {
    name: &'t str,
    file: Option<File>,
    sender: &'t mpsc::Sender<Chunk>,
}

impl Read for GrowingFile<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while !self.sender.is_closed() {
            if self.file.is_none() && std::fs::exists(self.name)? {
                self.file = Some(File::open(self.name)?);
            }
            let count = match &mut self.file {
                Some(file) => file.read(buffer)?,
                None => 0,
            };
            match count {
                0 => std::thread::sleep(PAUSE),
                count => return Ok(count),
            }
        }
        Ok(0)
    }
}
