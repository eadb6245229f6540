//! External damage to files, by a device or an operator. Injected faults do not apply to it, and it
//! is durable.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::SimulatedDisk;

impl SimulatedDisk {
    /// Changes a file's bytes in place.
    pub fn corrupt(&self, path: &Path, position: u64, bytes: &[u8]) -> io::Result<()> {
        let mut machine = self.0.lock();
        let file = machine.nodes.file(path)?;
        machine.nodes.overwrite_durably(file, position, bytes);
        machine
            .faults
            .add_changed(file, position..position + bytes.len() as u64);
        Ok(())
    }

    /// Makes a range of a file unreadable, as a bad sector that shows only when it is read. A new file of that name
    /// is sound.
    pub fn make_unreadable(&self, path: &Path, range: Range<u64>) {
        let mut machine = self.0.lock();
        if let Ok(file) = machine.nodes.file(path) {
            machine.faults.add_unreadable(file, range);
        }
    }

    /// Takes the end off a file.
    pub fn cut_short(&self, path: &Path, size: u64) -> io::Result<()> {
        let mut machine = self.0.lock();
        let file = machine.nodes.file(path)?;
        machine.nodes.set_size(file, size);
        machine.nodes.sync_data(file);
        machine.faults.add_changed(file, size..u64::MAX);
        Ok(())
    }

    /// Removes a file, or a folder with all that it holds. Open files stay usable.
    pub fn erase(&self, path: &Path) -> io::Result<()> {
        self.0.lock().nodes.remove_durably(path)
    }

    /// Returns all files below a folder with their bytes, the unreadable ones too.
    pub fn files_below(&self, dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
        let machine = self.0.lock();
        let mut files = BTreeMap::new();
        let mut dirs = vec![dir.to_owned()];
        while let Some(dir) = dirs.pop() {
            for entry in machine.nodes.list(&dir).unwrap_or_default() {
                let path = dir.join(entry.name);
                match machine.nodes.file(&path) {
                    Ok(file) => _ = files.insert(path, machine.nodes.content(file).to_vec()),
                    Err(_) => dirs.push(path),
                }
            }
        }
        files
    }

    /// Creates files that do not exist, with their folders, and syncs the whole disk.
    pub fn put_back(&self, files: &BTreeMap<PathBuf, Vec<u8>>) -> io::Result<()> {
        let mut machine = self.0.lock();
        for (path, bytes) in files {
            machine.nodes.create_dirs(path.parent().unwrap_or(path))?;
            let file = machine.nodes.create_file(path)?;
            machine.nodes.write(file, 0, bytes);
        }
        machine.nodes.sync_all();
        Ok(())
    }
}
