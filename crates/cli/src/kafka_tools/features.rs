//! `kafka-features`.

use std::collections::BTreeMap;

use klamm_backlog::Error;
use klamm_client::{Admin, AdminError, FeatureUpgrade, Features, Refusal};
use klamm_metadata::MetadataVersion;
use klamm_metadata::features::{
    ELIGIBLE_LEADER_REPLICAS_VERSION, FEATURES, Feature, GROUP_VERSION, KRAFT_VERSION,
    SHARE_VERSION, STREAMS_VERSION, TRANSACTION_VERSION,
};
use klamm_operations::features;
use klamm_protocol::VersionRange;

use super::cluster::{serving, versions_of};
use super::exceptions::message;
use super::flags::Flags;
use super::print;
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output;

pub(super) const OPTIONS: &str =
    "bootstrap-controller= node-id= feature= metadata= release-version= unsafe dry-run";

const METADATA: &str = MetadataVersion::FEATURE_NAME;

/// Each command, with the options that it takes beside those of the connection.
const COMMANDS: [(&str, &[&str]); 6] = [
    ("describe", &["node-id"]),
    (
        "upgrade",
        &["feature", "metadata", "release-version", "dry-run"],
    ),
    (
        "downgrade",
        &[
            "feature",
            "metadata",
            "release-version",
            "unsafe",
            "dry-run",
        ],
    ),
    ("disable", &["feature", "unsafe", "dry-run"]),
    ("version-mapping", &["release-version"]),
    ("feature-dependencies", &["feature"]),
];

/// The features in the order in which Kafka's tool lists them.
const LISTED: [&Feature; FEATURES.len()] = [
    &KRAFT_VERSION,
    &TRANSACTION_VERSION,
    &GROUP_VERSION,
    &ELIGIBLE_LEADER_REPLICAS_VERSION,
    &SHARE_VERSION,
    &STREAMS_VERSION,
];

type Levels = BTreeMap<String, i16>;

pub(super) async fn run(flags: &Flags) -> Result<(), Failure> {
    match command(flags)? {
        "describe" => describe(flags).await,
        "version-mapping" => version_mapping(flags),
        "feature-dependencies" => dependencies(flags),
        verb => change(flags, verb).await,
    }
}

/// Returns the command that is given, and refuses the options of the others.
fn command(flags: &Flags) -> Result<&'static str, Failure> {
    let Some((command, own)) = COMMANDS
        .into_iter()
        .find(|(name, _)| flags.words == [*name])
    else {
        let names = COMMANDS.map(|(name, _)| name).join(", ");
        return Err(Failure::new(format!("give exactly one of {names}")));
    };

    let mut options = COMMANDS.into_iter().flat_map(|(_, options)| options);
    match options.find(|option| flags.has(option) && !own.contains(option)) {
        Some(option) => Err(Failure::new(format!(
            "--{option} cannot be combined with {command}"
        ))),
        None => Ok(command),
    }
}

async fn describe(flags: &Flags) -> Result<(), Failure> {
    let admin = flags.admin()?;
    let features = match flags.number("node-id")? {
        Some(id) => of_node(flags, &admin, id).await?,
        None => admin.describe_features().await?,
    };

    let epoch = match features.finalized_epoch {
        ..0 => "-".to_owned(),
        epoch => epoch.to_string(),
    };
    print(features.supported.iter().map(|(name, range)| {
        let finalized = features.finalized.get(name).copied().unwrap_or(0);
        let [min, max, finalized] =
            [range.min, range.max, finalized].map(|level| shown(name, level));
        format!(
            "Feature: {name:<40}  SupportedMinVersion: {min:<15}  SupportedMaxVersion: {max:<15}  \
             FinalizedVersionLevel: {finalized:<15}  Epoch: {epoch}"
        )
    }))
}

async fn of_node(flags: &Flags, admin: &Admin, id: i32) -> Result<Features, Failure> {
    let Some(node) = serving(admin).await?.into_iter().find(|node| node.id == id) else {
        return Err(Failure::new(format!(
            "--node-id: node {id} is down or unknown; use --bootstrap-controller to query a controller"
        )));
    };
    let response = versions_of(flags, admin, &node).await?;

    let mut features = Features {
        finalized_epoch: response.finalized_features_epoch,
        ..Features::default()
    };
    for feature in &response.supported_features {
        let range = VersionRange {
            min: feature.min_version,
            max: feature.max_version,
        };
        features.supported.insert(feature.name.to_string(), range);
    }
    for feature in &response.finalized_features {
        features
            .finalized
            .insert(feature.name.to_string(), feature.max_version_level);
    }
    Ok(features)
}

fn shown(name: &str, level: i16) -> String {
    match MetadataVersion::from_level(level) {
        _ if name != METADATA => level.to_string(),
        Ok(version) => version.to_string(),
        Err(_) => format!("UNKNOWN {level}"),
    }
}

