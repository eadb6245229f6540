//! `klamm broker decommission`.

use std::time::Duration;

use clap::Args;
use klamm_client::Admin;
use klamm_operations::Error;
use klamm_operations::moves::{Moves, decommission};

use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::Output;
use crate::partition::moving;
use crate::progress_line::ProgressLine;

/// How often the progress line is drawn.
const LOOK: Duration = Duration::from_millis(250);

const EXAMPLES: &str = "\
Without --execute nothing is changed: it says what would be moved. With it the
broker's replicas move to the others; then stop the broker's process, and as
soon as it is gone it is unregistered. A command that was interrupted goes on
where it was when it is run again.

Examples:
  klamm broker decommission 3
  klamm broker decommission 3 --execute --throttle 50000000

A broker that is a controller as well keeps its vote: klamm quorum remove-voter
takes it away.";

/// Move everything away from a broker, then forget it
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Decommission {
    /// The broker's id
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    id: i32,

    /// Bytes per second that each broker may spend on the move
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u64).range(1..))]
    throttle: Option<u64>,

    /// Do it
    #[arg(short = 'x', long)]
    execute: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Decommission {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let mut output = Output::stdout();
        // Topics made while others move may land on it again.
        loop {
            let moves = self.moves(&admin).await?;
            if moves.is_empty() {
                break;
            }
            output.line(self.plan_line(&moves))?;
            output.flush()?;
            if !self.execute {
                return Ok(());
            }
            moving::carry_out(&admin, &moves, self.throttle).await?;
        }
        output.line(format!("broker {} holds nothing", self.id))?;
        output.flush()?;
        if self.execute { self.unregister(&admin, &mut output).await } else { Ok(()) }
    }

    fn plan_line(&self, moves: &Moves) -> String {
        let (id, count) = (self.id, moves.len());
        let partitions = if count == 1 { "1 partition".to_owned() } else { format!("{count} partitions") };
        match self.execute {
            true => format!("moving {partitions} away from broker {id}"),
            false => {
                format!(
                    "would move {partitions} away from broker {id}.\nNothing was changed; add --execute to do it."
                )
            }
        }
    }

    async fn moves(&self, admin: &Admin) -> Result<Moves, Failure> {
        decommission::remaining(admin, self.id).await.map_err(|error| match error {
            Error::TooFewBrokers(_) => Failure::new(format!(
                "{error}; add a broker, or lower its replicas with klamm partition reassign"
            )),
            error => error.into(),
        })
    }

    async fn unregister(&self, admin: &Admin, output: &mut Output) -> Result<(), Failure> {
        if decommission::is_serving(admin, self.id).await? {
            output.line(format!("stop the process of broker {} now; waiting for it to be gone", self.id))?;
            output.flush()?;
        }
        let mut line = ProgressLine::new(true);
        let mut unregistered = decommission::unregister(admin, self.id);
        loop {
            match tokio::time::timeout(LOOK, &mut unregistered).await {
                Ok(result) => break result?,
                Err(_) => line.show(|| format!("broker {} still runs", self.id)),
            }
        }
        drop(line);
        output.line(format!("broker {} is unregistered", self.id))?;
        output.flush()
    }
}
