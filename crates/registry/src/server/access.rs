//! The source of a request's rights: none are checked, or the cluster is asked as the caller.

use std::sync::Arc;

use crate::api::{Refusal, Rights};
use klamm_callers::PermissionCache;
use klamm_callers::{Caller, NoCaller};

pub(super) enum Access {
    Unchecked,
    /// A path without a login in a registry that checks rights.
    Nobody,
    Of(Arc<Caller<PermissionCache>>),
}

impl Access {
    pub(super) fn rights(&self) -> Rights {
        if matches!(self, Self::Unchecked) {
            Rights::default()
        } else {
            Rights::unknown()
        }
    }

    /// Adds the rights on these resources.
    pub(super) async fn fetch(
        &self,
        names: Vec<String>,
        rights: &mut Rights,
    ) -> Result<(), Refusal> {
        let Self::Of(caller) = self else {
            rights.learn(names.into_iter().map(|name| (name, Vec::new())));
            return Ok(());
        };
        rights.learn(caller.rights_on(names).await.map_err(refusal)?);
        Ok(())
    }
}

fn refusal(error: NoCaller) -> Refusal {
    match error {
        NoCaller::Refused => Refusal::new(401, error.to_string()),
        NoCaller::Unavailable(cause) => Refusal::new(
            503,
            format!("Cannot get the caller's permissions from the cluster: {cause}"),
        ),
    }
}
