//! Joins a broker to the schema registry that validates its records.
//!
//! The registry is asked, and schemas are parsed, on a thread of their own, so that no worker is held.

use std::sync::Arc;

use klamm_broker::schemas::{Answer, Question, SchemaId, Schemas, SchemasSlot};
use klamm_config::Layers;
use klamm_net::BoxFuture;
use klamm_registry::{Client, Guid};
use klamm_serdes::unstable::Rules;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::JoinSet;

use super::settings::{secrets, text};
use super::thread::block_on;

/// The broker's setting that names the registry.
pub const URL: &str = "confluent.schema.registry.url";
/// The most questions that are under way at once. A connection has a bounded number, and waits for
/// them.
const LOOKUPS_MAX: usize = 32;

struct Lookups(mpsc::UnboundedSender<(Question, oneshot::Sender<Answer>)>);

/// Makes the broker ask the registry of its settings, if they name one. A broker whose settings for it are
/// wrong still serves the topics that do not validate.
pub(super) fn connect_configured(slot: &SchemasSlot, layers: &Layers) {
    let Some(urls) = text(layers, URL) else {
        return;
    };
    match urls.split(',').map(|url| client(layers, url)).collect() {
        Ok(nodes) => connect(slot, nodes),
        Err(problem) => {
            tracing::error!("{problem}; topics that validate schemas will reject all records")
        }
    }
}

/// Makes the broker ask these nodes of one registry.
pub fn connect(slot: &SchemasSlot, nodes: Vec<Client>) {
    let (sender, mut questions) = mpsc::unbounded_channel::<(Question, oneshot::Sender<Answer>)>();
    let serve = async move {
        let shared = Arc::new((nodes, Semaphore::new(LOOKUPS_MAX)));
        while let Some((question, mut reply)) = questions.recv().await {
            let shared = shared.clone();
            tokio::spawn(async move {
                let asking = async {
                    let (nodes, turns) = &*shared;
                    let _turn = turns.acquire().await;
                    ask(nodes, question).await
                };
                tokio::select! {
                    answer = asking => drop(reply.send(answer)),
                    () = reply.closed() => {}
                }
            });
        }
        Ok(())
    };

    match std::thread::Builder::new()
        .name("klamm-schemas".to_owned())
        .spawn(|| block_on(std::pin::pin!(serve)))
    {
        Ok(_) => slot.fill(Arc::new(Lookups(sender))),
        Err(error) => tracing::error!("cannot start the schema lookup thread: {error}"),
    }
}

impl Schemas for Lookups {
    fn look_up(&self, question: Question) -> BoxFuture<'static, Answer> {
        let (reply, answer) = oneshot::channel();
        let _ = self.0.send((question, reply));
        Box::pin(async {
            answer
                .await
                .unwrap_or_else(|_| Answer::Unavailable("the lookup has failed".to_owned()))
        })
    }
}

/// Asks all nodes at once, since one that hangs would use up the time of a Produce request.
/// The first verdict counts, whether it accepts or refuses. If all nodes fail, the last failure is returned.
async fn ask(nodes: &[Client], question: Question) -> Answer {
    let Question {
        topic,
        is_key,
        strategy,
        checks_content,
        id,
    } = question;
    let id = match id {
        SchemaId::Id(id) => klamm_registry::SchemaId::Id(id),
        SchemaId::Guid(guid) => klamm_registry::SchemaId::Guid(Guid(guid)),
    };

    // Returning drops the set, which cancels the requests to the slower nodes.
    let mut asked = JoinSet::new();
    for node in nodes {
        let node = node.clone();
        let rules = Rules {
            topic: topic.clone(),
            is_key,
            strategy,
            checks_content,
        };
        asked.spawn(async move { rules.admit(&node, id).await });
    }

    let mut failure = String::new();
    while let Some(outcome) = asked.join_next().await {
        match outcome {
            Ok(Ok(admission)) => return admission.map_or_else(Answer::Refused, Answer::Registered),
            Ok(Err(error)) => failure = error.to_string(),
            Err(error) => failure = error.to_string(),
        }
    }
    Answer::Unavailable(failure)
}

/// Returns a client for one node of the registry, with the login and the stores of the `confluent.*` settings.
fn client(layers: &Layers, url: &str) -> Result<Client, String> {
    let own = |name: &str| text(layers, &format!("confluent.{name}"));
    let mut settings = vec![("schema.registry.url".to_owned(), url)];
    // Each row has a kind of login, its supported `credentials.source`, and the setting with the secret.
    let logins = [
        ("basic.auth", "USER_INFO", "basic.auth.user.info"),
        ("bearer.auth", "STATIC_TOKEN", "bearer.auth.token"),
    ];
    for (kind, wanted, name) in logins {
        match (own(&format!("{kind}.credentials.source")), own(name)) {
            // The login is in the URL, or there is none.
            (Some("URL"), _) | (None, None) => {}
            (source, Some(value)) if source.is_none_or(|source| source == wanted) => {
                settings.push((name.to_owned(), value))
            }
            _ => {
                return Err(format!(
                    "confluent.{kind}.credentials.source must be {wanted}, and confluent.{name} must be set"
                ));
            }
        }
    }

    let stores = layers
        .file()
        .iter()
        .filter_map(|(name, value)| Some((name.strip_prefix("confluent.ssl.")?, value)));
    settings.extend(
        stores.map(|(name, value)| (format!("schema.registry.ssl.{name}"), value.as_str())),
    );

    let sources = [
        secrets(layers, "confluent.", ""),
        secrets(layers, "confluent.ssl.", "schema.registry.ssl."),
    ];
    let settings = settings.iter().map(|(name, value)| (name.as_str(), *value));
    let client = Client::following(settings, &sources, "");
    client.map_err(|error| format!("the broker cannot use the schema registry: {error}"))
}
