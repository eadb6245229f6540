//! `klamm broker decommission`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Args;
use klamm_client::{Admin, AdminError, RequestError};
use klamm_operations::Error;
use klamm_operations::balance::drain::{self, Drain, Remainder};
use klamm_operations::balance::maintenance;
use klamm_operations::moves::decommission;
use klamm_protocol::Uuid;

use crate::connection::Connection;
use crate::signals::asked_to_stop_or;
use crate::terminal::count::counted;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::progress_line::ProgressLine;
use crate::terminal::question::Consent;

/// Between two looks at whether the broker has stopped.
const LOOK: Duration = Duration::from_millis(500);

const EXAMPLES: &str = "\
The broker's replicas move to brokers that have room, in waves of about a
minute. Stop the broker's process when the command says so; it is then
unregistered. The cluster continues the moves after the command has ended; run
the command again to watch them and to finish.

Examples:
  klamm broker decommission 3
  klamm broker decommission 3 --execute --throttle 50000000
  klamm broker decommission 3 --cancel

A broker that is a controller as well keeps its vote: klamm quorum remove-voter
takes it away.";

/// Move all replicas away from a broker, then unregister it
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Decommission {
    /// The broker's id
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    id: i32,

    /// Bytes per second that each broker may spend on the move [default: the balancer's]
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u64).range(1..))]
    throttle: Option<u64>,

    /// Carry the plan out
    #[arg(short = 'x', long)]
    execute: bool,

    /// Keep the broker after all; replicas that have left it stay where they are
    #[arg(long, conflicts_with = "throttle")]
    cancel: bool,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    connection: Connection,
}

