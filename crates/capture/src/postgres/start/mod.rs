//! The start of a task: it checks the server against the stored offsets, and prepares publication and slot.
//!
//! Several offsets are stored beside the position. The *identity* names the server, the slot, the
//! publication and the captured tables.
//!
//! This file has the decisions, and `steps.rs` the queries and the writes. The task may be killed between any two
//! steps, and between any two of its offsets, so their order matters. The tests try each of those places.

mod steps;
#[cfg(test)]
mod tests;

use klamm_connect_api::data::Map;
use klamm_connect_api::{Error, Outbox, SourceRecord, SourceTaskContext};

use self::steps::{Session, Steps};
use super::hidden_columns::HiddenColumns;
use super::identity::{self, Identity, Publication, Slot, System};
use super::position::{ResumePoint, is_malformed};
use super::publication::membership;
use super::rewrites::Rewrites;
use super::settings::{Capture, SnapshotMode};
use super::wire::connection::Connection;
use super::{snapshot, watch};
use crate::engine::{ALL_TABLES, Backlog, Name};

pub(super) const FAILOVER_VERSION: u32 = 17;

/// The connection is left in the transaction of the first snapshot.
pub(super) struct Start {
    pub(super) identity: Identity,
    pub(super) hidden: HiddenColumns,
    pub(super) rewrites: Rewrites,
    pub(super) resume: ResumePoint,
    pub(super) backlog: Backlog,
    pub(super) slot_lsn: i64,
    /// The offset from which a snapshot continues, if one is due.
    pub(super) snapshot: Option<Map>,
    /// The server's major version.
    pub(super) version: u32,
}

pub(super) async fn run(
    capture: &Capture,
    connection: &mut Connection,
    context: &SourceTaskContext,
    outbox: &mut Outbox,
) -> Result<Start, Error> {
    let mut session = Session {
        capture,
        connection,
        outbox,
    };
    let coverage = &capture.common.coverage;
    if coverage.is_released() {
        // `klamm database` has told the task to free the slot and to read nothing. `rest` does not return.
        session.release().await?;
        coverage.rest().await?;
    }
    decide(capture, context, &mut session).await
}

