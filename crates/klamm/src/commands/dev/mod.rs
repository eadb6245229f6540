//! `klamm dev`: a broker, the schema registry, a Connect worker, the console and the schedulers in one process.
//!
//! The broker has its own threads. The others are its clients on the main thread, and stop before it does,
//! because they leave their groups through it. Any part that cannot start or go on ends the command;
//! the sample's traffic stops alone.

mod catalog;
pub(crate) mod catalog_file;
mod sample;
mod schedulers;

use std::io::{self, Write};
use std::path::PathBuf;
use std::pin::pin;
use std::time::{Duration, Instant};

use clap::Args;
use futures_util::FutureExt;
use klamm_broker::schemas::SchemasSlot;
use klamm_client::ClientConfig;
use klamm_config::load::{DEFAULT_DATA_DIR, Loaded, Options, load};
use klamm_connect::Worker;
use klamm_connect::config::Settings;
use klamm_console::Access;
use klamm_node::container;
use klamm_node::process::supervisor;
use klamm_node::services::validation;
use klamm_text::endpoint::HostPort;
use tokio::sync::{SetOnce, oneshot};

use crate::commands::start::{all_problems, run_node};
use crate::runtime::block_on;
use crate::terminal::failure::{Context, Failure};
use crate::{logging, signals};

const EXAMPLES: &str = "\
Examples:
  # broker on 9092, registry on 8081, Connect on 8083, console on 8080,
  # and the catalog of tables on 8181
  klamm dev
  # with a small shop's topics, schema, group and connector, and live orders
  klamm dev --sample
  # in a container whose ports are published
  klamm dev --host 0.0.0.0 --data /var/lib/kafka/data
  # for clients in other containers, which know this one as kafka
  klamm dev --host 0.0.0.0 --advertise kafka

Nothing asks for a login. Ctrl-C stops all of them, and the same command goes on
with the same data.";

const LOOPBACK: &str = "127.0.0.1";
/// The clients cannot leave their groups if the broker has failed.
const STOP_TIME_MAX: Duration = Duration::from_secs(10);

/// Run a broker, registry, Connect and console for development
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Dev {
    /// Load a sample, and keep producing and consuming its records
    #[arg(long)]
    sample: bool,

    /// The folder for all data
    #[arg(short, long, value_name = "DIR", default_value = DEFAULT_DATA_DIR)]
    data: PathBuf,

    /// The address that all parts listen on
    #[arg(long, value_name = "ADDRESS", default_value = LOOPBACK)]
    host: String,

    /// The name under which clients reach this machine [default: --host, or 127.0.0.1 for all addresses]
    #[arg(long, value_name = "HOST")]
    advertise: Option<String>,

    /// The broker's port; 0 takes a free one, as for the other ports
    #[arg(short, long, default_value_t = 9092)]
    port: u16,

    /// The schema registry's port
    #[arg(long, value_name = "PORT", default_value_t = 8081)]
    registry_port: u16,

    /// The port of Connect's REST API
    #[arg(long, value_name = "PORT", default_value_t = 8083)]
    connect_port: u16,

    /// The console's port
    #[arg(long, value_name = "PORT", default_value_t = 8080)]
    console_port: u16,

    /// The port of the catalog of tables [default: 8181; a free one if that is taken or --port is not 9092]
    #[arg(long, value_name = "PORT")]
    catalog_port: Option<u16>,

    /// Also run the REST proxy, on this port; Confluent's is 8082
    #[arg(long, value_name = "PORT")]
    rest_port: Option<u16>,

    /// A setting of the broker; may be repeated
    #[arg(short, long, value_name = "NAME=VALUE")]
    set: Vec<String>,
}

impl Dev {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let began = Instant::now();
        let loaded = self.load()?;

        let (stop, stopped) = oneshot::channel::<()>();
        let (ready, port) = oneshot::channel();
        let (alive, ended) = oneshot::channel::<()>();
        let node = std::thread::spawn(move || {
            // This sender is dropped when the broker's thread ends, which completes `ended`.
            let _alive = alive;
            run_node(loaded, async { _ = stopped.await }, move |server| {
                let listener = server
                    .addresses()
                    .iter()
                    .find(|(name, _)| name == "PLAINTEXT");
                _ = ready.send(listener.map(|(_, address)| (address.port(), server.schemas())));
            })
        });

