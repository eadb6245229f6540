//! The machine's users and its systemd.

use std::fs;
use std::io;
use std::os::unix::fs::lchown;
use std::path::Path;
use std::process::Command;

use crate::files::Owner;
use crate::terminal::failure::{Context, Failure};

/// Returns a system user, and creates it if it does not exist.
pub(super) fn user(name: &str) -> Result<Owner, Failure> {
    if run("id", &["-u", name]).is_err() {
        let home = format!("--home-dir=/var/lib/{name}");
        let options = [
            "--system",
            "--user-group",
            "--no-create-home",
            "--shell=/usr/sbin/nologin",
        ];
        run("useradd", &[&options[..], &[&home, name]].concat())?;
    }

    let id = |option| {
        let id = run("id", &[option, name])?.trim().parse();
        id.context(|| format!("cannot look up the user {name}"))
    };
    Ok(Owner {
        user: id("-u")?,
        group: id("-g")?,
    })
}

/// Gives a directory and its contents to a user. It follows no link inside the directory.
pub(super) fn hand_over(directory: &Path, owner: Owner) -> Result<(), Failure> {
    fn walk(path: &Path, owner: Owner) -> io::Result<()> {
        if path.symlink_metadata()?.is_dir() {
            for entry in fs::read_dir(path)? {
                walk(&entry?.path(), owner)?;
            }
        }
        lchown(path, Some(owner.user), Some(owner.group))
    }

    let walked = directory.canonicalize().and_then(|path| walk(&path, owner));
    walked.context(|| format!("cannot change the owner of {}", directory.display()))
}

pub(super) fn has_systemd() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

pub(super) fn systemctl(arguments: &[&str]) -> Result<(), Failure> {
    run("systemctl", arguments).map(drop)
}

/// Returns the program's standard output.
fn run(program: &str, arguments: &[&str]) -> Result<String, Failure> {
    let what = || format!("{program} {} failed", arguments.join(" "));
    let output = Command::new(program)
        .args(arguments)
        .output()
        .context(what)?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).trim()).context(what);
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
