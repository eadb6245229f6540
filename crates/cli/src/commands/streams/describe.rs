//! `klamm streams describe`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use klamm_client::{
    Admin, NewTopic, OffsetSpec, StreamsApplication, StreamsTask, StreamsThread, Subtopology,
};
use klamm_operations::applications::offsets_of_topics;
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::terminal::count::counted;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::table::Table;

/// Show an application's topics with their lag, and its threads with their tasks
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm streams describe word-count")]
pub(crate) struct Describe {
    /// The application.id
    application: String,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// A topic as one sub-topology uses it.
struct TopicUse<'u> {
    subtopology: &'u str,
    role: &'static str,
    topic: &'u String,
    /// `None` unless the sub-topology reads it.
    lag: Option<i64>,
}

impl Describe {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let application = admin
            .describe_streams_application(&self.application)
            .await?;
        let lags = self.lags(&admin, &application).await?;
        let topics: Vec<_> = application
            .subtopologies
            .iter()
            .flat_map(|part| uses(part, &lags))
            .collect();

        let StreamsApplication {
            state,
            members,
            coordinator,
            ..
        } = &application;
        let lag = lags.values().sum::<i64>();

        let mut output = Output::stdout();
        if self.json {
            output.json(&json!({
                "application": self.application,
                "state": state,
                "coordinator": coordinator,
                "lag": lag,
                "topics": topics.iter().map(topic_json).collect::<Value>(),
                "threads": members.iter().map(thread_json).collect::<Value>(),
            }))?;
        } else {
            let threads = counted(members.len() as u64, "thread");
            output.line(format!(
                "{}  {state}  {threads}  lag {lag}  coordinator {coordinator}\n",
                self.application
            ))?;
            output.line(topics_table(&topics).render())?;
            output.bytes(threads_table(members).render().as_bytes())?;
        }
        output.flush()
    }

    /// Returns the uncommitted offsets of each topic that the application reads.
    async fn lags(
        &self,
        admin: &Admin,
        application: &StreamsApplication,
    ) -> Result<BTreeMap<String, i64>, Failure> {
        let parts = application.subtopologies.iter();
        let read: Vec<_> = parts
            .flat_map(|part| {
                part.source_topics
                    .iter()
                    .chain(names(&part.repartition_sources))
            })
            .collect();
        let read: Vec<&str> = read.into_iter().map(String::as_str).collect();

        let committed = admin.list_group_offsets(&self.application, None).await?;
        let starts = offsets_of_topics(admin, &read, OffsetSpec::Earliest).await?;

        let mut lags = BTreeMap::new();
        for (partition, end) in offsets_of_topics(admin, &read, OffsetSpec::Latest).await? {
            let position = committed
                .get(&partition)
                .map(|commit| commit.offset)
                .max(starts.get(&partition).copied());
            *lags.entry(partition.topic.to_string()).or_default() +=
                (end - position.unwrap_or(0)).max(0);
        }
        Ok(lags)
    }
}

fn names(topics: &[NewTopic]) -> impl Iterator<Item = &String> {
    topics.iter().map(|topic| &topic.name)
}

fn uses<'u>(part: &'u Subtopology, lags: &BTreeMap<String, i64>) -> Vec<TopicUse<'u>> {
    let used = |role, topic, lag: Option<&i64>| TopicUse {
        subtopology: &part.id,
        role,
        topic,
        lag: lag.copied(),
    };

    let sources = part
        .source_topics
        .iter()
        .map(|topic| used("source", topic, lags.get(topic)));
    sources
        .chain(
            names(&part.repartition_sources)
                .map(|topic| used("repartition source", topic, lags.get(topic))),
        )
        .chain(
            part.repartition_sinks
                .iter()
                .map(|topic| used("repartition sink", topic, None)),
        )
        .chain(names(&part.changelogs).map(|topic| used("changelog", topic, None)))
        .collect()
}

fn topics_table(topics: &[TopicUse<'_>]) -> Table {
    let mut table = Table::new(&["SUBTOPOLOGY", "ROLE", "TOPIC", ">LAG"]);
    for TopicUse {
        subtopology,
        role,
        topic,
        lag,
    } in topics
    {
        let lag = lag.map_or_else(|| "-".to_owned(), |lag| lag.to_string());
        table.row([
            subtopology.to_string(),
            role.to_string(),
            topic.to_string(),
            lag,
        ]);
    }
    table
}

fn topic_json(
    TopicUse {
        subtopology,
        role,
        topic,
        lag,
    }: &TopicUse<'_>,
) -> Value {
    json!({ "subtopology": subtopology, "role": role, "topic": topic, "lag": lag })
}

fn threads_table(threads: &[StreamsThread]) -> Table {
    let mut table = Table::new(&["CLIENT", "HOST", "ENDPOINT", "ACTIVE", "STANDBY"]);
    for thread in threads {
        let [active, standby] =
            [&thread.tasks.active, &thread.tasks.standby].map(|tasks| task_names(tasks).join(" "));
        let cells = [
            thread.client_id.clone(),
            thread.client_host.clone(),
            endpoint(thread).unwrap_or_default(),
            active,
            standby,
        ];
        table.row(cells.map(|cell| {
            if cell.is_empty() {
                "-".to_owned()
            } else {
                cell
            }
        }));
    }
    table
}

fn thread_json(thread: &StreamsThread) -> Value {
    json!({
        "member": thread.id,
        "process": thread.process_id,
        "client": thread.client_id,
        "host": thread.client_host,
        "endpoint": endpoint(thread),
        "active": task_names(&thread.tasks.active),
        "standby": task_names(&thread.tasks.standby),
    })
}

fn endpoint(thread: &StreamsThread) -> Option<String> {
    thread
        .endpoint
        .as_ref()
        .map(|(host, port)| format!("{host}:{port}"))
}

fn task_names(tasks: &BTreeSet<StreamsTask>) -> Vec<String> {
    tasks
        .iter()
        .map(|(subtopology, partition)| format!("{subtopology}_{partition}"))
        .collect()
}
