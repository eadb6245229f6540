//! `klamm quorum add-voter`.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args;
use klamm_client::{Admin, Quorum, QuorumReplica, Uuid};
use klamm_config::load::{LoadedConfig, Options, load};
use klamm_text::endpoint::HostPort;
use klamm_text::properties;

use crate::commands::quorum::QuorumConnection;
use crate::commands::start::all_problems;
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::Output;

/// A running node fetches the metadata log at least twice a second.
const FETCH_WAIT: Duration = Duration::from_secs(10);
const FETCH_POLL: Duration = Duration::from_millis(250);

const EXAMPLES: &str = "\
Examples:
  # run on the new controller, with its own configuration file
  klamm quorum add-voter --config server.properties
  # from any machine, while the controller is running
  klamm quorum add-voter 4 --endpoint 10.0.0.4:9093

Format the new controller with --no-initial-controllers and start it first: it
joins as an observer, and becomes a voter when it has caught up. Add one at a
time.";

/// Promote a controller from observer to voter
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct AddVoter {
    /// The controller's node id
    #[arg(required_unless_present = "config", requires = "endpoint", value_parser = clap::value_parser!(i32).range(0..))]
    id: Option<i32>,

    /// The controller's own server.properties, from which the other options are read
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["id", "endpoint", "directory_id"])]
    config: Option<PathBuf>,

    /// The address of its controller listener
    #[arg(short, long, value_name = "HOST:PORT")]
    endpoint: Option<HostPort>,

    /// The name of its controller listener
    #[arg(long, value_name = "NAME", default_value = "CONTROLLER")]
    listener_name: String,

    /// The id of the controller's metadata directory [default: looked up among the observers]
    #[arg(short, long, value_name = "UUID")]
    directory_id: Option<Uuid>,

    /// Only show what would be done
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    connection: QuorumConnection,
}

/// What the quorum has to know of a voter.
struct NewVoter {
    id: i32,
    directory_id: Uuid,
    /// Name, host and port.
    listeners: Vec<(String, String, u16)>,
}

impl AddVoter {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let voter = self.voter(&admin).await?;
        if !self.dry_run {
            admin
                .add_raft_voter(voter.id, voter.directory_id, &voter.listeners)
                .await?;
        }

        let what = if self.dry_run { "would add" } else { "added" };
        let mut output = Output::stdout();
        output.line(format!(
            "{what} voter {} with directory {}",
            voter.id, voter.directory_id
        ))?;
        output.flush()
    }

    async fn voter(&self, admin: &Admin) -> Result<NewVoter, Failure> {
        if let Some(file) = &self.config {
            return voter_of_file(file);
        }
        let (Some(id), Some(endpoint)) = (self.id, &self.endpoint) else {
            return Err(Failure::usage(
                "specify the controller by its id and --endpoint, or with --config",
            ));
        };

        let directory_id = match self.directory_id {
            Some(directory) => directory,
            None => observed_directory(admin, id).await?,
        };
        let listener = (
            self.listener_name.clone(),
            endpoint.host.clone(),
            endpoint.port,
        );
        Ok(NewVoter {
            id,
            directory_id,
            listeners: vec![listener],
        })
    }
}

/// Returns the directory with which the node fetches now. The quorum also lists its lost disks for a while, and a vote
/// for one of those could never be cast.
async fn observed_directory(admin: &Admin, id: i32) -> Result<Uuid, Failure> {
    let deadline = Instant::now() + FETCH_WAIT;
    let earlier = admin.describe_quorum().await?;
    loop {
        tokio::time::sleep(FETCH_POLL).await;
        let quorum = admin.describe_quorum().await?;
        if let Some(directory) = directory_that_fetched(&earlier, &quorum, id) {
            return Ok(directory);
        }

        let is_node =
            |replica: &QuorumReplica| replica.id == id && replica.directory_id != Uuid::ZERO;
        let is_late = Instant::now() >= deadline;
        if quorum.voters.iter().any(|voter| voter.id == id)
            && (is_late || !quorum.observers.iter().any(is_node))
        {
            return Err(Failure::new(format!(
                "node {id} is already a voter; to add it with a different metadata directory, specify --directory-id"
            )));
        }
        if is_late {
            return Err(Failure::new(format!(
                "node {id} is not replicating the metadata log; start it first (klamm quorum describe \
                 lists the observers)"
            )));
        }
    }
}

