//! `klamm cluster`: the cluster as a whole.

mod balance;
mod balancer;
mod cost;
mod describe;
mod dev;
mod events;
mod health;
mod restart;
mod scrub;
mod setup;
mod software;
mod temporary;

use clap::Subcommand;

use crate::runtime::block_on;
use crate::runtime::noting_delay;
use crate::terminal::failure::Failure;

/// Set up, describe, check, balance or restart a cluster
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:\n  klamm cluster describe\n  klamm cluster health")]
pub(crate) enum ClusterCommand {
    Init(setup::Init),
    Install(setup::Install),
    Describe(describe::Describe),
    Health(health::Health),
    Balance(balance::Balance),
    Balancer(balancer::Balancer),
    Restart(restart::Restart),
    Scrub(scrub::Scrub),
    Events(events::Events),
    Cost(cost::Cost),
    Dev(dev::Dev),
    Test(temporary::Test),
}

impl ClusterCommand {
    pub(crate) fn run(&self, verbose: u8) -> Result<(), Failure> {
        match self {
            Self::Init(command) => command.run(),
            Self::Install(command) => command.run(),
            Self::Describe(command) => block_on(noting_delay(command.run())),
            Self::Health(command) => block_on(noting_delay(command.run())),
            Self::Balance(command) => block_on(command.run()),
            Self::Balancer(command) => block_on(noting_delay(command.run())),
            Self::Restart(command) => block_on(command.run()),
            Self::Scrub(command) => block_on(command.run()),
            Self::Events(command) => block_on(noting_delay(command.run())),
            Self::Cost(command) => block_on(command.run()),
            Self::Dev(command) => command.run(verbose),
            Self::Test(command) => block_on(command.run()),
        }
    }
}
