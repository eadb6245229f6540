//! `klamm fault`: a client of the API of faults, and the start of a node that serves it.

use std::time::Duration;

use clap::{Args, Subcommand};
use klamm_broker::Server;
use klamm_config::load::LoadedConfig;
use klamm_http::requester::{Method, Options, Request, Requester, Url};
use klamm_node::faults::{Port, run_with_faults};
use serde_json::{Value, json};

use crate::commands::start;
use crate::logging;
use crate::terminal::count::counted;
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::Output;
use crate::terminal::quantities::duration;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
Examples:
  klamm fault error NOT_ENOUGH_REPLICAS --request Produce --times 3
  klamm fault lose-response --topic orders
  klamm fault rebalance billing
  klamm fault list

Fault injection must be enabled when the broker starts, for example with klamm
dev --faults or klamm cluster test --faults. See `klamm manual faults`.";

pub(crate) const DEFAULT_PORT: u16 = 8089;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than any call of the API takes.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(660);
const ANSWER_BYTES_MAX: usize = 128 << 20;

/// Inject errors, delays, rebalances and outages into a test broker
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct FaultCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Return an error for the next requests, without processing them
    #[command(
        after_help = "Examples:\n  klamm fault error REBALANCE_IN_PROGRESS --request OffsetCommit"
    )]
    Error {
        /// The Kafka error name, such as NOT_ENOUGH_REPLICAS
        error: String,
        #[command(flatten)]
        requests: Requests,
    },
    /// Process the next requests, but delay their responses
    #[command(after_help = "Examples:\n  klamm fault delay 5s --request Produce --topic orders")]
    Delay {
        /// How long to delay each response
        #[arg(value_name = "DURATION", value_parser = duration)]
        delay: Duration,
        #[command(flatten)]
        requests: Requests,
    },
    /// Process the next requests (Produce by default), but close the connection instead of responding
    #[command(
        after_help = "Examples:\n  klamm fault lose-response --topic orders\n  klamm fault lose-response --request EndTxn"
    )]
    LoseResponse(Requests),
    /// Close the connection on the next requests, without processing them
    #[command(
        after_help = "Examples:\n  klamm fault disconnect --request Fetch --client-id billing"
    )]
    Disconnect(Requests),
    /// List the injected faults, and how often each was hit
    #[command(after_help = "Examples:\n  klamm fault list")]
    List(Api),
    /// Wait until a fault has been triggered as many times as its --times specifies; fail on timeout
    #[command(after_help = "Examples:\n  klamm fault wait 1 --timeout 10s")]
    Wait {
        /// The fault's number
        id: u64,
        /// How long to wait
        #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "30s")]
        timeout: Duration,
        #[command(flatten)]
        api: Api,
    },
    /// Remove one fault, or all
    #[command(after_help = "Examples:\n  klamm fault clear\n  klamm fault clear 2")]
    Clear {
        /// The fault's number [default: all]
        id: Option<u64>,
        /// Only list the faults that would be removed
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        api: Api,
    },
    /// Close open client connections
    #[command(after_help = "Examples:\n  klamm fault cut-connections --client-id shop")]
    CutConnections {
        /// Only connections with this client.id
        #[arg(long, value_name = "ID")]
        client_id: Option<String>,
        #[command(flatten)]
        api: Api,
    },
    /// Force a group's members to lose their partitions and rejoin
    #[command(after_help = "Examples:\n  klamm fault rebalance billing")]
    Rebalance {
        /// The group
        group: String,
        /// Only the members with this client.id
        #[arg(long, value_name = "ID")]
        client_id: Option<String>,
        #[command(flatten)]
        api: Api,
    },
    /// Move a partition's leadership to another node
    #[command(after_help = "Examples:\n  klamm fault move-leader orders 0 --to 2")]
    MoveLeader {
        /// The topic
        topic: String,
        /// The partition
        partition: i32,
        /// The new leader [default: any other node]
        #[arg(long, value_name = "NODE")]
        to: Option<i32>,
        #[command(flatten)]
        api: Api,
    },
    /// Fence a transactional producer, and abort its transaction
    #[command(after_help = "Examples:\n  klamm fault fence-producer shop-1")]
    FenceProducer {
        /// The producer's transactional.id
        transactional_id: String,
        #[command(flatten)]
        api: Api,
    },
    /// Stop a node; it keeps its data and its port
    #[command(after_help = "Examples:\n  klamm fault stop-node 2")]
    StopNode(OfNode),
    /// Start a stopped node
    #[command(after_help = "Examples:\n  klamm fault start-node 2")]
    StartNode(OfNode),
}

