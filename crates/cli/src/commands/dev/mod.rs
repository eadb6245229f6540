//! `klamm dev`: a broker, the schema registry, a Connect worker, the console and the schedulers in one process.
//!
//! The broker has its own threads. The others are its clients on the main thread, and stop before it does,
//! because they leave their groups through it. Any part that cannot start or go on ends the command;
//! the sample's traffic stops alone. If a topic of the registry or the worker is deleted, the services start again.

mod catalog;
mod leftovers;
mod own_topics;
mod sample;
mod schedulers;
mod services;
mod worker;

use std::path::PathBuf;
use std::pin::pin;
use std::time::{Duration, Instant};

use clap::Args;
use futures_util::FutureExt;
use klamm_broker::schemas::SchemasSlot;
use klamm_config::load::{DEFAULT_DATA_DIR, LoadedConfig, Options, load};
use klamm_node::container;
use klamm_node::faults::Port;
use klamm_node::process::supervisor;
use klamm_node::services::validation;
use klamm_text::endpoint::HostPort;
use tokio::sync::{SetOnce, oneshot};

use self::services::Surroundings;
use self::worker::WorkerOptions;
use crate::commands::definitions::Stack;
use crate::commands::fault;
use crate::commands::start::all_problems;
use crate::terminal::failure::Failure;
use crate::{runtime, signals};

const EXAMPLES: &str = "\
Examples:
  # broker on 9092, registry on 8081, Connect on 8083, console on 8080,
  # and the Iceberg catalog on 8181
  klamm dev
  # with a sample shop: topics, schema, group, connector and live orders
  klamm dev --sample
  # with the topics, schemas, connectors and initial records from a file
  klamm dev --apply stack.yaml
  # with fault injection, for klamm fault
  klamm dev --faults
  # in a container whose ports are published
  klamm dev --host 0.0.0.0 --data /var/lib/kafka/data
  # for clients in other containers, which reach this one as kafka
  klamm dev --host 0.0.0.0 --advertise kafka

No service requires authentication. Records are not synced to disk, so a power
loss can take acknowledged ones. Ctrl-C stops all services, and running the same
command again reuses the data.";

const LOOPBACK: &str = "127.0.0.1";
/// The id of the clients in this process, which faults spare.
const CLIENT_ID: &str = "klamm-dev";
/// The clients cannot leave their groups if the broker has failed.
const STOP_TIME_MAX: Duration = Duration::from_secs(10);

/// Run a broker, registry, Connect and console for development
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Dev {
    /// Load sample data, and keep producing and consuming its records
    #[arg(long)]
    sample: bool,

    /// A definitions file (see klamm apply) to apply at each startup, before the services are reported as ready
    #[arg(long, value_name = "FILE", env = "KLAMM_APPLY")]
    apply: Option<PathBuf>,

    /// Enable fault injection; see klamm fault
    #[arg(long)]
    faults: bool,

    /// The directory for all data
    #[arg(short, long, value_name = "DIR", default_value = DEFAULT_DATA_DIR)]
    data: PathBuf,

    /// The address that all services listen on
    #[arg(long, value_name = "ADDRESS", default_value = LOOPBACK)]
    host: String,

    /// The host name that clients use to reach this machine [default: --host, or 127.0.0.1 if listening on all
    /// addresses]
    #[arg(long, value_name = "HOST")]
    advertise: Option<String>,

    /// The broker's port; for this and the other ports, 0 picks a free one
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

    /// The port of the Iceberg catalog [default: 8181; a free one if that is taken or --port is not 9092]
    #[arg(long, value_name = "PORT")]
    catalog_port: Option<u16>,

    /// Also run the REST proxy, on this port; Confluent's is 8082
    #[arg(long, value_name = "PORT")]
    rest_port: Option<u16>,

    /// The port of the fault injection API
    #[arg(long, value_name = "PORT", default_value_t = fault::DEFAULT_PORT, requires = "faults")]
    faults_port: u16,

    /// A setting of the broker; may be repeated
    #[arg(short, long, value_name = "NAME=VALUE")]
    set: Vec<String>,

    #[command(flatten)]
    worker: WorkerOptions,
}

impl Dev {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let began = Instant::now();
        self.check_ports()?;
        let loaded = self.load()?;
        let has_durable_writes = loaded.broker.klamm_durable_writes_enable;
        // The files are read and the port for fault injection is bound first, so that a mistake starts no broker.
        let stack = self.apply.as_deref().map(Stack::read).transpose()?;
        let worker_settings = self.worker.read()?;
        let faults = self
            .faults
            .then(|| Port::bind(&self.bound(self.faults_port)));
        let faults = faults.transpose()?;
        let faults_port = faults.as_ref().map(|port| port.address().port());
        let runtime = runtime::on_all_cores()?;
        // A container's health check fails until the services are ready too.
        supervisor::set_setting_up(true);

