//! Global transaction ids and sets of them, in MySQL's form and in MariaDB's.

use std::collections::BTreeMap;
use std::fmt;

use crate::mysql::wire::{Cursor, DecodeError, text};

/// A server's UUID, and a tag that is mostly empty.
pub(crate) type Origin = ([u8; 16], String);

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Gtid {
    MySql {
        origin: Origin,
        number: u64,
    },
    MariaDb {
        domain: u32,
        server: u32,
        number: u64,
    },
}

impl fmt::Display for Gtid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MySql {
                origin: (id, tag),
                number,
            } if tag.is_empty() => write!(f, "{}:{number}", Uuid(id)),
            Self::MySql {
                origin: (id, tag),
                number,
            } => write!(f, "{}:{tag}:{number}", Uuid(id)),
            Self::MariaDb {
                domain,
                server,
                number,
            } => write!(f, "{domain}-{server}-{number}"),
        }
    }
}

pub(crate) struct Uuid<'a>(pub(crate) &'a [u8; 16]);

impl fmt::Display for Uuid<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut digits = [b'-'; 36];
        let places = [0, 2, 4, 6, 9, 11, 14, 16, 19, 21, 24, 26, 28, 30, 32, 34];
        for (byte, at) in self.0.iter().zip(places) {
            digits[at] = b"0123456789abcdef"[usize::from(byte >> 4)];
            digits[at + 1] = b"0123456789abcdef"[usize::from(byte & 15)];
        }
        f.write_str(std::str::from_utf8(&digits).map_err(|_| fmt::Error)?)
    }
}

/// The transactions up to a position. A server fills only one of the two members.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct GtidSet {
    /// MySQL: sorted ranges that do not touch, each with its first and its last number.
    ranges: BTreeMap<Origin, Vec<(u64, u64)>>,
    /// MariaDB: the server and number of each domain's last transaction.
    domains: BTreeMap<u32, (u32, u64)>,
}

