//! Changes of settings at run time. Checks AlterConfigs and IncrementalAlterConfigs, and returns the values
//! to write to the metadata log.

use crate::broker_config::BrokerConfig;
use crate::conflict::{Conflict, require};
use crate::layers::{Layers, Values};
use crate::names::{self, Name};
use crate::node_config;
use crate::setting::{Kind, Mode, Scope, Setting};
use crate::stored_listeners;
use crate::table;
use crate::topic_config::{self, TopicConfig, TopicConfigError, did_you_mean};
use crate::topic_rules;
use crate::value::{FromValue, InvalidValue, Value};

/// The controller creates no topic with a longer name.
const TOPIC_NAME_BYTES_MAX: usize = 249;

/// The resource whose settings change, with what the change is checked against.
#[derive(Debug, Clone, Copy)]
pub enum Resource<'a> {
    /// A topic, with the defaults for topics.
    Topic(&'a TopicConfig),
    /// One broker, with its current settings.
    Broker(&'a Layers),
    /// All brokers, with the current settings of one of them.
    ClusterDefault(&'a Layers),
    /// One broker whose file is not known here: names and single values are checked, nothing more.
    OtherBroker,
    /// All brokers, with no broker's file known here. The checks are those of `OtherBroker`.
    OtherBrokers,
    /// A group; with a broker's settings.
    Group(&'a Layers),
    /// A client metrics subscription.
    ClientMetrics,
}

/// An operation on a setting. Its codes are those of IncrementalAlterConfigs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// Sets the value.
    Set,
    /// Removes the value, so that the inherited value or the default applies.
    Delete,
    /// Adds entries to a list.
    Append,
    /// Removes entries from a list.
    Subtract,
}

impl Operation {
    /// Returns the operation with this code.
    pub const fn from_code(code: i8) -> Option<Self> {
        match code {
            0 => Some(Self::Set),
            1 => Some(Self::Delete),
            2 => Some(Self::Append),
            3 => Some(Self::Subtract),
            _ => None,
        }
    }
}

/// One requested change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Change<'a> {
    /// The setting.
    pub name: &'a str,
    /// The operation.
    pub operation: Operation,
    /// The value, or the entries; not used to delete.
    pub value: Option<&'a str>,
}

/// One value to write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Edit {
    /// The setting.
    pub name: String,
    /// Its new value; `None` deletes it.
    pub value: Option<String>,
}

