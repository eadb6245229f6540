//! `klamm log verify`: partitions' folders, or the segments in the remote store.
//!
//! The catalog is the cluster's list of remote segments, read from `__remote_log_metadata`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use klamm_broker::segment_objects;
use klamm_client::{Admin, IsolationLevel, OffsetSpec, Topic, TopicPartition};
use klamm_config::RemoteConfig;
use klamm_config::load::{Options, load};
use klamm_layout::objects::{parse_segment_folder, partition_folder};
use klamm_layout::store::{RemoteStore, StoreError};
use klamm_log::disk::{Disk, RealDisk};
use klamm_log::remote::SegmentReader;
use klamm_metadata::TopicIdPartition;
use klamm_operations::units::shown_bytes;
use klamm_replica::tier::{Catalog, RemoteLog};
use serde_json::json;

use super::dump::verify_folder;
use super::findings::Report;
use super::index::unreadable;
use crate::commands::start::all_problems;
use crate::commands::topic::remote_catalog::read_catalog;
use crate::connection::Connection;
use crate::terminal::advice::sort_out;
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::Output;
use crate::terminal::topic_patterns::topics_matching;

const EXAMPLES: &str = "\
Examples:
  # the log directories of a stopped broker
  klamm log verify klamm-data
  # all remote segments of a running cluster, or those of some topics
  klamm log verify --remote --config server.properties
  klamm log verify --remote --config server.properties orders '^payments-'

With --remote, the command gets the segment list from the cluster and downloads
each segment from the object store. Nothing is changed. The exit code is 1 if
any line begins with WRONG.";

/// Check checksums, offsets and indexes of partitions, on disk or in tiered storage
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Verify {
    /// Directories; with --remote, topic names or ^PATTERN (all topics if omitted)
    #[arg(value_name = "DIR|TOPIC", required_unless_present = "remote")]
    names: Vec<String>,

    /// Check the segments in tiered storage
    #[arg(long)]
    remote: bool,

    /// A broker's server.properties, for its klamm.remote.* settings
    #[arg(short, long, value_name = "FILE", requires = "remote")]
    config: Option<PathBuf>,

    /// A klamm.remote.* setting; may be repeated
    #[arg(short, long, value_name = "NAME=VALUE", requires = "remote")]
    set: Vec<String>,

    /// Print each line as a JSON object
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Verify {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let mut report = Report::new(Output::stdout(), self.json);
        if self.remote {
            self.verify_remote(&mut report).await?;
        } else {
            for folder in &self.names {
                if verify_below(&mut report, Path::new(folder))? == 0 {
                    return Err(Failure::new(format!(
                        "{folder} contains no partition files"
                    )));
                }
                report.note_journal(Path::new(folder))?;
            }
        }
        report.finish()
    }

    async fn verify_remote(&self, report: &mut Report) -> Result<(), Failure> {
        let options = Options {
            file: self.config.clone(),
            set: self.set.clone(),
            ..Options::default()
        };
        let config = RemoteConfig::new(&load(&options).map_err(all_problems)?.layers);
        let store = klamm_remote::open(&config)
            .context(|| "neither --config nor --set specifies a remote store".to_owned())?;

        let admin = self.connection.admin()?;
        let mut partitions = BTreeMap::new();
        for topic in self.topics(&admin).await? {
            for partition in topic.partitions.iter().map(|partition| partition.index) {
                partitions.insert(
                    TopicPartition::new(&topic.name, partition),
                    TopicIdPartition {
                        topic_id: topic.id,
                        partition,
                    },
                );
            }
        }

        // The catalog is read after the local starts, so it has every segment that was evicted from the disks before
        // them. The log starts are read last, so they lie beyond every segment that retention has taken from the
        // catalog.
        let local_starts = offsets(&admin, &partitions, OffsetSpec::EarliestLocal).await?;
        let catalog = read_catalog(&self.connection).await?;
        let starts = offsets(&admin, &partitions, OffsetSpec::Earliest).await?;
        let cluster_id = admin
            .describe_cluster(/* include_fenced */ false)
            .await?
            .cluster_id;
        let remote = Remote {
            store,
            cluster_id,
            catalog,
            connection: &self.connection,
        };

        for (name, id) in &partitions {
            // `offsets` has failed for any refused partition, so only one that an answer omits is skipped.
            let Some((start, local_start)) = starts.get(name).zip(local_starts.get(name)) else {
                continue;
            };
            // A partition has a home in the metadata topic once that has a record of it.
            if remote.catalog.home(*id).is_some() {
                remote.verify(report, name, *id).await?;
            } else if !self.names.is_empty() {
                report.line(format!("{name}: no remote segments"))?;
            }

            let reached = covered_to(remote.catalog.log(*id), *start);
            if reached < *local_start {
                report.problem(format!(
                    "offset {reached} of {name} is neither local nor in a remote segment"
                ))?;
            }
        }
        Ok(())
    }

    async fn topics(&self, admin: &Admin) -> Result<Vec<Arc<Topic>>, Failure> {
        if self.names.is_empty() {
            return Ok(admin.list_topics(false).await?);
        }
        let described = admin
            .describe_topics(&topics_matching(admin, &self.names).await?)
            .await?;
        let (found, missing) = sort_out(described, |name| format!("topic {name}"));
        missing.map(|()| found.into_iter().map(|(_, topic)| topic).collect())
    }
}

