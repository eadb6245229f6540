//! Starts the kind of run that the arguments ask for, and keeps its folder if it fails.

use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::arguments::Arguments;
use crate::failure::Result;
use crate::{cycle, securing};

/// Whether everything held that has to.
pub(crate) async fn run(arguments: &Arguments) -> Result<bool> {
    let seed = arguments.seed.unwrap_or_else(seed_of_now);
    let temporary = tempfile::Builder::new().prefix("klamm-chaos-").tempdir()?;
    let folder = arguments
        .folder
        .clone()
        .unwrap_or_else(|| temporary.path().to_owned());
    if !arguments.secure {
        let length = match arguments
            .minutes
            .map(|minutes| minutes * 60)
            .or(arguments.streams)
        {
            Some(seconds) => format!("{seconds} seconds"),
            None => format!("{} cycles", arguments.cycles),
        };
        println!(
            "seed {seed}, {} nodes, {length}, in {}",
            arguments.nodes,
            folder.display()
        );
    }
    let outcome = match (arguments.streams, arguments.fail_over) {
        _ if arguments.secure => securing::run(arguments, &folder).await,
        (_, Some(mode)) => crate::fail_over::run(arguments, mode, seed, &folder).await,
        (Some(seconds), _) => crate::streams::run(arguments, seed, &folder, seconds).await,
        (None, None) => match arguments.minutes {
            Some(minutes) => crate::all_loads::run(arguments, seed, &folder, minutes).await,
            None => cycle::run(arguments, seed, &folder).await,
        },
    };
    if arguments.keep || !matches!(outcome, Ok(true)) {
        let kept: PathBuf = temporary.keep();
        println!(
            "logs and data are kept in {}",
            arguments.folder.as_ref().unwrap_or(&kept).display()
        );
    }
    outcome
}

fn seed_of_now() -> u64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    since.subsec_nanos().into()
}