/// Why a change is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AlterError {
    /// The request names a setting twice.
    #[error("{name} is changed twice in one request")]
    Twice {
        /// The setting.
        name: String,
    },
    /// The value is missing.
    #[error("{name} has no value; delete it to restore its default")]
    Null {
        /// The setting.
        name: String,
    },
    /// The value does not fit into a record.
    #[error("the value of {name} is longer than {MAX_VALUE_SIZE} bytes")]
    TooLong {
        /// The setting.
        name: String,
    },
    /// Entries are added to, or removed from, a setting that is not a list.
    #[error("{name} is not a list: it can only be set or deleted")]
    NotAList {
        /// The setting.
        name: String,
    },
    /// The resource has no setting of this name. A broker keeps unknown ones for programs beside it.
    #[error("there is no setting {name}{}", did_you_mean(*nearest))]
    Unknown {
        /// The name.
        name: String,
        /// The name that was perhaps meant.
        nearest: Option<&'static str>,
    },
    /// The setting changes only with a restart.
    #[error(
        "Cannot update these configs dynamically: [{name}]; set it in the broker's file and restart it"
    )]
    ReadOnly {
        /// The setting.
        name: String,
    },
    /// It is set for all brokers, but differs from broker to broker.
    #[error("{name} can only be set for one broker: specify the broker id")]
    PerBroker {
        /// The setting.
        name: String,
    },
    /// It changes at run time only for a listener.
    #[error(
        "{name} can be changed dynamically only for a single listener: listener.name.<listener>.{name}"
    )]
    PerListener {
        /// The setting.
        name: String,
    },
    /// The value is not valid.
    #[error(transparent)]
    Value(#[from] InvalidValue),
    /// The values conflict.
    #[error(transparent)]
    Conflict(#[from] Conflict),
}

/// Longest value that is stored, in bytes.
pub const MAX_VALUE_SIZE: usize = i16::MAX as usize;

/// The value of `log.local.retention.ms` and `.bytes` by which they follow `log.retention.ms` and `.bytes`.
const SAME_AS_RETENTION: i64 = -2;

/// As in Kafka, key stores and trust stores change only under a listener's name.
const STORE_PREFIXES: [&str; 3] = ["ssl.key.", "ssl.keystore.", "ssl.truststore."];

/// Thread counts change by no more than a factor of two at a time.
const THREAD_COUNTS: &[&str] = &[
    "background.threads",
    "log.cleaner.threads",
    "num.io.threads",
    "num.network.threads",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
    "remote.log.manager.copier.thread.pool.size",
    "remote.log.manager.expiration.thread.pool.size",
    "remote.log.manager.follower.thread.pool.size",
    "remote.log.reader.threads",
];

/// Turns IncrementalAlterConfigs into edits, in the order of the request. `current` has the
/// resource's stored settings.
///
/// A topic's or group's setting that keeps its value gets no edit. A broker's setting does, so that
/// brokers reload the files that the value names.
pub fn incremental(
    resource: Resource<'_>,
    current: &Values,
    changes: &[Change<'_>],
) -> Result<Vec<Edit>, AlterError> {
    check_twice(changes.iter().map(|change| change.name))?;

    let mut edits = Vec::with_capacity(changes.len());
    for change in changes {
        let before = current.get(change.name);
        let value = resource.changed(before, change)?;
        if before != value.as_ref() || resource.scope() == Scope::Broker {
            edits.push(Edit {
                name: change.name.to_owned(),
                value,
            });
        }
    }

    resource.check(current, &edits)?;
    Ok(edits)
}

/// Turns AlterConfigs into edits: the resource has the given settings afterwards, and no others.
pub fn replace(
    resource: Resource<'_>,
    current: &Values,
    settings: &[(&str, Option<&str>)],
) -> Result<Vec<Edit>, AlterError> {
    check_twice(settings.iter().map(|(name, _)| *name))?;

    let mut edits = Vec::with_capacity(settings.len());
    for (name, value) in settings {
        let value = value.ok_or_else(|| AlterError::Null {
            name: (*name).to_owned(),
        })?;
        // A broker's setting is written even if it is unchanged, so that brokers reload the files that it names.
        if current.get(*name).map(String::as_str) != Some(value)
            || resource.scope() == Scope::Broker
        {
            edits.push(Edit {
                name: (*name).to_owned(),
                value: Some(value.to_owned()),
            });
        }
    }

    let omitted = current
        .keys()
        .filter(|name| settings.iter().all(|(kept, _)| kept != name));
    edits.extend(omitted.map(|name| Edit {
        name: name.clone(),
        value: None,
    }));

    resource.check(current, &edits)?;
    Ok(edits)
}

/// Returns the settings after the edits.
pub fn apply(current: &Values, edits: &[Edit]) -> Values {
    let mut after = current.clone();
    for edit in edits {
        match &edit.value {
            Some(value) => after.insert(edit.name.clone(), value.clone()),
            None => after.remove(&edit.name),
        };
    }
    after
}

fn check_twice<'a>(names: impl Iterator<Item = &'a str>) -> Result<(), AlterError> {
    let mut names: Vec<_> = names.collect();
    names.sort_unstable();
    match names.windows(2).find(|pair| pair[0] == pair[1]) {
        Some(pair) => Err(AlterError::Twice {
            name: pair[0].to_owned(),
        }),
        None => Ok(()),
    }
}

impl Resource<'_> {
    fn scope(self) -> Scope {
        match self {
            Self::Topic(_) => Scope::Topic,
            Self::Broker(_) | Self::ClusterDefault(_) | Self::OtherBroker | Self::OtherBrokers => {
                Scope::Broker
            }
            Self::Group(_) => Scope::Group,
            Self::ClientMetrics => Scope::ClientMetrics,
        }
    }

    /// Looks up a setting of this resource. `None` for a name that a broker stores without knowing
    /// it.
    fn setting(self, name: &str) -> Result<Option<&'static Setting>, AlterError> {
        let unknown = |nearest| AlterError::Unknown {
            name: name.to_owned(),
            nearest,
        };
        match (self.scope(), names::classify(name)) {
            (Scope::Broker, Name::Known(setting) | Name::OfListener(setting)) => Ok(Some(setting)),
            (
                Scope::Broker,
                Name::Unknown(_) | Name::OfAuthorizer | Name::OfPlugin | Name::Removed,
            ) => Ok(None),
            (scope, _) => table::find(scope, name)
                .map(Some)
                .ok_or_else(|| unknown(table::nearest(scope, name))),
        }
    }

    /// Returns a setting's value after a change. `None` if the change deletes it.
    fn changed(
        self,
        before: Option<&String>,
        change: &Change<'_>,
    ) -> Result<Option<String>, AlterError> {
        let name = || change.name.to_owned();
        let value = match (change.operation, change.value) {
            (Operation::Delete, _) => return Ok(None),
            (_, Some(value)) => value,
            (_, None) => return Err(AlterError::Null { name: name() }),
        };
        if change.operation == Operation::Set {
            return Ok(Some(value.to_owned()));
        }

        // Append and subtract start from the resource's own value, or else from the built-in default.
        let list = self
            .setting(change.name)?
            .filter(|setting| setting.kind == Kind::List);
        let setting = list.ok_or_else(|| AlterError::NotAList { name: name() })?;
        let before = before
            .map(String::as_str)
            .or(setting.default_text())
            .unwrap_or_default();

        let mut list: Vec<_> = entries(before).collect();
        for entry in entries(value) {
            match change.operation {
                Operation::Append if !list.contains(&entry) => list.push(entry),
                Operation::Subtract => list.retain(|known| *known != entry),
                _ => {}
            }
        }
        Ok(Some(list.join(",")))
    }

    fn check(self, current: &Values, edits: &[Edit]) -> Result<(), AlterError> {
        for edit in edits {
            if let Some(value) = &edit.value {
                self.check_value(&edit.name, value)?;
            }
        }

        let after = apply(current, edits);
        let is_of_cluster = matches!(self, Self::ClusterDefault(_) | Self::OtherBrokers);
        topic_rules::check_change(current, &after, is_of_cluster)?;
        match self {
            Self::Topic(defaults) => check_topic(defaults, current, &after),
            Self::Broker(layers) => {
                let (changed, _ignored) = layers.with_dynamic(layers.cluster(), &after);
                check_broker(layers, &changed)
            }
            Self::ClusterDefault(layers) => {
                let (changed, _ignored) = layers.with_dynamic(&after, layers.broker());
                check_broker(layers, &changed)
            }
            Self::Group(layers) => Ok(check_group(layers, edits, &after)?),
            Self::OtherBroker | Self::OtherBrokers | Self::ClientMetrics => Ok(()),
        }
    }

    fn check_value(self, name: &str, value: &str) -> Result<(), AlterError> {
        let setting = self.setting(name)?;
        let owned = || name.to_owned();
        if value.len() > MAX_VALUE_SIZE {
            return Err(AlterError::TooLong { name: owned() });
        }
        let Some(setting) = setting else {
            return Ok(());
        };

        if setting.mode == Mode::ReadOnly {
            return Err(AlterError::ReadOnly { name: owned() });
        }
        if setting.mode == Mode::PerBroker {
            if STORE_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
                return Err(AlterError::PerListener { name: owned() });
            }
            if matches!(self, Self::ClusterDefault(_) | Self::OtherBrokers) {
                return Err(AlterError::PerBroker { name: owned() });
            }
        }

        setting.parse_at_run_time(value)?;
        Ok(())
    }
}

