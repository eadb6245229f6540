//! The files of a copy of the metadata log, as they are judged and replaced without trusting any of them.
//!
//! A [`Survey`] finds what is intact in a folder, and the [`Ledger`] beside the folder says what should be there.
//! A damaged folder is [kept aside](keep_aside), and then [replaced](Contents::replace) by its intact part.

mod ledger;
mod replacement;
mod scan;
mod survey;

use std::io;
use std::path::Path;
use std::sync::Arc;

use klamm_log::StorageError;

pub(crate) use ledger::{LEDGER_FILE, Ledger, LedgerFile, LedgerUpdate, is_same_election};
pub(crate) use replacement::{Contents, keep_aside};
pub(crate) use survey::{Damage, Survey};

/// Whether an error speaks against a file. A lack of rights or of descriptors says nothing about its content.
pub(crate) fn is_evidence(error: &io::Error) -> bool {
    let source = match error.raw_os_error() {
        Some(code) => io::Error::from_raw_os_error(code),
        None => error.kind().into(),
    };
    let error = StorageError {
        operation: "read",
        path: Path::new("").to_owned(),
        source: Arc::new(source),
    };
    !error.is_shortage()
        && !error.is_full()
        && error.source.kind() != io::ErrorKind::PermissionDenied
}
