//! Confluent's `cub`, with which init containers wait for brokers and for the services beside them.

use std::time::Duration;

use super::flags::Flags;
use crate::terminal::failure::{Context, Failure};

pub(super) const OPTIONS: &str = "b= bootstrap_broker_list= c= config=";
const USAGE: &str = "Klamm's cub supports only these commands: kafka-ready -b HOST:PORT [-c FILE] BROKERS SECONDS, and \
    sr-ready, kr-ready or connect-ready HOST PORT SECONDS";
const PAUSE: Duration = Duration::from_millis(200);

/// The path that the schema registry, the REST proxy and Connect each answer once they serve.
const SERVICES: [(&str, &str); 3] = [
    ("sr-ready", "config"),
    ("kr-ready", "topics"),
    ("connect-ready", ""),
];

pub(super) async fn run(flags: &Flags) -> Result<(), Failure> {
    let number = |word: &str| word.parse::<u32>().map_err(|_| Failure::new(USAGE));
    match flags.words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["kafka-ready", brokers, seconds] => {
            wait_for_brokers(flags, number(brokers)?, number(seconds)?).await
        }
        [command, host, port, seconds] => {
            let service = SERVICES.iter().find(|(name, _)| *name == command);
            let (_, path) = service.ok_or_else(|| Failure::new(USAGE))?;
            if flags.iter().next().is_some() {
                return Err(Failure::new(USAGE));
            }
            wait_for_service(
                &format!("http://{host}:{}/{path}", number(port)?),
                number(seconds)?,
            )
            .await
        }
        _ => Err(Failure::new(USAGE)),
    }
}

async fn wait_for_brokers(flags: &Flags, expected: u32, seconds: u32) -> Result<(), Failure> {
    let admin = flags
        .connection_with(&["c", "config"], &[])?
        .impatient()
        .admin()?;
    let check = async || match admin.describe_cluster(false).await {
        Ok(cluster) if cluster.brokers.len() >= expected as usize => Ok(()),
        Ok(cluster) => Err(format!("found {}", cluster.brokers.len())),
        Err(error) => Err(error.to_string()),
    };
    wait(&format!("{expected} brokers"), seconds, check).await
}

async fn wait_for_service(url: &str, seconds: u32) -> Result<(), Failure> {
    let client = klamm_http::client_builder()
        .build()
        .context(|| "cannot make a client".to_owned())?;
    let check = async || match client.get(url).send().await {
        Ok(answer) if answer.status().is_success() => Ok(()),
        Ok(answer) => Err(format!("it answered {}", answer.status())),
        Err(error) => Err(root_cause(&error).to_string()),
    };
    wait(&format!("a service at {url}"), seconds, check).await
}

/// Repeats the check until it passes, or fails with its last problem after `seconds`.
async fn wait(
    expected: &str,
    seconds: u32,
    check: impl AsyncFn() -> Result<(), String>,
) -> Result<(), Failure> {
    let mut problem = "no answer".to_owned();
    let waiting = async {
        while let Err(last) = check().await {
            problem = last;
            tokio::time::sleep(PAUSE).await;
        }
    };
    let waited = tokio::time::timeout(Duration::from_secs(seconds.into()), waiting).await;
    waited.map_err(|_| Failure::new(format!("expected {expected} within {seconds} s: {problem}")))
}

fn root_cause(error: &dyn std::error::Error) -> &dyn std::error::Error {
    error.source().map_or(error, |source| root_cause(source))
}
