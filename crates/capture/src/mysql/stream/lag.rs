//! Measures how much of the binlog is still to be read.

use std::time::Duration;

use klamm_connect_api::Error;
use tokio::time::Instant;

use crate::mysql::binlog::FilePosition;
use crate::mysql::database::Database;

const INTERVAL: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Lag {
    measured_at: Option<Instant>,
}

impl Lag {
    /// Sets the metric if that is due. `place` is the end of what was read.
    pub(super) async fn measure(
        &mut self,
        database: &mut Database<'_>,
        place: &FilePosition,
    ) -> Result<(), Error> {
        // After a start by GTIDs, only the server's first event names the file.
        if place.file.is_empty() || self.measured_at.is_some_and(|at| at.elapsed() < INTERVAL) {
            return Ok(());
        }
        self.measured_at = Some(Instant::now());

        let end = database.end().await?;
        // The server opens every file to list them, so a stream in the last one does not ask.
        let ends = if end.file == place.file {
            vec![end]
        } else {
            database.files().await?
        };

        // Sums the sizes of the current and all later files. `rank().0` is a file's number.
        let bytes: u64 = ends
            .iter()
            .filter(|end| end.rank().0 >= place.rank().0)
            .map(|end| end.pos)
            .sum();
        database
            .capture
            .common
            .coverage
            .set_lag_bytes(bytes.saturating_sub(place.pos));
        Ok(())
    }
}
