//! Each user's budget of a resource that a port has in limited number: connections, tails, exports.
//!
//! A user gets a further share only while it holds fewer than are still free. So the first user can take half of
//! all, the second half of the rest, and so on, and a user that holds none gets one while any is free. A fixed
//! half for each would let two users lock all others out.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A number of shares that the users of a port divide. Its clones count together.
#[derive(Clone)]
pub struct Budget {
    /// The plural of what is counted, for [`Spent`].
    what: &'static str,
    all_max: usize,
    of_user_max: usize,
    held: Arc<Mutex<HeldShares>>,
}

/// One share of a [`Budget`], which is free again when this is dropped.
#[must_use]
pub struct Share {
    budget: Budget,
    user: Option<String>,
}

/// Why a user gets no further share. The answer to its request has the status 429.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Spent {
    /// The user has its part. Others may still get theirs.
    #[error("You have used up your share of {what}: the limit per user is currently {held}")]
    OfUser {
        /// The plural of what is counted.
        what: &'static str,
        /// The shares that the user holds.
        held: usize,
    },
    /// No share is free.
    #[error("All {all} {what} are in use")]
    OfAll {
        /// The plural of what is counted.
        what: &'static str,
        /// The size of the budget.
        all: usize,
    },
}

#[derive(Default)]
struct HeldShares {
    all: usize,
    /// Has no entry of zero, so it is never larger than the budget.
    by_user: HashMap<String, usize>,
}

impl Budget {
    /// Returns a budget of `all_max` shares. `what` names them in the plural, such as `live tails`.
    pub fn new(what: &'static str, all_max: usize) -> Self {
        Self {
            what,
            all_max,
            of_user_max: all_max,
            held: Arc::default(),
        }
    }

    /// Gives no user more than this, however many shares are free.
    #[must_use]
    pub fn with_user_max(self, of_user_max: usize) -> Self {
        Self {
            of_user_max,
            ..self
        }
    }

    /// Takes a share without waiting. `user` is `None` on a port without logins, and then all
    /// shares can be taken.
    ///
    /// # Errors
    /// If the user has its part already, or no share is free.
    pub fn take(&self, user: Option<&str>) -> Result<Share, Spent> {
        let what = self.what;
        let mut held = self.held();
        let free = self.all_max - held.all;
        if free == 0 {
            return Err(Spent::OfAll {
                what,
                all: self.all_max,
            });
        }

        if let Some(user) = user {
            let own = held.by_user.get(user).copied().unwrap_or(0);
            if own >= free.min(self.of_user_max) {
                return Err(Spent::OfUser { what, held: own });
            }
            held.by_user.insert(user.to_owned(), own + 1);
        }

        held.all += 1;
        Ok(Share {
            budget: self.clone(),
            user: user.map(str::to_owned),
        })
    }

    fn held(&self) -> MutexGuard<'_, HeldShares> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut held = self.budget.held();
        held.all -= 1;
        if let Some(user) = &self.user
            && let Some(own) = held.by_user.get_mut(user)
        {
            *own -= 1;
            if *own == 0 {
                held.by_user.remove(user);
            }
        }
    }
}
