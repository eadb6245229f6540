//! `klamm backup verify`, `list`, `status`, `accept` and `retire`.

use clap::Subcommand;
use klamm_backlog::time::{format_time, now_ms};
use klamm_backup::Point;
use klamm_operations::backups::{self, State};
use klamm_operations::doctor::word as shell_word;
use klamm_operations::units::shown_bytes;
use serde_json::{Value, json};

use super::StoreOptions;
use super::drill::Drill;
use crate::connection::Connection;
use crate::terminal::count::counted;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::printable::printable_json;
use crate::terminal::question::end_dry_run;
use crate::terminal::table::Table;
use klamm_remote::StoreLocation;

#[derive(Debug, Subcommand)]
pub(super) enum Inspect {
    /// Read and check every object of a backup; works without a cluster
    #[command(after_help = "\
Examples:
  klamm backup verify --from /mnt/backup
  klamm backup verify --from /mnt/backup --quick")]
    Verify(Verify),
    /// Test the newest restore point by restoring it into a temporary node, comparing and timing it; works without
    /// a cluster
    Drill(Drill),
    /// List the newest restore points; works without a cluster
    #[command(after_help = "Examples:\n  klamm backup list --from /mnt/backup --last 5")]
    List(List),
    /// Show the backups that report their status to a cluster; needs no access to the backup location
    #[command(after_help = "Examples:\n  klamm backup status")]
    Status(Status),
    /// Acknowledge that records were lost before they could be backed up (a gap), so that the backup is no longer
    /// reported as failing; works without a cluster
    #[command(after_help = "Examples:\n  klamm backup accept --from /mnt/backup")]
    Accept(Accept),
    /// Remove the status of a backup that is no longer run; its restore points are kept
    #[command(after_help = "Examples:\n  klamm backup retire /mnt/backup")]
    Retire(Retire),
}

#[derive(clap::Args, Debug)]
pub(super) struct Status {
    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

#[derive(clap::Args, Debug)]
pub(super) struct Accept {
    /// The backup's directory or URL
    #[arg(long, value_name = "LOCATION")]
    from: String,

    #[command(flatten)]
    store: StoreOptions,
}

#[derive(clap::Args, Debug)]
pub(super) struct Retire {
    /// The location, as `klamm backup status` shows it
    #[arg(value_name = "LOCATION")]
    place: String,

    /// Only show what would be done
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    connection: Connection,
}

#[derive(clap::Args, Debug)]
pub(super) struct Verify {
    /// The backup's directory or URL
    #[arg(long, value_name = "LOCATION")]
    from: String,

    /// Check only this restore point
    #[arg(long, value_name = "NUMBER")]
    point: Option<u64>,

    /// Check only the sizes of the record objects, without reading them
    #[arg(long)]
    quick: bool,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    store: StoreOptions,
}

#[derive(clap::Args, Debug)]
pub(super) struct List {
    /// The backup's directory or URL
    #[arg(long, value_name = "LOCATION")]
    from: String,

    /// The number of restore points to show
    #[arg(long, value_name = "COUNT", default_value_t = 20)]
    last: usize,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    store: StoreOptions,
}

impl Inspect {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let (lines, failure) = match self {
            Self::Verify(command) => command.run().await?,
            Self::Drill(command) => return command.run().await,
            Self::List(command) => (command.run().await?, None),
            Self::Status(command) => status(command).await?,
            Self::Accept(command) => (command.run().await?, None),
            Self::Retire(command) => (command.run().await?, None),
        };

        let mut output = Output::stdout();
        for line in &lines {
            output.line(line.trim_end())?;
        }
        output.flush()?;
        match failure {
            Some(text) => Err(Failure::new(text)),
            None => Ok(()),
        }
    }
}

