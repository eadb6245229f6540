//! A broker's folder: copies of it, damage to it, and starts that must leave it alone.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use klamm_harness::process::Server;

use crate::binary::{command, start_command};

/// A start that must fail, with one line that holds `parts`; nothing in `data` is changed by it.
pub(crate) fn assert_refused(data: &Path, arguments: &[&str], parts: &[&str]) {
    let before = contents(data);
    let mut start = match arguments.contains(&"--config") {
        true => command(&["start"]),
        false if arguments.contains(&"--data") => command(&["start", "--listen", "127.0.0.1:0"]),
        false => start_command("127.0.0.1:0", &["--data", data.to_str().unwrap()]),
    };
    start.args(arguments);

    let mut refused = Server::launch(start).unwrap();
    let code = refused.wait().unwrap().and_then(|status| status.code());
    let err = refused.log();

    assert_eq!(
        (code, err.lines().count()),
        (Some(1), 1),
        "{arguments:?}: {err}"
    );
    assert!(err.starts_with("klamm: "), "{err}");
    for part in parts {
        assert!(err.contains(part), "{part} is not in: {err}");
    }
    assert!(contents(data) == before, "the folder was changed: {err}");
}

/// All files below a folder; none where there is no folder. One that a running node renames meanwhile is left out.
pub(crate) fn contents(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(folder).into_iter().flatten() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(contents(&path));
            continue;
        }
        match fs::read(&path) {
            Ok(bytes) => drop(found.insert(path, bytes)),
            Err(error) => assert_eq!(error.kind(), ErrorKind::NotFound, "{}", path.display()),
        }
    }
    found
}

pub(crate) fn copy(from: &Path, to: &Path) {
    for (path, bytes) in contents(from) {
        let copied = to.join(path.strip_prefix(from).unwrap());
        fs::create_dir_all(copied.parent().unwrap()).unwrap();
        fs::write(copied, bytes).unwrap();
    }
}

/// Changes one byte; `from_end` counts from the last byte on, which is 1.
pub(crate) fn flip(path: &Path, from_end: usize) {
    let mut bytes = fs::read(path).unwrap();
    let at = bytes.len() - from_end;
    bytes[at] ^= 0xff;
    fs::write(path, bytes).unwrap();
}
