//! Finds restore points among the manifests of a backup location.
//!
//! A manifest describes the cluster at one time, and manifests are numbered without gaps. The last manifest of each
//! round of a backup is a restore point. The others only save the round's progress.

use std::fmt;
use std::str::FromStr;

use serde::Serialize;

use crate::cluster::abridged;
use crate::format::{self, Manifest};
use crate::store::Store;
use crate::{Error, Work};

/// The state that a restore brings back.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Moment {
    /// The newest restore point.
    #[default]
    Newest,
    /// The manifest with this number.
    Point(u64),
    /// This time, in milliseconds since 1970.
    Time(i64),
}

/// A manifest, as a list shows it.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct Point {
    /// The manifest's number.
    pub number: u64,
    /// The time that it restores.
    pub taken_ms: i64,
    /// Whether its round has ended. Otherwise it only saves progress.
    pub is_point: bool,
    /// The number of its topics.
    pub topics: usize,
    /// The number of its groups.
    pub groups: usize,
    /// The bytes of the objects of batches that it names.
    pub bytes: u64,
    /// A sentence for each part that it lacks.
    pub lacks: Vec<String>,
    /// The losses in the cluster that were noticed since the point before.
    pub notices: Vec<String>,
}

/// Returns the newest `count` restore points, the oldest first. The newest manifest is included
/// even if it is no restore point.
pub fn points(store: Store, count: usize) -> Work<'static, Vec<Point>> {
    Box::pin(async move {
        required_cluster_id(&store).await?;
        let numbers = store.checked_numbers().await?;

        let mut points = Vec::new();
        let mut next = numbers.last().copied();
        while let Some(number) = next.filter(|number| points.len() < count && *number >= numbers[0])
        {
            let manifest = store.manifest(number).await?;
            next = manifest
                .earlier_point
                .map(|(earlier, _)| earlier)
                .filter(|earlier| *earlier < number);
            points.push(Point::of(&manifest));
        }

        points.reverse();
        Ok(points)
    })
}

impl Point {
    pub(crate) fn of(manifest: &Manifest) -> Self {
        let since = manifest.earlier_point.map_or(0, |(number, _)| number);
        let notices = manifest
            .notices
            .iter()
            .filter(|notice| notice.number > since);
        Self {
            number: manifest.number,
            taken_ms: manifest.taken_ms,
            is_point: manifest.is_point,
            topics: manifest.topics.len(),
            groups: manifest.groups.len(),
            bytes: manifest.bytes(),
            lacks: abridged(manifest.lacks()),
            notices: notices.map(|notice| notice.text.clone()).collect(),
        }
    }
}

pub(crate) async fn required_cluster_id(store: &Store) -> Result<String, Error> {
    let none = || {
        Error::Refused(format!(
            "{} holds no backup: it has no object {}",
            store.location,
            format::MARKER
        ))
    };
    store.cluster_id().await?.ok_or_else(none)
}

/// Returns the newest restore point.
pub(crate) async fn newest(store: &Store) -> Result<Manifest, Error> {
    let Some(number) = store.checked_numbers().await?.pop() else {
        return Err(Error::Refused(format!(
            "the backup is incomplete: {} is missing",
            format::manifest_key(1)
        )));
    };

    let manifest = store.manifest(number).await?;
    match manifest.newest_point() {
        Some(_) if manifest.is_point => Ok(manifest),
        Some((point, _)) => store.manifest(point).await,
        None => Err(Error::Refused(format!(
            "the backup is incomplete: its first pass has not finished, and {} only records its progress; run the \
             backup again, or restore what it has with --point {number} --partial",
            format::manifest_key(number)
        ))),
    }
}

pub(crate) async fn numbered(store: &Store, number: u64) -> Result<Manifest, Error> {
    let numbers = store.numbers().await?;
    match numbers.first().zip(numbers.last()) {
        Some((first, last)) if !(first..=last).contains(&&number) => Err(Error::Refused(format!(
            "there is no {}; the backup has restore points {first} to {last}",
            format::manifest_key(number)
        ))),
        _ => store.manifest(number).await,
    }
}

/// Returns the last restore point up to a time, and the first after it.
pub(crate) async fn around(
    store: &Store,
    time_ms: i64,
) -> Result<(Option<Manifest>, Option<Manifest>), Error> {
    let numbers = store.checked_numbers().await?;
    let (Some(&first), Some(&last)) = (numbers.first(), numbers.last()) else {
        return Ok((None, None));
    };
    let newest = store.manifest(last).await?;

    // Searching by number, and not in the list, lets a lost manifest fail the search instead of changing it.
    let mut low = first;
    let mut high = last + 1;
    let mut point = None;
    while low < high {
        let middle = store.manifest(low.midpoint(high)).await?;
        // The newest manifest knows all corrections of the clock, and the corrected times never fall.
        if newest.time_of(&middle) <= time_ms {
            low = middle.number + 1;
            point = middle.newest_point();
        } else {
            high = middle.number;
        }
    }

    // Retention has deleted a point whose number is below `first`.
    let before = match point.filter(|(number, _)| *number >= first) {
        Some((number, _)) => Some(store.manifest(number).await?),
        None => None,
    };

    // The search has ended at the first manifest after the time, which need not be a restore point.
    for number in low..=last {
        let manifest = store.manifest(number).await?;
        if manifest.is_point {
            return Ok((before, Some(manifest)));
        }
    }
    Ok((before, None))
}

/// The form that the mirror state of a topic has while the topic is restored.
impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Newest => f.write_str("newest"),
            Self::Point(number) => write!(f, "point-{number}"),
            Self::Time(ms) => write!(f, "time-{ms}"),
        }
    }
}

impl FromStr for Moment {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        match text.split_once('-') {
            Some(("point", number)) => number.parse().map(Self::Point).map_err(drop),
            Some(("time", ms)) => ms.parse().map(Self::Time).map_err(drop),
            _ => (text == "newest").then_some(Self::Newest).ok_or(()),
        }
    }
}
