//! A small disk of a node's own, which can be filled without filling another's.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::process::Command;

use klamm_harness::process::output_of;

use crate::failure::Result;

const SIZE: &str = "size=512m";
/// What fills a disk.
const BALLAST: &str = "ballast";
const BALLAST_BLOCK: usize = 1 << 20;

pub(crate) fn mount(data: &Path) -> Result<()> {
    let mut mount = Command::new("mount");
    output_of(mount.args(["-t", "tmpfs", "-o", SIZE, "tmpfs"]).arg(data))?;
    Ok(())
}

/// Takes the disk away, with all that is on it.
pub(crate) fn release(data: &Path) -> Result<()> {
    Command::new("umount").arg(data).status()?;
    Ok(())
}

/// Leaves no room on the disk.
pub(crate) fn fill(data: &Path) -> Result<()> {
    let mut ballast = File::create(data.join(BALLAST))?;
    let mut block = vec![0; BALLAST_BLOCK];
    while !block.is_empty() {
        match ballast.write(&block) {
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                block.truncate(block.len() / 2)
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

pub(crate) fn free(data: &Path) -> Result<()> {
    Ok(fs::remove_file(data.join(BALLAST))?)
}
