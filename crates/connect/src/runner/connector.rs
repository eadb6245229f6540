//! Runs a connector, and publishes its task configs whenever they or its settings change.

use tokio::time::sleep;

use super::Run;
use crate::config::{Config, Settings};
use crate::limits::TASKS_MAX;
use crate::store::statuses::JobState;
use crate::time::retry_backoff;
use crate::unstable::{ConnectorEvents, PluginKind, StartedConnector};
use crate::{Context, Error, Plugin, SinkConnectorContext, SourceConnectorContext};

pub(super) async fn run(run: &mut Run, plugin: &Plugin, config: &Config) -> Result<(), Error> {
    while run.wait_until_started().await {
        let events = ConnectorEvents::default();
        let connector = start(run, plugin, config, events.clone()).await?;
        run.report(JobState::Running, None).await;
        let served = serve(run, &*connector, plugin, config, &events).await;
        connector.stop().await;
        served?;
    }
    Ok(())
}

async fn start(
    run: &Run,
    plugin: &Plugin,
    config: &Config,
    events: ConnectorEvents,
) -> Result<Box<dyn StartedConnector>, Error> {
    let settings = config.settings().clone();
    match plugin.kind() {
        PluginKind::Source(factory) => {
            let offsets = run
                .herder
                .source_offsets(&run.job.connector, config)
                .await?;
            factory
                .start(
                    settings,
                    SourceConnectorContext::new(events, offsets.reader()),
                )
                .await
        }
        PluginKind::Sink(factory) => {
            factory
                .start(settings, SinkConnectorContext::new(events))
                .await
        }
        _ => Err(Error::new(format!("{} is not a connector", plugin.class()))),
    }
}

/// Publishes the task configs, and again whenever the connector asks for that with an event. Returns at the
/// worker's next order, which pauses, stops or ends the connector.
async fn serve(
    run: &mut Run,
    connector: &dyn StartedConnector,
    plugin: &Plugin,
    config: &Config,
    events: &ConnectorEvents,
) -> Result<(), Error> {
    let mut backoff = retry_backoff();
    let mut configs = run.herder.configs.subscribe();
    loop {
        let published = match task_configs(run, connector, plugin, config).await {
            Ok(tasks) => publish(run, tasks)
                .await
                .retriable("Failed to publish task configs"),
            Err(error) => Err(error),
        };
        match &published {
            Ok(_) => backoff = retry_backoff(),
            Err(error) if error.is_retriable() => {
                tracing::warn!("connector {} retries: {error}", run.job)
            }
            Err(error) => return Err(error.clone()),
        }

        // A stop commits an empty list of tasks. If a resume follows at once, no order may arrive here. So an empty
        // list that is newer than the last publication also has the tasks published again.
        let removed = configs.wait_for(|state| {
            let connector = state.find(&run.job);
            connector
                .zip(published.as_ref().ok())
                .is_some_and(|(connector, offset)| {
                    connector.committed_at > *offset && connector.tasks.is_empty()
                })
        });
        tokio::select! {
            biased;
            _ = run.orders.changed() => return Ok(()),
            event = events.next() => {
                if let Some(error) = event.error {
                    return Err(error);
                }
            }
            () = sleep(backoff.next_pause()), if published.is_err() => {}
            _ = removed => {}
        }
    }
}

/// Returns the task configs as they are stored: with the variables of config providers, not their values.
async fn task_configs(
    run: &Run,
    connector: &dyn StartedConnector,
    plugin: &Plugin,
    config: &Config,
) -> Result<Vec<Settings>, Error> {
    let max = config.get::<usize>("tasks.max")?.min(TASKS_MAX);
    let mut tasks = connector
        .task_configs(max)
        .await
        .retriable("Failed to generate task configs")?;
    if tasks.len() > max && config.get("tasks.max.enforce")? {
        return Err(too_many_tasks(&run.job.connector, tasks.len(), max));
    }

    let is_sink = matches!(plugin.kind(), PluginKind::Sink(_));
    for task in &mut tasks {
        task.entry("task.class".to_owned())
            .or_insert_with(|| format!("{}Task", plugin.class().trim_end_matches("Connector")));
        for (name, stored) in &run.connector_settings {
            let is_secret = task.contains_key(name) && config.settings().get(name) != Some(stored);
            if is_secret || (is_sink && (name == "topics" || name == "topics.regex")) {
                task.insert(name.clone(), stored.clone());
            }
        }
    }
    Ok(tasks)
}

/// Returns an offset of the config topic at which nothing was left to publish.
async fn publish(run: &Run, tasks: Vec<Settings>) -> Result<i64, Error> {
    let configs = &run.herder.configs;
    configs.refresh().await?;
    let offset = configs.state().offset;
    let is_news = configs.state().find(&run.job).is_some_and(|connector| {
        connector.settings == run.connector_settings
            && (connector.tasks != tasks || connector.applied != connector.settings)
    });
    if is_news {
        run.herder
            .publish_tasks(&run.job.connector, &tasks, offset)
            .await?;
    }
    Ok(offset)
}

fn too_many_tasks(name: &str, count: usize, max: usize) -> Error {
    let message = format!(
        "The connector {name} has generated {count} tasks, which is greater than {max}, the maximum number of tasks it is \
         configured to create. This behaviour should be considered a bug and is disallowed. If necessary, it can be permitted \
         by reconfiguring the connector with 'tasks.max.enforce' set to false; however, this option will be removed in a \
         future release of Kafka Connect."
    );
    Error::of_class(
        "org.apache.kafka.connect.runtime.TooManyTasksException",
        message,
    )
}
