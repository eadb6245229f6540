//! Share sessions: which partitions each member fetches.
//!
//! A member names its partitions once; later requests carry changes only, and answers only partitions
//! with something new. A session belongs to a member of a group and to the connection on which it was
//! opened. With either gone, what the member has acquired is to be released.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use klamm_protocol::{ErrorCode, Uuid};

/// The epoch of a request that opens a session.
const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request that closes its session.
const FINAL_EPOCH: i32 = -1;

/// A member of a share group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareSessionKey {
    /// The group.
    pub group_id: Arc<str>,
    /// The member.
    pub member_id: Arc<str>,
}

/// A partition in a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionPartition {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition's index.
    pub partition: i32,
}

/// The share sessions of a broker.
#[derive(Debug)]
pub struct ShareSessions {
    sessions_max: usize,
    sessions: BTreeMap<ShareSessionKey, Session>,
}

#[derive(Debug)]
struct Session {
    connection_id: u64,
    /// The epoch that the next request must carry.
    next_epoch: i32,
    /// Whether a request with the final epoch has arrived.
    is_closing: bool,
    /// In the order in which they are served; a partition's place is in `places`.
    partitions: BTreeMap<u64, CachedSharePartition>,
    places: BTreeMap<SessionPartition, u64>,
    next_place: u64,
}

#[derive(Debug)]
struct CachedSharePartition {
    partition: SessionPartition,
    /// Whether the next answer names the partition, with records or without.
    is_due: bool,
}

impl ShareSessions {
    /// No sessions, with room for `sessions_max` (`group.share.max.share.sessions`).
    #[must_use]
    pub fn new(sessions_max: usize) -> Self {
        Self {
            sessions_max,
            sessions: BTreeMap::new(),
        }
    }

    /// Begins a ShareFetch and returns the partitions that it fetches. A request that closes the session
    /// fetches none.
    ///
    /// # Errors
    /// `SHARE_SESSION_NOT_FOUND`, `INVALID_SHARE_SESSION_EPOCH`, `SHARE_SESSION_LIMIT_REACHED`, or
    /// `INVALID_REQUEST` where a request opens a session and acknowledges at once.
    pub fn fetch(
        &mut self,
        key: &ShareSessionKey,
        epoch: i32,
        partitions: &[SessionPartition],
        forgotten: &[SessionPartition],
        has_acknowledgements: bool,
        connection_id: u64,
    ) -> Result<Vec<SessionPartition>, ErrorCode> {
        match epoch {
            // The session stays until the caller calls `close`.
            FINAL_EPOCH => self.begin_to_close(key).map(|()| Vec::new()),
            INITIAL_EPOCH if has_acknowledgements => Err(ErrorCode::INVALID_REQUEST),
            INITIAL_EPOCH => {
                self.sessions.remove(key);
                if self.sessions.len() >= self.sessions_max {
                    return Err(ErrorCode::SHARE_SESSION_LIMIT_REACHED);
                }

                let mut session = Session::new(connection_id);
                // The first response names all partitions anyway.
                session.add(partitions, /* is_due */ false);
                let all = session.all();
                self.sessions.insert(key.clone(), session);
                Ok(all)
            }
            _ => {
                let session = self.next(key, epoch)?;
                session.add(partitions, /* is_due */ true);
                for partition in forgotten {
                    session.forget(partition);
                }
                Ok(session.all())
            }
        }
    }

