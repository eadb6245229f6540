//! The services of `klamm dev`: their start, their addresses, and their new start after one has lost its topic.

use std::io::{self, Write};
use std::time::{Duration, Instant};

use futures_util::future::OptionFuture;
use klamm_broker::schemas::SchemasSlot;
use klamm_client::{Admin, AdminConfig, ClientConfig};
use klamm_connect::Worker;
use klamm_connect::config::Settings;
use klamm_console::Access;
use klamm_node::process::supervisor;
use klamm_node::services::validation;
use klamm_text::endpoint::HostPort;
use tokio::sync::SetOnce;

use super::own_topics::OwnTopics;
use super::sample::Sample;
use super::{CLIENT_ID, Dev, STOP_TIME_MAX, leftovers};
use crate::commands::connect::Api;
use crate::commands::definitions::Stack;
use crate::logging;
use crate::terminal::failure::{Context, Failure, note};

/// A service without its topic cannot store its last records, so it is not waited for long.
const RESTART_STOP_TIME_MAX: Duration = Duration::from_millis(500);

/// What stays the same when the services start again.
pub(super) struct Surroundings {
    pub(super) broker: HostPort,
    pub(super) schemas: SchemasSlot,
    /// The worker's settings that the user has given.
    pub(super) worker_settings: Settings,
    pub(super) has_durable_writes: bool,
    /// The address of the API of faults.
    pub(super) faults: Option<String>,
}

/// The services that have to be stopped in order.
struct RunningServices {
    registry: klamm_registry::Server,
    worker: Worker,
    rest: Option<klamm_rest::Server>,
}

impl Surroundings {
    fn client(&self) -> ClientConfig {
        ClientConfig {
            bootstrap_servers: vec![(self.broker.host.clone(), self.broker.port)],
            client_id: CLIENT_ID.to_owned(),
            ..ClientConfig::default()
        }
    }
}

impl Dev {
    /// Returns once `stop` is set and the services have stopped, or one of them cannot go on.
    pub(super) async fn run_services(
        &self,
        surroundings: &Surroundings,
        mut stack: Option<Stack>,
        stop: &SetOnce<()>,
        mut began: Instant,
    ) -> Result<(), Failure> {
        let admin = Admin::new(AdminConfig {
            client: surroundings.client(),
        });
        // The registry and the worker keep their state in these topics.
        let topics = OwnTopics::new(&admin, &surroundings.worker_settings);
        let mut options = self.clone();

        loop {
            let starting = async {
                // A service refuses a topic that is not compacted, so compaction is turned on. The group members of a
                // killed run are removed, so that no group waits for their sessions to expire.
                tokio::join!(topics.compact(), leftovers::remove(&admin));
                options.start_services(surroundings).await
            };
            let mut running = tokio::select! {
                biased;
                _ = stop.wait() => return Ok(()),
                started = starting => started?,
            };

            // `stack`, the file of `--apply`, and the sample are for the first start. A user who deletes topics does
            // not want them back.
            let serving =
                options.serve_with(&mut running, surroundings, &topics, stack.take(), began);
            let lost = tokio::select! {
                biased;
                _ = stop.wait() => Ok(None),
                lost = serving => lost.map(Some),
            };
            options.sample = false;

            let Ok(Some(topic)) = lost else {
                running.stop(STOP_TIME_MAX).await;
                return lost.map(drop);
            };
            note(&format!(
                "topic {topic} was deleted; restarting the services without its data"
            ));
            began = Instant::now();
            running.stop(RESTART_STOP_TIME_MAX).await;
        }
    }

    async fn start_services(
        &self,
        surroundings: &Surroundings,
    ) -> Result<RunningServices, Failure> {
        let broker = surroundings.broker.to_string();
        let (registry, worker) = tokio::try_join!(
            self.start_registry(&broker),
            self.start_worker(&broker, &surroundings.worker_settings)
        )?;
        worker.on_log_levels(logging::set_filter);

        let mut settings = self.set.iter();
        if !settings.any(|setting| setting.starts_with(validation::URL)) {
            let client = registry.local_client();
            let client = client.context(|| "the schema registry".to_owned())?;
            validation::connect(&surroundings.schemas, vec![client]);
        }
        Ok(RunningServices {
            registry,
            worker,
            rest: None,
        })
    }

