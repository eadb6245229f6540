//! `klamm cert`: certificates.

mod authority;
mod dev;

use clap::Subcommand;

use crate::failure::Failure;

/// Make certificates for trying out TLS
#[derive(Debug, Subcommand)]
pub(crate) enum CertCommand {
    Dev(dev::Dev),
}

impl CertCommand {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        match self {
            Self::Dev(command) => command.run(),
        }
    }
}