/// Returns the directory of the observer that has fetched between two descriptions of the quorum.
fn directory_that_fetched(earlier: &Quorum, later: &Quorum, id: i32) -> Option<Uuid> {
    let last_fetch_ms = |directory| {
        let mut replicas = earlier.voters.iter().chain(&earlier.observers);
        let replica =
            replicas.find(|replica| replica.id == id && replica.directory_id == directory);
        replica.map_or(-1, |replica| replica.last_fetch_ms)
    };
    let observers = later.observers.iter().filter(|observer| {
        observer.id == id
            && observer.directory_id != Uuid::ZERO
            && observer.last_fetch_ms > last_fetch_ms(observer.directory_id)
    });
    Some(
        observers
            .max_by_key(|observer| observer.last_fetch_ms)?
            .directory_id,
    )
}

fn voter_of_file(file: &Path) -> Result<NewVoter, Failure> {
    let options = Options {
        file: Some(file.to_owned()),
        ..Options::default()
    };
    let LoadedConfig { node, .. } = load(&options).map_err(all_problems)?;
    if node.advertised_controller_listeners.is_empty() {
        return Err(Failure::new(format!(
            "{}: this node is not a controller",
            file.display()
        )));
    }

    let reachable = node.advertised_controller_listeners.iter().map(|listener| {
        let no_host = || {
            format!(
                "listener {} has no host: specify one in advertised.listeners",
                listener.name
            )
        };
        let host = listener
            .host
            .clone()
            .ok_or_else(|| Failure::new(no_host()))?;
        Ok((listener.name.clone(), host, listener.port))
    });
    let listeners = reachable.collect::<Result<Vec<_>, Failure>>()?;

    let directory_id = directory_id(&node.metadata_log_dir)?;
    Ok(NewVoter {
        id: node.node_id,
        directory_id,
        listeners,
    })
}

fn directory_id(directory: &Path) -> Result<Uuid, Failure> {
    let path = directory.join("meta.properties");
    let shown = path.display();
    let bytes =
        std::fs::read(&path).context(|| format!("cannot read {shown}; klamm format creates it"))?;
    let properties =
        properties::parse(&bytes).context(|| format!("{shown} is not a valid properties file"))?;
    let id = properties
        .into_iter()
        .find(|property| property.key == "directory.id");
    id.and_then(|property| property.value.parse().ok())
        .ok_or_else(|| Failure::new(format!("{shown} has no directory.id")))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn replica(id: i32, directory: u128, last_fetch_ms: i64) -> QuorumReplica {
        QuorumReplica {
            id,
            directory_id: Uuid::from_u128(directory),
            log_end_offset: 0,
            last_fetch_ms,
            last_caught_up_ms: last_fetch_ms,
        }
    }

    fn quorum(observers: &[QuorumReplica]) -> Quorum {
        Quorum {
            leader: 1,
            leader_epoch: 1,
            high_watermark: 1,
            voters: vec![replica(1, 1, 0)],
            observers: observers.to_vec(),
            endpoints: BTreeMap::new(),
        }
    }

    #[test]
    fn only_a_disk_that_still_fetches_gets_the_vote() {
        let earlier = quorum(&[replica(3, 7, 50)]);
        for (observers, expected) in [
            (vec![replica(3, 7, 50)], None),
            (
                vec![replica(3, 7, 50), replica(3, 0, 99), replica(4, 9, 99)],
                None,
            ),
            (vec![replica(3, 7, 50), replica(3, 8, 60)], Some(8)),
            (vec![replica(3, 7, 60)], Some(7)),
        ] {
            let found = directory_that_fetched(&earlier, &quorum(&observers), 3);
            assert_eq!(found, expected.map(Uuid::from_u128), "{observers:?}");
        }
    }
}
