//! `state.cleanup.dir.max.age.ms` deletes old state stores at startup, and nothing else.

use std::fs::{self, File};
use std::time::{Duration, SystemTime};

use tempfile::TempDir;

use crate::embedded::{Outcome, Stage, counting};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

#[tokio::test]
async fn only_the_applications_own_old_stores_are_deleted() -> Outcome {
    let stage = Stage::new().await?;
    let directory = TempDir::new()?;
    let now = SystemTime::now();
    let stores = [
        ("app/9_0/old", now - 2 * DAY),
        ("app/9_0/recent", now - DAY / 2),
        ("app/9_0/future", now + 2 * DAY),
        ("app/not-a-task/old", now - 2 * DAY),
        ("other-app/9_0/old", now - 2 * DAY),
    ];
    for (name, modified) in stores {
        let path = directory.path().join(name);
        fs::create_dir_all(&path)?;
        fs::write(path.join("checkpoint"), "")?;
        File::open(path)?.set_modified(modified)?;
    }

    let age_ms = DAY.as_millis().to_string();
    let settings = [
        ("state.dir", directory.path().to_str().ok_or("no path")?),
        ("state.cleanup.dir.max.age.ms", &age_ms),
    ];
    stage
        .start_with(counting(), &settings)
        .await?
        .close()
        .await?;

    let mut deleted = stores.map(|(name, _)| name).to_vec();
    deleted.retain(|name| !directory.path().join(name).exists());
    assert_eq!(deleted, ["app/9_0/old"]);
    Ok(())
}