        // Dropping `stop` stops the broker. Once it serves, `ready` carries its port and the slot that later gets the
        // registry against which it validates records.
        let (stop, stopped) = oneshot::channel::<()>();
        let (ready, port) = oneshot::channel();
        let (alive, ended) = oneshot::channel::<()>();
        let node = std::thread::spawn(move || {
            // This sender is dropped when the broker's thread ends, which completes `ended`.
            let _alive = alive;
            fault::run_node(loaded, faults, async { _ = stopped.await }, move |server| {
                let listener = server
                    .addresses()
                    .iter()
                    .find(|(name, _)| name == "PLAINTEXT");
                _ = ready.send(listener.map(|(_, address)| (address.port(), server.schemas())));
            })
        });

        let served = runtime.block_on(async {
            let mut end = pin!(async {
                tokio::select! {
                    _ = signals::server_asked_to_stop() => {}
                    _ = ended => {}
                }
            });
            let started: Option<(u16, SchemasSlot)> = tokio::select! {
                biased;
                () = &mut end => return Ok(()),
                started = port => started.ok().flatten(),
            };
            // A broker that cannot start has its own failure, which overrides this one.
            let (port, schemas) = started
                .ok_or_else(|| Failure::new("klamm dev requires a listener named PLAINTEXT"))?;

            let surroundings = Surroundings {
                broker: HostPort {
                    host: self.advertised_host().to_owned(),
                    port,
                },
                schemas,
                worker_settings,
                has_durable_writes,
                faults: faults_port.map(|port| self.advertised(port)),
            };
            self.serve(&surroundings, stack, end, began).await
        });

        // The services' remaining tasks end before their broker does.
        drop(runtime);
        drop(stop);
        node.join()
            .unwrap_or_else(|_| {
                Err(Failure::new(
                    "the broker stopped without reporting a reason",
                ))
            })
            .and(served)
    }

    fn load(&self) -> Result<LoadedConfig, Failure> {
        // The broker would read the path as a list, and write into a folder for each piece.
        if self.data.to_string_lossy().contains(',') {
            return Err(Failure::usage(
                "--data must be a single directory without a comma in its path",
            ));
        }

        let advertised = format!(
            "advertised.listeners=PLAINTEXT://{}",
            self.advertised(self.port)
        );
        // A topic can turn schema validation on only if the broker has this setting. `--set` comes last, and overrides
        // it.
        let registry = format!(
            "{}=http://{}",
            validation::URL,
            self.advertised(self.registry_port)
        );
        let unsynced = "klamm.durable.writes.enable=false".to_owned();
        let set = [advertised, registry, unsynced]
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
        container::warn_of_unread_variables("use --set to pass settings to klamm dev");
        Ok(loaded)
    }

    /// No option names the controller's port, so a service would find it taken without a visible cause.
    fn check_ports(&self) -> Result<(), Failure> {
        let names_listeners = self.set.iter().any(|pair| pair.starts_with("listeners"));
        if self.port == 0 || names_listeners {
            return Ok(());
        }

        let controller_port = self.port.saturating_add(1);
        let services = [
            Some(self.registry_port),
            Some(self.connect_port),
            Some(self.console_port),
            self.catalog_port,
            self.rest_port,
            self.faults.then_some(self.faults_port),
        ];
        if services.contains(&Some(controller_port)) {
            return Err(Failure::new(format!(
                "the controller uses port {controller_port}, the one after --port; choose another port \
                 for the service"
            )));
        }
        Ok(())
    }

    /// Runs the broker's clients until `end`, or until one of them cannot go on.
    async fn serve(
        &self,
        surroundings: &Surroundings,
        stack: Option<Stack>,
        end: impl Future<Output = ()>,
        began: Instant,
    ) -> Result<(), Failure> {
        let stopping = SetOnce::new();
        // This only passes `end` on and never completes, so that the clients stop in order and are not dropped.
        let asked = async {
            end.await;
            let _ = stopping.set(());
            std::future::pending().await
        };
        let services = self
            .run_services(surroundings, stack, &stopping, began)
            .inspect(|_| _ = stopping.set(()));

        // The schedulers deliver delayed records. The services limit the time of their own stop.
        let broker = surroundings.broker.to_string();
        let patience = stopping.wait().then(|_| tokio::time::sleep(STOP_TIME_MAX));
        let schedulers = async {
            tokio::select! {
                () = schedulers::run(&broker, &self.data, &stopping) => {}
                () = patience => {}
            }
        };

        tokio::select! {
            biased;
            never = asked => never,
            (result, ()) = async { tokio::join!(Box::pin(services), Box::pin(schedulers)) } => result,
        }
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

    /// Returns the URL at which the services reach each other. The advertised name may resolve only elsewhere.
    fn local_url(&self, port: u16) -> String {
        let host = self.local_host().to_owned();
        format!("http://{}", HostPort { host, port })
    }

    fn advertised_host(&self) -> &str {
        self.advertise.as_deref().unwrap_or(self.local_host())
    }

    fn local_host(&self) -> &str {
        if matches!(&*self.host, "0.0.0.0" | "::") {
            LOOPBACK
        } else {
            &self.host
        }
    }
}
