//! `klamm broker maintenance`.

use std::time::Duration;

use clap::Args;
use klamm_client::Admin;
use klamm_operations::balance::maintenance;
use tokio::time::{Instant, sleep};

use crate::connection::Connection;
use crate::terminal::count::counted;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::rights;

const LOOK: Duration = Duration::from_millis(250);
/// The controller checks every second, so leaders that have not moved within this time will not
/// move.
const PATIENCE: Duration = Duration::from_secs(30);

const EXAMPLES: &str = "\
The broker keeps its replicas and continues to replicate. Maintenance mode
persists across restarts. The exit code is 1 if the broker still leads a
partition that no other broker can take over. The last line of output says
whether the node may be stopped; in scripts, use klamm broker may-stop.

Examples:
  klamm broker maintenance 3 --execute
  klamm broker maintenance 3 --end";

/// Move all partition leadership off a broker until its maintenance ends
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Maintenance {
    /// The broker's id
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    id: i32,

    /// Execute the plan
    #[arg(short = 'x', long)]
    execute: bool,

    /// End maintenance mode, and move leadership back to the broker
    #[arg(long)]
    end: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Maintenance {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let id = self.id;
        let line = if self.end {
            match maintenance::end(&admin, id).await? {
                Some(count) => format!(
                    "broker {id} has left maintenance, and leads {} again",
                    counted(count as u64, "partition")
                ),
                None => format!("broker {id} is not in maintenance"),
            }
        } else if self.execute {
            self.begin(&admin).await?
        } else {
            let led = maintenance::leaderships(&admin, id).await?;
            let moving = counted(led.moving.len() as u64, "leader");
            let staying = led.staying.len();
            format!(
                "would move {moving} away from broker {id}, and leave {staying} on it.\nNothing was \
                 changed; add --execute to do it."
            )
        };

        let mut output = Output::stdout();
        output.line(line)?;
        if !self.end {
            // The last line says whether the node may stop, or why not, with the missing ACL if a request was denied.
            // The maintenance itself has succeeded either way.
            let verdict = super::may_stop::verdict(&admin, id).await;
            output
                .line(verdict.unwrap_or_else(|failure| rights::named_in(&failure.to_string())))?;
        }
        output.flush()
    }

    async fn begin(&self, admin: &Admin) -> Result<String, Failure> {
        let id = self.id;
        let began = Instant::now();
        maintenance::begin(admin, id).await?;

        loop {
            let led = maintenance::leaderships(admin, id).await?;
            let (left, reason) = match (&led.moving[..], &led.staying[..]) {
                ([], []) => return Ok(format!("broker {id} is in maintenance, and leads nothing")),
                ([], staying) => (
                    staying,
                    "no other replica is in sync on a broker that is not in maintenance",
                ),
                (moving, _) if began.elapsed() > PATIENCE => (
                    moving,
                    "the controller has not moved the leadership; this requires Klamm 0.2.0 or later",
                ),
                _ => {
                    sleep(LOOK).await;
                    continue;
                }
            };

            let count = counted(left.len() as u64, "partition");
            let first = &left[0];
            return Err(Failure::new(format!(
                "broker {id} is in maintenance, but still leads {count}, such as {first}: {reason}"
            )));
        }
    }
}