impl Decommission {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let (admin, id) = (self.connection.admin()?, self.id);
        if self.cancel {
            let was_draining = drain::end(&admin, id).await?;
            let brokers = admin
                .describe_cluster(true)
                .await
                .map(|cluster| cluster.brokers);
            // Kafka before 4.0 does not list the brokers that are down.
            if !was_draining && brokers.is_ok_and(|all| all.iter().all(|node| node.broker.id != id))
            {
                return Err(Error::NoSuchBroker(id).into());
            }
            return say(format!(
                "broker {id} is not being decommissioned, and takes replicas unless it is cordoned"
            ));
        }
        let remainder = Remainder::of(&admin, id).await?;
        remainder.warnings.iter().for_each(|warning| note(warning));
        if !self.execute {
            return self.show_plan(&admin, remainder).await;
        }
        // The replicas of a dead broker are worth moving even if some cannot be.
        if !remainder.obstacles.is_empty() && decommission::is_serving(&admin, id).await? {
            return Err(self.failure(Error::Obstacles(remainder.obstacles)));
        }
        let partitions = counted(remainder.partitions as u64, "partition");
        self.consent
            .confirm(|| format!("Broker {id} gives up {partitions}, and is then unregistered."))?;
        let is_stopped = AtomicBool::new(false);
        // A second signal is for a cluster that does not answer.
        let signals = async {
            asked_to_stop_or(None).await;
            is_stopped.store(true, Ordering::Relaxed);
            asked_to_stop_or(None).await;
        };
        tokio::select! {
            result = self.carry_out(&admin, &is_stopped) => result,
            () = signals => Err(self.failure(Error::BalanceStopped)),
        }
    }

    async fn show_plan(&self, admin: &Admin, remainder: Remainder) -> Result<(), Failure> {
        let (id, partitions) = (self.id, counted(remainder.partitions as u64, "partition"));
        if !remainder.obstacles.is_empty() {
            return Err(self.failure(Error::Obstacles(remainder.obstacles)));
        }
        self.quorum_objection(admin)
            .await
            .inspect(|objection| note(objection));
        say(match remainder.partitions {
            0 => format!("broker {id} holds nothing"),
            _ => format!(
                "would move {partitions} away from broker {id}.\nNothing was changed; add --execute to do it."
            ),
        })
    }

    async fn carry_out(&self, admin: &Admin, is_stopped: &AtomicBool) -> Result<(), Failure> {
        let (id, mut drain) = (
            self.id,
            Drain::new(admin, self.id, self.throttle, is_stopped),
        );
        // A user who may not change settings can still go on.
        if let Err(error) = drain.announce().await {
            note(&format!(
                "cannot keep the balancer and other drains from using broker {id}: {error}"
            ));
        }
        loop {
            self.empty(&mut drain).await?;
            say(format!("broker {id} holds nothing"))?;
            if self.has_stopped_empty(admin, &drain, is_stopped).await? {
                break;
            }
            say(format!(
                "broker {id} has got replicas again, such as those of a new topic; leave it running"
            ))?;
        }
        decommission::unregister(admin, id).await?;
        if let Err(error) = drain::end(admin, id).await {
            note(&format!("broker {id} still counts as draining: {error}"));
        }
        // The next broker with this id must not begin in maintenance.
        if let Err(error) = maintenance::end(admin, id).await {
            note(&format!(
                "cannot tell whether broker {id} still counts as in maintenance: {error}"
            ));
        }
        if admin
            .describe_quorum()
            .await
            .is_ok_and(|quorum| quorum.voters.iter().any(|voter| voter.id == id))
        {
            note(&format!(
                "node {id} is still a voter, and the cluster is not healthy without it; run klamm quorum \
                 remove-voter {id}, or, in a static quorum, start it with process.roles=controller and only the \
                 controller's listener"
            ));
        }
        say(format!("broker {id} is unregistered"))
    }

    async fn empty(&self, drain: &mut Drain<'_>) -> Result<(), Failure> {
        let (id, mut line, mut waits) = (self.id, ProgressLine::new(true), None);
        let mut watcher = |remainder: &Remainder| {
            let partitions = counted(remainder.partitions as u64, "partition");
            if waits.is_none() {
                // A closed output ends the command at its next line, and not in the middle of a wave.
                let _ = say(format!("moving {partitions} away from broker {id}"));
            }
            // At a terminal the line of progress shows the same.
            if !line.is_shown() && waits.as_ref() != Some(&remainder.waits) {
                remainder
                    .waits
                    .iter()
                    .for_each(|wait| note(&format!("waiting: {wait}")));
            }
            let reasons: String = remainder
                .waits
                .iter()
                .map(|wait| format!("; {wait}"))
                .collect();
            line.show(|| {
                format!(
                    "{partitions} left, {:.1} MB{reasons}",
                    remainder.bytes as f64 / 1e6
                )
            });
            waits = Some(remainder.waits.clone());
        };
        drain
            .empty(&mut watcher)
            .await
            .map_err(|error| self.failure(error))
    }

    /// Says whether the broker may be stopped, whenever that changes. Returns once it has stopped or has got a
    /// replica, and which of the two.
    async fn has_stopped_empty(
        &self,
        admin: &Admin,
        drain: &Drain<'_>,
        is_stopped: &AtomicBool,
    ) -> Result<bool, Failure> {
        let (id, mut said) = (self.id, String::new());
        while !is_stopped.load(Ordering::Relaxed) {
            // A broker that has stopped gets no replica, so the replicas are read second.
            let is_serving = decommission::is_serving(admin, id).await?;
            let topics = admin.list_topics(true).await?;
            let holds_any = topics
                .iter()
                .flat_map(|topic| &topic.partitions)
                .any(|partition| partition.replicas.contains(&id));
            match drain.check_wanted().await {
                // The question may have gone to the broker that is stopping.
                Err(Error::Admin(_)) if is_serving => {}
                wanted => wanted.map_err(|error| self.failure(error))?,
            }
            if holds_any || !is_serving {
                return Ok(!holds_any);
            }
            let verdict = self.quorum_objection(admin).await;
            let verdict = verdict.unwrap_or_else(|| {
                format!("stop the process of broker {id} now; waiting for it to be gone")
            });
            if verdict != said {
                say(verdict.clone())?;
                said = verdict;
            }
            tokio::time::sleep(LOOK).await;
        }
        Err(self.failure(Error::BalanceStopped))
    }

    /// Returns why the broker's process must not end yet, with what to do.
    async fn quorum_objection(&self, admin: &Admin) -> Option<String> {
        let id = self.id;
        match admin.describe_quorum().await {
            Ok(quorum) => drain::needed_by_quorum(&quorum, id).map(|reason| {
                let first = if quorum.voters.len() == 1 { "add another voter" } else { "let all voters catch up" };
                // The voters of a static quorum have no directory ids, and none of them can be removed.
                let removal = match quorum.voters.iter().any(|voter| voter.directory_id != Uuid::ZERO) {
                    true => format!("{first} and run klamm quorum remove-voter {id}, or "),
                    false => String::new(),
                };
                format!(
                    "{reason}, so the cluster would have no controller without it. Leave it running: {removal}restart \
                     it with process.roles=controller, and only the controller's entry in listeners and \
                     advertised.listeners"
                )
            }),
            // A cluster on ZooKeeper has no quorum of its own.
            Err(AdminError::Request(RequestError::Unsupported { .. })) => None,
            Err(error) => Some(format!("cannot tell whether the metadata quorum needs node {id}: {error}")),
        }
    }

    fn failure(&self, error: Error) -> Failure {
        let id = self.id;
        match error {
            Error::Obstacles(_) => Failure::new(format!("broker {id} cannot be emptied: {error}")),
            Error::BalanceStopped => Failure::new(format!(
                "stopped; broker {id} still counts as draining, and Klamm 0.2.0 or later goes on emptying it. Run \
                 the command again to finish, or with --cancel to keep the broker"
            )),
            error => error.into(),
        }
    }
}

fn say(line: String) -> Result<(), Failure> {
    let mut output = Output::stdout();
    output.line(line)?;
    output.flush()
}
