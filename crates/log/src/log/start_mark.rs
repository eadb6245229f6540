//! An empty file whose name says where a log's first local segment begins.
//!
//! Without it, a log whose oldest segment was removed would just begin later, and its followers with it. The inventory,
//! a file that lists the segments, is not enough: people remove old segments when a disk is full, and then that file
//! cannot be written. A name needs no room, and is durable before the later changes of its folder.
//!
//! Invariant: the mark moves before the first segment goes. Like the inventory, it counts only while
//! [`LogOpening::is_own`](super::LogOpening::is_own).

use crate::disk::Access;
use crate::error::StorageError;
use crate::files::Home;

const PREFIX: &str = ".klamm-start-";

/// Returns the offset that a file's name marks.
pub(super) fn parse(name: &str) -> Option<i64> {
    name.strip_prefix(PREFIX)?.parse().ok()
}

fn name(offset: i64) -> String {
    format!("{PREFIX}{offset}")
}

/// Marks the start of a log that has no mark. A disk that refuses costs only this evidence.
pub(super) fn set(home: &Home, offset: i64) {
    let path = home.join(&name(offset));
    let _ = home.disk().open(&path, Access::Create);
}

pub(super) fn remove(home: &Home, offset: i64) -> Result<(), StorageError> {
    home.remove_file(&name(offset))
}

/// Moves the mark, because the segments below `to` are about to go.
pub(super) fn raise(home: &Home, from: i64, to: i64) -> Result<(), StorageError> {
    let path = home.join(&name(from));
    if home.disk().rename(&path, &home.join(&name(to))).is_err() {
        remove(home, from)?;
        set(home, to);
    }
    Ok(())
}