fn entries(text: &str) -> impl Iterator<Item = &str> {
    text.split(',')
        .map(str::trim)
        .filter(|entry| !entry.is_empty())
}

/// Checks a topic's settings after a change. Stored names that are no longer known do not block it.
fn check_topic(defaults: &TopicConfig, before: &Values, after: &Values) -> Result<(), AlterError> {
    let known = |name: &str| table::find(Scope::Topic, name).is_some();
    let after = after
        .iter()
        .filter(|(name, _)| known(name))
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect();

    let (config_before, _refused) = defaults.with_valid_overrides(before);
    let was_tiered = config_before.remote_storage_enable;
    match defaults.with_overrides(&after) {
        Ok(config) if was_tiered => Ok(config.check_after_tiering()?),
        Ok(_) => Ok(()),
        Err(TopicConfigError::Unknown { name, nearest }) => {
            Err(AlterError::Unknown { name, nearest })
        }
        Err(TopicConfigError::Value(error)) => Err(error.into()),
        Err(TopicConfigError::Conflict(error)) => Err(error.into()),
    }
}

fn check_broker(before: &Layers, after: &Layers) -> Result<(), AlterError> {
    for name in THREAD_COUNTS {
        let setting = table::known(Scope::Broker, name);
        let old = i64::from_value(before.value(setting));
        let new = i64::from_value(after.value(setting));
        let min = old / 2;
        let max = old.max(1) * 2;
        require(new >= min && new <= max, || {
            format!(
                "{name} can change by no more than a factor of two at a time: the new value must be from {min} to {max}"
            )
        })?;
    }

    stored_listeners::check_change(before, after)?;
    let config = BrokerConfig::new(after)?;
    if before.text("cordoned.log.dirs") != after.text("cordoned.log.dirs") {
        config.check_cordoned(&node_config::log_dirs(after))?;
    }
    check_assignment_intervals(before, after)?;
    check_copy_lag(before, after)?;
    Ok(check_local_retention(before, after)?)
}

