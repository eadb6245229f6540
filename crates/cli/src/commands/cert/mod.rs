//! `klamm cert`: certificates.

pub(crate) mod authority;
mod check;
mod dev;

use clap::Subcommand;

use crate::terminal::failure::Failure;

/// Check certificates, and create test certificates for TLS
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  klamm cert dev certs --client alice
  klamm cert check certs/alice.pem --trust certs/ca.pem")]
pub(crate) enum CertCommand {
    Check(check::Check),
    Dev(dev::Dev),
}

impl CertCommand {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        match self {
            Self::Check(command) => command.run(),
            Self::Dev(command) => command.run(),
        }
    }
}
