//! Stream engines and frameworks as jars, from Maven's registry. Each brings the Kafka client of its choice.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::fetch_step;

/// Maven's artifacts as `GROUP:NAME:VERSION`, with all that they depend on.
pub(crate) struct Engine {
    name: &'static str,
    artifacts: &'static [&'static str],
}

impl Engine {
    pub(crate) const FLINK: Self = Self {
        name: "flink",
        artifacts: &[
            "org.apache.flink:flink-clients:2.2.1",
            "org.apache.flink:flink-streaming-java:2.2.1",
            "org.apache.flink:flink-connector-base:2.2.1",
            "org.apache.flink:flink-connector-kafka:5.0.0-2.2",
            "org.slf4j:slf4j-simple:1.7.36",
        ],
    };
    pub(crate) const SPARK: Self = Self {
        name: "spark",
        artifacts: &[
            "org.apache.spark:spark-sql_2.13:4.3.0",
            "org.apache.spark:spark-sql-kafka-0-10_2.13:4.3.0",
        ],
    };
    pub(crate) const SPRING: Self = Self {
        name: "spring",
        artifacts: &[
            "org.springframework.kafka:spring-kafka:4.2.0",
            "org.slf4j:slf4j-simple:2.0.17",
        ],
    };

    fn pom(&self) -> String {
        let dependency = |artifact: &&str| {
            let parts = ["groupId", "artifactId", "version"]
                .into_iter()
                .zip(artifact.split(':'));
            let elements: Vec<_> = parts
                .map(|(tag, text)| format!("<{tag}>{text}</{tag}>"))
                .collect();
            format!("<dependency>{}</dependency>", elements.concat())
        };
        let dependencies: Vec<_> = self.artifacts.iter().map(dependency).collect();
        include_str!("../../../peers/src/pom.xml")
            .replace("{dependencies}", &dependencies.join("\n"))
    }
}

/// Returns the folder of the engine's jars. They are fetched again when the list of artifacts has changed.
pub(super) fn fetch(peers: &Path, engine: &Engine) -> Result<PathBuf, String> {
    fetch_step(Command::new("javac").arg("-version"), "javac is needed")?;
    let (folder, pom) = (peers.join("engines").join(engine.name), engine.pom());
    let (wanted, fetched) = (folder.join("pom.xml"), folder.join("fetched.xml"));
    let said = |error: std::io::Error| format!("{}: {error}", folder.display());
    let _alone = klamm_peers::lock(peers, "maven").map_err(said)?;
    if fs::read_to_string(&fetched).is_ok_and(|text| text == pom) {
        return Ok(folder);
    }
    if folder.exists() {
        fs::remove_dir_all(&folder).map_err(said)?;
    }
    fs::create_dir_all(&folder)
        .and_then(|()| fs::write(&wanted, pom))
        .map_err(said)?;
    let mut maven = Command::new("mvn");
    maven
        .args([
            "-q",
            "-B",
            "dependency:copy-dependencies",
            "-DincludeScope=runtime",
            "-f",
        ])
        .arg(&wanted);
    maven.arg(format!("-DoutputDirectory={}", folder.display()));
    fetch_step(
        &mut maven,
        &format!("the jars of {} could not be fetched with mvn", engine.name),
    )?;
    fs::rename(wanted, fetched).map_err(said)?;
    Ok(folder)
}