/// Checks that a changed default lies within the bounds that a group's own value has.
fn check_assignment_intervals(before: &Layers, after: &Layers) -> Result<(), Conflict> {
    for kind in ["consumer", "share", "streams"] {
        let of_group = format!("{kind}.assignment.interval.ms");
        let setting = table::known(Scope::Broker, &format!("group.{of_group}"));
        let interval_ms = i64::from_value(after.value(setting));
        if interval_ms != i64::from_value(before.value(setting)) {
            check_bounds(after, &of_group, &interval_ms.to_string())?;
        }
    }
    Ok(())
}

/// Checks that a segment is copied to the tier before its local retention ends. A conflict that is
/// there already does not block other changes.
fn check_copy_lag(before: &Layers, after: &Layers) -> Result<(), Conflict> {
    for unit in ["ms", "bytes"] {
        let numbers = |layers: &Layers| {
            ["remote.copy.lag", "local.retention", "retention"].map(|what| {
                let setting = table::known(Scope::Broker, &format!("log.{what}.{unit}"));
                i64::from_value(layers.effective(setting))
            })
        };

        let [lag, local, all] = numbers(after);
        let kept_here = if local == SAME_AS_RETENTION {
            all
        } else {
            local
        };
        let fits = kept_here < 0 || lag <= kept_here;
        require(fits || numbers(before) == numbers(after), || {
            format!(
                "log.remote.copy.lag.{unit} ({lag}) must not be greater than the local retention ({kept_here})"
            )
        })?;
    }
    Ok(())
}

/// Checks that local retention does not exceed total retention. If the file already breaks this
/// rule, changes of other settings are still allowed.
fn check_local_retention(before: &Layers, after: &Layers) -> Result<(), Conflict> {
    for unit in ["ms", "bytes"] {
        let all = format!("log.retention.{unit}");
        let local = format!("log.local.retention.{unit}");
        let numbers = |layers: &Layers| {
            [&all, &local]
                .map(|name| i64::from_value(layers.effective(table::known(Scope::Broker, name))))
        };

        let [kept, kept_here] = numbers(after);
        let fits = kept < 0 || kept_here == SAME_AS_RETENTION || (0..=kept).contains(&kept_here);
        require(fits || numbers(before) == numbers(after), || {
            format!("{local} ({kept_here}) must not be greater than {all} ({kept})")
        })?;
    }
    Ok(())
}

