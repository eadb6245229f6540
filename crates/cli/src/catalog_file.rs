//! The file in which `klamm dev` leaves the address of its catalog, so that `klamm table` can print it.
//!
//! A connector's settings name only the warehouse folder, which is in the data folder beside this file.

use std::path::Path;
use std::{fs, io};

const FILE_NAME: &str = ".klamm-catalog";

/// Notes that the catalog at `url` serves the folder `warehouse`.
pub(crate) fn write(warehouse: &Path, url: &str) -> io::Result<()> {
    fs::write(warehouse.with_file_name(FILE_NAME), url)
}

/// Returns the address at which `klamm dev` last served this folder. `None` if it never did on this machine.
#[cfg(feature = "iceberg")]
pub(crate) fn read(warehouse: &Path) -> Option<String> {
    fs::read_to_string(warehouse.with_file_name(FILE_NAME)).ok()
}
