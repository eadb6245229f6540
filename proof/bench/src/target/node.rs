//! A node under test, or a floor in its place, in a temporary folder.

use std::fs;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::time::Duration;

use klamm_harness::process::{self, Member, Roles};
use klamm_harness::waiting::{TimedOut, Wait};
use tempfile::TempDir;

use super::{Launcher, STOP_TIME_MAX, Target, null, sendfile, settings};
use crate::failure::{Failure, Result};
use crate::wire::{Endpoint, Topic};

const GONE_TIME_MAX: Duration = Duration::from_secs(15);
const LOOK: Duration = Duration::from_millis(20);

/// A node of the harness. Dropping it ends the process and deletes the folder.
pub(crate) struct Node {
    /// Stands before the folder, so that it ends before its files are deleted.
    node: process::Node,
    folder: TempDir,
    target: Target,
    endpoint: Endpoint,
}

impl Node {
    /// Returns a node that is broker and controller, and does not run yet.
    pub(super) fn create(
        launcher: &Launcher,
        target: Target,
        own: &[(&str, &str)],
    ) -> Result<Self> {
        let folder = launcher.new_folder()?;
        let member = Member::new(launcher.commands(target)?, Roles::Combined)?;
        let address = member.address;
        let settings = [settings::USUAL, settings::SINGLE_NODE, own].concat();
        let mut node = Self {
            node: process::Node::alone(folder.path(), member, &settings)?,
            folder,
            target,
            endpoint: Endpoint { address, tls: None },
        };

        let floor = match target {
            Target::Klamm | Target::OtherBuild | Target::Kafka => return Ok(node),
            Target::Null => null::command(address, node.data())?,
            Target::Sendfile => sendfile::command(address, &node.records_file())?,
            Target::Librdkafka => return Err(Failure::Other("librdkafka is no broker".to_owned())),
        };
        node.set_command(floor);
        Ok(node)
    }

    /// Lets closed-loop loads go through a TLS listener. The node must not have started.
    pub(super) fn add_tls(&mut self, launcher: &Launcher) -> Result<()> {
        settings::make_certificates(&launcher.klamm, self.folder.path(), None)?;
        self.endpoint = settings::add_tls_listener(&self.node, self.folder.path())?;
        Ok(())
    }

    /// Asks the process to end, and waits until it has.
    pub(crate) fn stop(&mut self) -> Result<()> {
        self.node.stop_within(STOP_TIME_MAX)?;
        Ok(())
    }

    /// Kills the process and returns the folder, for the caller to say when its files are deleted.
    pub(crate) fn into_folder(self) -> TempDir {
        self.folder
    }

    pub(crate) fn target(&self) -> Target {
        self.target
    }

    /// Returns the listener for closed-loop loads: the one with TLS, if there is one.
    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// The process's number; 0 while it does not run.
    pub(crate) fn pid(&self) -> u32 {
        self.node.pid().unwrap_or(0)
    }

    /// What the `sendfile` floor sends.
    pub(crate) fn records_file(&self) -> PathBuf {
        self.data().join("records")
    }
}

impl Deref for Node {
    type Target = process::Node;

    fn deref(&self) -> &process::Node {
        &self.node
    }
}

impl DerefMut for Node {
    fn deref_mut(&mut self) -> &mut process::Node {
        &mut self.node
    }
}

/// Waits until the files of a deleted topic are deleted too, so that the next turn does not share the disk
/// with them. A broker that takes longer than a while is not waited for.
pub(crate) fn wait_until_gone(data: &Path, topic: &Topic) {
    let prefix = format!("{}-", topic.name);
    let wait = Wait::new("the files to go")
        .within(GONE_TIME_MAX)
        .every(LOOK);
    let _: std::result::Result<(), TimedOut> = wait.until(|| {
        let mut entries = fs::read_dir(data).into_iter().flatten().flatten();
        Ok(!entries.any(|entry| entry.file_name().to_string_lossy().starts_with(&prefix)))
    });
}