fn check_group(layers: &Layers, edits: &[Edit], after: &Values) -> Result<(), Conflict> {
    for edit in edits {
        if let Some(value) = &edit.value {
            check_bounds(layers, &edit.name, value)?;
        }
    }

    for kind in ["consumer", "share", "streams"] {
        let session = format!("{kind}.session.timeout.ms");
        let heartbeat = format!("{kind}.heartbeat.interval.ms");
        let number = |name: &str| group_value(layers, after, name);
        require(number(&session) > number(&heartbeat), || {
            format!("{session} must be greater than {heartbeat}")
        })?;
    }
    check_names(layers, after)
}

/// Checks that a group's `kind.what` lies between the broker's `group.kind.min.what` and
/// `group.kind.max.what`, if the broker has these settings.
fn check_bounds(layers: &Layers, name: &str, value: &str) -> Result<(), Conflict> {
    let Some((kind, what)) = name.split_once('.') else {
        return Ok(());
    };
    // The bound of `streams.num.standby.replicas` is `group.streams.max.standby.replicas`.
    let what = what.strip_prefix("num.").unwrap_or(what);

    let bound = |which: &str| {
        let name = format!("group.{kind}.{which}.{what}");
        let setting = table::find(Scope::Broker, &name)?;
        Some((name, i64::from_value(layers.value(setting))))
    };

    let Ok(value) = value.trim().parse::<i64>() else {
        return Ok(());
    };
    for (bound, is_met) in [
        (bound("min"), i64::ge as fn(&i64, &i64) -> bool),
        (bound("max"), i64::le),
    ] {
        let Some((bound_name, bound)) = bound else {
            continue;
        };
        require(is_met(&value, &bound), || {
            let side = if value < bound { "at least" } else { "at most" };
            format!("{name} ({value}) must be {side} {bound}, the broker's {bound_name}")
        })?;
    }
    Ok(())
}

fn check_names(layers: &Layers, after: &Values) -> Result<(), Conflict> {
    let known = Vec::<String>::from_value(
        layers.value(table::known(Scope::Broker, "group.streams.assignors")),
    );
    let text = |name| {
        Some(String::from_value(
            table::known(Scope::Group, name)
                .parse(after.get(name)?)
                .ok()?,
        ))
    };

    if let Some(assignor) = text("streams.assignor.name") {
        require(known.contains(&assignor), || {
            format!(
                "streams.assignor.name is {assignor}, but group.streams.assignors are {}",
                known.join(", ")
            )
        })?;
    }

    let topic = text("errors.deadletterqueue.topic.name").unwrap_or_default();
    require(!topic.starts_with("__"), || {
        format!(
            "errors.deadletterqueue.topic.name ({topic}) must not start with __, as internal topics do"
        )
    })?;
    require(topic.is_empty() || is_topic_name(&topic), || {
        format!(
            "errors.deadletterqueue.topic.name ({topic}) is not a valid topic name; use at most \
             {TOPIC_NAME_BYTES_MAX} letters, digits, '.', '_' and '-'"
        )
    })
}

fn is_topic_name(name: &str) -> bool {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    name.len() <= TOPIC_NAME_BYTES_MAX && name.bytes().all(is_legal) && !matches!(name, "." | "..")
}

fn group_value(layers: &Layers, after: &Values, name: &str) -> i64 {
    let setting = table::known(Scope::Group, name);
    let own = after.get(name).and_then(|text| setting.parse(text).ok());
    match own.unwrap_or_else(|| topic_config::inherited(layers, setting)) {
        Value::Integer(number) => number,
        _ => 0,
    }
}