async fn decide(
    capture: &Capture,
    context: &SourceTaskContext,
    steps: &mut impl Steps,
) -> Result<Start, Error> {
    let common = &capture.common;

    // The slot is read before the offsets. Otherwise the previous task's last confirmation could
    // look like that of another client.
    let mut slot = steps.slot().await?;
    let mut offset = context.offset(&common.partition()).await?;
    if offset.as_ref().is_some_and(is_malformed) {
        return Err(capture.halt("the stored offset is malformed"));
    }
    let malformed = || capture.halt("the database identity stored in the offsets is malformed");
    let stored = context.offset(&common.partition_of(Identity::PART)).await?;
    let mut stored = stored
        .map(|identity| Identity::from_offset(&identity).ok_or_else(malformed))
        .transpose()?;
    let system = steps.system().await?;
    let found = steps.publication().await?;

    if let Err(reason) = verify(
        capture,
        &system,
        slot.as_ref(),
        &found,
        offset.as_ref(),
        stored.as_ref(),
    ) {
        if capture.snapshot_mode != SnapshotMode::WhenNeeded {
            return Err(capture.halt(&reason));
        }

        // With `when_needed`, the task forgets its offsets and starts again with a snapshot.
        let reason = format!(
            "{reason}; all tables are read again, but sinks keep the rows that were deleted"
        );
        common.coverage.open_gap_now(ALL_TABLES, &reason);
        // A new slot or publication would hide the loss from the next start, so the loss is stored first.
        let mut losses = Vec::from_iter(common.coverage.take_record());
        losses.push(SourceRecord::offset_only(
            common.partition(),
            snapshot::beginning(),
        ));
        steps.store(losses).await?;

        if slot.take_if(|slot| slot.is_invalid).is_some() {
            steps.drop_slot().await?;
        }
        offset = None;
        stored = None;
    }

    let is_new = offset.is_none() && stored.is_none();
    if is_new {
        check_leftovers(capture, slot.as_ref(), &found)?;
    }
    // `note_beginning` opens a gap if the topics have records from before a reset of the offsets. A slot that has
    // survived the reset still has the deletes, so it needs none. The next start would take the new slot for such a
    // one, so the gap is stored first.
    if is_new && slot.is_none() {
        common.coverage.note_beginning();
        steps
            .store(Vec::from_iter(common.coverage.take_record()))
            .await?;
    }

    let (mut identity, fresh) =
        identify(capture, steps, system, found, stored.clone(), is_new).await?;
    // A newly included table has a gap if it was captured once before.
    for name @ (schema, table) in &fresh {
        if stored
            .as_ref()
            .is_some_and(|stored| !stored.tables.contains_key(name))
        {
            common.coverage.note_inclusion(&format!("{schema}.{table}"));
        }
    }

    // `identify` may have added tables, so the publication is read again.
    let prepared = steps.publication().await?;
    // `rewrites` compares the catalog with its stored state, and opens gaps where an ALTER TABLE has changed the rows
    // of a table that is not empty. Without an identity, that state may be another server's.
    let mut rewrites = if stored.is_some() {
        Rewrites::load(capture, context).await?
    } else {
        Rewrites::default()
    };
    let storage = steps.storage(&prepared).await?;
    // `resume` is `None` until the first snapshot is complete.
    let resume = offset.as_ref().and_then(ResumePoint::from_offset);
    if resume.is_none() && common.coverage.is_copy() {
        rewrites.doubt_all_changes(capture, &prepared, &storage);
    }
    let suspects = rewrites.suspects(capture, &prepared, &storage);
    let empty = steps.empty_among(suspects).await;
    rewrites.check(capture, &prepared, storage, &empty, &rewrites.unseen());
    let mut records = Vec::from_iter(rewrites.record(capture));

    // Until a backlog is stored, it takes over the unfinished snapshots in an offset of Debezium.
    let stored_backlog = context.offset(&common.partition_of(Backlog::PART)).await?;
    let fallback = if stored_backlog.is_none() {
        offset.as_ref()
    } else {
        None
    };
    let mut backlog = Backlog::new(stored_backlog.as_ref(), fallback)?;

    // An empty offset starts a snapshot from its beginning.
    let snapshot = match capture.snapshot_mode {
        SnapshotMode::NoData => None,
        _ if resume.is_none() => Some(offset.unwrap_or_default()),
        mode => (mode == SnapshotMode::Always).then(Map::new),
    };

    // This halts the task if a rename would publish a masked or excluded column.
    let mut hidden = HiddenColumns::load(capture, context).await?;
    if hidden.is_needed(capture) {
        let ids = prepared.published_ids();
        let layouts = steps.layouts(&ids).await?;
        let mut checked = hidden.check_all(capture, &layouts);
        if snapshot.is_some() {
            for layout in &layouts {
                checked = checked.and_then(|()| hidden.check_snapshot(capture, layout));
            }
        }
        if let Err(halt) = checked {
            let seen = Vec::from_iter(hidden.record(capture));
            return Err(steps.store_before_halt(seen, halt).await);
        }
        records.extend(hidden.record(capture));
    }

    let before = backlog.clone();
    plan(
        capture,
        &mut backlog,
        &mut identity,
        &fresh,
        is_new && snapshot.is_some(),
    )?;
    // The backlog is stored before the identity, after which a table is no longer new. Unchanged jobs are stored too,
    // since they may come from Debezium's offset.
    if backlog != before || backlog.jobs().next().is_some() {
        records.push(backlog.record(common));
    }

    let version = steps.version().await?;
    let slot_lsn = begin(capture, steps, slot, version).await?;
    let resume = resume.unwrap_or_default();
    if stored.is_none() && resume.debezium_lsn.is_some_and(|lsn| slot_lsn > lsn) {
        let message = "the slot is ahead of Debezium's offset; that is harmless if the captured tables had no changes, \
            and means missing changes if the slot was recreated";
        capture.warnings.set("slot", message);
    }

    // The next start takes a slot beyond `confirmed_lsn` for one that another client has moved.
    identity.confirmed_lsn = identity.confirmed_lsn.max(slot_lsn);
    // An unchanged identity is not written, since the previous task may still have the slot and a
    // newer position.
    if stored.as_ref() != Some(&identity) {
        records.push(capture.identity_record(&identity));
    }
    // The gaps must be stored before the offsets that pass them.
    records.splice(..0, common.coverage.take_record());
    // A snapshot's rows may reach their topics long before any offset is stored. Without the identity and the catalog's
    // state, the next start could not see that their tables have changed since.
    if snapshot.is_some() {
        steps.store(records).await?;
    } else {
        steps.send(records).await?;
    }
    Ok(Start {
        identity,
        hidden,
        rewrites,
        resume,
        backlog,
        slot_lsn,
        snapshot,
        version,
    })
}

/// Returns why the stream cannot continue from the stored offsets.
fn verify(
    capture: &Capture,
    system: &System,
    slot: Option<&Slot>,
    publication: &Publication,
    offset: Option<&Map>,
    stored: Option<&Identity>,
) -> Result<(), String> {
    if offset.is_some() || stored.is_some() {
        let commit_lsn = offset
            .and_then(ResumePoint::from_offset)
            .unwrap_or_default()
            .position
            .commit_lsn;
        identity::check_log(&capture.slot, commit_lsn, system, slot, publication)?;
    }
    let Some((stored, slot)) = stored.zip(slot) else {
        return Ok(());
    };
    stored.check_server(system, &capture.slot, slot.confirmed_lsn)?;
    stored.check_publication(publication)
}

