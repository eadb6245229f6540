//! The bytes that workers embed in JoinGroup and SyncGroup: Kafka Connect's incremental cooperative protocol.
//!
//! Versions 1 (`compatible`) and 2 (`sessioned`) have the same fields.

use bytes::{Buf, BufMut};

use crate::job::{Job, Jobs};

/// The task number that stands for the connector itself.
const CONNECTOR: i32 = -1;

/// A worker's state when it joins.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Metadata {
    pub(super) url: String,
    pub(super) config_offset: i64,
    pub(super) jobs: Jobs,
}

/// The leader's answer to one worker: the changes to the jobs that it joined with.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Assignment {
    /// The leader was behind in the config topic, and all have to join again.
    pub(super) is_failed: bool,
    pub(super) leader: String,
    pub(super) leader_url: String,
    pub(super) config_offset: i64,
    pub(super) assigned: Jobs,
    pub(super) revoked: Jobs,
    /// Time until the jobs of a lost worker are given away; 0 if none wait.
    pub(super) delay_ms: i32,
}

impl Metadata {
    pub(super) fn encode(&self, version: i16) -> Vec<u8> {
        let current = Assignment {
            assigned: self.jobs.clone(),
            ..Assignment::default()
        }
        .encode(version);

        let mut out = version.to_be_bytes().to_vec();
        put_text(&mut out, &self.url);
        out.put_i64(self.config_offset);
        out.put_i32(current.len() as i32);
        out.extend(current);
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let rest = &mut bytes.get(2..)?;
        let url = text(rest)?;
        let config_offset = rest.try_get_i64().ok()?;
        let has_jobs = rest.try_get_i32().ok()? > 0;
        let jobs = if has_jobs {
            Assignment::decode(rest)?.assigned
        } else {
            Jobs::new()
        };

        Some(Self {
            url,
            config_offset,
            jobs,
        })
    }
}

impl Assignment {
    pub(super) fn encode(&self, version: i16) -> Vec<u8> {
        let mut out = version.to_be_bytes().to_vec();
        out.put_i16(self.is_failed.into());
        put_text(&mut out, &self.leader);
        put_text(&mut out, &self.leader_url);
        out.put_i64(self.config_offset);
        put_jobs(&mut out, &self.assigned);
        put_jobs(&mut out, &self.revoked);
        out.put_i32(self.delay_ms);
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let rest = &mut bytes.get(2..)?;
        Some(Self {
            is_failed: rest.try_get_i16().ok()? != 0,
            leader: text(rest)?,
            leader_url: text(rest)?,
            config_offset: rest.try_get_i64().ok()?,
            assigned: jobs(rest)?,
            revoked: jobs(rest)?,
            delay_ms: rest.try_get_i32().ok()?,
        })
    }
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    out.put_u16(text.len() as u16);
    out.put_slice(text.as_bytes());
}

fn put_jobs(out: &mut Vec<u8>, jobs: &Jobs) {
    let jobs: Vec<_> = jobs.iter().collect();
    let connectors: Vec<_> = jobs.chunk_by(|a, b| a.connector == b.connector).collect();
    out.put_i32(connectors.len() as i32);
    for jobs in connectors {
        put_text(out, &jobs[0].connector);
        out.put_i32(jobs.len() as i32);
        for job in jobs {
            out.put_i32(job.task.unwrap_or(CONNECTOR));
        }
    }
}

fn text(rest: &mut &[u8]) -> Option<String> {
    let length = usize::from(rest.try_get_u16().ok()?);
    String::from_utf8(rest.split_off(..length)?.to_vec()).ok()
}

fn jobs(rest: &mut &[u8]) -> Option<Jobs> {
    let mut jobs = Jobs::new();
    for _ in 0..rest.try_get_i32().ok()? {
        let connector = text(rest)?;
        for _ in 0..rest.try_get_i32().ok()? {
            let task = rest.try_get_i32().ok()?;
            jobs.insert(Job {
                connector: connector.clone(),
                task: (task != CONNECTOR).then_some(task),
            });
        }
    }
    Some(jobs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_is_read_back_and_damage_invents_no_jobs() {
        let jobs = [Job::connector("a"), Job::task("a", 0), Job::task("ü", 7)].into();
        let metadata = Metadata {
            url: "http://a:1/".to_owned(),
            config_offset: 9,
            jobs,
        };
        let bytes = metadata.encode(2);
        assert_eq!(Metadata::decode(&bytes), Some(metadata));
        for at in 0..bytes.len() {
            assert_eq!(Metadata::decode(&bytes[..at]), None);
            let mut damaged = bytes.clone();
            damaged[at] = 0x7f;
            assert!(Metadata::decode(&damaged).is_none_or(|read| read.jobs.len() <= 3));
        }
    }
}