/// The requests that a fault hits.
#[derive(Args, Debug)]
struct Requests {
    /// Only requests of this kind, such as Produce, Fetch or OffsetCommit
    #[arg(long, value_name = "KIND")]
    request: Option<String>,

    /// Only requests for this topic
    #[arg(long)]
    topic: Option<String>,

    /// Only requests with this client.id
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,

    /// The number of requests to affect
    #[arg(long, value_name = "N", default_value_t = 1)]
    times: u32,

    /// The number of matching requests to let through first
    #[arg(long, value_name = "N", default_value_t = 0)]
    skip: u32,

    #[command(flatten)]
    api: Api,
}

#[derive(Args, Debug)]
struct OfNode {
    /// The node's id
    node: i32,

    #[command(flatten)]
    api: Api,
}

#[derive(Args, Debug)]
struct Api {
    /// The URL of the fault injection API
    #[arg(long, env = "KLAMM_FAULTS_URL", default_value_t = format!("http://127.0.0.1:{DEFAULT_PORT}"))]
    url: String,

    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl FaultCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        match &self.action {
            Action::Error { error, requests } => {
                requests
                    .hit(json!({"effect": "error", "error": error}))
                    .await
            }
            Action::Delay { delay, requests } => {
                let delay_ms = delay.as_millis() as u64;
                requests
                    .hit(json!({"effect": "delay", "delay_ms": delay_ms}))
                    .await
            }
            Action::LoseResponse(requests) => {
                requests.hit(json!({"effect": "lose-response"})).await
            }
            Action::Disconnect(requests) => requests.hit(json!({"effect": "disconnect"})).await,
            Action::List(api) => api.list(Method::GET, None).await,
            Action::Wait { id, timeout, api } => {
                let wait = json!({"timeout_ms": timeout.as_millis() as u64});
                api.post(&format!("faults/{id}/wait"), wait, |fault| {
                    format!("fault {id} was hit {}", count_of(&fault["hits"], "time"))
                })
                .await
            }
            Action::Clear { id, dry_run, api } => {
                let method = if *dry_run {
                    Method::GET
                } else {
                    Method::DELETE
                };
                api.list(method, *id).await
            }
            Action::CutConnections { client_id, api } => {
                api.post("cut-connections", json!({"client_id": client_id}), |done| {
                    format!("cut {}", count_of(&done["connections"], "connection"))
                })
                .await
            }
            Action::Rebalance {
                group,
                client_id,
                api,
            } => {
                let wanted = json!({"group": group, "client_id": client_id});
                api.post("rebalance", wanted, |done| {
                    format!(
                        "removed {} from {group}",
                        count_of(&done["members"], "member")
                    )
                })
                .await
            }
            Action::MoveLeader {
                topic,
                partition,
                to,
                api,
            } => {
                let wanted = json!({"topic": topic, "partition": partition, "to": to});
                api.post("move-leader", wanted, |done| {
                    format!("node {} leads {topic}-{partition}", done["leader"])
                })
                .await
            }
            Action::FenceProducer {
                transactional_id,
                api,
            } => {
                let wanted = json!({"transactional_id": transactional_id});
                api.post("fence-producer", wanted, |_| {
                    format!("fenced {transactional_id}")
                })
                .await
            }
            Action::StopNode(node) => node.change("stop-node", "stopped").await,
            Action::StartNode(node) => node.change("start-node", "started").await,
        }
    }
}