/// Checks a slot that a connector without offsets finds.
fn check_leftovers(
    capture: &Capture,
    slot: Option<&Slot>,
    publication: &Publication,
) -> Result<(), Error> {
    match slot {
        Some(slot) if slot.is_invalid => Err(Error::new(format!(
            "{}; drop it",
            identity::invalid_slot(&capture.slot)
        ))),
        Some(_) if publication.id.is_none() => Err(Error::new(format!(
            "the replication slot {} exists and the publication {} does not, but the publication must be created \
             before the slot; check slot.name and publication.name, or drop the slot",
            capture.slot, capture.publication
        ))),
        _ => Ok(()),
    }
}

/// Prepares the publication. Returns the present identity, and the tables that were not captured before.
async fn identify(
    capture: &Capture,
    steps: &mut impl Steps,
    System {
        id: system,
        timeline,
        ..
    }: System,
    found: Publication,
    stored: Option<Identity>,
    is_new: bool,
) -> Result<(Identity, Vec<Name>), Error> {
    let is_known = stored.is_some();
    let mut identity = Identity {
        system,
        timeline,
        slot: capture.slot.clone(),
        ..stored.unwrap_or_default()
    };

    // Dropped and replaced tables are noted before the publication is extended, which must not add them again.
    // `adopt_tables` updates the identity, and returns its new tables.
    membership::note_gaps(capture, &identity, &found);
    let mut fresh = identity.adopt_tables(&found, |name| capture.may_follow(name));
    // Offsets without an identity, such as Debezium's, cover the published tables, so those are not new.
    if !is_known {
        fresh.clear();
    }

    steps.prepare_publication(&found, &identity, is_new).await?;
    let prepared = steps.publication().await?;
    identity.publication_id = prepared
        .id
        .ok_or_else(|| Error::new("the publication was dropped while the task was starting"))?;

    // The second round adopts the tables that were just added.
    membership::note_gaps(capture, &identity, &prepared);
    fresh.extend(identity.adopt_tables(&prepared, |name| capture.may_follow(name)));
    // A connector without offsets leaves all tables to its first snapshot.
    if is_new {
        fresh.clear();
    }
    Ok((identity, fresh))
}

/// Adds the snapshots of new tables, and the one that the settings ask for unless the first snapshot `covers_all`.
fn plan(
    capture: &Capture,
    backlog: &mut Backlog,
    identity: &mut Identity,
    fresh: &[Name],
    covers_all: bool,
) -> Result<(), Error> {
    if capture.snapshot_mode != SnapshotMode::NoData {
        watch::add_new(capture, backlog, fresh)?;
    } else if let Some((schema, table)) = fresh.first() {
        let message = format!(
            "{} tables, such as {schema}.{table}, are captured from now on; snapshot.mode=no_data leaves out their \
             existing rows",
            fresh.len()
        );
        capture.warnings.set("new tables", &message);
    }

    match backlog.obey_settings(
        &capture.common.requests,
        &watch::captured(capture, identity),
    ) {
        Ok(()) if covers_all => backlog.clear(),
        // A table that was stopped after a failure resumes once a snapshot will read all of it.
        Ok(()) => capture.resume_tables(identity, &backlog.whole_tables()),
        Err(error) => capture.warnings.set(
            "request",
            &format!("snapshot.request.tables has no effect: {error}"),
        ),
    }
    Ok(())
}

/// Begins the snapshot's transaction and returns the slot's position. A new slot starts exactly at that snapshot.
async fn begin(
    capture: &Capture,
    steps: &mut impl Steps,
    slot: Option<Slot>,
    version: u32,
) -> Result<i64, Error> {
    let fails_over = capture.slot_fails_over && version >= FAILOVER_VERSION;
    if capture.slot_fails_over && !fails_over {
        capture.warnings.set(
            "failover",
            "slot.failover needs PostgreSQL 17, so the slot will not survive a failover",
        );
    }
    if fails_over && slot.as_ref().is_some_and(|slot| !slot.fails_over) {
        steps.enable_failover().await?;
    }

    steps.begin_snapshot().await?;
    if let Some(slot) = slot {
        return Ok(slot.confirmed_lsn);
    }

    steps.create_slot(fails_over).await?;
    let gone = || {
        Error::new(format!(
            "the replication slot {} was dropped while the task was starting",
            capture.slot
        ))
    };
    steps
        .slot()
        .await?
        .map(|slot| slot.confirmed_lsn)
        .ok_or_else(gone)
}