    /// Begins a ShareAcknowledge.
    ///
    /// # Errors
    /// `SHARE_SESSION_NOT_FOUND` or `INVALID_SHARE_SESSION_EPOCH`.
    pub fn acknowledge(&mut self, key: &ShareSessionKey, epoch: i32) -> Result<(), ErrorCode> {
        match epoch {
            INITIAL_EPOCH => Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH),
            FINAL_EPOCH => self.begin_to_close(key),
            _ => self.next(key, epoch).map(|_| ()),
        }
    }

    /// Records a partition's answer. Returns whether the response to a request with this epoch
    /// names the partition.
    pub fn answered(
        &mut self,
        key: &ShareSessionKey,
        epoch: i32,
        partition: SessionPartition,
        has_records: bool,
        is_error: bool,
    ) -> bool {
        let is_full = epoch == INITIAL_EPOCH;
        let Some(session) = self.sessions.get_mut(key) else {
            return true;
        };
        let cached = session
            .places
            .get(&partition)
            .and_then(|place| session.partitions.get_mut(place));
        let Some(cached) = cached else { return true };

        let is_named = is_full || has_records || is_error || cached.is_due;
        // After an error the partition is named even if it has nothing: the error is over.
        cached.is_due = is_error;
        is_named
    }

    /// Moves the partitions that a fetch has `served` with records behind the others. They are
    /// given in the fetch's order. The first could take the most records, so it goes last.
    pub fn rotate(&mut self, key: &ShareSessionKey, served: &[SessionPartition]) {
        if let Some(session) = self.sessions.get_mut(key)
            && let Some((first, others)) = served.split_first()
        {
            for partition in others.iter().chain([first]) {
                session.move_to_end(partition);
            }
        }
    }

    /// Whether the member has asked to close its present session. It may have opened another one
    /// while its final request waited for the share coordinator.
    #[must_use]
    pub fn is_closing(&self, key: &ShareSessionKey) -> bool {
        let session = self.sessions.get(key);
        session.is_some_and(|session| session.is_closing)
    }

    /// Ends a session and returns its partitions; `None` if there is none.
    pub fn close(&mut self, key: &ShareSessionKey) -> Option<Vec<SessionPartition>> {
        self.sessions.remove(key).map(|session| session.all())
    }

    /// Ends the sessions that were opened on a connection.
    pub fn disconnected(
        &mut self,
        connection_id: u64,
    ) -> Vec<(ShareSessionKey, Vec<SessionPartition>)> {
        let is_gone =
            |_: &ShareSessionKey, session: &mut Session| session.connection_id == connection_id;
        let gone = self.sessions.extract_if(.., is_gone);
        gone.map(|(key, session)| (key, session.all())).collect()
    }

    /// Whether a member of the group has a session.
    #[must_use]
    pub fn has_group(&self, group_id: &str) -> bool {
        let first = ShareSessionKey {
            group_id: group_id.into(),
            member_id: "".into(),
        };
        let mut from_first = self.sessions.range(first..);
        from_first
            .next()
            .is_some_and(|(key, _)| &*key.group_id == group_id)
    }

    /// How many sessions there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// True when there are no sessions.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    fn begin_to_close(&mut self, key: &ShareSessionKey) -> Result<(), ErrorCode> {
        let session = self.sessions.get_mut(key);
        session
            .ok_or(ErrorCode::SHARE_SESSION_NOT_FOUND)?
            .is_closing = true;
        Ok(())
    }

    fn next(&mut self, key: &ShareSessionKey, epoch: i32) -> Result<&mut Session, ErrorCode> {
        let session = self
            .sessions
            .get_mut(key)
            .ok_or(ErrorCode::SHARE_SESSION_NOT_FOUND)?;
        if session.next_epoch != epoch {
            return Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH);
        }
        session.next_epoch = epoch.checked_add(1).unwrap_or(1);
        Ok(session)
    }
}

impl Session {
    fn new(connection_id: u64) -> Self {
        let partitions = BTreeMap::new();
        let places = BTreeMap::new();
        Self {
            connection_id,
            next_epoch: 1,
            is_closing: false,
            partitions,
            places,
            next_place: 0,
        }
    }

    fn add(&mut self, partitions: &[SessionPartition], is_due: bool) {
        for partition in partitions {
            if let Entry::Vacant(place) = self.places.entry(*partition) {
                place.insert(self.next_place);
                self.partitions.insert(
                    self.next_place,
                    CachedSharePartition {
                        partition: *partition,
                        is_due,
                    },
                );
                self.next_place += 1;
            }
        }
    }

    fn move_to_end(&mut self, partition: &SessionPartition) {
        if let Some(place) = self.places.remove(partition)
            && let Some(cached) = self.partitions.remove(&place)
        {
            self.add(&[cached.partition], cached.is_due);
        }
    }

    fn forget(&mut self, partition: &SessionPartition) {
        if let Some(place) = self.places.remove(partition) {
            self.partitions.remove(&place);
        }
    }

    fn all(&self) -> Vec<SessionPartition> {
        self.partitions
            .values()
            .map(|cached| cached.partition)
            .collect()
    }
}