/// `verb` is `upgrade`, `downgrade` or `disable`.
async fn change(flags: &Flags, verb: &str) -> Result<(), Failure> {
    // A closed pipe would otherwise end the command with the status 0, whatever became of the change.
    output::outlive_reader();
    let admin = flags.admin()?;
    let levels = match flags.value("release-version")? {
        Some(_) if flags.has("metadata") || flags.has("feature") => {
            return Err(Failure::new(
                "--release-version cannot be combined with --metadata or --feature",
            ));
        }
        Some(name) => levels_of(release(name)?, verb),
        None => named_levels(flags, verb)?,
    };
    let direction = match verb {
        "upgrade" => FeatureUpgrade::Upgrade,
        _ if flags.has("unsafe") => FeatureUpgrade::UnsafeDowngrade,
        _ => FeatureUpgrade::SafeDowngrade,
    };

    let is_dry_run = flags.has("dry-run");
    let refused: BTreeMap<String, Refusal> =
        match features::change(&admin, &levels, direction, is_dry_run).await {
            Ok(()) => BTreeMap::new(),
            Err(Error::Refused(refused)) => refused.into_iter().collect(),
            // A refusal of the whole request is reported for each feature.
            Err(Error::Admin(AdminError::Refused { refusal, .. })) => levels
                .keys()
                .map(|name| (name.clone(), refusal.clone()))
                .collect(),
            Err(error) => return Err(error.into()),
        };

    print(levels.iter().map(|(name, level)| {
        let target = if verb == "disable" {
            String::new()
        } else {
            format!(" to {level}")
        };
        match refused.get(name).map(message) {
            Some(reason) if is_dry_run => format!("Can not {verb} {name}{target}. {reason}"),
            Some(reason) => format!("Could not {verb} {name}{target}. {reason}"),
            None if is_dry_run => format!("{name} can be {verb}d{target}."),
            None => format!("{name} was {verb}d{target}."),
        }
    }))?;
    match refused.len() {
        0 => Ok(()),
        count => Err(Failure::new(format!(
            "{count} out of {} operation(s) failed.",
            levels.len()
        ))),
    }
}

/// Returns the levels that a release starts with. An upgrade switches no feature off.
fn levels_of(version: MetadataVersion, verb: &str) -> Levels {
    let mut levels = Levels::from(
        FEATURES.map(|feature| (feature.name.to_owned(), feature.default_level(version))),
    );
    levels.insert(METADATA.to_owned(), version.level());
    levels.retain(|_, level| *level > 0 || verb != "upgrade");
    levels
}

/// Returns the levels of `--metadata` and `--feature`.
fn named_levels(flags: &Flags, verb: &str) -> Result<Levels, Failure> {
    let mut levels = Levels::new();
    if let Some(name) = flags.value("metadata")? {
        print([" `metadata` flag is deprecated and may be removed in a future release."])?;
        levels.insert(METADATA.to_owned(), release(name)?.level());
    }

    for text in flags.values(&["feature"]) {
        let (name, level) = match verb {
            "disable" => (text, 0),
            _ => name_and_level(text)?,
        };
        if levels.insert(name.to_owned(), level).is_some() {
            return Err(Failure::new(format!("{name} is given more than once")));
        }
    }

    if levels.is_empty() {
        return Err(Failure::new(format!("name a --feature to {verb}")));
    }
    Ok(levels)
}

fn name_and_level(text: &str) -> Result<(&str, i16), Failure> {
    text.split_once('=')
        .and_then(|(name, level)| Some((name.trim(), level.trim().parse().ok()?)))
        .ok_or_else(|| Failure::new(format!("--feature takes NAME=NUMBER, not '{text}'")))
}

fn release(name: &str) -> Result<MetadataVersion, Failure> {
    MetadataVersion::from_name(name).map_err(|error| Failure::new(error.to_string()))
}

fn version_mapping(flags: &Flags) -> Result<(), Failure> {
    let latest = MetadataVersion::LATEST.to_string();
    let name = flags.value("release-version")?.unwrap_or(&latest);
    let version = release(name)?;

    print([format!("{METADATA}={} ({name})", version.level())])?;
    print(LISTED.map(|feature| format!("{}={}", feature.name, feature.default_level(version))))
}

fn dependencies(flags: &Flags) -> Result<(), Failure> {
    flags.action(&["feature"])?;
    for text in flags.values(&["feature"]) {
        let (name, level) = name_and_level(text)?;
        print([dependency_of(name, level)?])?;
    }
    Ok(())
}

fn dependency_of(name: &str, level: i16) -> Result<String, Failure> {
    if name == METADATA {
        let version = MetadataVersion::from_level(level).context(|| "--feature".to_owned())?;
        return Ok(format!("{name}={level} ({version}) has no dependencies."));
    }

    let feature = Feature::from_name(name)
        .ok_or_else(|| Failure::new(format!("there is no feature {name}")))?;
    match feature.needs_metadata_version(level) {
        None => Err(Failure::new(format!("{level} is no level of {name}"))),
        Some(needed) if needed == MetadataVersion::MINIMUM.level() => {
            Ok(format!("{name}={level} has no dependencies."))
        }
        Some(needed) => Ok(format!(
            "{name}={level} requires:\n    {METADATA}={needed} ({})",
            shown(METADATA, needed)
        )),
    }
}
