//! `klamm container`: the entry command and the health check of an image that stands in for Kafka's.

mod setup;

use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Instant;

use clap::{Args, Subcommand, ValueEnum};
use klamm_broker::InitialController;
use klamm_config::load::Options;
use klamm_node::container::ImageStart;
use klamm_node::faults::Port;
use klamm_node::process::supervisor;
use tokio::sync::oneshot;

use self::setup::{Setup, SetupOptions};
use crate::commands::{fault, format, start};
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;

const EXAMPLES: &str = "\
Examples:
  # one node for clients on localhost:9092, data in /var/lib/kafka/data
  klamm container start
  KAFKA_NUM_PARTITIONS=3 klamm container start
  # with the topics and initial records from a definitions file
  KLAMM_APPLY=/etc/klamm/stack.yaml klamm container start

It reads the variables and mounted files of apache/kafka, bitnami/kafka and
confluentinc/cp-kafka. Outside an image, use klamm start --from-env.";

const READY: &str = "Kafka Server started (Transitioning from RECOVERY to RUNNING)";

/// Start and check a node inside a container image
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:\n  klamm container start\n  klamm container health")]
pub(crate) enum ContainerCommand {
    Start(Start),
    /// Exit with 0 if this container's node is ready; needs no credentials
    #[command(after_help = "Examples:\n  klamm container health")]
    Health,
    /// Print the paths of the Kafka scripts that can be replaced by links to this binary
    #[command(after_help = "Examples:\n  klamm container links")]
    Links,
    /// Run the node in a pod created by the Strimzi operator
    #[command(after_help = "Examples:\n  klamm container strimzi")]
    Strimzi,
}

/// Run a node configured by KAFKA_* variables; its log directories are formatted on first startup
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Start {
    /// A Kafka server.properties, instead of a mounted one; variables override it
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// A setting that overrides the variables; may be repeated
    #[arg(short, long, value_name = "NAME=VALUE")]
    set: Vec<String>,

    /// The initial voters of a new cluster, in the same format as for klamm format
    #[arg(long, value_name = "ID@HOST:PORT:DIRECTORY,…", value_delimiter = ',')]
    initial_controllers: Vec<InitialController>,

    /// An initial SCRAM user for a new cluster, as for klamm format; @FILE reads one user per line
    #[arg(long, value_name = "USER")]
    add_scram: Vec<String>,

    #[command(flatten)]
    setup: SetupOptions,

    /// Enable fault injection, with its API at this address; for tests only
    #[arg(long, value_name = "HOST:PORT", env = "KLAMM_FAULTS_LISTENER")]
    faults: Option<String>,

    /// The root directory under which the images' paths are resolved
    #[arg(long, hide = true, default_value = "/")]
    root: PathBuf,

    /// Run only this step of Confluent's startup script
    #[arg(long, hide = true)]
    step: Option<Step>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Step {
    Configure,
    Ensure,
    Launch,
}

impl ContainerCommand {
    /// `links` returns the paths of the scripts that the binary stands in for.
    pub(crate) fn run(&self, links: fn() -> Vec<String>) -> Result<(), Failure> {
        match self {
            Self::Start(command) => command.run(),
            Self::Health => Ok(supervisor::check_health()?),
            Self::Strimzi => run_in_strimzi(),
            Self::Links => {
                let mut output = Output::stdout();
                for path in links() {
                    output.line(path)?;
                }
                output.flush()
            }
        }
    }
}

fn run_in_strimzi() -> Result<(), Failure> {
    let began = Instant::now();
    let stop = Box::pin(crate::signals::asked_to_stop_or(None));
    let ready = Box::new(move |server: &klamm_broker::Server| start::tell_ready(server, began));
    Ok(klamm_node::strimzi::run(
        crate::logging::for_node(),
        stop,
        ready,
    )?)
}

impl Start {
    fn run(&self) -> Result<(), Failure> {
        let began = Instant::now();
        let options = Options {
            file: self.config.clone(),
            set: self.set.clone(),
            ..Options::default()
        };
        // This reads the image's variables and mounted files, and restarts the process if a JAAS file is among them. So
        // it comes before the file of users, which may be a pipe that can be read only once.
        let mut image = ImageStart::read(options, &self.root)?;

        // Confluent's image starts in three steps: `configure` writes the settings to a file, `ensure` refuses the
        // folders of another cluster, and `launch` runs the node with that file.
        match self.step {
            Some(Step::Configure) => return Ok(image.configure()?),
            Some(Step::Ensure) => return Ok(image.ensure()?),
            Some(Step::Launch) => image.take_configured()?,
            None => {}
        }

        // This checks the settings and the volumes, and formats new folders.
        let loaded = image.prepare(
            format::initial_users(&self.add_scram)?,
            &self.initial_controllers,
        )?;
        let setup = Setup::of(&self.setup, &loaded)?;
        let faults = self.faults.as_deref().map(Port::bind).transpose()?;

        // The setup applies the file of `--apply` on a thread of its own. Its failure stops the node through `give_up`,
        // and becomes that of the command through `report`.
        let (give_up, given_up) = oneshot::channel();
        let (report, reported) = std::sync::mpsc::channel();
        let stop = async move {
            tokio::select! {
                _ = crate::signals::asked_to_stop() => {}
                Ok(failure) = given_up => drop(report.send(failure)),
            }
        };

        // This blocks until the node has stopped. The closure is called once the node serves.
        fault::run_node(loaded, faults, stop, move |server| {
            let announce = announcement(server, began);
            match setup {
                Some(setup) => setup.start(server, move |result| match result {
                    Ok(()) => announce(),
                    Err(failure) => _ = give_up.send(failure),
                }),
                None => announce(),
            }
        })?;
        reported.try_recv().map_or(Ok(()), Err)
    }
}

/// Returns a function that says that the node is ready.
fn announcement(server: &klamm_broker::Server, began: Instant) -> impl FnOnce() + Send + use<> {
    let as_any_node = start::announcement(server, began);
    let id = server.node_id();
    move || {
        supervisor::set_setting_up(false);
        as_any_node();
        // Scripts and Testcontainers wait for one of these phrases of Kafka's in a container's log.
        // Some read only standard output, where Kafka logs, and others only the rest of this node's log.
        note(READY);
        let _ = writeln!(io::stdout(), "[KafkaServer id={id}] started: {READY}");
    }
}
