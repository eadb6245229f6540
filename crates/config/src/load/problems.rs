//! The warnings and errors of loading a node's settings, each with the place where the setting was set.

use std::fmt;
use std::path::PathBuf;

use klamm_text::providers::Unresolved;

use crate::conflict::Conflict;
use crate::setting::{Setting, Status};
use crate::topic_config::did_you_mean;
use crate::value::InvalidValue;

/// Where a setting was set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    /// On this line of the file.
    File(PathBuf, usize),
    /// With this flag.
    Flag(&'static str),
    /// In Klamm's defaults for a single node.
    BuiltIn,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::File(path, line) => write!(f, "{}:{line}", path.display()),
            Origin::Flag(flag) => f.write_str(flag),
            Origin::BuiltIn => f.write_str("default"),
        }
    }
}

/// A warning about a setting that is accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Warning {
    /// Where it was set.
    pub origin: Origin,
    /// The setting.
    pub name: String,
    /// The reason for the warning.
    pub note: Note,
}

/// The reason for a warning about a setting that is accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Note {
    /// It names a Java class, which Klamm ignores.
    JavaClass,
    /// It is set for one listener, but counts only for the whole node.
    NotForListeners,
    /// What it tunes does not exist in Klamm.
    Moot,
    /// A plugin of Kafka's would read it, and Klamm has none.
    OfPlugin,
    /// Kafka no longer has it.
    Removed,
    /// It is set again further on, and that value overrides this one.
    Overridden,
    /// Neither Kafka nor Klamm has it, or a setting with a similar name.
    Unknown,
    /// Neither Kafka nor Klamm has it, and this setting was perhaps meant.
    Near(&'static str),
    /// It is set for a listener that the node does not have.
    NoSuchListener,
    /// It names its listener with capitals, and Kafka looks only for the lower case.
    ListenerInCapitals,
    /// Its value is UTF-8, where Kafka reads ISO 8859-1.
    Misread,
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { origin, name, note } = self;
        write!(f, "{origin}: {name} {note}")
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::JavaClass => "has no effect: Klamm loads no Java classes",
            Self::NotForListeners => {
                "has no effect: set it for the node, without a listener.name.<listener> prefix"
            }
            Self::Moot => "has no effect: it does not apply to Klamm",
            Self::OfPlugin => "is for a plugin and has no effect",
            Self::Removed => "no longer exists since Kafka 4.0 and has no effect",
            Self::Overridden => "is set again later, which overrides this value",
            Self::Unknown => "is not a setting of Kafka or Klamm and has no effect",
            Self::Near(nearest) => {
                return write!(f, "{}{}", Self::Unknown, did_you_mean(Some(nearest)));
            }
            Self::NoSuchListener => {
                "has no effect unless its listener is added at run time: this node has no such listener in its \
                 configuration file"
            }
            Self::ListenerInCapitals => {
                "has no effect: write the listener's name in lower case here"
            }
            Self::Misread => {
                "contains UTF-8, but is read as ISO 8859-1, as in Kafka: write \\u00fc for ü"
            }
        })
    }
}

impl Note {
    /// Returns the note that applies to a setting whatever its value. `None` if Klamm acts on the
    /// setting.
    pub fn of(setting: &Setting) -> Option<Self> {
        match setting.status {
            Status::Done => None,
            Status::JavaClass => Some(Self::JavaClass),
            Status::Moot => Some(Self::Moot),
        }
    }
}

/// One thing that is wrong with the settings.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// The file cannot be read.
    #[error("{}: {reason}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// Why.
        reason: String,
    },
    /// `--set` without an equals sign.
    #[error("--set {text}: write it as name=value")]
    Set {
        /// What was given.
        text: String,
    },
    /// `--listen` without an address, or where it cannot be used.
    #[error("--listen {text}: {reason}")]
    Listen {
        /// What was given.
        text: String,
        /// What is wrong.
        reason: String,
    },
    /// No setting has this name, and the one with a similar name is unsafe to leave at its default.
    #[error("{origin}: there is no setting {name}{}", did_you_mean(*nearest))]
    Unknown {
        /// Where it was set.
        origin: Origin,
        /// The name.
        name: String,
        /// The name that was perhaps meant.
        nearest: Option<&'static str>,
    },
    /// The value is not valid.
    #[error("{origin}: {error}")]
    Value {
        /// Where it was set.
        origin: Origin,
        /// What is wrong.
        error: InvalidValue,
    },
    /// The value has a variable that cannot be resolved.
    #[error("{origin}: {name}: {error}")]
    Unresolved {
        /// Where it was set.
        origin: Origin,
        /// The setting.
        name: String,
        /// What is wrong.
        error: Unresolved,
    },
    /// Values conflict.
    #[error(transparent)]
    Conflict(#[from] Conflict),
    /// A file for a cluster that ZooKeeper coordinates.
    #[error(
        "{origin}: zookeeper.connect is for ZooKeeper clusters; since Kafka 4.0 a node needs process.roles"
    )]
    ZooKeeper {
        /// Where it was set.
        origin: Origin,
    },
}

/// All problems of the settings, in the order in which they were found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadError {
    /// What is wrong; never empty.
    pub problems: Vec<Problem>,
}

impl std::error::Error for LoadError {}

impl fmt::Display for LoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines: Vec<_> = self.problems.iter().map(ToString::to_string).collect();
        f.write_str(&lines.join("\n"))
    }
}

impl From<Problem> for LoadError {
    fn from(problem: Problem) -> Self {
        Self {
            problems: vec![problem],
        }
    }
}
