//! confluent-kafka, which brings librdkafka with it, in a virtual environment of Python's.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::fetch_step;

const PACKAGE: &str = "confluent-kafka==2.16.1";

/// The environment's Python, made first if it is not there.
pub fn fetch(peers: &Path) -> Result<PathBuf, String> {
    let folder = peers.join("python").join(PACKAGE.replace("==", "-"));
    let python = folder.join("bin/python");
    if !imports(&python) {
        fetch_step(
            Command::new("python3").args(["-m", "venv"]).arg(&folder),
            "python3 with venv is needed",
        )?;
        install(&python, PACKAGE)?;
    }
    Ok(python)
}

/// Adds the libraries that the package's serializers for a schema registry need.
pub fn add_serializers(python: &Path) -> Result<(), String> {
    install(python, &PACKAGE.replace("==", "[avro,json,protobuf]=="))
}

/// Adds OpenTelemetry's own definitions of its protocol.
pub fn add_opentelemetry(python: &Path) -> Result<(), String> {
    install(python, "opentelemetry-proto~=1.30")
}

fn install(python: &Path, package: &str) -> Result<(), String> {
    let mut pip = Command::new(python);
    pip.args([
        "-m",
        "pip",
        "install",
        "--quiet",
        "--disable-pip-version-check",
        package,
    ]);
    fetch_step(
        &mut pip,
        &format!("{package} could not be fetched with pip"),
    )
}

fn imports(python: &Path) -> bool {
    let result = Command::new(python)
        .args(["-c", "import confluent_kafka"])
        .output();
    result.is_ok_and(|output| output.status.success())
}
