//! `kafka-reassign-partitions`: its options, and which action they name.
//!
//! Unlike `klamm partition reassign`, it waits for no move. A throttle stays until `--verify` finds
//! nothing moving, or until `--cancel`.

mod change;
mod directories;
mod generate;
mod replicas;
mod status;
mod stop;

use self::stop::Stop;
use super::flags::Flags;
use super::print;
use crate::terminal::failure::Failure;
use crate::terminal::output;

pub(super) const OPTIONS: &str = "generate execute verify cancel list reassignment-json-file= \
    topics-to-move-json-file= broker-list= disable-rack-aware throttle= replica-alter-log-dirs-throttle= timeout= \
    additional preserve-throttles disallow-replication-factor-change bootstrap-controller=";

const PLAN: &str = "reassignment-json-file";
const TOPICS: &str = "topics-to-move-json-file";

/// Options, and the options of which they need one.
const NEEDS: [(&[&str], &[&str]); 9] = [
    (&["generate"], &[TOPICS]),
    (&["generate"], &["broker-list"]),
    (&["execute", "verify", "cancel"], &[PLAN]),
    (&[PLAN], &["execute", "verify", "cancel"]),
    (
        &[TOPICS, "broker-list", "disable-rack-aware"],
        &["generate"],
    ),
    (
        &[
            "throttle",
            "replica-alter-log-dirs-throttle",
            "additional",
            "disallow-replication-factor-change",
        ],
        &["execute"],
    ),
    (&["timeout"], &["execute", "cancel"]),
    (&["preserve-throttles"], &["verify", "cancel"]),
    (&["bootstrap-controller"], &["list", "cancel"]),
];

pub(super) async fn run(flags: &Flags) -> Result<(), Failure> {
    // `--verify | grep -q completed` still has to take the throttles off.
    output::outlive_reader();
    flags.note_ignored_words();
    let action = flags.action(&["generate", "execute", "verify", "cancel", "list"])?;
    for (options, needed) in NEEDS {
        flags.only_with(options, needed)?;
    }

    let admin = flags.admin()?;
    let ended = match action {
        "generate" => generate::run(flags, &admin).await.map_err(Stop::Failed),
        "execute" => change::execute(flags, &admin).await,
        "cancel" => change::cancel(flags, &admin).await,
        "verify" => status::verify(flags, &admin).await.map_err(Stop::Failed),
        _ => status::list(&admin).await.map_err(Stop::Failed),
    };

    // Kafka's tool reports its failures on standard output.
    match ended {
        Ok(()) => Ok(()),
        Err(Stop::Refused(text)) => {
            print([text]).and(Err(Failure::new(format!("--{action} failed"))))
        }
        Err(Stop::Failed(failure)) => print([format!("Error: {failure}")]).and(Err(failure)),
    }
}

/// Returns the ending of a noun for this many things.
fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}