/// The lines to print, and the reason for exit code 1.
type Report = (Vec<String>, Option<&'static str>);

impl Verify {
    async fn run(&self) -> Result<Report, Failure> {
        let verdict = klamm_backup::verify(
            self.store.open_existing(&self.from)?,
            self.point,
            !self.quick,
        )
        .await?;

        // The damaged objects are noted in the store for the running backup. Only a check of everything replaces the
        // earlier findings, and any other adds to them.
        let is_complete = self.point.is_none() && !self.quick;
        self.store
            .note_damage(
                &self.from,
                verdict.damaged.keys().cloned().collect(),
                is_complete,
            )
            .await;

        // `lacks` has the reasons why the restore point is not whole, and the gaps that nobody has accepted.
        let failure = if !verdict.damaged.is_empty() {
            Some("the backup is damaged")
        } else if !verdict.lacks.is_empty() {
            Some("the backup is incomplete")
        } else {
            None
        };
        if self.json {
            let document = json!({
                "ok": failure.is_none(),
                "manifests": verdict.manifests,
                "objects": verdict.objects,
                "bytes": verdict.bytes,
                "newest": verdict.newest.as_ref().map(point_as_json),
                "damaged": verdict.damaged,
                "lacks": verdict.lacks,
            });
            return Ok((lines_of(&document), failure));
        }

        let manifests = counted(verdict.manifests, "manifest");
        let objects = counted(verdict.objects, "object");
        let mut lines = vec![format!(
            "checked {manifests} and {objects} with {}",
            shown_bytes(verdict.bytes)
        )];
        if let Some(newest) = verdict.newest {
            lines.push(format!(
                "restore point {} was taken at {}",
                newest.number,
                format_time(newest.taken_ms)
            ));
        }
        lines.extend(
            verdict
                .damaged
                .iter()
                .map(|(object, fault)| format!("{object} {fault}")),
        );
        Ok(([lines, verdict.lacks].concat(), failure))
    }
}

impl List {
    async fn run(&self) -> Result<Vec<String>, Failure> {
        let points = klamm_backup::points(self.store.open_existing(&self.from)?, self.last).await?;
        if self.json {
            return Ok(lines_of(&points.iter().map(point_as_json).collect()));
        }

        let mut table = Table::new(&["POINT", "TIME", "TOPICS", "GROUPS", "SIZE", "STATE"]);
        let mut lines = Vec::new();
        for point in points {
            let topics = point.topics.to_string();
            let groups = point.groups.to_string();
            table.row([
                point.number.to_string(),
                format_time(point.taken_ms),
                topics,
                groups,
                shown_bytes(point.bytes),
                state_of(&point).to_owned(),
            ]);
            lines.extend(
                point
                    .lacks
                    .iter()
                    .chain(&point.notices)
                    .map(|text| format!("point {}: {text}", point.number)),
            );
        }
        Ok([vec![table.render()], lines].concat())
    }
}

impl Accept {
    async fn run(&self) -> Result<Vec<String>, Failure> {
        let mut lines = klamm_backup::accept_gaps(self.store.open_existing(&self.from)?).await?;
        let verdict = if lines.is_empty() {
            "The backup has no unaccepted gaps (records that were lost before they could be backed up)."
        } else {
            "Accepted. The backup's status will be updated when the next restore point is created."
        };
        lines.push(verdict.to_owned());
        Ok(lines)
    }
}

impl Retire {
    async fn run(&self) -> Result<Vec<String>, Failure> {
        let admin = self.connection.admin()?;
        // A report names a folder in full. One that is gone keeps the name that was given.
        let folder = StoreLocation::folder_of(&self.place)
            .and_then(|folder| StoreLocation::open_folder(folder).ok());
        let place = folder.map_or_else(|| self.place.clone(), |folder| folder.to_string());

        if self.dry_run {
            let listed = backups::list(&admin)
                .await
                .map_err(|error| Failure::new(error.to_string()))?;
            if listed.iter().any(|backup| backup.place == place) {
                end_dry_run(&format!(
                    "The status of the backup to {place} will be removed."
                ))?;
            }
        }

        if !self.dry_run
            && backups::retire(&admin, &place)
                .await
                .map_err(|error| Failure::new(error.to_string()))?
        {
            Ok(vec![format!(
                "Removed the status of the backup to {place}."
            )])
        } else {
            Err(Failure::new(format!(
                "no backup to {place} has reported its status; `klamm backup status` lists all backups"
            )))
        }
    }
}

async fn status(command: &Status) -> Result<Report, Failure> {
    let listed = backups::list(&command.connection.admin()?)
        .await
        .map_err(|error| Failure::new(error.to_string()))?;
    if listed.is_empty() {
        let lines = if command.json {
            lines_of(&json!([]))
        } else {
            Vec::new()
        };
        return Ok((lines, Some("no backup has reported to this cluster")));
    }

    let mut table = Table::new(&["PLACE", "STATE", "POINT", "TIME", "SIZE"]);
    let mut lines = Vec::new();
    let mut documents = Vec::new();
    let mut failure = None;
    for backup in listed {
        let state = backup.state(now_ms());
        if matches!(state, State::Failing | State::Overdue) {
            failure = Some("a backup needs attention");
        }
        let mut document = json!(backup);
        document["state"] = state.name().into();
        documents.push(document);

        let point = backup
            .point
            .map_or_else(|| "-".to_owned(), |number| number.to_string());
        let time = backup.point_ms.map_or_else(|| "-".to_owned(), format_time);
        lines.extend(
            backup
                .problems
                .iter()
                .chain(&backup.notices)
                .map(|text| format!("{}: {text}", backup.place)),
        );
        if state == State::Overdue {
            lines.push(format!(
                "{0}: a complete restore point is overdue. Restart the backup. If it runs with --once, \
                 declare its schedule with --interval. If it is no longer needed, run: klamm backup \
                 retire {1}",
                backup.place, shell_word(&backup.place)
            ));
        }

        table.row([
            backup.place,
            state.name().to_owned(),
            point,
            time,
            shown_bytes(backup.bytes),
        ]);
    }

    if command.json {
        return Ok((lines_of(&documents.into()), failure));
    }
    Ok(([vec![table.render()], lines].concat(), failure))
}

fn state_of(point: &Point) -> &'static str {
    match (point.is_point, point.lacks.is_empty()) {
        (false, _) => "unfinished",
        (true, false) => "partial",
        (true, true) => "whole",
    }
}

fn point_as_json(point: &Point) -> Value {
    json!({
        "point": point.number,
        "taken_ms": point.taken_ms,
        "state": state_of(point),
        "topics": point.topics,
        "groups": point.groups,
        "bytes": point.bytes,
        "lacks": point.lacks,
        "notices": point.notices,
    })
}

fn lines_of(document: &Value) -> Vec<String> {
    vec![printable_json(&format!("{document:#}")).into_owned()]
}
