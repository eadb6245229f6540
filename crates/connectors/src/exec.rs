//! Connectors that run a shell command: its output lines become records, or records become its input lines.
//!
//! The sink runs the command once for each batch, because only an exit status says that the lines were
//! processed.

use std::process::Stdio;
use std::time::Duration;

use klamm_connect_api::config::{Config, ConfigDef, Setting, Settings};
use klamm_connect_api::data::{Map, json};
use klamm_connect_api::{
    Context, Error, Outbox, Reader, SinkRecord, SourceRecord, SourceTaskContext, Writer,
};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdout, Command};

use crate::limits::{QUOTE_BYTES, TEXT_BYTES_MAX};
use crate::text_format::{TextFormat, without_line_end};

/// Exit statuses of `sysexits.h`.
const EX_DATAERR: i32 = 65;
const EX_TEMPFAIL: i32 = 75;

pub(crate) struct ExecSource {
    command: String,
    format: TextFormat,
    topic: String,
    interval: Option<Duration>,
    offset_field: Option<String>,
    /// The offset field of the last record.
    cursor: String,
}

impl Reader for ExecSource {
    fn config() -> ConfigDef {
        ExecSink::config()
            .define(
                Setting::string("topic")
                    .non_empty()
                    .doc("Topic for the output lines."),
            )
            .define(
                Setting::long("poll.interval.ms")
                    .optional()
                    .at_least(1)
                    .doc("Delay before the command runs again."),
            )
            .define(Setting::string("offset.field").optional().doc(
                "Output field whose most recent value is passed to the command as $KLAMM_OFFSET.",
            ))
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let ExecSink { command, format } = ExecSink::new(config)?;
        let offset_field: Option<String> = config.get("offset.field")?;
        if offset_field.is_some() && format != TextFormat::Json {
            return Err(Error::config("offset.field needs format=json"));
        }

        Ok(Self {
            command,
            format,
            topic: config.get("topic")?,
            interval: config.get("poll.interval.ms")?,
            offset_field,
            cursor: String::new(),
        })
    }

    fn is_resumable(settings: &Settings) -> bool {
        settings.contains_key("offset.field")
    }

    async fn run(mut self, context: SourceTaskContext, mut outbox: Outbox) -> Result<(), Error> {
        let stored = context.offset(&partition()).await?.unwrap_or_default();
        self.cursor = stored
            .get("cursor")
            .map(json::to_unquoted)
            .unwrap_or_default();

        loop {
            let mut program = Program::start(
                shell(&self.command)
                    .env("KLAMM_OFFSET", &self.cursor)
                    .stdout(Stdio::piped()),
            )?;
            let output = program.0.stdout.take().expect("the output is piped");
            // A failed exit must not cancel the reading of the lines before it.
            let ((), ended) = tokio::try_join!(self.forward(output, &mut outbox), async {
                Ok(program.wait().await)
            })?;
            ended?;

            let Some(interval) = self.interval else {
                return Ok(());
            };
            tokio::time::sleep(interval).await;
        }
    }
}

impl ExecSource {
    async fn forward(&mut self, output: ChildStdout, outbox: &mut Outbox) -> Result<(), Error> {
        let mut output = BufReader::new(output);
        let mut batch = Vec::new();
        loop {
            let mut line = Vec::new();
            match (&mut output)
                .take(TEXT_BYTES_MAX as u64)
                .read_until(b'\n', &mut line)
                .await?
            {
                0 => return Ok(()),
                TEXT_BYTES_MAX => {
                    return Err(Error::data("the command printed a line of 16 MiB or more"));
                }
                _ => {}
            }

            let parsed = self
                .record(without_line_end(&line))
                .map(|record| batch.extend(record));
            // A batch ends when no whole line is waiting. It also ends at a bad line, so that the
            // lines before it are sent.
            if parsed.is_err() || !output.buffer().contains(&b'\n') {
                outbox.send(std::mem::take(&mut batch)).await?;
            }
            parsed.context("the command printed a line that cannot be read")?;
        }
    }

    fn record(&mut self, line: &[u8]) -> Result<Option<SourceRecord>, Error> {
        if self.format == TextFormat::Json && line.trim_ascii().is_empty() {
            return Ok(None);
        }
        let record = SourceRecord::new(self.topic.as_str(), self.format.parse(line)?);
        let Some(field) = &self.offset_field else {
            return Ok(Some(record));
        };

        let cursor = record.value.value.field(field).ok_or_else(|| {
            Error::data(format!(
                "the line has no field {field}, which offset.field specifies"
            ))
        })?;
        self.cursor = json::to_unquoted(cursor);
        Ok(Some(record.at(
            partition(),
            Map::from([("cursor", self.cursor.as_str().into())]),
        )))
    }
}

fn partition() -> Map {
    Map::from([("source", "exec".into())])
}

pub(crate) struct ExecSink {
    command: String,
    format: TextFormat,
}

impl Writer for ExecSink {
    fn config() -> ConfigDef {
        ConfigDef::new()
            .define(
                Setting::string("command")
                    .non_empty()
                    .doc("Command line for sh -c."),
            )
            .define(TextFormat::setting("text"))
    }

    fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self {
            command: config.get("command")?,
            format: TextFormat::new(config)?,
        })
    }

    async fn write(&mut self, records: &[SinkRecord]) -> Result<(), Error> {
        let lines = self.format.lines(records);
        let mut program = Program::start(shell(&self.command).stdin(Stdio::piped()))?;
        let mut input = program.0.stdin.take().expect("the input is piped");
        let (written, ended) =
            tokio::join!(async move { input.write_all(&lines).await }, program.wait());
        ended?;
        written.context("the command did not read all of its input")
    }
}

fn shell(line: &str) -> Command {
    let mut command = Command::new("sh");
    command
        .args(["-c", line])
        .stdin(Stdio::null())
        .stderr(Stdio::piped())
        .process_group(0);
    command
}

/// A running command. Dropping it kills its whole process group.
struct Program(Child);

impl Program {
    fn start(command: &mut Command) -> Result<Self, Error> {
        command.spawn().map(Self).context("could not start sh")
    }

    /// Waits for the exit. The error of a failure quotes the end of standard error.
    async fn wait(&mut self) -> Result<(), Error> {
        let mut errors = self.0.stderr.take().expect("standard error is piped");
        let mut tail = Vec::with_capacity(8 * QUOTE_BYTES);
        while errors.read_buf(&mut tail).await? > 0 {
            tail.drain(..tail.len().saturating_sub(QUOTE_BYTES));
        }

        let status = self.0.wait().await?;
        let message = format!(
            "the command ended with {status}: {}",
            String::from_utf8_lossy(&tail).trim()
        );
        match status.code() {
            Some(0) => Ok(()),
            Some(EX_DATAERR) => Err(Error::data(message)),
            Some(EX_TEMPFAIL) => Err(Error::retriable(message)),
            _ => Err(Error::new(message)),
        }
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // The id is known only until the child is reaped, so it cannot belong to another process yet.
        if let Some(group) = self.0.id().and_then(|id| Pid::from_raw(id as i32)) {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}
