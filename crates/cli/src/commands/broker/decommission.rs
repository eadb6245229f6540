//! `klamm broker decommission`.

use std::sync::atomic::{AtomicBool, Ordering};

use clap::Args;
use klamm_backlog::Error;
use klamm_operations::balance::drain::Remainder;
use klamm_operations::decommissioning::{Decommissioning, Objection, Progress};

use crate::connection::Connection;
use crate::signals::asked_to_stop_or;
use crate::terminal::count::counted;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::progress_line::ProgressLine;
use crate::terminal::quantities::size;
use crate::terminal::question::Consent;

const EXAMPLES: &str = "\
The broker's replicas move to brokers with enough free disk space, in batches
of about a minute. Stop the broker's process when prompted; it is then
unregistered. The moves continue if this command exits; run it again to watch
their progress and finish the decommission.

Examples:
  klamm broker decommission 3
  klamm broker decommission 3 --execute --throttle 50MB
  klamm broker decommission 3 --cancel

A broker that is also a controller remains a voter. Remove it from the quorum
with klamm quorum remove-voter.";

/// Move all replicas away from a broker, then unregister it
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Decommission {
    /// The broker's id
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    id: i32,

    /// Reassignment throttle per broker, in bytes per second [default: the balancer's throttle]
    #[arg(long, value_name = "BYTES", value_parser = size)]
    throttle: Option<i64>,

    /// Execute the plan
    #[arg(short = 'x', long)]
    execute: bool,

    /// Cancel the decommission; replicas that have already moved are not moved back
    #[arg(long, conflicts_with = "throttle")]
    cancel: bool,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    connection: Connection,
}

impl Decommission {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let id = self.id;
        let admin = self.connection.admin()?;
        let decommissioning = Decommissioning::new(&admin, id);
        if self.cancel {
            decommissioning.cancel().await?;
            return say(&format!(
                "broker {id} is not being decommissioned, and accepts new replicas unless it is cordoned"
            ));
        }

        // The remainder is the replicas that the broker still holds, with the obstacles to moving them.
        let remainder = Remainder::of(&admin, id).await?;
        for warning in &remainder.warnings {
            note(warning);
        }
        if !self.execute {
            return self.show_plan(decommissioning, remainder).await;
        }

        // Obstacles refuse the start only for a live broker. A dead one gives up the replicas that can move.
        decommissioning
            .check(&remainder)
            .await
            .map_err(|error| self.failure(error))?;
        let partitions = counted(remainder.partitions as u64, "partition");
        self.consent.confirm(|| {
            format!("Broker {id} will be drained of {partitions}, and then unregistered.")
        })?;

        let is_stopped = AtomicBool::new(false);
        // The first signal asks `carry_out` to stop. A second one does not wait for that, as the cluster may not
        // answer. With `None`, only a signal ends the wait.
        let signals = async {
            asked_to_stop_or(None).await;
            is_stopped.store(true, Ordering::Relaxed);
            asked_to_stop_or(None).await;
        };
        tokio::select! {
            result = self.carry_out(decommissioning, &is_stopped) => result,
            () = signals => Err(self.failure(Error::BalanceStopped)),
        }
    }

    async fn show_plan(
        &self,
        decommissioning: Decommissioning<'_>,
        remainder: Remainder,
    ) -> Result<(), Failure> {
        let id = self.id;
        if !remainder.obstacles.is_empty() {
            return Err(self.failure(Error::Obstacles(remainder.obstacles)));
        }
        if let Some(objection) = decommissioning.objection().await {
            note(&with_advice(&objection, id));
        }

        let partitions = counted(remainder.partitions as u64, "partition");
        say(&match remainder.partitions {
            0 => format!("broker {id} has no replicas"),
            _ => format!(
                "would move {partitions} away from broker {id}.\nNothing was changed; add --execute to do it."
            ),
        })
    }

    async fn carry_out(
        &self,
        decommissioning: Decommissioning<'_>,
        is_stopped: &AtomicBool,
    ) -> Result<(), Failure> {
        let mut display = Display::new(self.id);
        let mut unprinted = None;
        let mut show = |progress: Progress<'_>| {
            // Without output, the user would never learn when to stop the broker.
            if let Err(failure) = display.show(progress) {
                unprinted.get_or_insert(failure);
                is_stopped.store(true, Ordering::Relaxed);
            }
        };

        let outcome = decommissioning
            .carry_out(self.throttle.map(i64::unsigned_abs), is_stopped, &mut show)
            .await;
        if let Some(failure) = unprinted {
            return Err(failure);
        }
        outcome.map_err(|error| self.failure(error))?;
        say(&format!("broker {} is unregistered", self.id))
    }

    fn failure(&self, error: Error) -> Failure {
        let id = self.id;
        match error {
            Error::Obstacles(_) => Failure::new(format!("cannot drain broker {id}: {error}")),
            Error::BalanceStopped => Failure::new(format!(
                "interrupted; broker {id} is still marked as draining, and Klamm 0.2.0 or later continues \
                 to drain it. Run the command again to finish, or with --cancel to keep the broker"
            )),
            error => error.into(),
        }
    }
}