/// Returns how many partitions there are in and below a folder.
fn verify_below(report: &mut Report, folder: &Path) -> Result<usize, Failure> {
    let entries = RealDisk
        .list(folder)
        .map_err(|error| unreadable(folder, &error))?;
    if entries
        .iter()
        .any(|entry| klamm_layout::names::parse_file_name(&entry.name).is_some())
    {
        report.file(folder)?;
        return verify_folder(report, folder).map(|()| 1);
    }

    entries
        .iter()
        .filter(|entry| entry.is_dir)
        .map(|entry| verify_below(report, &folder.join(&entry.name)))
        .sum()
}

async fn offsets(
    admin: &Admin,
    partitions: &BTreeMap<TopicPartition, TopicIdPartition>,
    spec: OffsetSpec,
) -> Result<BTreeMap<TopicPartition, i64>, Failure> {
    let mut asked = BTreeMap::new();
    asked.extend(partitions.keys().map(|name| (name.clone(), spec)));
    let listed = admin
        .list_offsets(&asked, IsolationLevel::ReadUncommitted)
        .await?;

    let (found, missing) = sort_out(listed, |name| format!("partition {name}"));
    missing.map(|()| {
        found
            .into_iter()
            .map(|(name, at)| (name, at.offset.unwrap_or(0)))
            .collect()
    })
}

/// Returns the offset up to which the remote segments cover the log from `start` without a gap.
fn covered_to(log: &RemoteLog, start: i64) -> i64 {
    log.copied_beyond(start).fold(start, |end, next| {
        if next.offsets.start <= end {
            next.offsets.end
        } else {
            end
        }
    })
}

struct Remote<'a> {
    store: Arc<dyn RemoteStore>,
    cluster_id: String,
    catalog: Catalog,
    connection: &'a Connection,
}

impl Remote<'_> {
    /// Downloads and checks a partition's remote segments, and names the store's folders that the catalog lacks.
    async fn verify(
        &self,
        report: &mut Report,
        name: &TopicPartition,
        id: TopicIdPartition,
    ) -> Result<(), Failure> {
        let folder = partition_folder(&self.cluster_id, &name.topic, id.partition, id.topic_id);
        let mut unlisted = self
            .store
            .folders(&folder)
            .await
            .context(|| name.to_string())?;

        let mut count = 0;
        let mut bytes = 0;
        let mut faults = BTreeMap::new();
        // The segments beyond offset 0 are all whose upload has finished.
        for segment in self.catalog.log(id).copied_beyond(0) {
            let objects = segment_objects(&self.cluster_id, &name.topic, id, segment);
            match SegmentReader::new(&objects, &*self.store).verify().await {
                Ok(()) => {
                    count += 1;
                    bytes += segment.bytes();
                }
                // A store that refuses or does not answer says nothing about the segment. The other errors mean a
                // missing or damaged object.
                Err(StoreError::Failed(reason)) => return Err(Failure::new(reason)),
                Err(fault) => _ = faults.insert(segment.id, fault),
            }
        }

        let text = format!(
            "{name}: {count} intact remote segments, {}",
            shown_bytes(bytes)
        );
        report.entry(text, || {
            json!({ "type": "remote", "topic": *name.topic, "partition": name.partition, "segments": count, "bytes": bytes })
        })?;

        keep_unlisted(&mut unlisted, self.catalog.log(id));
        if !faults.is_empty() || !unlisted.is_empty() {
            // The cluster may have copied and removed segments meanwhile, so a fresh catalog
            // decides what is reported.
            let now = read_catalog(self.connection).await?;
            for fault in now
                .log(id)
                .copied_beyond(0)
                .filter_map(|segment| faults.get(&segment.id))
            {
                report.problem(fault.to_string())?;
            }
            keep_unlisted(&mut unlisted, now.log(id));
            for segment_folder in &unlisted {
                report.line(format!(
                    "  not listed in the remote log metadata: {segment_folder:?} in {folder}"
                ))?;
            }
        }
        report.output.flush()
    }
}

fn keep_unlisted(folders: &mut Vec<String>, log: &RemoteLog) {
    let mut listed = BTreeSet::new();
    listed.extend(log.segments().map(|(segment, _)| segment.id));
    folders.retain(|name| parse_segment_folder(name).is_none_or(|(_, id)| !listed.contains(&id)));
}
