//! `klamm queue peek`.

use base64::prelude::{BASE64_STANDARD, Engine};
use clap::Args;
use klamm_backlog::shares::Standing;
use klamm_backlog::time::format_time;
use klamm_operations::queues::{self, PeekedJob, Queue};
use klamm_reader::Content;
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
Examples:
  klamm queue peek mails
  klamm queue peek mails --dead -n 3 --json

It does not join the workers' group, so it locks no job and changes no delivery
count.";

/// Show the oldest unfinished jobs without consuming them
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Peek {
    /// The queue
    name: String,

    /// The maximum number of jobs to show
    #[arg(short = 'n', long, value_name = "N", default_value = "10")]
    max_count: usize,

    /// Show the dead-letter records instead
    #[arg(long)]
    dead: bool,

    /// Print JSON, which also has the headers
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Peek {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let queue = Queue::named(&self.name);
        let jobs = if self.dead {
            queues::peek_dead_letters(&admin, &queue, self.max_count).await?
        } else {
            queues::peek(&admin, &queue, self.max_count).await?
        };

        let mut output = Output::stdout();
        if self.json {
            output.json(&jobs.iter().map(|job| self.as_json(job)).collect())?;
        } else if jobs.is_empty() {
            let kind = if self.dead {
                "dead-letter records"
            } else {
                "unfinished jobs"
            };
            note(&format!("queue {} has no {kind}", self.name));
        } else {
            output.bytes(self.table(&jobs).render().as_bytes())?;
        }
        output.flush()
    }

    fn table(&self, jobs: &[PeekedJob]) -> Table {
        let mut table = Table::new(&[
            ">PARTITION",
            ">OFFSET",
            "TIME",
            "STATE",
            ">DELIVERIES",
            "KEY",
            "VALUE",
        ]);
        let text = |bytes: Option<&[u8]>| {
            bytes
                .map_or("-".into(), String::from_utf8_lossy)
                .into_owned()
        };
        let none = || "-".to_owned();
        for job in jobs {
            let key = job.key.as_deref();
            table.row([
                job.partition.to_string(),
                job.offset.to_string(),
                format_time(job.timestamp_ms),
                self.state(job).to_owned(),
                self.deliveries(job)
                    .map_or_else(none, |count| count.to_string()),
                Content::plain(key)
                    .integer()
                    .map_or_else(|| text(key), |number| number.to_string()),
                text(job.value.as_deref()),
            ]);
        }
        table
    }

    fn as_json(&self, job: &PeekedJob) -> Value {
        let headers = job.headers.iter();
        let headers = headers
            .map(|(name, value)| with_bytes(json!({"name": name}), "value", value.as_deref()));
        let object = json!({
            "partition": job.partition,
            "offset": job.offset,
            "timestamp": job.timestamp_ms,
            "state": self.state(job),
            "deliveries": self.deliveries(job),
            "headers": headers.collect::<Value>(),
        });
        let object = with_bytes(object, "key", job.key.as_deref());
        with_bytes(object, "value", job.value.as_deref())
    }

    /// The states are the columns of `klamm queue describe`.
    fn state(&self, job: &PeekedJob) -> &'static str {
        match job.standing {
            _ if self.dead => "dead",
            Standing::Running => "running",
            Standing::Waiting => "waiting",
            Standing::Unwritten => "dead",
            _ => "ready",
        }
    }

    /// A dead-letter record has its job's count in a header.
    fn deliveries(&self, job: &PeekedJob) -> Option<i16> {
        (!self.dead).then_some(job.delivery_count)
    }
}

/// Adds the member `NAME`, or `NAME_base64` for bytes that are not UTF-8, as `klamm consume --json` does.
fn with_bytes(mut object: Value, name: &str, bytes: Option<&[u8]>) -> Value {
    match bytes.map(|bytes| (bytes, str::from_utf8(bytes))) {
        None => object[name] = Value::Null,
        Some((_, Ok(text))) => object[name] = text.into(),
        Some((bytes, Err(_))) => {
            object[format!("{name}_base64")] = BASE64_STANDARD.encode(bytes).into()
        }
    }
    object
}