impl GtidSet {
    /// Parses a list of MySQL's `UUID:1-5:7:TAG:1-3` or of MariaDB's `DOMAIN-SERVER-NUMBER`. `None` if it is
    /// malformed.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut set = Self::default();
        for item in text
            .split(',')
            .map(str::trim)
            .filter(|item| !item.is_empty())
        {
            let Some((id, parts)) = item.split_once(':') else {
                let (domain, (server, number)) = parse_mariadb(item)?;
                // If several servers are listed for a domain, the highest number counts.
                if set
                    .domains
                    .get(&domain)
                    .is_none_or(|(_, last)| *last < number)
                {
                    set.domains.insert(domain, (server, number));
                }
                continue;
            };

            let mut origin = (
                u128::from_str_radix(&id.replace('-', ""), 16)
                    .ok()?
                    .to_be_bytes(),
                String::new(),
            );
            for part in parts.split(':') {
                if !part.starts_with(|c: char| c.is_ascii_digit()) {
                    // A tag applies to the ranges that follow it.
                    origin.1 = part.to_lowercase();
                    continue;
                }
                let (first, last) = part.split_once('-').unwrap_or((part, part));
                set.add_range(&origin, first.parse().ok()?, last.parse().ok()?);
            }
        }
        Some(set)
    }

    pub(crate) fn add(&mut self, gtid: &Gtid) {
        match gtid {
            Gtid::MySql { origin, number } => self.add_range(origin, *number, *number),
            Gtid::MariaDb {
                domain,
                server,
                number,
            } => {
                self.domains.insert(*domain, (*server, *number));
            }
        }
    }

    /// Adds a range, and merges it with those that it overlaps or touches.
    fn add_range(&mut self, origin: &Origin, mut first: u64, mut last: u64) {
        let ranges = self.ranges.entry(origin.clone()).or_default();
        ranges.retain(|&(from, to)| {
            let is_apart = to.saturating_add(1) < first || last.saturating_add(1) < from;
            if !is_apart {
                first = first.min(from);
                last = last.max(to);
            }
            is_apart
        });
        ranges.insert(
            ranges.partition_point(|(from, _)| *from < first),
            (first, last),
        );
    }

    /// Whether all transactions of `other` are in this set.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        let has = |origin, &(first, last): &(u64, u64)| {
            self.ranges
                .get(origin)
                .is_some_and(|own| own.iter().any(|(from, to)| *from <= first && last <= *to))
        };
        let has_domain = |(domain, (_, number)): (&u32, &(u32, u64))| {
            self.domains
                .get(domain)
                .is_some_and(|(_, own)| own >= number)
        };

        other
            .ranges
            .iter()
            .all(|(origin, ranges)| ranges.iter().all(|range| has(origin, range)))
            && other.domains.iter().all(has_domain)
    }

    /// Whether MariaDB's `gtid_binlog_state`, which has the last transaction of each domain and server, has these.
    pub(crate) fn is_within_state(&self, state: &str) -> bool {
        let logged = Vec::from_iter(
            state
                .split(',')
                .filter_map(|item| parse_mariadb(item.trim())),
        );
        self.domains.iter().all(|(domain, (server, number))| {
            logged.iter().any(|(logged_domain, (logged_server, last))| {
                logged_domain == domain && logged_server == server && last >= number
            })
        })
    }

    /// Returns MySQL's binary form.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let has_tags = self.ranges.keys().any(|(_, tag)| !tag.is_empty());
        let count = self.ranges.len() as u64;
        // With tags, the first and the last byte of the head mark the format.
        let head = if has_tags {
            1 << 56 | count << 8 | 1
        } else {
            count
        };
        let mut bytes = Vec::from(head.to_le_bytes());

        for ((id, tag), ranges) in &self.ranges {
            bytes.extend(id);
            if has_tags {
                bytes.push((tag.len() << 1) as u8);
                bytes.extend(tag.bytes());
            }
            let bounds = ranges
                .iter()
                .flat_map(|(first, last)| [*first, last.saturating_add(1)]);
            bytes.extend(
                [ranges.len() as u64]
                    .into_iter()
                    .chain(bounds)
                    .flat_map(u64::to_le_bytes),
            );
        }
        bytes
    }

    pub(crate) fn decode(mut bytes: Cursor<'_>) -> Result<Self, DecodeError> {
        let mut set = Self::default();
        let head = bytes.little(8)?;
        let has_tags = head >> 56 == 1;
        let count = if has_tags { head << 8 >> 16 } else { head };

        for _ in 0..count {
            let id = bytes.array()?;
            let tag_length = if has_tags { bytes.varying()? } else { 0 };
            let origin = (id, text(bytes.take(tag_length as usize)?));
            for _ in 0..bytes.little(8)? {
                set.add_range(
                    &origin,
                    bytes.little(8)?,
                    bytes.little(8)?.saturating_sub(1),
                );
            }
        }
        Ok(set)
    }
}

/// Parses `DOMAIN-SERVER-NUMBER`.
fn parse_mariadb(item: &str) -> Option<(u32, (u32, u64))> {
    let (domain, rest) = item.split_once('-')?;
    let (server, number) = rest.split_once('-')?;
    Some((
        domain.parse().ok()?,
        (server.parse().ok()?, number.parse().ok()?),
    ))
}

impl fmt::Display for GtidSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        let mut previous = None;
        for ((id, tag), ranges) in &self.ranges {
            if previous.replace(id) != Some(id) {
                write!(f, "{}{}", std::mem::replace(&mut separator, ","), Uuid(id))?;
            }
            if !tag.is_empty() {
                write!(f, ":{tag}")?;
            }
            for (first, last) in ranges {
                write!(f, ":{first}-{last}")?;
            }
        }

        for (domain, (server, number)) in &self.domains {
            write!(f, "{separator}{domain}-{server}-{number}")?;
            separator = ",";
        }
        Ok(())
    }
}