impl Requests {
    /// Injects a fault with this effect.
    async fn hit(&self, mut fault: Value) -> Result<(), Failure> {
        fault["request"] = json!(self.request);
        fault["topic"] = json!(self.topic);
        fault["client_id"] = json!(self.client_id);
        fault["times"] = json!(self.times);
        fault["skip"] = json!(self.skip);

        let line = |fault: &Value| {
            let times = count_of(&fault["times"], "time");
            format!("fault {}: {}, {times}", fault["id"], description(fault))
        };
        self.api.post("faults", fault, line).await
    }
}

impl OfNode {
    async fn change(&self, route: &str, done: &str) -> Result<(), Failure> {
        let line = |_: &Value| format!("{done} node {}", self.node);
        self.api.post(route, json!({"node": self.node}), line).await
    }
}

impl Api {
    async fn post(
        &self,
        path: &str,
        body: Value,
        line: impl FnOnce(&Value) -> String,
    ) -> Result<(), Failure> {
        let answer = self.call(Method::POST, path, Some(body)).await?;
        self.print(&answer, line(&answer))
    }

    /// Gets or deletes one fault or all, and shows them.
    async fn list(&self, method: Method, id: Option<u64>) -> Result<(), Failure> {
        let faults = match id {
            Some(id) => json!([self.call(method, &format!("faults/{id}"), None).await?]),
            None => self.call(method, "faults", None).await?,
        };

        let mut table = Table::new(&[">ID", ">HITS", ">TIMES", "FAULT"]);
        for fault in faults.as_array().into_iter().flatten() {
            let [id, hits, times] = ["id", "hits", "times"].map(|field| fault[field].to_string());
            table.row([id, hits, times, description(fault).to_owned()]);
        }
        self.print(&faults, table.render())
    }

    fn print(&self, answer: &Value, text: String) -> Result<(), Failure> {
        let mut output = Output::stdout();
        if self.json {
            output.json(answer)?;
        } else {
            output.line(text.trim_end())?;
        }
        output.flush()
    }

    async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<Value, Failure> {
        let base = self.url.trim_end_matches('/');
        let scheme = if base.contains("://") { "" } else { "http://" };
        let url = Url::parse(&format!("{scheme}{base}/{path}"))
            .map_err(|error| Failure::usage(format!("--url {base}: {error}")))?;
        let mut request = Request::new(method, url);
        request.body = body.map(|body| body.to_string().into()).unwrap_or_default();

        let requester = Requester::new(&Options {
            tls: None,
            connect_timeout: CONNECT_TIMEOUT,
            timeout: ANSWER_TIMEOUT,
            answer_bytes_max: ANSWER_BYTES_MAX,
            obeys_proxies: false,
            keeps_connections: false,
        });
        let absent =
            || format!("no fault injection API found at {base}; start the broker with --faults");
        let answer = requester.send(request).await.context(absent)?;
        let body: Value = serde_json::from_slice(&answer.body).context(absent)?;

        // The API's refusals have a message, so a refusal without one comes from another server.
        match body["message"].as_str() {
            _ if answer.status.is_success() => Ok(body),
            Some(message) if answer.status == 400 => Err(Failure::usage(message)),
            Some(message) => Err(Failure::new(message)),
            None => Err(answer.status).context(absent),
        }
    }
}

fn description(fault: &Value) -> &str {
    fault["description"].as_str().unwrap_or_default()
}

fn count_of(count: &Value, noun: &str) -> String {
    counted(count.as_u64().unwrap_or_default(), noun)
}

/// Runs a node as [`start::run_node`] does. With a port, faults are turned on.
pub(crate) fn run_node(
    loaded: LoadedConfig,
    port: Option<Port>,
    stop: impl Future<Output = ()> + Send + 'static,
    ready: impl FnOnce(&Server) + Send + 'static,
) -> Result<(), Failure> {
    let Some(port) = port else {
        return start::run_node(loaded, stop, ready);
    };
    let level = logging::for_node();
    Ok(run_with_faults(
        loaded,
        level,
        Box::pin(stop),
        Box::new(ready),
        port,
    )?)
}
