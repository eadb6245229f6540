//! The faults that wait for requests, and their counts.

use std::sync::Arc;
use std::time::Duration;

use klamm_broker::faults::{ClientRequest, Verdict};
use parking_lot::{Condvar, Mutex};

use crate::error::Error;
use crate::fault::{Effect, Fault};
use crate::limits::FAULTS_MAX;
use crate::{responses, topics};

/// A fault that was injected. Dropping this leaves the fault in place.
#[derive(Debug, Clone)]
pub struct Injected(Arc<Entry>);

#[derive(Debug)]
struct Entry {
    id: u64,
    fault: Fault,
    counts: Mutex<Counts>,
    was_hit: Condvar,
}

#[derive(Debug, Default)]
struct Counts {
    skipped: u32,
    /// The hits, and the requests under way that will be hits if they succeed. At most the fault's `times`.
    claimed: u32,
    hits: u32,
    is_removed: bool,
}

/// One of a fault's times, which a request has taken. It is given back unless the request becomes a hit.
struct Claim(Option<Arc<Entry>>);

/// The faults of a cluster. A request gets the oldest one that it meets.
#[derive(Default)]
pub(crate) struct InjectedFaults(Mutex<List>);

#[derive(Default)]
struct List {
    faults: Vec<Injected>,
    last_id: u64,
}

impl Injected {
    /// Returns the fault's ID. IDs start at 1.
    pub fn id(&self) -> u64 {
        self.0.id
    }

    /// Returns its description.
    pub fn fault(&self) -> &Fault {
        &self.0.fault
    }

    /// Returns the number of affected requests. It is updated before the client can observe the fault.
    pub fn hits(&self) -> u32 {
        self.0.counts.lock().hits
    }

    /// Blocks until the fault has affected all its requests. A client on the calling thread cannot run meanwhile.
    pub fn wait(&self, timeout: Duration) -> Result<(), Error> {
        let times = self.0.fault.times;
        let mut counts = self.0.counts.lock();
        let is_open = |counts: &mut Counts| counts.hits < times && !counts.is_removed;
        self.0.was_hit.wait_while_for(&mut counts, is_open, timeout);

        if counts.hits < times {
            return Err(Error::NotHit {
                fault: self.0.fault.to_string(),
                hits: counts.hits,
                times,
            });
        }
        Ok(())
    }

    /// Removes the fault, so that it affects no further requests.
    pub fn remove(&self) {
        self.0.counts.lock().is_removed = true;
        self.0.was_hit.notify_all();
    }

    fn is_removed(&self) -> bool {
        self.0.counts.lock().is_removed
    }

    fn is_used_up(&self) -> bool {
        let counts = self.0.counts.lock();
        counts.is_removed || counts.claimed == self.0.fault.times
    }

    fn judge(&self, request: &ClientRequest<'_>) -> Option<Verdict> {
        let fault = &self.0.fault;
        let client_id = request.header.client_id.as_deref().unwrap_or_default();
        if !fault.is_for(request.api, client_id) || self.is_used_up() {
            return None;
        }

        let needs_partitions = fault.topic.is_some() || matches!(fault.effect, Effect::Error(_));
        if needs_partitions && let Some(verdict) = responses::ask_for_full_fetch(request) {
            return Some(verdict);
        }
        if let Some(topic) = &fault.topic
            && !topics::is_named(topic, request)
        {
            return None;
        }

        let verdict = match fault.effect {
            Effect::Error(code) => responses::fail(request, code, fault.topic.as_deref())?,
            Effect::Disconnect => Verdict::Cut,
            _ if !responses::is_awaited(request) => return None,
            Effect::Delay(delay) => Verdict::Delay(delay),
            Effect::LoseResponse => {
                let claim = self.claim()?;
                return Some(Verdict::LoseResponse(Box::new(move || claim.hit())));
            }
        };
        self.claim()?.hit();
        Some(verdict)
    }

    /// `None` if the request is one of those to skip, or another one has taken the last time.
    fn claim(&self) -> Option<Claim> {
        let mut counts = self.0.counts.lock();
        if counts.skipped < self.0.fault.skip {
            counts.skipped += 1;
            return None;
        }
        if counts.claimed == self.0.fault.times {
            return None;
        }
        counts.claimed += 1;
        Some(Claim(Some(self.0.clone())))
    }
}

impl Claim {
    fn hit(mut self) {
        if let Some(entry) = self.0.take() {
            entry.counts.lock().hits += 1;
            entry.was_hit.notify_all();
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if let Some(entry) = &self.0 {
            entry.counts.lock().claimed -= 1;
        }
    }
}

impl InjectedFaults {
    pub(crate) fn add(&self, fault: Fault) -> Result<Injected, Error> {
        fault.check()?;
        let mut list = self.0.lock();
        list.faults.retain(|fault| !fault.is_removed());
        if list.faults.len() == FAULTS_MAX {
            return Err(Error::Invalid(format!(
                "a cluster keeps at most {FAULTS_MAX} faults; clear those of earlier tests"
            )));
        }

        list.last_id += 1;
        let injected = Injected(Arc::new(Entry {
            id: list.last_id,
            fault,
            counts: Mutex::default(),
            was_hit: Condvar::new(),
        }));
        list.faults.push(injected.clone());
        Ok(injected)
    }

    /// Returns those that were not removed, the oldest first.
    pub(crate) fn all(&self) -> Vec<Injected> {
        let mut list = self.0.lock();
        list.faults.retain(|fault| !fault.is_removed());
        list.faults.clone()
    }
}

impl klamm_broker::faults::Faults for InjectedFaults {
    fn judge(&self, request: &ClientRequest<'_>) -> Option<Verdict> {
        let list = self.0.lock();
        list.faults.iter().find_map(|fault| fault.judge(request))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_that_fails_by_itself_gives_its_time_back() {
        let faults = InjectedFaults::default();
        let fault = faults.add(Fault::lose_response().skip(1)).unwrap();
        assert!(fault.claim().is_none());

        let failing = fault.claim().unwrap();
        assert!(fault.claim().is_none());
        drop(failing);
        assert!(matches!(
            fault.wait(Duration::ZERO),
            Err(Error::NotHit { hits: 0, .. })
        ));

        fault.claim().unwrap().hit();
        assert!(fault.claim().is_none());
        fault.wait(Duration::ZERO).unwrap();
    }
}
