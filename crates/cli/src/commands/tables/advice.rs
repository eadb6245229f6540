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
            Error::SeveralConnectors(_) => Self::new(format!(
                "{error}; manage the connectors with klamm connect instead"
            )),
            Error::FixedSetting(_) => Self::usage(format!(
                "{error}; use klamm table delete, and then klamm table create"
            )),
            Error::BeyondEnd {
                topic,
                partition,
                offset,
            } => Self::usage(format!(
                "--from specifies {partition}:{offset}, which is beyond the end of {topic}"
            )),
            Error::NoRecords(_) => Self::new(format!(
                "{error}; to remove the table, use klamm table drop"
            )),
            Error::MissingRecords { .. } => {
                Self::new(format!("{error}; add --allow-missing to rebuild it anyway"))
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
