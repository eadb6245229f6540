//! A node: a server with a folder for its settings, its data and its log.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Write};
use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::slice;

use super::plan::cluster_settings;
use super::{Commands, Error, Member, Roles, Server, Voters, output_of};

/// The id that folders are formatted with, unless another is given.
pub const CLUSTER_ID: &str = "a2xhbW0tdGVzdC1ub2Rlcw";

/// A node. Its [`Server`] stops, kills and pauses it. The folder stays when it is dropped.
#[derive(Debug)]
pub struct Node {
    server: Server,
    member: Member,
    data: PathBuf,
    settings: PathBuf,
}

impl Node {
    /// Writes the folder of node 1 of a cluster of one, with these settings besides the usual ones.
    pub fn alone(folder: &Path, member: Member, settings: &[(&str, &str)]) -> Result<Self, Error> {
        let settings = cluster_settings(slice::from_ref(&member), Voters::Static, settings);
        Self::create(folder, 1, member, &settings)
    }

    pub(super) fn create(
        folder: &Path,
        id: usize,
        member: Member,
        cluster_settings: &str,
    ) -> Result<Self, Error> {
        let data = folder.join("data");
        let settings = folder.join("server.properties");
        fs::create_dir_all(&data)?;
        fs::write(&settings, member.settings(id, &data) + cluster_settings)?;

        let start = start_command(&member.commands, &settings)?;
        Ok(Self {
            server: Server::new(start, folder.join("log.txt")),
            member,
            data,
            settings,
        })
    }

    /// Appends lines to the settings. They override earlier ones from the next start on.
    pub fn add_settings(&self, lines: &str) -> Result<(), Error> {
        let mut file = File::options().append(true).open(&self.settings)?;
        Ok(writeln!(file, "{lines}")?)
    }

    /// Lets other software use the folder from the next start on.
    pub fn switch_to(&mut self, commands: Commands) -> Result<(), Error> {
        let start = start_command(&commands, &self.settings)?;
        self.server.set_command(start);
        self.member.commands = commands;
        Ok(())
    }

    /// Formats the folder with the tool of the node's software. Klamm's and Kafka's take the same options.
    pub fn format(&self, cluster_id: &str, options: &[&str]) -> Result<(), Error> {
        let mut command = command(&self.member.commands.format)?;
        command.args(["--cluster-id", cluster_id, "--config"]);
        output_of(command.arg(&self.settings).args(options)).map(drop)
    }

    /// Starts the node and waits until it accepts connections. An empty folder is formatted first,
    /// unless the software does that itself.
    pub fn start(&mut self) -> Result<(), Error> {
        if !self.member.commands.formats_itself && !self.data.join("meta.properties").exists() {
            self.format(CLUSTER_ID, &[])?;
        }
        self.server.spawn()?;
        let address = self.address();
        self.server.wait_until_it_accepts(address)
    }

    /// Kills the node and empties its data folder, as if the disk had been replaced.
    pub fn wipe(&mut self) -> Result<(), Error> {
        self.server.kill()?;

        // The folder itself stays, since it may be a mount point.
        for entry in fs::read_dir(&self.data)? {
            let path = entry?.path();
            if path.is_dir() {
                fs::remove_dir_all(path)?;
            } else {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    /// Returns the address of its broker, or of its controller if it is no broker.
    pub fn address(&self) -> SocketAddr {
        match self.member.roles {
            Roles::Controller => self.member.controller,
            Roles::Broker | Roles::Combined => self.member.address,
        }
    }

    /// Returns the address of its controller.
    pub fn controller(&self) -> SocketAddr {
        self.member.controller
    }

    /// Returns its roles.
    pub fn roles(&self) -> Roles {
        self.member.roles
    }

    /// Returns its `log.dirs`.
    pub fn data(&self) -> &Path {
        &self.data
    }

    /// Returns its `server.properties`.
    pub fn settings(&self) -> &Path {
        &self.settings
    }
}

impl Deref for Node {
    type Target = Server;

    fn deref(&self) -> &Server {
        &self.server
    }
}

impl DerefMut for Node {
    fn deref_mut(&mut self) -> &mut Server {
        &mut self.server
    }
}

fn start_command(commands: &Commands, settings: &Path) -> io::Result<Command> {
    let mut start = command(&commands.start)?;
    // The pipe closes when this process ends, however it ends. `--stop-with-stdin` relies on that.
    start.arg(settings).stdin(Stdio::piped());
    Ok(start)
}

fn command(words: &[OsString]) -> io::Result<Command> {
    let Some((program, arguments)) = words.split_first() else {
        return Err(io::Error::other("a node's command is empty"));
    };
    let mut command = Command::new(program);
    command.args(arguments).env("KLAMM_CHECK_INVARIANTS", "1");
    Ok(command)
}
