//! What to do when a table's procedure fails.

use klamm_iceberg::unstable::Error;

use crate::terminal::failure::Failure;

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            // The procedures reach the Connect worker through this crate, so the box holds a `Failure` with its exit
            // code.
            Error::Worker(error) => Self::recover(error),
            Error::Cluster(error) => error.into(),
            Error::Catalog(error) => error.into(),
            Error::NoTable(_) => Self::new(format!("{error}; klamm table list shows all tables")),
            Error::SeveralConnectors(_) => {
                Self::new(format!("{error}; change them with klamm connect"))
            }
            Error::FixedSetting(_) => {
                Self::usage(format!("{error}; use klamm table delete and create"))
            }
            Error::BeyondEnd {
                topic,
                partition,
                offset,
            } => Self::usage(format!(
                "--from has {partition}:{offset}, which is beyond the end of {topic}"
            )),
            Error::NoRecords(_) => Self::new(format!("{error}; klamm table drop removes it")),
            Error::MissingRecords { .. } => {
                Self::new(format!("{error}; --allow-missing accepts that"))
            }
            Error::NotReplaced {
                table,
                successor,
                source,
            } => Self::new(format!(
                "{}\nklamm: {table} was not replaced. Run this command again, or abandon the rebuild with \
                 klamm table drop {successor}",
                Self::from(*source)
            )),
            Error::SharedTable { .. }
            | Error::NotStopped(_)
            | Error::NotRebuildable(_)
            | Error::SecondTopic { .. }
            | Error::Stalled { .. } => Self::new(error.to_string()),
        }
    }
}
