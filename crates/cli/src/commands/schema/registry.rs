//! The registry that a command's options name, with advice for its refusals.

use std::fmt::{self, Display};

use clap::Args;
use klamm_registry::{Client, Error, Registered};
use klamm_text::spelling;

use crate::commands::registry::RegistryAddress;
use crate::connection::Connection;
use crate::terminal::failure::Failure;

/// Confluent's error codes.
pub(crate) const NO_SUBJECT: u32 = 40401;
pub(super) const NO_VERSION: u32 = 40402;
pub(super) const NO_SCHEMA: u32 = 40403;
/// The error codes for a schema that the compatibility level refuses.
pub(crate) const INCOMPATIBLE: [u32; 2] = [409, 40901];

#[derive(Args, Debug)]
pub(super) struct RegistryOptions {
    #[command(flatten)]
    address: RegistryAddress,

    // These options say whose registry is meant, and their file may name it.
    #[command(flatten)]
    connection: Connection,
}

/// A version of a subject, as a user names it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Version {
    Latest,
    Number(i32),
}

impl RegistryOptions {
    pub(super) fn client(&self) -> Result<Client, Failure> {
        self.address.client()
    }
}

impl Version {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        match text.parse() {
            _ if text == "latest" => Ok(Self::Latest),
            Ok(number @ 1..) => Ok(Self::Number(number)),
            _ => Err("expected latest, or a version number (1 or higher)"),
        }
    }

    pub(super) async fn of(self, client: &Client, subject: &str) -> Result<Registered, Failure> {
        let found = match self {
            Self::Latest => client.latest(subject).await,
            Self::Number(number) => client.version(subject, number).await,
        };
        explained(found, client, subject).await
    }
}

impl Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("latest"),
            Self::Number(number) => number.fmt(f),
        }
    }
}

/// Returns the answer to a request about a subject. A failure names what the registry has instead.
pub(super) async fn explained<T>(
    answer: Result<T, Error>,
    client: &Client,
    subject: &str,
) -> Result<T, Failure> {
    match answer {
        Ok(answer) => Ok(answer),
        Err(Error::Refused {
            code: NO_SUBJECT, ..
        }) => Err(Failure::new(format!(
            "there is no subject {subject}; {}",
            other_subjects(client, subject).await
        ))),
        Err(Error::Refused {
            code: NO_VERSION, ..
        }) => Err(Failure::new(format!(
            "{subject} has no such version; it has {}",
            numbers(&client.versions(subject).await.unwrap_or_default())
        ))),
        Err(error) => Err(failure(error)),
    }
}

/// Returns advice for a user who has named a subject that does not exist.
pub(super) async fn other_subjects(client: &Client, subject: &str) -> String {
    let subjects = client.subjects().await.unwrap_or_default();
    let names = || subjects.iter().map(String::as_str);
    let of_topic = format!("{subject}-value");
    let similar =
        spelling::nearest(subject, names(), 2).or_else(|| spelling::nearest(&of_topic, names(), 2));
    match similar {
        Some(similar) => format!("did you mean {similar}?"),
        None => "klamm schema list shows the subjects".to_owned(),
    }
}

pub(super) fn failure(error: Error) -> Failure {
    let advice = match error {
        Error::Refused {
            code: 401 | 40100..40200,
            ..
        } => "; provide credentials in a profile, or as basic.auth.user.info in --registry-config",
        Error::Unreachable(_) => "; specify another registry with --registry or a profile",
        _ => "",
    };
    Failure::new(format!("{error}{advice}"))
}

pub(super) fn numbers(versions: &[i32]) -> String {
    if versions.is_empty() {
        return "none".to_owned();
    }
    Vec::from_iter(versions.iter().map(i32::to_string)).join(", ")
}