/// Shows the progress, and says nothing twice in one round of emptying and waiting.
struct Display {
    id: i32,
    line: ProgressLine,
    /// The reasons why replicas wait, as last shown. `None` before the first progress of a round.
    waits: Option<Vec<String>>,
    /// Whether the broker may be stopped, as last said.
    verdict: String,
}

impl Display {
    fn new(id: i32) -> Self {
        Self {
            id,
            line: ProgressLine::new(true),
            waits: None,
            verdict: String::new(),
        }
    }

    fn show(&mut self, progress: Progress<'_>) -> Result<(), Failure> {
        let id = self.id;
        match progress {
            Progress::NotAnnounced(error) => note(&format!(
                "cannot prevent the balancer and other drains from assigning replicas to broker {id}: {error}"
            )),
            Progress::Remaining(remainder) => self.show_remainder(remainder),
            Progress::Emptied => {
                self.line.clear();
                say(&format!("broker {id} has no replicas"))?;
            }
            Progress::MayStop => self.say_verdict(format!(
                "stop the process of broker {id} now; waiting for it to shut down"
            ))?,
            Progress::MustRun(objection) => self.say_verdict(with_advice(objection, id))?,
            Progress::Refilled => {
                // A new round begins, in which everything is said again.
                *self = Self::new(id);
                say(&format!(
                    "broker {id} has been assigned replicas again, for example because a topic was created; \
                     leave it running"
                ))?;
            }
            Progress::StillDraining(error) => {
                note(&format!("broker {id} is still marked as draining: {error}"))
            }
            Progress::MaybeInMaintenance(error) => note(&format!(
                "cannot determine whether broker {id} is still in maintenance mode: {error}"
            )),
            Progress::StillVoter => note(&format!(
                "node {id} is still a voter, and the cluster is not healthy without it; run klamm quorum \
                 remove-voter {id}, or, in a static quorum, start it with process.roles=controller and only the \
                 controller's listener"
            )),
            // `Progress` is non-exhaustive.
            _ => {}
        }
        Ok(())
    }

    fn show_remainder(&mut self, remainder: &Remainder) {
        let partitions = counted(remainder.partitions as u64, "partition");
        if self.waits.is_none() {
            // A closed output ends the command at its next line, and not in the middle of a wave.
            let _ = say(&format!("moving {partitions} away from broker {}", self.id));
        }

        // At a terminal the line of progress shows the same.
        if !self.line.is_shown() && self.waits.as_ref() != Some(&remainder.waits) {
            for wait in &remainder.waits {
                note(&format!("waiting: {wait}"));
            }
        }
        self.waits = Some(remainder.waits.clone());

        let reasons: String = remainder
            .waits
            .iter()
            .map(|wait| format!("; {wait}"))
            .collect();
        let megabytes = remainder.bytes as f64 / 1e6;
        self.line
            .show(|| format!("{partitions} left, {megabytes:.1} MB{reasons}"));
    }

    fn say_verdict(&mut self, verdict: String) -> Result<(), Failure> {
        if verdict != self.verdict {
            say(&verdict)?;
            self.verdict = verdict;
        }
        Ok(())
    }
}

/// Returns why the process of broker `id` must not end yet, with what to do.
fn with_advice(objection: &Objection, id: i32) -> String {
    let reason = &objection.reason;
    let Some(quorum) = objection.quorum else {
        return reason.clone();
    };

    let first = match quorum.voters {
        1 => "add another voter",
        _ => "let all voters catch up",
    };
    let removal = if quorum.is_dynamic {
        format!("{first} and run klamm quorum remove-voter {id}, or ")
    } else {
        String::new()
    };
    format!(
        "{reason}, so the cluster would have no controller without it. Leave it running: {removal}restart it with \
         process.roles=controller, and only the controller's entry in listeners and advertised.listeners"
    )
}

fn say(line: &str) -> Result<(), Failure> {
    let mut output = Output::stdout();
    output.line(line)?;
    output.flush()
}
