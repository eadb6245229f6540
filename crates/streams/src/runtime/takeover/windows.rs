//! Notices that a store without a description was filled with other windows.
//!
//! A row's key has the start of its window but not the end, and its timestamp is that of a record in
//! the window. So the rows of longer windows have timestamps beyond the new end, and those of shorter
//! ones start where no new window does.

use klamm_client::Admin;

use super::Earlier;
use super::changelog::{Changelog, LoggedRow};
use crate::runtime::StreamsError;
use crate::runtime::application::Application;
use crate::task::state::window;
use crate::topology::StoreEntry;
use crate::windows::TimeWindows;

/// The places that are read, in offsets before the changelog's end. The last rows of a busy store
/// alone may all be of one window, which fits both sizes by chance.
const SAMPLE_DISTANCES: [i64; 8] = [0, 300, 1_000, 3_000, 10_000, 50_000, 250_000, 1_000_000];

/// Returns a stored row's reason against the windows that this version gives the store.
pub(super) async fn conflict(
    application: &Application,
    admin: &Admin,
    earlier: &Earlier,
    store: &StoreEntry,
) -> Result<Option<String>, StreamsError> {
    if !store.spec.logged {
        return Ok(None);
    }
    let Some(windows) = store.spec.time_windows else {
        return Ok(None);
    };
    let Some(mut changelog) = Changelog::open(application, admin, earlier, store).await? else {
        return Ok(None);
    };

    for distance in SAMPLE_DISTANCES {
        if distance >= changelog.length() {
            break;
        }
        let rows = changelog.sample(distance).await?;
        if let Some(reason) = rows.iter().find_map(|row| misfit(row, windows)) {
            return Ok(Some(reason));
        }
    }
    Ok(None)
}

fn misfit(row: &LoggedRow, windows: TimeWindows) -> Option<String> {
    // A deletion has the time of its cause, which need not be in the window.
    if row.is_deleted {
        return None;
    }

    let (_, start) = window::split(&row.key)?;
    let fits = windows
        .windows_for(row.timestamp)
        .any(|window| window.start == start);
    (!fits).then(|| {
        format!(
            "it has a window from {start} with a record of {}, and now needs windows of {} ms that \
             advance by {} ms",
            row.timestamp, windows.size_ms, windows.advance_ms
        )
    })
}
