//! Asks the cluster for a caller's rights, and remembers the answers for [`RIGHTS_AGE_MAX`].

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use klamm_client::AclOperation;
use klamm_client::unstable::{Grants, grants_on_names};
use tokio::time::Instant;

use crate::callers::{Caller, NoCaller};
use crate::limits::{
    NAMES_PER_QUESTION_MAX, REMEMBERED_RIGHTS_MAX, RESOURCE_BYTES_MAX, RIGHTS_AGE_MAX,
};

/// The cluster's last answers about one caller, with their times.
#[derive(Default)]
pub struct PermissionCache(Mutex<Answers>);

type Answers = HashMap<String, (Grants, Instant)>;

impl Caller<PermissionCache> {
    /// Returns this caller's operations on each of these topic resources.
    ///
    /// # Errors
    /// If the cluster no longer accepts the caller, or cannot be asked.
    pub async fn rights_on(
        &self,
        names: Vec<String>,
    ) -> Result<HashMap<String, Vec<AclOperation>>, NoCaller> {
        let rights = self.grants_on(names).await?.into_iter();
        Ok(rights.map(|(name, grants)| (name, grants.all)).collect())
    }

    /// The same, and which of the operations need no grant on `*`.
    ///
    /// # Errors
    /// If the cluster no longer accepts the caller, or cannot be asked.
    pub async fn grants_on(&self, names: Vec<String>) -> Result<HashMap<String, Grants>, NoCaller> {
        let mut rights = HashMap::new();
        let mut unknown = Vec::new();
        for name in names {
            match self.state.get(&name) {
                Some(operations) => rights.extend([(name, operations)]),
                None if name.len() > RESOURCE_BYTES_MAX => {
                    rights.extend([(name, Grants::default())])
                }
                None => unknown.push(name),
            }
        }

        for names in unknown.chunks(NAMES_PER_QUESTION_MAX) {
            let asked = Instant::now();
            let answers = self
                .ask(Box::pin(grants_on_names(&self.admin, names)))
                .await?;
            self.state.add(names, &answers, asked);
            rights.extend(names.iter().cloned().zip(answers));
        }
        Ok(rights)
    }
}

impl PermissionCache {
    fn get(&self, name: &str) -> Option<Grants> {
        self.lock()
            .get(name)
            .filter(|(_, at)| at.elapsed() < RIGHTS_AGE_MAX)
            .map(|(operations, _)| operations.clone())
    }

    fn add(&self, names: &[String], answers: &[Grants], asked: Instant) {
        let mut known = self.lock();
        known.retain(|_, (_, at)| at.elapsed() < RIGHTS_AGE_MAX);
        let room = REMEMBERED_RIGHTS_MAX.saturating_sub(known.len());
        known.extend(
            names
                .iter()
                .zip(answers)
                .take(room)
                .map(|(name, operations)| (name.clone(), (operations.clone(), asked))),
        );
    }

    fn lock(&self) -> MutexGuard<'_, Answers> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
