//! A profile: the addresses of one cluster with its login, in a file that only its user can read.
//!
//! The file is `profiles/NAME.properties` in Klamm's configuration folder. It has Kafka's client settings, those of
//! Confluent's serializers for the registry, and four of Klamm's own. The file `profiles/default` has the name of the
//! profile that `klamm profile use` has chosen.

use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::{fs, io};

use klamm_text::spelling;

use super::client_file::ClientFile;
use super::service::{self, Service, WORKER_TOKEN};
use crate::files::{self, OWNER_ONLY};
use crate::terminal::failure::{Context, Failure, note};

pub(crate) const READ_ONLY: &str = "klamm.read.only";
/// The variable that names Klamm's configuration folder.
const FOLDER_VARIABLE: &str = "KLAMM_CONFIG_DIR";
const EXTENSION: &str = ".properties";
const DEFAULT_FILE: &str = "default";
const NAME_BYTES_MAX: usize = 64;

/// A stored profile.
#[derive(Clone, Debug)]
pub(crate) struct Profile {
    name: String,
    pub(super) file: ClientFile,
    brokers: String,
    is_read_only: bool,
}

impl Profile {
    pub(crate) fn named(name: &str) -> Result<Self, Failure> {
        let path = Self::path(name)?;
        let mode = match fs::metadata(&path) {
            Ok(metadata) => metadata.permissions().mode(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(unknown(name)),
            Err(error) => return Err(error).context(|| path.display().to_string()),
        };
        if mode & 0o077 != 0 {
            note(&format!(
                "warning: other users can read profile {name}; run chmod 600 {}",
                path.display()
            ));
        }
        Self::of_file(name, ClientFile::read_profile(&path)?)
    }

    pub(super) fn of_file(name: &str, file: ClientFile) -> Result<Self, Failure> {
        // A misspelt klamm.read.only would leave the cluster unprotected.
        let is_unknown =
            |key: &str| key.starts_with("klamm.") && key != READ_ONLY && !service::has_setting(key);
        if let Some(line) = file.lines().iter().find(|line| is_unknown(&line.key)) {
            return Err(Failure::new(format!(
                "{}: a profile has no setting {}; the valid klamm.* settings are {READ_ONLY}, {}, {WORKER_TOKEN} \
                 and {}",
                file.place(line),
                line.key,
                Service::Worker.setting(),
                Service::Catalog.setting()
            )));
        }

        let is_read_only = match file.get(READ_ONLY)?.map(|text| text.to_lowercase()) {
            Some(text) => text
                .parse()
                .context(|| format!("profile {name}: {READ_ONLY}"))?,
            None => false,
        };
        let brokers = file.get("bootstrap.servers")?.ok_or_else(|| {
            Failure::new(format!(
                "profile {name} has no brokers; set bootstrap.servers in it, or use --bootstrap-server"
            ))
        })?;
        Ok(Self {
            name: name.to_owned(),
            file,
            brokers,
            is_read_only,
        })
    }

    /// Returns the names of all profiles, in order.
    pub(crate) fn names() -> Result<Vec<String>, Failure> {
        let folder = folder()?;
        let entries = match fs::read_dir(&folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.context(|| format!("cannot read {}", folder.display()))?,
        };

        let files = entries
            .flatten()
            .filter_map(|entry| entry.file_name().into_string().ok());
        let mut names: Vec<String> = files
            .filter_map(|file| Some(file.strip_suffix(EXTENSION)?.to_owned()))
            .filter(|name| is_name(name))
            .collect();
        names.sort();
        Ok(names)
    }

    /// Returns the name that `klamm profile use` has stored. A file that cannot be read is an error, since the command
    /// would otherwise go to another cluster.
    pub(crate) fn default_name() -> Result<Option<String>, Failure> {
        let Some(path) = folder()
            .ok()
            .map(|folder| folder.join(DEFAULT_FILE))
            .filter(|path| path.exists())
        else {
            return Ok(None);
        };
        let text = klamm_text::encoding::read_file(&path)
            .context(|| format!("cannot read {}", path.display()))?;
        Ok(Some(text.trim().to_owned()).filter(|name| !name.is_empty()))
    }

    /// Stores the name of the default profile, or removes it.
    pub(crate) fn set_default(name: Option<&str>) -> Result<(), Failure> {
        let path = folder()?.join(DEFAULT_FILE);
        match name {
            Some(name) => files::write(&path, OWNER_ONLY, &format!("{name}\n")),
            None if path.exists() => {
                fs::remove_file(&path).context(|| format!("cannot delete {}", path.display()))
            }
            None => Ok(()),
        }
    }

    /// Returns the file of the profile with this name, whether it exists or not.
    pub(crate) fn path(name: &str) -> Result<PathBuf, Failure> {
        if !is_name(name) {
            return Err(Failure::usage(format!(
                "'{name}' is not a valid profile name: use up to {NAME_BYTES_MAX} letters, digits, '-' \
                 and '_'"
            )));
        }
        Ok(folder()?.join(format!("{name}{EXTENSION}")))
    }

    /// Like [`Self::path`], but fails if there is no such profile. It does not read the file, which may be damaged.
    pub(crate) fn existing_path(name: &str) -> Result<PathBuf, Failure> {
        let path = Some(Self::path(name)?).filter(|path| path.exists());
        path.ok_or_else(|| unknown(name))
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn brokers(&self) -> &str {
        &self.brokers
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.is_read_only
    }

    pub(crate) fn setting_names(&self) -> impl Iterator<Item = &str> {
        self.file.lines().iter().map(|line| line.key.as_str())
    }

    /// Fails if the profile is read-only. `command` is as `topic delete`.
    pub(crate) fn refuse_change(&self, command: &str) -> Result<(), Failure> {
        if self.is_read_only {
            return Err(Failure::new(format!(
                "profile {} is read-only, and this klamm {command} command would change a cluster; choose \
                 another profile",
                self.name
            )));
        }
        Ok(())
    }
}

fn folder() -> Result<PathBuf, Failure> {
    let variable = |name: &str| {
        let value = std::env::var_os(name).filter(|value| !value.is_empty());
        value.map(PathBuf::from)
    };
    let own = variable(FOLDER_VARIABLE)
        .or_else(|| Some(variable("XDG_CONFIG_HOME")?.join("klamm")))
        .or_else(|| Some(variable("HOME")?.join(".config/klamm")));
    own.map(|own| own.join("profiles")).ok_or_else(|| {
        Failure::new(format!(
            "cannot locate the profile directory, because HOME is not set; set {FOLDER_VARIABLE}"
        ))
    })
}

/// A name is also that of a file, and a part of the console's addresses.
fn is_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && !name.starts_with('-')
        && name.bytes().all(is_allowed)
}

fn unknown(name: &str) -> Failure {
    let names = Profile::names().unwrap_or_default();
    let advice = match spelling::nearest(name, names.iter().map(String::as_str), 2) {
        Some(nearest) => format!("did you mean {nearest}?"),
        None if names.is_empty() => "create one with klamm profile create".to_owned(),
        None => format!("the profiles are {}", names.join(", ")),
    };
    Failure::usage(format!("there is no profile {name}; {advice}"))
}