    /// Starts the other services and serves. Returns the name of a service's topic once it was deleted.
    async fn serve_with(
        &mut self,
        running: &mut RunningServices,
        surroundings: &Surroundings,
        topics: &OwnTopics<'_>,
        stack: Option<Stack>,
        began: Instant,
    ) -> Result<String, Failure> {
        // The topics' ids also reveal a topic that is deleted and created again.
        let present = topics.present().await?;
        let RunningServices {
            registry,
            worker,
            rest,
        } = running;
        let broker = surroundings.broker.to_string();
        // A new start takes the same ports, also where these were chosen freely.
        self.registry_port = registry.address().port();
        self.connect_port = port_of(worker.url()).unwrap_or(self.connect_port);

        let registry_url = self.local_url(self.registry_port);
        let connect_url = self.local_url(self.connect_port);
        *rest = self.start_rest(&broker, &registry_url).await?;
        self.rest_port = rest.as_ref().map(|rest| rest.address().port());
        let console = self.start_console(surroundings.client(), &registry_url, &connect_url)?;
        self.console_port = port_of(&console.url()).unwrap_or(self.console_port);
        // A build without Iceberg tables has no catalog.
        let (catalog_address, catalog) = self.start_catalog().await?.unzip();
        self.catalog_port = catalog_address.as_deref().and_then(port_of);

        if let Some(stack) = stack {
            let schemas = registry.local_client();
            let schemas = schemas.context(|| "the schema registry".to_owned())?;
            let connect = Api::at(connect_url, /* token */ None);
            let applied = stack.apply(surroundings.client(), Some(&schemas), Some(&connect));
            Box::pin(applied).await?;
        }
        let mut sample = None;
        if self.sample {
            sample = Some(Sample::load(&broker, &registry_url, worker, &self.data).await?);
        }

        let registry_url = format!("http://{}", self.advertised(self.registry_port));
        tell_ready(
            [&broker, &registry_url, worker.url(), &console.url()],
            [
                ("catalog", catalog_address),
                ("REST", self.rest_port.map(|port| self.advertised(port))),
                ("faults", surroundings.faults.clone()),
            ],
            surroundings.has_durable_writes,
            began,
        );

        // The console, the catalog and the sample run only while they are polled here. An absent one yields `None`,
        // which disables its branch.
        tokio::select! {
            topic = topics.deletion(&present) => Ok(topic),
            failed = console.serve() => match failed.context(|| "cannot start the console".to_owned())? {},
            Some(never) = OptionFuture::from(catalog) => match never {},
            // The registry may notice the loss of its topic first.
            error = registry.failed() => topics.deleted(&present).await.ok_or_else(|| Failure::new(error.to_string())),
            Some(never) = OptionFuture::from(sample.map(Sample::run)) => match never {},
        }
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

    fn start_console(
        &self,
        client: ClientConfig,
        registry: &str,
        connect: &str,
    ) -> Result<klamm_console::Server, Failure> {
        let what = || "the console (--console-port)".to_owned();
        let mut config =
            klamm_console::Config::new(&self.bound(self.console_port), client, Access::Shared);
        config.hosts = self.advertise.iter().cloned().collect();
        config.registry = Some(klamm_registry::Client::new(registry).context(what)?);
        config.connect_url = Some(connect.to_owned());
        klamm_console::Server::bind(config).context(what)
    }
}

impl RunningServices {
    /// The clients cannot leave their groups if the broker has failed, so they are dropped after a time.
    async fn stop(self, time_max: Duration) {
        let rest = async {
            if let Some(rest) = self.rest {
                rest.stop().await;
            }
        };
        let all = async { tokio::join!(self.worker.stop(), self.registry.stop(), rest) };
        let _ = tokio::time::timeout(time_max, all).await;
    }
}

/// Returns the port at the end of an address or a URL.
fn port_of(address: &str) -> Option<u16> {
    let (_, port) = address.trim_end_matches('/').rsplit_once(':')?;
    port.parse().ok()
}

fn tell_ready(
    [broker, registry, connect, console]: [&str; 4],
    further: [(&str, Option<String>); 3],
    has_durable_writes: bool,
    began: Instant,
) {
    supervisor::set_setting_up(false);
    supervisor::notify("READY=1");
    let [connect, console] = [connect, console].map(|url| url.trim_end_matches('/'));
    let line =
        |(name, address): (&str, Option<String>)| Some(format!("  {name:10}http://{}\n", address?));
    let further: String = further.into_iter().filter_map(line).collect();
    let durability = if has_durable_writes {
        ""
    } else {
        "klamm: records are not synced to disk; to sync them, add --set klamm.durable.writes.enable=true\n"
    };
    let took = began.elapsed().as_millis();
    // A failure is ignored, because it cannot be reported anywhere.
    let _ = writeln!(
        io::stderr(),
        "  broker    {broker}\n  registry  {registry}\n  Connect   {connect}\n  console   {console}\n\
         {further}{durability}klamm: everything is ready after {took} ms; Ctrl-C stops it"
    );
}