        let served = block_on(async {
            let end = async {
                tokio::select! {
                    _ = signals::server_asked_to_stop() => {}
                    _ = ended => {}
                }
            };
            self.serve(port, end, began).await
        });

        drop(stop);
        node.join()
            .unwrap_or_else(|_| Err(Failure::new("the broker ended without a reason")))
            .and(served)
    }

    fn load(&self) -> Result<Loaded, Failure> {
        // The broker would read the path as a list, and write into a folder for each piece.
        if self.data.to_string_lossy().contains(',') {
            return Err(Failure::usage(
                "--data takes one folder, whose path has no comma",
            ));
        }

        let advertised = format!(
            "advertised.listeners=PLAINTEXT://{}",
            self.advertised(self.port)
        );
        // Topics may validate only where the node knows a registry.
        let registry = format!(
            "{}=http://{}",
            validation::URL,
            self.advertised(self.registry_port)
        );
        let set = [advertised, registry]
            .into_iter()
            .chain(self.set.iter().cloned())
            .collect();

        let options = Options {
            file: None,
            set,
            data: Some(self.data.clone()),
            listen: Some(self.bound(self.port)),
        };
        let loaded = load(&options).map_err(all_problems)?;
        for warning in &loaded.warnings {
            tracing::warn!(target: "klamm::dev", "{warning}");
        }
        container::warn_of_unread_variables("klamm dev takes settings with --set");
        Ok(loaded)
    }

    async fn serve(
        &self,
        port: oneshot::Receiver<Option<(u16, SchemasSlot)>>,
        end: impl Future<Output = ()>,
        began: Instant,
    ) -> Result<(), Failure> {
        let mut end = pin!(end);
        let starting = async {
            // A broker that cannot start has its own failure, which overrides this one.
            let (port, slot) = port
                .await
                .ok()
                .flatten()
                .ok_or_else(|| Failure::new("klamm dev needs a listener PLAINTEXT"))?;

            let broker = self.advertised(port);
            let (registry, worker) =
                tokio::try_join!(self.start_registry(&broker), self.start_worker(&broker))?;
            if !self
                .set
                .iter()
                .any(|setting| setting.starts_with(validation::URL))
            {
                validation::connect(
                    &slot,
                    vec![
                        registry
                            .local_client()
                            .context(|| "the schema registry".to_owned())?,
                    ],
                );
            }
            Ok::<_, Failure>((broker, registry, worker))
        };

        let (broker, mut registry, worker) = tokio::select! {
            biased;
            () = &mut end => return Ok(()),
            started = starting => started?,
        };
        worker.on_log_levels(logging::set_filter);
        let registry_url = format!("http://{}", self.advertised(registry.address().port()));

        let mut rest = None;
        let running = async {
            rest = self.start_rest(&broker, &registry_url).await?;
            let console = self.start_console(&broker, &registry_url, worker.url())?;
            let (catalog_address, catalog) = self.start_catalog().await?.unzip();
            let sample = if self.sample {
                Some(sample::Sample::load(&broker, &registry_url, &worker, &self.data).await?)
            } else {
                None
            };

            let rest = rest
                .as_ref()
                .map(|rest| self.advertised(rest.address().port()));
            tell_ready(
                [&broker, &registry_url, worker.url(), &console.url()],
                [("catalog", catalog_address), ("REST", rest)],
                began,
            );
            tokio::select! {
                failed = console.serve() => match failed.context(|| "the console cannot serve".to_owned())? {},
                Some(never) = async { Some(catalog?.await) } => match never {},
                error = registry.failed() => Err(Failure::new(error.to_string())),
                Some(never) = async { Some(sample?.run().await) } => match never {},
            }
        };

        let stopping = SetOnce::new();
        let mut schedulers = Box::pin(schedulers::run(&broker, &self.data, &stopping).fuse());
        let result = tokio::select! {
            biased;
            () = &mut end => Ok(()),
            () = &mut schedulers => Err(Failure::new("the schedulers have ended")),
            failed = running => failed,
        };

        let _ = stopping.set(());
        let stop_rest = async {
            if let Some(rest) = rest {
                rest.stop().await;
            }
        };
        let _ = tokio::time::timeout(STOP_TIME_MAX, async {
            tokio::join!(worker.stop(), registry.stop(), stop_rest, schedulers)
        })
        .await;
        result
    }

    async fn start_registry(&self, broker: &str) -> Result<klamm_registry::Server, Failure> {
        let what = || "the schema registry (--registry-port)".to_owned();
        let mut config = klamm_registry::Config::default();
        config
            .set("listeners", &self.bound(self.registry_port))
            .context(what)?;
        config
            .set("kafkastore.bootstrap.servers", broker)
            .context(what)?;
        config
            .set("kafkastore.topic.replication.factor", "1")
            .context(what)?;
        config
            .set(
                "klamm.allowed.hosts",
                self.advertise.as_deref().unwrap_or_default(),
            )
            .context(what)?;
        klamm_registry::Server::start(config).await.context(what)
    }

    async fn start_rest(
        &self,
        broker: &str,
        registry: &str,
    ) -> Result<Option<klamm_rest::Server>, Failure> {
        let what = || "the REST proxy (--rest-port)".to_owned();
        let mut config = klamm_rest::Config::default();
        let Some(port) = self.rest_port else {
            return Ok(None);
        };
        config.set("listeners", &self.bound(port)).context(what)?;
        config.set("bootstrap.servers", broker).context(what)?;
        config.set("schema.registry.url", registry).context(what)?;
        config
            .set(
                "klamm.allowed.hosts",
                self.advertise.as_deref().unwrap_or_default(),
            )
            .context(what)?;
        klamm_rest::Server::start(config)
            .await
            .map(Some)
            .context(what)
    }

    async fn start_worker(&self, broker: &str) -> Result<Worker, Failure> {
        let settings = [
            ("bootstrap.servers", broker.to_owned()),
            (
                "listeners",
                format!("http://{}", self.bound(self.connect_port)),
            ),
            (
                "rest.advertised.host.name",
                self.advertised_host().to_owned(),
            ),
            // The worker of a run that was killed does not come back for its connectors.
            ("scheduled.rebalance.max.delay.ms", "0".to_owned()),
        ];
        let settings = Settings::from_iter(settings.map(|(name, value)| (name.to_owned(), value)));
        Worker::distributed(settings, crate::commands::connect::default_plugins()?)
            .await
            .context(|| "Connect (--connect-port)".to_owned())
    }

    fn start_console(
        &self,
        broker: &str,
        registry: &str,
        connect: &str,
    ) -> Result<klamm_console::Server, Failure> {
        let what = || "the console (--console-port)".to_owned();
        let HostPort { host, port } = broker.parse::<HostPort>().context(what)?;
        let client = ClientConfig {
            bootstrap_servers: vec![(host, port)],
            ..ClientConfig::default()
        };
        let mut config =
            klamm_console::Config::new(&self.bound(self.console_port), client, Access::Shared);
        config.hosts = self.advertise.iter().cloned().collect();
        config.registry = Some(klamm_registry::Client::new(registry).context(what)?);
        config.connect_url = Some(connect.to_owned());
        klamm_console::Server::bind(config).context(what)
    }

    fn bound(&self, port: u16) -> String {
        HostPort {
            host: self.host.clone(),
            port,
        }
        .to_string()
    }

    fn advertised(&self, port: u16) -> String {
        HostPort {
            host: self.advertised_host().to_owned(),
            port,
        }
        .to_string()
    }

    fn advertised_host(&self) -> &str {
        self.advertise
            .as_deref()
            .unwrap_or(if matches!(&*self.host, "0.0.0.0" | "::") {
                LOOPBACK
            } else {
                &self.host
            })
    }
}

fn tell_ready(
    [broker, registry, connect, console]: [&str; 4],
    further: [(&str, Option<String>); 2],
    began: Instant,
) {
    supervisor::notify("READY=1");
    let [connect, console] = [connect, console].map(|url| url.trim_end_matches('/'));
    let line =
        |(name, address): (&str, Option<String>)| Some(format!("  {name:10}http://{}\n", address?));
    let further: String = further.into_iter().filter_map(line).collect();
    let took = began.elapsed().as_millis();
    // A failure is ignored, because it cannot be reported anywhere.
    let _ = writeln!(
        io::stderr(),
        "  broker    {broker}\n  registry  {registry}\n  Connect   {connect}\n  console   {console}\n\
         {further}klamm: everything is ready after {took} ms; Ctrl-C stops it"
    );
}
