//! The share sessions of a broker. Each has its own lock, so only opening or closing a session
//! excludes the requests of other members.

use std::collections::BTreeMap;

use klamm_protocol::ErrorCode;
use klamm_replica::share::{SessionPartition, ShareSessionKey, ShareSessions};
use parking_lot::{Mutex, RwLock};

/// The epoch of a request that opens a session.
const INITIAL_EPOCH: i32 = 0;

pub(crate) struct Sessions {
    sessions_max: usize,
    open: RwLock<BTreeMap<ShareSessionKey, Session>>,
}

struct Session {
    connection_id: u64,
    /// Holds exactly this session.
    machine: Mutex<ShareSessions>,
}

impl Sessions {
    pub(super) fn new(sessions_max: usize) -> Self {
        Self {
            sessions_max,
            open: RwLock::default(),
        }
    }

    /// See [`ShareSessions::fetch`].
    pub(crate) fn fetch(
        &self,
        key: &ShareSessionKey,
        epoch: i32,
        partitions: &[SessionPartition],
        forgotten: &[SessionPartition],
        has_acknowledgements: bool,
        connection_id: u64,
    ) -> Result<Vec<SessionPartition>, ErrorCode> {
        let fetch = |machine: &mut ShareSessions| {
            machine.fetch(
                key,
                epoch,
                partitions,
                forgotten,
                has_acknowledgements,
                connection_id,
            )
        };
        if epoch != INITIAL_EPOCH {
            return self.with(key, fetch);
        }

        let mut machine = ShareSessions::new(1);
        let fetched = fetch(&mut machine)?;
        let mut open = self.open.write();
        if open.len() >= self.sessions_max && !open.contains_key(key) {
            return Err(ErrorCode::SHARE_SESSION_LIMIT_REACHED);
        }
        let session = Session {
            connection_id,
            machine: Mutex::new(machine),
        };
        open.insert(key.clone(), session);
        Ok(fetched)
    }

    /// See [`ShareSessions::acknowledge`].
    pub(crate) fn acknowledge(&self, key: &ShareSessionKey, epoch: i32) -> Result<(), ErrorCode> {
        self.with(key, |machine| machine.acknowledge(key, epoch))
    }

    /// See [`ShareSessions::answered`].
    pub(crate) fn answered(
        &self,
        key: &ShareSessionKey,
        epoch: i32,
        partition: SessionPartition,
        has_records: bool,
        is_error: bool,
    ) -> bool {
        self.with(key, |machine| {
            machine.answered(key, epoch, partition, has_records, is_error)
        })
    }

    /// See [`ShareSessions::rotate`].
    pub(crate) fn rotate(&self, key: &ShareSessionKey, served: &[SessionPartition]) {
        self.with(key, |machine| machine.rotate(key, served));
    }

    /// Ends a session after its final request, and returns its partitions. `None` if it has ended
    /// or was replaced meanwhile.
    pub(crate) fn finish_closing(&self, key: &ShareSessionKey) -> Option<Vec<SessionPartition>> {
        let mut open = self.open.write();
        if !open.get_mut(key)?.machine.get_mut().is_closing(key) {
            return None;
        }
        open.remove(key)?.machine.into_inner().close(key)
    }

    /// Ends a session and returns its partitions; `None` if there is none.
    pub(crate) fn close(&self, key: &ShareSessionKey) -> Option<Vec<SessionPartition>> {
        let session = self.open.write().remove(key)?;
        session.machine.into_inner().close(key)
    }

    /// Ends the sessions that were opened on a connection.
    pub(super) fn disconnected(
        &self,
        connection_id: u64,
    ) -> Vec<(ShareSessionKey, Vec<SessionPartition>)> {
        let is_gone = |session: &Session| session.connection_id == connection_id;
        if !self.open.read().values().any(is_gone) {
            return Vec::new();
        }
        self.open
            .write()
            .extract_if(.., |_, session| is_gone(session))
            .flat_map(|(_, session)| session.machine.into_inner().disconnected(connection_id))
            .collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.open.read().len()
    }

    pub(super) fn has_group(&self, group_id: &str) -> bool {
        has_group(&self.open.read(), group_id)
    }

    /// Runs `action` if the group has no session. None is opened meanwhile.
    pub(super) fn if_group_is_absent(&self, group_id: &str, action: impl FnOnce()) {
        let open = self.open.read();
        if !has_group(&open, group_id) {
            action();
        }
    }

    /// Runs a step of a session's machine. An empty machine responds for an unknown session.
    fn with<T>(&self, key: &ShareSessionKey, step: impl FnOnce(&mut ShareSessions) -> T) -> T {
        match self.open.read().get(key) {
            Some(session) => step(&mut session.machine.lock()),
            None => step(&mut ShareSessions::new(0)),
        }
    }
}

fn has_group(open: &BTreeMap<ShareSessionKey, Session>, group_id: &str) -> bool {
    let first = ShareSessionKey {
        group_id: group_id.into(),
        member_id: "".into(),
    };
    open.range(first..)
        .next()
        .is_some_and(|(key, _)| &*key.group_id == group_id)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(member_id: &str) -> ShareSessionKey {
        ShareSessionKey {
            group_id: "g".into(),
            member_id: member_id.into(),
        }
    }

    #[test]
    fn the_limit_counts_all_members_and_a_reopened_session_once() {
        let sessions = Sessions::new(1);
        let open = |member_id, connection_id| {
            sessions
                .fetch(&key(member_id), 0, &[], &[], false, connection_id)
                .err()
        };
        assert_eq!(open("a", 1), None);
        assert_eq!(open("b", 2), Some(ErrorCode::SHARE_SESSION_LIMIT_REACHED));
        assert_eq!(open("a", 3), None);
        assert!(sessions.disconnected(1).is_empty());
        assert_eq!(sessions.disconnected(3).len(), 1);
        assert!(!sessions.has_group("g"));
        assert_eq!(open("b", 2), None);
    }

    #[test]
    fn a_request_of_an_open_session_does_not_lock_the_others() {
        let sessions = Sessions::new(1);
        sessions.fetch(&key("a"), 0, &[], &[], false, 1).unwrap();
        assert!(!sessions.with(&key("a"), |_| sessions.open.is_locked_exclusive()));
    }
}
