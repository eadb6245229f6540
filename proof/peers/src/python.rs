//! confluent-kafka, which brings librdkafka with it, in a virtual environment of Python's.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{fetch_step, lock};

/// All are installed at once: a later run of pip could replace a package that a script is using.
const PACKAGES: [&str; 2] = [
    "confluent-kafka[avro,json,protobuf]==2.16.2",
    "opentelemetry-proto~=1.46",
];

/// Returns the environment's Python. The environment is made first unless it has these packages.
pub fn fetch(peers: &Path) -> Result<PathBuf, String> {
    let folder = peers.join("python/clients");
    let python = folder.join("bin/python");
    let mark = folder.join("installed.txt");
    let packages = PACKAGES.join(" ");
    let said = |error: std::io::Error| format!("{}: {error}", folder.display());

    let _alone = lock(peers, "python").map_err(said)?;
    if fs::read_to_string(&mark).is_ok_and(|installed| installed == packages) && imports(&python) {
        return Ok(python);
    }

    let mut venv = Command::new("python3");
    venv.args(["-m", "venv", "--clear"]).arg(&folder);
    fetch_step(&mut venv, "python3 with venv is needed")?;

    let mut pip = Command::new(&python);
    pip.args([
        "-m",
        "pip",
        "install",
        "--quiet",
        "--disable-pip-version-check",
    ]);
    fetch_step(
        pip.args(PACKAGES),
        &format!("{packages} could not be fetched with pip"),
    )?;
    fs::write(mark, packages).map_err(said)?;
    Ok(python)
}

fn imports(python: &Path) -> bool {
    let result = Command::new(python)
        .args(["-c", "import confluent_kafka"])
        .output();
    result.is_ok_and(|output| output.status.success())
}
