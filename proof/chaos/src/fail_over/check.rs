//! The figures of one fail-over, and the promises that it broke.

use std::collections::BTreeSet;

use super::clients::{Kind, Offsets, Record, ends};

pub(super) struct History {
    /// The records that the source acknowledged.
    pub(super) acknowledged: Vec<Record>,
    /// The target's records before its promotion.
    pub(super) copied: Vec<Record>,
    /// The records that the target acknowledged afterwards.
    pub(super) added: Vec<Record>,
    /// The target's records in the end.
    pub(super) log: Vec<Record>,
    pub(super) readings: Vec<Reading>,
}

/// The records that one consumer got from each cluster.
pub(super) struct Reading {
    pub(super) kind: Kind,
    pub(super) before: Vec<Record>,
    /// The group's offsets on the target, or the application's own.
    pub(super) resumes_at: Offsets,
    pub(super) after: Vec<Record>,
}

impl History {
    /// Returns how many acknowledged records were not copied, and then how many each consumer read twice.
    pub(super) fn figures(&self) -> Vec<usize> {
        let not_copied = values(&self.acknowledged)
            .difference(&values(&self.log))
            .count();
        std::iter::once(not_copied)
            .chain(self.readings.iter().map(Reading::repeated))
            .collect()
    }

    pub(super) fn faults(&self, is_exact: bool) -> Vec<String> {
        let log: BTreeSet<_> = self.log.iter().collect();
        let copied_ends = ends(&self.copied, Offsets::default());
        let same = self
            .acknowledged
            .iter()
            .filter(|it| is_exact && it.offset < copied_ends[it.partition]);
        let lost = self
            .copied
            .iter()
            .chain(&self.added)
            .chain(same)
            .find(|it| !log.contains(it));
        let mut faults = Vec::from_iter(lost.map(|record| format!("the target lacks {record:?}")));
        if is_exact && values(&self.log).len() < self.log.len() {
            faults.push("the target has a record twice".to_owned());
        }
        for reading @ Reading {
            kind,
            before,
            resumes_at,
            after,
        } in &self.readings
        {
            let read = &values(before) | &values(after);
            faults.extend(
                self.log
                    .iter()
                    .find(|it| !read.contains(&it.value))
                    .map(|it| format!("{kind:?} skipped {it:?}")),
            );
            let mut got = after.clone();
            got.sort_by_key(|record| record.partition);
            if is_exact
                && !self
                    .log
                    .iter()
                    .filter(|it| it.offset >= resumes_at[it.partition])
                    .eq(&got)
            {
                faults.push(format!(
                    "{kind:?} did not read exactly the records from {resumes_at:?} on"
                ));
            }
            if *kind == Kind::OwnOffsets && reading.repeated() > 0 {
                faults.push(format!(
                    "{kind:?} read {} records twice",
                    reading.repeated()
                ));
            }
        }
        faults
    }
}

impl Reading {
    fn repeated(&self) -> usize {
        let mut seen = values(&self.before);
        self.after
            .iter()
            .filter(|record| !seen.insert(record.value))
            .count()
    }
}

fn values(records: &[Record]) -> BTreeSet<u64> {
    records.iter().map(|record| record.value).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(log: &[i64], resumes_at: i64, after: &[i64]) -> History {
        let records = |offsets: &[i64]| {
            offsets
                .iter()
                .map(|&offset| Record {
                    partition: 0,
                    offset,
                    value: offset as u64,
                })
                .collect()
        };
        let reading = Reading {
            kind: Kind::OwnOffsets,
            before: records(&[0]),
            resumes_at: [resumes_at, 0, 0],
            after: records(after),
        };
        History {
            acknowledged: records(&[0, 1, 2, 3]),
            copied: records(log),
            added: Vec::new(),
            log: records(log),
            readings: vec![reading],
        }
    }

    #[test]
    fn holes_skips_and_repeats_are_found() {
        let fine = history(&[0, 1, 2], 1, &[1, 2]);
        assert_eq!(
            (fine.faults(true), fine.figures()),
            (Vec::new(), vec![1, 0])
        );
        assert!(history(&[0, 2], 1, &[2]).faults(true)[0].contains("lacks"));
        assert!(history(&[0, 1, 2], 2, &[2]).faults(true)[0].contains("skipped"));
        assert!(history(&[0, 1, 2], 0, &[0, 1, 2]).faults(true)[0].contains("twice"));
        assert!(history(&[0, 1, 2], 1, &[2, 1]).faults(true)[0].contains("exactly"));
    }
}
