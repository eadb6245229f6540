//! Writes the keys, profiles and configuration files that commands create.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;

use crate::terminal::failure::{Context, Failure};

pub(crate) const OWNER_ONLY: u32 = 0o600;
pub(crate) const READABLE: u32 = 0o644;
pub(crate) const PRIVATE_DIRECTORY: u32 = 0o700;
pub(crate) const READABLE_DIRECTORY: u32 = 0o755;

#[derive(Clone, Copy)]
pub(crate) struct Owner {
    pub(crate) user: u32,
    pub(crate) group: u32,
}

/// Creates a directory and its missing parents with this mode, whatever the umask is.
pub(crate) fn create_directory(path: &Path, mode: u32) -> Result<(), Failure> {
    let is_missing = |path: &&Path| !path.as_os_str().is_empty() && !path.is_dir();
    let missing = Vec::from_iter(path.ancestors().take_while(is_missing));
    for directory in missing.into_iter().rev() {
        // With `recursive`, it is no error if another process has just created it.
        let created = DirBuilder::new()
            .recursive(true)
            .mode(mode)
            .create(directory);
        let created =
            created.and_then(|()| fs::set_permissions(directory, Permissions::from_mode(mode)));
        created.context(|| format!("cannot create {}", directory.display()))?;
    }
    Ok(())
}

pub(crate) fn write(
    path: &Path,
    mode: u32,
    contents: &(impl AsRef<[u8]> + ?Sized),
) -> Result<(), Failure> {
    write_for(None, path, mode, contents)
}

/// Replaces a file atomically, so that a running node never reads half of it.
pub(crate) fn write_for(
    owner: Option<Owner>,
    path: &Path,
    mode: u32,
    contents: &(impl AsRef<[u8]> + ?Sized),
) -> Result<(), Failure> {
    let draft = path.with_added_extension(format!("{}.draft", std::process::id()));
    let fill = |mut file: File| -> io::Result<()> {
        file.set_permissions(Permissions::from_mode(mode))?;
        if let Some(Owner { user, group }) = owner {
            fchown(&file, Some(user), Some(group))?;
        }
        file.write_all(contents.as_ref())?;
        file.sync_all()?;
        fs::rename(&draft, path)
    };

    let file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(&draft);
    let written = file.and_then(fill);
    if written.is_err() {
        let _ = fs::remove_file(&draft);
    }
    written.context(|| format!("cannot write {}", path.display()))
}
