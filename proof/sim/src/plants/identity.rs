//! Bugs that take one thing for another: a store for the cluster's, a segment for the log start, and the batches
//! of a later history for those that were read.

use std::path::Path;

use klamm_layout::names::{FileKind, TopicPartition, parse_file_name};
use klamm_log::disk::simulated::SimulatedDisk;
use klamm_log::disk::{self, Disk};
use klamm_protocol::ApiKey;
use klamm_protocol::messages::FetchResponse;

use super::rewrite::{alter, change};
use super::{Plant, Plants};
use crate::call::Call;
use crate::shape::LOG_DIRS;

impl Plants {
    /// Changes the disk before a node starts.
    pub(crate) fn before_start(&self, disk: &SimulatedDisk) {
        LOG_DIRS
            .iter()
            .for_each(|directory| self.rewrite_journal(disk, Path::new(directory)));
        if self.is(Plant::LogStartGuessed) {
            LOG_DIRS
                .iter()
                .for_each(|directory| guess_log_starts(disk, Path::new(directory)));
        }
    }

    pub(super) fn on_answer_under_way(&self, call: &Call, body: &mut Vec<u8>) {
        if call.key == ApiKey::Fetch && !call.is_from_node && self.strikes(Plant::AnswerChanged, 2)
        {
            change::<FetchResponse<'_>>(body, call.version, |response| {
                let partitions = response
                    .responses
                    .iter_mut()
                    .flat_map(|topic| &mut topic.partitions);
                partitions.for_each(|partition| alter(&mut partition.records));
            });
        }
    }
}

fn guess_log_starts(disk: &SimulatedDisk, directory: &Path) {
    let line = |folder: disk::Entry| {
        let TopicPartition { topic, partition } = TopicPartition::parse(&folder.name)?;
        let files = disk
            .list(&directory.join(&folder.name))
            .ok()
            .filter(|_| topic.starts_with("topic-"))?;
        let first = files
            .iter()
            .find_map(|file| match parse_file_name(&file.name)? {
                (base_offset, FileKind::Log, "") => Some(base_offset),
                _ => None,
            })?;
        Some(format!("{topic} {partition} {first}\n"))
    };
    let lines: Vec<_> = disk
        .list(directory)
        .into_iter()
        .flatten()
        .filter_map(line)
        .collect();
    if !lines.is_empty() {
        let text = format!("0\n{}\n{}", lines.len(), lines.concat());
        // A disk that refuses this only postpones the bug.
        let _ = disk::replace_file(
            disk,
            &directory.join("log-start-offset-checkpoint"),
            text.as_bytes(),
            true,
        );
    }
}
